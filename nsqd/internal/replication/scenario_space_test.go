package replication

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// smallDisk has room for the copy of about 250 messages.
const smallDisk = 40_000

// newCrampedScenario returns a scenario in which all nsqds but the primary have small disks.
func newCrampedScenario(t *testing.T, hosts int) *scenario {
	s := newScenario(t, hosts)
	for _, h := range s.hosts[1:] {
		h.disk.Resize(smallDisk)
	}
	return s
}

// held returns the status of the primary's copy on h, or the zero value.
func (s *scenario) held(h *host) cluster.Kept {
	for _, k := range h.process.replica.List() {
		if k.ID == s.a.id {
			return k
		}
	}
	return cluster.Kept{}
}

// trickle publishes n messages on the primary, a few at a time.
func (s *scenario) trickle(n int) {
	s.a.process.queues.ensureAll()
	for i := range n {
		s.publish(s.a.process)
		if i%10 == 9 {
			s.advance(50 * time.Millisecond)
		}
	}
	s.advance(10 * time.Second)
}

func (s *scenario) consumeAll(h *host, channel int) {
	for len(h.storage[simChannels[channel]].current) > 0 {
		s.consume(h.process, channel, true)
	}
}

func TestBacklogStaysWithinTheBudgetsOfItsHolders(t *testing.T) {
	s := newCrampedScenario(t, 4)
	s.trickle(2000)
	for _, h := range s.hosts[1:] {
		if k := s.held(h); k.Bytes > smallDisk/2 || (k.Messages > 0) != (h == s.b) {
			t.Errorf("%s has %+v, want messages only on the last replica, in at most half of its disk", h.id, k)
		}
		if own := h.process.primary.Status(); !own.Complete {
			t.Errorf("%s has lost its own replica: %+v", h.id, own)
		}
	}
	if own := s.a.process.primary.Status(); own.Complete || !own.NoSpace || !strings.Contains(own.Problem, "--copies-disk-percent") {
		t.Errorf("the primary reports %+v, want a lack of space", own)
	}
	s.sent = 0
	s.advance(time.Minute)
	if s.sent > 200_000 {
		t.Errorf("%d bytes were sent while no holder had room", s.sent)
	}
}

func TestFullHolderReceivesFinishes(t *testing.T) {
	s := newCrampedScenario(t, 2)
	s.trickle(1000)
	before := s.held(s.b).Messages
	s.consumeAll(s.a, 0)
	s.until("the copy has only the other channel's messages", func() bool { return s.held(s.b).Messages == before/2 })
	s.consumeAll(s.a, 1)
	s.until("the copy is empty and in sync", func() bool { return s.settled() && s.held(s.b).Bytes < smallDisk/10 })
}

// Other copies may take the space that a copy has freed. Restored files would then exceed the budget.
func TestPowerFailureRestoresNoSpaceThatACopyHasFreed(t *testing.T) {
	for name, free := range map[string]func(*scenario){
		"finished messages": func(s *scenario) {
			s.consumeAll(s.a, 0)
			s.consumeAll(s.a, 1)
		},
		"replication disabled": func(s *scenario) {
			s.shutDown(s.a)
			s.bootWith(s.a, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newCrampedScenario(t, 2)
			s.trickle(200)
			before := s.held(s.b).Bytes
			free(s)
			s.until("the copy has freed most of its space", func() bool { return s.held(s.b).Bytes < before/4 })
			var restorable int64
			for name, size := range s.b.disk.Restorable() {
				if strings.HasSuffix(name, ".log") {
					restorable += size
				}
			}
			if counted := s.held(s.b).Bytes; restorable > counted {
				t.Errorf("a power failure can restore %d bytes, and the copy counts %d", restorable, counted)
			}
		})
	}
}

func TestFullHolderKeepsATopicsMessagesUntilItsChannelsFinishThem(t *testing.T) {
	s := newCrampedScenario(t, 2)
	s.a.process.queues.ensureAll()
	s.setPaused(s.a.process, true)
	s.trickle(1000)
	before := s.held(s.b).Messages
	s.setPaused(s.a.process, false)
	for range 1000 {
		s.a.process.queues.pump(func(simMessage) {})
	}
	s.consumeAll(s.a, 0)
	s.advance(10 * time.Second)
	if s.held(s.b).Messages != before || before == 0 {
		t.Errorf("the copy has %d messages, want %d", s.held(s.b).Messages, before)
	}
	s.consumeAll(s.a, 1)
	s.until("the nsqds are in sync", s.settled)
}

