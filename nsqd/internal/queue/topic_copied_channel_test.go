package queue

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/testkit"
)

// newServerWithCopy returns an nsqd whose topic t has the backlog "0" to "99", and a copy of channel a.
func newServerWithCopy(t *testing.T) *subscribedServer {
	s := newSubscribedServer(t)
	s.restart()
	s.publish(0, 100)
	s.want("")
	s.inRegistry("/channel/create", "a")
	s.want("a=100")
	return s
}

func (s *subscribedServer) publish(from, to int) {
	s.t.Helper()
	s.dial(testkit.MPub("t", numbers(from, to)...)).Want("OK")
}

// consume subscribes to the channel, finishes the messages numbered from to to-1, and disconnects.
func (s *subscribedServer) consume(channel string, from, to int) {
	s.t.Helper()
	p := s.dial(testkit.Sub("t", channel), "RDY 10\n")
	p.Want("OK")
	var got []string
	for range to - from {
		m := p.Message()
		got = append(got, string(m.Body))
		p.Fin(m)
	}
	p.Send("CLS\n")
	p.Want("CLOSE_WAIT")
	p.Conn.Close()
	if want := numbers(from, to); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		s.t.Errorf("channel %s delivered %q, want %q", channel, got, want)
	}
}

// registered returns the channels of topic t that the registry lists, without the markers of want.
func (s *subscribedServer) registered() string {
	s.t.Helper()
	resp, err := s.client().Get("http://" + s.lookupd.HTTP + "/channels?topic=t")
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	var body struct{ Channels []string }
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		s.t.Fatal(err)
	}
	return strings.Join(slices.DeleteFunc(body.Channels, func(name string) bool { return strings.HasPrefix(name, "zz") }), " ")
}

func TestCopiedChannelLeavesTheBacklogToTheFirstLocalChannel(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*subscribedServer){
		"directly":           func(*subscribedServer) {},
		"after a restart":    func(s *subscribedServer) { s.restart(); s.want("a=100") },
		"after its deletion": func(s *subscribedServer) { s.onNSQD("/channel/delete", "a") },
		"after its removal":  func(s *subscribedServer) { s.inRegistry("/channel/delete", "a"); s.want("") },
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			s := newServerWithCopy(t)
			meanwhile(s)
			s.consume("b", 0, 100)
		})
	}
}

func TestCopiedChannelReceivesTheSameMessagesAsOrdinaryChannels(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newServerWithCopy(t)
		s.consume("tail#ephemeral", 0, 100)
		s.want("a=100")
		s.publish(100, 150) // the topic keeps these again
		s.consume("b", 100, 150)
		s.publish(150, 160)
		s.want("a=160 b=10")
		s.consume("a", 0, 160)
	})
}

func TestCopiedChannelIsRemovedWithItsNameUnlessItHadAConsumer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newServerWithCopy(t)
		s.inRegistry("/channel/create", "b")
		s.inRegistry("/channel/create", "c")
		s.want("a=100 b=100 c=100")
		s.consume("b", 0, 100)
		s.publish(100, 105)
		s.inRegistry("/channel/delete", "a")
		s.want("b=5 c=105")
		if files, _ := filepath.Glob(filepath.Join(s.dir, "t:a*")); files != nil {
			t.Errorf("files of the removed copy: %q, want none", files)
		}

		s.Close()
		s.inRegistry("/channel/delete", "b")
		s.inRegistry("/channel/delete", "c")
		s.restart()
		s.want("b=5")
		testkit.Eventually(t, "only b is registered again", func() bool { return s.registered() == "b" })
	})
}

func TestEphemeralTopicIsDeletedWithItsLastOrdinaryChannel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSubscribedServer(t)
		s.restart()
		post := func(path, channel string) {
			resp, err := s.client().Post("http://"+s.lookupd.HTTP+path+"?topic=e%23ephemeral&channel="+channel, "", nil)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
		}
		consumer := s.dial(testkit.Sub("e#ephemeral", "c#ephemeral"), "RDY 1\n")
		consumer.Want("OK")
		s.dial(testkit.Pub("e#ephemeral", "m")).Want("OK")
		consumer.WantMessage("m", 1) // the first query is over
		post("/channel/create", "a")
		testkit.Eventually(t, "the channel is copied", func() bool { return s.FindTopic("e#ephemeral").FindChannel("a") != nil })
		consumer.Conn.Close()
		testkit.Eventually(t, "the topic is deleted", func() bool { return s.FindTopic("e#ephemeral") == nil })
	})
}

// The stored text is a fixture: later versions must read it.
func TestStoredCopyStaysACopy(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSubscribedServer(t)
		s.inRegistry("/channel/create", "a")
		const stored = `{"topics":[{"name":"t","paused":false,"channels":[{"name":"a","paused":false,"copied":true}],
		"subscription":{"listings":{"a":[{"address":"lookup1:4160","cluster":"x","index":7}]}}}]}`
		if err := os.WriteFile(filepath.Join(s.dir, "nsqd.dat"), []byte(stored), 0o600); err != nil {
			t.Fatal(err)
		}
		s.restart()
		s.publish(0, 3)
		s.want("a=3")
		c := s.Stats(stats.Filter{Channel: "a"}).Topics[0].Channels[0]
		if got := fmt.Sprint(c.Copied, c.TopicDepth); got != "true 3" {
			t.Errorf("copied and topic_depth: %s, want true 3", got)
		}
		s.consume("b", 0, 3)
	})
}
