package faults

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// slowResync starts a primary with a backlog, and then a replica that needs 15 s to catch up
// unless its relay is sped up.
func (s *site) slowResync(flags ...string) (primary, replica *broker, link *relay) {
	primary = s.add(flags...)
	primary.createQueues()
	s.publish(primary, resyncBacklog)
	replica, link = s.addRelayed(slowRate, "--copies=1")
	s.awaitCatchingUp(primary, replica)
	return primary, replica, link
}

const resyncBacklog = 16_000

// hurry makes the deferred messages of a channel due.
func (s *site) hurry(b *broker, channel string, want int) {
	s.t.Helper()
	var listed struct{ Messages []struct{ ID string } }
	query := "?topic=t&channel=" + channel
	s.must(harness.Get(b.HTTP, "/messages"+query+"&limit=500", &listed))
	if len(listed.Messages) != want {
		s.t.Fatalf("channel %s lists %d messages, want %d", channel, len(listed.Messages), want)
	}
	for _, m := range listed.Messages {
		query += "&id=" + m.ID
	}
	b.post("/messages/hurry" + query)
}

func (s *site) awaitDeferred(b *broker, channel string, n int) {
	s.t.Helper()
	s.await("the messages are deferred", b.Channel("t", channel, fmt.Sprintf("left with %d deferred messages", n), func(c harness.ChannelState) bool {
		return c.Deferred == n && c.Depth+c.InFlight == 0
	}))
}

// Consumers overtake the resync in both channels, so the files that it has yet to send are removed.
// The replica still gets the messages that they requeue, with their delays.
func TestReplicationResyncOvertakenByConsumers(t *testing.T) {
	const requeued = resyncBacklog / 500
	s := newSite(t, harness.ReplicaOptional, "--max-bytes-per-file=50000", "--sync-timeout=50ms")
	a, b, link := s.slowResync()
	stop := s.consumeChannels(func(_ context.Context, number, _ int) time.Duration {
		if number%500 == 0 {
			return time.Hour
		}
		return finish
	}, a)
	for _, channel := range channels {
		s.awaitDeferred(a, channel, requeued)
	}
	stop()
	link.rate.Store(unlimited)
	s.awaitReplica(a, b)
	s.awaitHeld(b, a, 2*requeued)
	a.lose()
	s.awaitFailover(a)
	stop = s.consumeChannels(finishAll, b)
	for _, channel := range channels {
		s.awaitDeferred(b, channel, requeued)
		s.hurry(b, channel, requeued)
	}
	stop()
	s.wantExactlyOnce()
}

// An interrupted resync resumes. The partial transfers do not accumulate on disk or cause
// duplicates.
func TestReplicationResyncResumes(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(a, b *broker, link *relay){
		"another channel is emptied": func(a, _ *broker, _ *relay) { a.post("/channel/empty?topic=other&channel=c") },
		"the link is reset":          func(_, _ *broker, link *relay) { link.resets.Add(1) },
		"the primary crashes":        func(a, _ *broker, _ *relay) { a.Kill(); a.start() },
		"the replica crashes":        func(_, b *broker, _ *relay) { b.Kill(); b.start() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, harness.ReplicaOptional, noFailover)
			a, b, link := s.slowResync()
			a.CreateTopic("other")
			a.CreateChannel("other", "c")
			for round := range 3 {
				s.awaitCopies(b, "the copy grows", func(c copiesStatus) bool { return c.copyOf(a).Messages >= 1500*(round+1) })
				interrupt(a, b, link)
			}
			link.rate.Store(unlimited)
			s.settle()
			stored := b.bytesIn(replicaFiles)
			s.awaitBacklogInFiles(a, resyncBacklog)
			if queued := 2 * a.bytesIn(queueFiles); stored > queued*11/10 {
				t.Errorf("the replica stores %d bytes for queues of %d", stored, queued)
			}
			s.takeOver(a, b)
			s.wantExactlyOnce()
		})
	}
}