func TestFullHolderKeepsTheOriginalOfAMovedMessage(t *testing.T) {
	s := newCrampedScenario(t, 2)
	s.trickle(1000)
	q := s.a.process.queues
	x := q.storage["t:x"]
	m := x.current[0]
	original := m.keys()
	m.id = q.newID()
	q.add(m, "t:x") // to the same queue, where the oracle looks for it
	x.current = x.current[1:]
	q.primary.Forward("t:x", "t")
	q.primary.Finish("t:x", original)
	held := func() bool {
		return s.b.process.replica.sorted()[0].store.ledger["t:x"].unfinished.Has(original[0].First)
	}
	before := s.held(s.b).Messages
	s.consume(s.a.process, 1, true)
	s.advance(10 * time.Second)
	if !held() || s.held(s.b).Messages != before-1 {
		t.Errorf("the copy has the original: %v, and %d messages; want it among %d", held(), s.held(s.b).Messages, before-1)
	}
	s.shutDown(s.a)
	s.boot(s.a)
	s.advance(10 * time.Second)
	if !held() {
		t.Error("the copy has lost the original after a restart of the primary")
	}
	s.consumeAll(s.a, 0)
	s.consumeAll(s.a, 1)
	s.until("the copy is empty and in sync", func() bool { return s.settled() && s.held(s.b).Messages == 0 })
}

func TestCopyYieldsToTheHoldersPublishes(t *testing.T) {
	for name, c := range map[string]struct {
		required, publishes bool
		lose                func(*scenario)
		wantKept            bool
	}{
		"a holder with publishes":         {publishes: true},
		"an idle holder":                  {wantKept: true},
		"a primary that requires a copy":  {required: true, publishes: true, wantKept: true},
		"a primary that is down":          {publishes: true, wantKept: true, lose: func(s *scenario) { s.shutDown(s.a) }},
		"a primary with unnoticed damage": {publishes: true, lose: func(s *scenario) { s.a.storage["t:x"].current = nil }},
	} {
		t.Run(name, func(t *testing.T) {
			s := newCrampedScenario(t, 2)
			s.a.process.primary.o.Required = c.required
			s.shutDown(s.b)
			s.boot(s.b)
			s.until("the nsqds are in sync", s.settled)
			s.trickle(100)
			if c.lose != nil {
				c.lose(s)
			}
			s.b.disk.KeepFull()
			s.b.process.queues.published = c.publishes
			s.advance(20 * time.Second)
			if kept := s.held(s.b).Messages == 200; kept != c.wantKept || s.record(s.a.id).Holds(s.b.id) != kept {
				t.Errorf("the holder has %+v and the record is %+v; want the copy kept: %v", s.held(s.b), s.record(s.a.id), c.wantKept)
			}
			if n := len(s.a.storage["t:x"].current); n != 100 {
				t.Errorf("the primary has %d messages, want 100", n)
			}
			s.b.disk.Unfill()
			if !c.wantKept {
				s.advance(4 * time.Second)
				if !s.a.process.primary.Status().Complete {
					t.Errorf("the primary has not returned to the holder:%s", s.describe())
				}
			}
		})
	}
}

func TestPartialCopyIsReleasedWhenItCannotBeCompleted(t *testing.T) {
	s := newCrampedScenario(t, 2)
	s.shutDown(s.b)
	s.fill(s.a, 1000)
	c := s.addHost("c")
	s.boot(c)
	s.soon(func() bool { return s.held(c).Messages > 0 })
	c.disk.Resize(smallDisk)
	c.process.replica.sorted()[0].granted.Store(0)
	s.until("the copy is released", func() bool { return s.held(c).ID == "" && !s.record(s.a.id).Holds(c.id) })
}

func TestCopiesAreNotGrantedTheSameSpace(t *testing.T) {
	s := newCrampedScenario(t, 2)
	s.trickle(1)
	r := s.b.process.replica
	first, second := r.sorted()[0], r.acquire("other", true)
	defer second.mu.Unlock()
	if err := second.create(func(*copyFacts) {}); err != nil {
		t.Fatal(err)
	}
	const request = smallDisk / 3 // the budget has room for one
	if err := first.reserve(request); err != nil {
		t.Fatal(err)
	}
	if err := second.reserve(request); !errors.Is(err, errNoRoom) {
		t.Errorf("the second request returned %v, want %v", err, errNoRoom)
	}
}

func TestHolderCanOptOut(t *testing.T) {
	s := newScenario(t, 2)
	s.shutDown(s.a)
	s.b.process.replica.o.DiskPercent = 0
	s.boot(s.a)
	s.trickle(10)
	if own := s.a.process.primary.Status(); s.held(s.b).ID != "" || !strings.Contains(own.Problem, "stores no copies") {
		t.Errorf("the holder has %+v, and the primary reports %+v", s.held(s.b), own)
	}
}

