package queue

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/testkit"
)

// A hookedLogger calls hook in the goroutine that logs message.
type hookedLogger struct {
	hclog.Logger
	message string
	hook    func()
}

func (l hookedLogger) Info(message string, _ ...any) {
	if message == l.message {
		l.hook()
	}
}

// createFromReplica creates the paused channel a and the unpaused channel b, as a failover does.
func (s *subscribedServer) createFromReplica() {
	s.t.Helper()
	queues := &replicationQueues{env: s.env, topics: s.topics}
	if err := queues.Create([]replication.Queue{{Name: "t"}, {Name: "t:a", Paused: true}, {Name: "t:b"}}); err != nil {
		s.t.Fatal(err)
	}
}

func TestFailoverPausesAConcurrentlyCreatedChannel(t *testing.T) {
	t.Parallel()
	for name, createFirst := range map[string]func(*subscribedServer){
		"the failover": func(*subscribedServer) {},
		"a client":     func(s *subscribedServer) { s.onNSQD("/channel/create", "a") },
		"the registry": func(s *subscribedServer) {
			s.inRegistry("/channel/create", "a")
			s.inRegistry("/channel/create", "b")
			testkit.Eventually(s.t, "the registry's channels exist", func() bool { return len(s.FindTopic("t").sorted()) == 2 })
		},
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			s := newSubscribedServer(t)
			s.restart()
			s.Close()

			hooked := false
			s.restartLogging(hookedLogger{hclog.NewNullLogger(), "TOPIC(t): created", func() {
				hooked = true
				createFirst(s)
			}})

			s.createFromReplica()
			if !hooked {
				t.Fatal("the creation of the topic was not logged")
			}
			s.want("a!=0 b=0")
			s.restart()
			s.want("a!=0 b=0")
		})
	}
}

func TestFailoverPausesAChannelOnlyOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSubscribedServer(t)
		s.restart()
		s.createFromReplica()
		s.want("a!=0 b=0")

		s.onNSQD("/channel/delete", "a")
		s.onNSQD("/channel/create", "a")
		s.want("a=0 b=0")

		s.createFromReplica() // an existing channel keeps its own setting
		s.want("a=0 b=0")
	})
}