// takeOver destroys the primary and starts a manual failover on holder.
func (s *site) takeOver(primary, holder *broker) {
	s.t.Helper()
	primary.lose()
	s.awaitCopies(holder, "the primary is disconnected", func(c copiesStatus) bool { return !c.copyOf(primary).Connected })
	holder.post("/copies/take?id=" + primary.id)
}

// After a restart of either side, only the difference crosses the link.
func TestReplicationRestartSendsTheDifference(t *testing.T) {
	s := newSite(t, harness.ReplicaOptional, noFailover)
	b, link := s.addRelayed(unlimited, "--copies=1")
	a := s.add()
	a.createQueues()
	s.publish(a, resyncBacklog)
	s.settle()
	for _, down := range []*broker{a, b} {
		for _, end := range []func(){down.MustStop, down.Kill} {
			before := link.forwarded.Load()
			end()
			if down == b {
				s.publish(a, 100)
			}
			down.start()
			s.settle()
			if sent := link.forwarded.Load() - before; sent > 100_000 {
				t.Errorf("%d bytes were sent after a restart of %s", sent, down.Name)
			}
		}
	}
	s.takeOver(a, b)
	s.wantExactlyOnce()
}

// With --copies-required=2, a replica that is catching up counts for new messages in every topic.
func TestReplicationRequiredAcceptsDuringResync(t *testing.T) {
	s := newSite(t, harness.ReplicaOptional)
	a := s.add()
	a.createQueues()
	s.publish(a, resyncBacklog)
	a.MustStop()
	a.set("--copies-required=2")
	a.start()
	refused, err := harness.Request("POST", a.HTTP, "/pub?topic=t", "refused") // no consumer may see this body
	if err != nil || refused.Status < 500 {
		t.Fatalf("without a replica, a publish returns %d %s, %v", refused.Status, refused.Body, err)
	}
	b, link := s.addRelayed(slowRate, "--copies=1")
	s.awaitCatchingUp(a, b)
	s.await("the primary is ready", func() error {
		ready, err := harness.Request("GET", a.HTTP, "/readyz", "")
		if err == nil && !strings.HasPrefix(string(ready.Body), "OK") {
			err = fmt.Errorf("GET /readyz returns %s", ready.Body)
		}
		return err
	})
	a.Publish("z", "after t in every order")
	s.publish(a, 100)
	if a.own().Complete {
		t.Error("the publishes waited for the resync")
	}
	link.rate.Store(unlimited)
	s.wantExactlyOnce()
}

// A durable topic whose only channel is ephemeral has nothing to replicate.
func TestReplicationRequiredAcceptsEphemeralChannel(t *testing.T) {
	s := newSite(t, "--copies-required=2")
	a, _ := s.pair()
	c, err := harness.DialV2(a.TCP)
	s.must(err)
	defer c.Close()
	s.must(c.Do("SUB tailed tail#ephemeral\nRDY 1\n"))
	a.Publish("tailed", "m")
	f, err := c.Next(settleTimeout)
	s.must(err)
	if _, _, _, body, _ := f.Message(); body != "m" {
		t.Errorf("the channel delivers %q", f.Data)
	}
}

// The primary moves from b to c and is lost during the resync. Only b has the older messages, and
// only c the newer ones. b must not delete its copy before its successor is in sync.
func TestReplicationPrimaryLostDuringResync(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]bool{"the new replica runs": false, "the new replica restarts": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, harness.ReplicaOptional)
			a, b := s.pair("--copies=1")
			s.publish(a, resyncBacklog)
			b.MustStop()
			c, _ := s.addRelayed(slowRate, "--copies=1")
			s.awaitCatchingUp(a, c)
			b.start()
			s.publish(a, 1000)
			a.lose()
			if restart {
				c.MustStop()
				c.start()
			}
			s.wantNoLoss()
		})
	}
}
