package faults

import (
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// These tests cover the events after which a primary releases its own copy of its messages.

// mustHandOver decommissions an nsqd with nsqctl, and returns when it has exited.
func (s *site) mustHandOver(b *broker) {
	s.t.Helper()
	s.wantNSQCtl("nsqd drain --hand-over --wait --yes "+b.HTTP, 0)
	b.WantExit(0)
}

// chain starts three nsqds. The second is the replica of the first. The third is the replica of the
// second, behind a link with the given rate, and does not replicate.
func (s *site) chain(rate int64) (a, b, c *broker) {
	s.t.Helper()
	c, _ = s.addRelayed(rate, "--copies=1")
	b = s.add()
	s.awaitReplica(b, c)
	a = s.add()
	a.createQueues()
	s.awaitReplica(a, b)
	return a, b, c
}

// The replica needs seconds to replicate the messages, and is lost as soon as the hand-over has ended.
func TestHandOverEndsWhenTheMessagesHaveTwoCopies(t *testing.T) {
	s := newSite(t)
	a, b, _ := s.chain(slowRate)
	s.publish(a, 3000)
	s.mustHandOver(a)
	b.lose()
	a.lose()
	s.wantExactlyOnce()
}

// An nsqd starts on its old disk after its hand-over, when its former replica is gone too.
func TestReturnAfterAHandOverRepeatsNoMessage(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(s *site) (a, b *broker){
		"the replica replicates":         func(s *site) (a, b *broker) { a, b, _ = s.chain(unlimited); return a, b },
		"the replica does not replicate": func(s *site) (a, b *broker) { return s.pair("--copies=1") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, harness.ReplicaOptional)
			a, b := start(s)
			s.publish(a, 500)
			s.mustHandOver(a)
			s.wantExactlyOnce()
			s.awaitRecord(a, "the hand-over is recorded", func(r replicationRecord) bool { return r.Failover.Imported && r.Failover.Replicated })
			b.MustStop()
			b.lose()
			a.start()
			s.publish(a, 1) // delivered after the old messages, if they are delivered
			s.wantExactlyOnce()
		})
	}
}

func TestPlacementPrefersAReplicaThatReplicates(t *testing.T) {
	s := newSite(t)
	replicating := s.add()
	for range 3 {
		s.awaitRegistered(s.add("--copies=1"))
	}
	s.awaitCopies(replicating, "it has a replica", func(c copiesStatus) bool { return c.Own.Complete })
	replicating.Publish("own", "makes it more loaded than two of the others")
	a := s.add()
	s.awaitCopies(a, "it has a replica", func(c copiesStatus) bool { return c.Own.Complete })
	if got := s.replicaOf(a); got != replicating {
		t.Errorf("the replica is %s, want %s", got.Name, replicating.Name)
	}
}

// The primary returns after a failover and drops its messages, which then exist only on an nsqd
// that does not replicate.
func TestFailoverToAnUnreplicatedNSQDIsReported(t *testing.T) {
	s := newSite(t)
	a, b := s.pair("--copies=1")
	s.publish(a, 500)
	a.Kill()
	s.awaitFailover(a)
	a.start()
	s.settle()
	s.awaitAtRisk(b.HTTP + " may hold the only copy")
	s.wantExactlyOnce()
	s.awaitSafe()
}

func TestFailoverAfterAGracefulStop(t *testing.T) {
	const delay = 4 * time.Second
	s := newSite(t, "--takeover-after-stop="+delay.String())
	a, b := s.pair("--copies=1")
	s.publish(a, 500)
	stopped := time.Now()
	a.MustStop()
	b.AwaitQueue("t/x", "receives the messages", func(q harness.Queue) bool { return q.Depth > 0 })
	if after := time.Since(stopped); after < delay {
		t.Errorf("the failover began %v after the stop, want at least %v", after, delay)
	}
	if r := s.awaitFailover(a); r.Failover.Completeness != "complete" {
		t.Errorf("the registry records the failover as %+v", r.Failover)
	}
	a.start()
	s.settle()
	s.wantExactlyOnce()
}

// Two nsqds have 800 messages each in a channel that is limited to 1,000 on each nsqd. After the
// hand-over, only newer messages count towards the limit.
func TestHandOverIntoALimitedChannelDiscardsNothing(t *testing.T) {
	s := newSite(t)
	a, b := s.pair("--copies=1", "--mem-queue-size=0")
	b.createQueues()
	s.setPolicies("t --channel=x --max-depth=1000 --overflow=drop-oldest")
	s.publish(a, 800)
	s.publish(b, 800)
	b.AwaitQueue("t/x", "has its messages", hasDepth(800))
	s.wantNSQCtl("nsqd drain --hand-over --dry-run "+a.HTTP, 0, "over the drop-oldest limit by about 600 messages")
	s.mustHandOver(a)
	s.awaitFailover(a)
	s.publish(b, 100)
	if q := b.AwaitQueue("t/x", "has received all messages", func(q harness.Queue) bool { return q.Messages == 1700 }); q.Policy.Dropped.Total > 0 {
		t.Fatalf("the limit has discarded %d messages", q.Policy.Dropped.Total)
	}
	s.wantExactlyOnce()
}
