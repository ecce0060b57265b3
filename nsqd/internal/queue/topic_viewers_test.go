package queue

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

var expiresToDead = policy.Policy{Selector: testkit.On("t", ""), MaxAge: policy.Duration(time.Second), DeadLetterTopic: "dead"}

// expire turns the numbers from up to to into dead letters.
func (l *lab) expire(from, to int) []string {
	bodies := l.publishEach("t", from, to)
	time.Sleep(2 * time.Second)
	return bodies
}

// tail finishes n messages of the consumer, and returns their sorted bodies.
func tail(c *testkit.Peer, n int) (bodies []string) {
	for range n {
		m := c.Message()
		c.Fin(m)
		bodies = append(bodies, string(m.Body))
	}
	slices.Sort(bodies)
	return bodies
}

func disconnect(c *testkit.Peer) {
	c.Conn.Close()
	synctest.Wait()
}

func TestEphemeralChannelsReceiveCopiesOfDeadLetters(t *testing.T) {
	inEachStorage(t, func(l *lab) {
		l.setPolicies(expiresToDead)
		all := l.expire(0, readMessages+10)
		first := l.Consumer("dead", "first#ephemeral", 1)
		first.WantMessage(all[0], 1)
		second := l.Consumer("dead", "second#ephemeral", 20)
		if got := tail(second, len(all)); !slices.Equal(got, all) {
			l.T.Errorf("the ephemeral channel received %q, want the whole backlog", got)
		}
		disconnect(first)
		later := l.expire(1000, 1005)
		if got := tail(second, len(later)); !slices.Equal(got, later) {
			l.T.Errorf("the ephemeral channel received %q, want the new dead letters %q", got, later)
		}
		second.WantNone(time.Second)
		disconnect(second)
		l.wantBodies("dead", "c", append(all, later...)...)
	})
}

func TestPausedDeadLetterTopicShowsEachMessageOnce(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.setPolicies(expiresToDead)
		c, dead := l.Consumer("dead", "tail#ephemeral", 5), queueOf(t, l.Broker, "dead", "").topic
		c.Fin(c.WantMessage(l.expire(0, 1)[0], 1))
		dead.SetPaused(true)
		later := l.expire(1, 2)
		c.WantNone(time.Second)
		dead.SetPaused(false)
		c.Fin(c.WantMessage(later[0], 1))
		c.WantNone(time.Second)
	})
}

func TestDeadLettersStayProtectedAfterTheirPolicyIsRemoved(t *testing.T) {
	for _, how := range []string{"stop", "kill"} {
		inLab(t, nil, func(l *lab) {
			l.setPolicies(expiresToDead)
			all := l.expire(0, 5)
			l.setPolicies()
			l = l.restarted(how)
			c := l.Consumer("dead", "tail#ephemeral", 5)
			tail(c, len(all))
			disconnect(c)
			dead := queueOf(t, l.Broker, "dead", "")
			if depth, _ := dead.browser().counts(); depth != 5 {
				t.Fatalf("after a %s and an inspection, %d dead letters are left, want 5", how, depth)
			}
			dead.topic.Empty()
			c = l.Consumer("dead", "tail#ephemeral", 1)
			l.Publish("dead", "ordinary")
			c.WantMessage("ordinary", 1)
			if depth, _ := dead.browser().counts(); depth != 0 {
				t.Errorf("the emptied topic keeps %d messages, want it to be an ordinary topic again", depth)
			}
		})
	}
}

func TestDeadLettersStayProtectedAfterAFailoverWithoutAPolicy(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		r.queue(r.primary, "orders", "billing")
		setPolicies(t, r.primary.Broker, sharedDeadLetters)
		failInChannels(t, r.primary.Broker, 0, 10, map[string]int{"billing": 1})
		r.await("the dead letters have moved", func() bool {
			dead := r.primary.FindTopic("dead")
			return dead != nil && dead.unfinished() == 10 && r.primary.Unfinished() == 10
		})
		r.awaitHeld(10)
		r.failOver(10)
		want := sortedNumbers(0, 10)
		r.wantDelivered(r.replica, "dead", "tail#ephemeral", want)
		if depth, _ := r.replica.FindTopic("dead").Ref().browser().counts(); depth != 10 {
			t.Fatalf("after an inspection, %d dead letters are left, want 10", depth)
		}
		r.wantDelivered(r.replica, "dead", "c", want)
	})
}

const tailChannel = "tail004711#ephemeral"

func TestOnlyTheGeneratedChannelsOfToolsLeaveTheBacklog(t *testing.T) {
	for channel, left := range map[string]int64{
		tailChannel: 3, "nsqctl-0a1b2c3d#ephemeral": 3, "nsqadmin-peek-0a1b2c3d#ephemeral": 3,
		"cache#ephemeral": 0, "tail#ephemeral": 0, "retail004711#ephemeral": 0, "tail004711": 0,
	} {
		inLab(t, nil, func(l *lab) {
			l.publishEach("t", 0, 3)
			c := l.Consumer("t", channel, 1)
			tail(c, 3)
			disconnect(c)
			if depth, _ := queueOf(t, l.Broker, "t", "").browser().counts(); depth != left {
				t.Errorf("after channel %s, the topic has %d messages, want %d", channel, depth, left)
			}
		})
	}
}

func TestWorkerReceivesTheMessagesThatAToolHasDisplayed(t *testing.T) {
	for _, topic := range []string{"t", "t#ephemeral"} {
		inLab(t, nil, func(l *lab) {
			all := l.publishEach(topic, 0, readMessages+10)
			c := l.Consumer(topic, tailChannel, 1)
			c.Fin(c.WantMessage(all[0], 1))
			all = append(all, l.publishEach(topic, 1000, 1005)...)
			disconnect(c)
			l.wantBodies(topic, "c", all...)
		})
	}
}

func TestToolDisplaysEachMessageOnceWhenAWorkerStarts(t *testing.T) {
	inEachStorage(t, func(l *lab) {
		all := l.publishEach("t", 0, 5)
		c := l.Consumer("t", tailChannel, 10)
		tail(c, len(all))
		l.wantBodies("t", "c", all...)
		l.Publish("t", "later")
		c.Fin(c.WantMessage("later", 1))
		c.WantNone(time.Second)
	})
}

func TestToolDisplaysADeferredMessageWhenItIsDue(t *testing.T) {
	inEachStorage(t, func(l *lab) {
		c := l.Consumer("t", tailChannel, 1)
		synctest.Wait()
		if err := l.Broker.FindTopic("t").Publish([][]byte{[]byte("deferred")}, 3*time.Second); err != nil {
			l.T.Fatal(err)
		}
		c.WantNone(2 * time.Second)
		c.WantMessage("deferred", 1)
	})
}

func TestToolDoesNotDrainABacklogPastAnEphemeralConsumer(t *testing.T) {
	inLab(t, func(o *options.Options) { o.MemQueueSize = 2 }, func(l *lab) {
		all := l.publishEach("t", 0, 50)
		slow := l.Consumer("t", "cache#ephemeral", 1)
		tool := l.Consumer("t", tailChannel, 100)
		synctest.Wait()
		if got := tail(slow, len(all)); !slices.Equal(got, all) {
			t.Errorf("the application received %q, want the whole backlog", got)
		}
		disconnect(tool)
	})
}

func TestEmptyEphemeralTopicIsDeletedWithTheChannelOfATool(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		disconnect(l.Consumer("t#ephemeral", tailChannel, 1))
		if l.Broker.FindTopic("t#ephemeral") != nil {
			t.Error("the topic still exists")
		}
	})
}