func TestFailoverWithoutSpaceServesTheChannelsWithConsumers(t *testing.T) {
	s := newCrampedScenario(t, 2)
	s.trickle(200)
	_, free := s.b.disk.State()
	s.b.disk.Fill(free - smallDisk/2)
	s.b.process.queues.awaited = map[string]bool{"t:x": true}
	s.kill(s.a.process, false)
	s.until("the failover has begun", func() bool { return s.held(s.b).Importing })
	for range 300 {
		s.consumeAll(s.b, 0)
		s.advance(100 * time.Millisecond)
	}
	if k := s.held(s.b); s.tally.deliveries != 200 || s.tally.duplicates != 0 || k.Messages != 200 || k.Problem != ErrNoSpace.Error() {
		t.Errorf("delivered %+v and the copy is %+v, want 200 messages each", s.tally, k)
	}
	if _, err := s.b.process.replica.Takeover(context.Background(), s.a.id); !errors.Is(err, ErrNoSpace) {
		t.Errorf("a manual failover returned %v, want %v", err, ErrNoSpace)
	}
	s.b.disk.Resize(largeDisk)
	s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Imported })
	if n := s.b.process.queues.Unfinished(); n != 200 {
		t.Errorf("%d messages are queued, want 200", n)
	}
}

func TestOperatorChangesOnlyTheCopiesOfDisconnectedPrimaries(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	replica := s.b.process.replica
	if _, err := replica.Remove(s.a.id); !errors.Is(err, ErrConnected) || replica.Discard(Removal{Queue: "t", Delete: true}).Messages != 0 {
		t.Fatalf("the copy of a connected primary was changed; Remove returned %v", err)
	}
	s.shutDown(s.a)
	for _, dryRun := range []bool{true, false} {
		if got := replica.Discard(Removal{Queue: "t:y", Delete: true, DryRun: dryRun}); got.Messages != 10 || len(got.Primaries) != 1 {
			t.Errorf("the deletion returned %+v, want 10 messages of one primary", got)
		}
	}
	s.boot(s.a)
	s.until("the nsqds are in sync", s.settled)
	if s.a.process.queues.Unfinished() != 10 {
		t.Errorf("the primary has %d messages, want the 10 of the remaining channel", s.a.process.queues.Unfinished())
	}
	s.shutDown(s.a)
	if n, err := replica.Remove(s.a.id); n != 10 || err != nil || s.copies(s.a) != 0 {
		t.Errorf("removed %d messages with error %v, want 10", n, err)
	}
	s.boot(s.a)
	s.until("the primary has replicated its messages again", func() bool { return s.settled() && s.held(s.b).Messages == 10 })
}

func TestFailoverDoesNotRestoreAChannelThatWasDeletedMeanwhile(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.kill(s.a.process, false)
	s.advance(time.Second)
	s.b.process.replica.Discard(Removal{Queue: "t:y", Delete: true})
	s.until("the failover is over", func() bool { return s.queued() == 10 })
	if s.b.storage["t:y"] != nil {
		t.Error("the replica has created the deleted channel")
	}
}

// The disk can still be read, so the primary's scan finds all of its messages.
func TestPrimaryWithAFailingDiskKeepsItsCopyOnAFullHolder(t *testing.T) {
	s := newCrampedScenario(t, 2)
	s.trickle(100)
	s.a.disk.SetCondition(simdisk.ReadOnly)
	if s.a.process.primary.DiskWorks() {
		t.Fatal("the primary has not noticed the failure")
	}
	s.b.disk.KeepFull()
	s.b.process.queues.published = true
	s.advance(20 * time.Second)
	if k := s.held(s.b); k.Messages != 200 {
		t.Errorf("the holder has %+v, want 200 messages", k)
	}
}

func TestPrimaryTestsItsDiskBeforeItReleasesACopy(t *testing.T) {
	for delay := time.Duration(0); delay < 2*probeInterval; delay += 500 * time.Millisecond {
		s := newCrampedScenario(t, 2)
		s.trickle(100)
		s.b.disk.KeepFull()
		s.b.process.queues.published = true
		s.advance(delay)
		if delay > 0 && s.held(s.b).Messages == 0 {
			return // released while the disk worked
		}
		s.a.disk.SetCondition(simdisk.ReadOnly)
		s.advance(20 * time.Second)
		if s.held(s.b).Messages != 200 {
			t.Errorf("the disk failed after %v: the holder has %+v, want 200 messages", delay, s.held(s.b))
		}
	}
	t.Error("a primary with a working disk has not released the copy")
}
