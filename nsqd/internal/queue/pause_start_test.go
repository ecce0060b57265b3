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

// The stored text is a fixture: later versions must read it.
func TestPauseKeepsItsStartTime(t *testing.T) {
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
	s.inRegistry("/channel/create", "running")
	s.inRegistry("/channel/pause", "running")
	testkit.Eventually(t, "the registry's pause has a start time", func() bool { return s.pauseTimes()["running"] >= begun })
}
