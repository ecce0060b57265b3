package queue

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/testkit"
)

// pauseTimes returns the paused_ts of topic t, and of its channels by name.
func (s *subscribedServer) pauseTimes() map[string]int64 {
	topic := s.Stats(stats.Filter{Topic: "t"}).Topics[0]
	times := map[string]int64{"": topic.PausedTime}
	for _, c := range topic.Channels {
		times[c.Name] = c.PausedTime
	}
	return times
}

// awaitFirstAnswer waits until topic t has applied a current answer of the registry. Until then, a topic from
// upstream's nsqd.dat ignores the registry's pauses.
func (s *subscribedServer) awaitFirstAnswer() {
	s.t.Helper()
	testkit.Eventually(s.t, "the topic follows the registry", func() bool { return s.FindTopic("t").subscription.State().Phase == "" })
}

// The stored text is a fixture: later versions must read it.
func TestPauseKeepsItsStartTime(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSubscribedServer(t)
		const stored = `{"topics":[{"name":"t","paused":true,"paused_ts":1700000000,"channels":[{"name":"a","paused":true,"paused_ts":1700000001},
		{"name":"old","paused":true},{"name":"running","paused":false,"paused_ts":1}]}]}`
		if err := os.WriteFile(filepath.Join(s.dir, "nsqd.dat"), []byte(stored), 0o600); err != nil {
			t.Fatal(err)
		}
		begun := time.Now().Unix()
		s.restart()
		s.onNSQD("/topic/pause", "")
		s.onNSQD("/channel/pause", "a")
		s.restart()
		if got := s.pauseTimes(); got[""] != 1700000000 || got["a"] != 1700000001 || got["old"] < begun || got["running"] != 0 {
			t.Errorf("after repeated pauses and a restart, the start times are %v", got)
		}

		s.onNSQD("/topic/unpause", "")
		s.onNSQD("/channel/unpause", "a")
		s.onNSQD("/channel/pause", "a")
		if got := s.pauseTimes(); got[""] != 0 || got["a"] < begun {
			t.Errorf("after an unpause and a new pause, the start times are %v", got)
		}

		s.awaitFirstAnswer()
		s.inRegistry("/channel/create", "running")
		s.inRegistry("/channel/pause", "running")
		testkit.Eventually(t, "the registry's pause has a start time", func() bool { return s.pauseTimes()["running"] >= begun })
	})
}

// A pause in the first answer may be an old one that an operator has undone on this nsqd.
func TestUpstreamTopicFollowsOnlyPausesAfterItsFirstAnswer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSubscribedServer(t)
		const stored = `{"topics":[{"name":"t","channels":[{"name":"early"},{"name":"late"}]}]}`
		if err := os.WriteFile(filepath.Join(s.dir, "nsqd.dat"), []byte(stored), 0o600); err != nil {
			t.Fatal(err)
		}
		s.inRegistry("/channel/create", "early")
		s.inRegistry("/channel/create", "late")

		s.inRegistry("/channel/pause", "early")
		s.restart()
		s.awaitFirstAnswer()
		s.inRegistry("/channel/pause", "late")
		s.want("early=0 late!=0")
	})
}
