package replication

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/replicaset"
)

// A scenario is a simulation without random clients and faults. a is a primary and b its replica.
type scenario struct {
	*simulation
	t    *testing.T
	a, b *host
}

func newScenario(t *testing.T, hosts int) *scenario {
	s := &scenario{simulation: newSimulation(1, profile{takeover: 3 * time.Second}, hosts), t: t}
	for _, h := range s.hosts {
		s.boot(h)
	}
	s.until("the nsqds are in sync", s.settled)
	s.a = s.hosts[0]
	s.b = s.host(s.record(s.a.id).Replica.ID)
	return s
}

func (s *scenario) until(what string, done func() bool) {
	s.t.Helper()
	if !s.await(done) {
		s.t.Fatalf("timed out waiting until %s:%s", what, s.describe())
	}
}

func (s *scenario) fill(h *host, n int) {
	h.process.queues.ensureAll()
	for range n {
		s.publish(h.process)
	}
	s.advance(time.Second)
}

func (s *scenario) shutDown(h *host) {
	s.stop(h.process, func() {})
	s.until("it has stopped", func() bool { return h.process == nil })
}

// queued returns the number of messages in one channel of all running nsqds.
func (s *scenario) queued() (n int) {
	for _, p := range s.running() {
		if q := p.host.storage["t:x"]; q != nil {
			n += len(q.current)
		}
	}
	return n
}

func (s *scenario) copies(of *host) (n int) {
	for _, p := range s.running() {
		for _, k := range p.replica.List() {
			if k.ID == of.id {
				n++
			}
		}
	}
	return n
}

func TestFailoverReportsItsCompleteness(t *testing.T) {
	for name, c := range map[string]struct {
		fault    func(*scenario)
		want     replicaset.Completeness
		messages int64
		backlog  int64
	}{
		"the primary is killed": {func(s *scenario) { s.kill(s.a.process, false) }, replicaset.Complete, 20, 0},
		"the primary falls silent, and may have continued alone": {
			func(s *scenario) { s.kill(s.a.process, true) }, replicaset.Unknown, 20, 0},
		"the copy is corrupt": {func(s *scenario) {
			for name, data := range s.b.disk.Contents() {
				if strings.HasSuffix(name, ".log") {
					data[entryHeader] ^= 1
					s.b.disk.Overwrite(name, data)
				}
			}
			s.kill(s.a.process, false)
		}, replicaset.Incomplete, 0, 0},
		"the primary continued without its replica": {func(s *scenario) {
			s.shutDown(s.b)
			s.fill(s.a, 90)
			s.advance(2 * refreshInterval)
			s.kill(s.a.process, false)
			s.boot(s.b)
		}, replicaset.Incomplete, 20, 200},
		"the replica was down, and the registry could not record that": {func(s *scenario) {
			s.noQuorum = true
			s.shutDown(s.b)
			s.fill(s.a, 90)
			s.kill(s.a.process, false)
			s.noQuorum = false
			s.boot(s.b)
		}, replicaset.Unknown, 20, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 2)
			s.fill(s.a, 10)
			c.fault(s)
			s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Imported })
			if r := s.record(s.a.id); r.Failover.Completeness != c.want || r.Failover.Messages != c.messages || r.Backlog != c.backlog || r.Failover.Replicated != (c.messages == 0) {
				t.Errorf("recorded %+v with a backlog of %d, want %s, %d messages and %d", r.Failover, r.Backlog, c.want, c.messages, c.backlog)
			}
		})
	}
}

func TestAutomaticFailoverRequiresALostPrimaryAndAQuorum(t *testing.T) {
	for name, fault := range map[string]func(*scenario){
		"after a graceful stop": func(s *scenario) { s.shutDown(s.a) },
		"after a graceful stop that the replica missed": func(s *scenario) {
			s.shutDown(s.b)
			s.shutDown(s.a)
			s.boot(s.b)
		},
		"while only the link is partitioned": func(s *scenario) { s.a.isolated = true },
		"while the registry refuses it": func(s *scenario) {
			s.readOnly = true
			s.kill(s.a.process, false)
		},
		"without a quorum": func(s *scenario) {
			s.noQuorum = true
			s.kill(s.a.process, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 2)
			s.fill(s.a, 10)
			fault(s)
			s.advance(time.Minute)
			if s.b.process.queues.Unfinished() != 0 {
				t.Fatal("the replica took over")
			}
			if n, err := s.b.process.replica.Takeover(context.Background(), s.a.id); n != 20 || err != nil {
				t.Errorf("a manual failover took %d messages, error %v; want 20", n, err)
			}
		})
	}
}

// The process may exit at any time after Stop has returned true.
func TestStopDuringAStartLeavesAGracefulStopInTheRecord(t *testing.T) {
	for running := time.Duration(0); running < 400*time.Millisecond; running += 20 * time.Millisecond {
		s := newScenario(t, 2)
		s.fill(s.a, 10)
		s.shutDown(s.a)
		s.boot(s.a)

		var announced replicaset.Config
		p := s.a.process
		s.after(running, func() { p.until(time.Second, p.primary.Stop, func(bool) { announced = s.record(s.a.id) }) })
		s.advance(3 * time.Second)
		if last := s.record(s.a.id); !announced.Stopped || last.Epoch != announced.Epoch {
			t.Errorf("a stop after %v was announced with the record %+v, which then became %+v", running, announced, last)
		}
	}
}

// soon is like until, but stops within a millisecond of the change.
func (s *scenario) soon(done func() bool) {
	s.t.Helper()
	for end := s.now.Add(time.Minute); !done(); s.advance(time.Millisecond) {
		if s.now.After(end) {
			s.t.Fatalf("timed out:%s", s.describe())
		}
	}
}

// Each case hits a window that random faults rarely do. a has 300 messages at first.
func TestMessagesSurviveRareFaultWindows(t *testing.T) {
	for name, c := range map[string]struct {
		hosts int
		fault func(*scenario)
	}{
		"a permission to delete an earlier state of the copy": {2, func(s *scenario) {
			s.kill(s.a.process, false)
			r := s.record(s.a.id)
			r.Epoch, r.Replica, r.Obsolete = r.Epoch+1, replicaset.Member{}, []replicaset.Obsolete{{ID: s.b.id, Session: 1}}
			s.commit(s.a.id, r.Epoch-1, r)
		}},
		"the primary's loss while it sends a topic's forwarded messages": {2, func(s *scenario) {
			s.shutDown(s.b)
			s.setPaused(s.a.process, false)
			for range 300 {
				s.a.process.queues.pump(func(simMessage) {})
			}
			s.boot(s.b)
			s.soon(func() bool { return s.a.process.primary.Status().Keeper != "" })
			s.advance(50 * time.Millisecond)
			s.kill(s.a.process, false)
		}},
		"the primary's loss while it sends a channel's forwarded messages": {2, func(s *scenario) {
			s.setPaused(s.a.process, false)
			q := s.a.process.queues
			for range 300 {
				q.pump(func(simMessage) {})
			}
			s.advance(time.Second)
			s.shutDown(s.b)
			x := q.storage["t:x"]
			for _, m := range slices.Clone(x.current) { // to the same queue, where the oracle looks for them
				old := m.keys()
				m.id = q.newID()
				q.add(m, "t:x")
				x.current = x.current[1:]
				q.primary.Forward("t:x", "t")
				q.primary.Finish("t:x", old)
			}
			q.primary.Open(Queue{Name: "t:x"})
			s.boot(s.b)
			s.soon(func() bool { return s.a.process.primary.Status().Keeper != "" })
			s.advance(50 * time.Millisecond)
			s.kill(s.a.process, false)
		}},
		"a power failure of a new replica that has just got in sync": {3, func(s *scenario) {
			s.kill(s.b.process, false)
			s.soon(func() bool { return s.a.process.primary.Status().Complete && s.record(s.a.id).Replica.ID != s.b.id })
			next := s.host(s.record(s.a.id).Replica.ID)
			s.kill(s.a.process, false)
			s.kill(next.process, true)
			s.boot(next)
		}},
		"the hand-over of a stopped primary's replica": {3, func(s *scenario) {
			s.shutDown(s.a)
			p := s.b.process
			p.leaving = true
			p.replica.Drain(true)
			s.soon(func() bool { return p.replica.Settled() && p.primary.HandOver() })
			s.kill(p, false)
		}},
		"damage to a channel while the replica is down and the registry cannot record its successor": {3, func(s *scenario) {
			s.noQuorum = true
			s.shutDown(s.b)
			s.setPaused(s.a.process, false)
			for range 300 {
				s.a.process.queues.pump(func(simMessage) {})
			}
			s.a.storage["t:x"].current = nil
			s.a.process.primary.Damaged()
			s.advance(20 * time.Second)
			s.noQuorum = false
			s.boot(s.b)
		}},
		"damage while the replica is down and being replaced": {3, func(s *scenario) {
			s.a.storage[simTopic].current = nil // unnoticed until the scan for the successor
			s.shutDown(s.b)
			s.soon(func() bool { return s.record(s.a.id).Replica.ID != s.b.id })
			s.boot(s.b)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, c.hosts)
			s.a.process.queues.ensureAll()
			s.setPaused(s.a.process, true)
			s.fill(s.a, 300)
			c.fault(s)
			s.publishing = false
			s.every(10*time.Millisecond, s.act)
			s.await(func() bool { return s.missing() == nil })
			if s.missing() != nil {
				t.Error(s.missing())
			}
		})
	}
}

func TestDeletedChannelDoesNotFailOver(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.a.process.primary.Delete("t:y")
	s.advance(time.Second)
	s.kill(s.a.process, false)
	s.until("the failover is over", func() bool { return s.queued() == 10 })
	if s.b.storage["t:y"] != nil {
		t.Error("the replica has created the deleted channel")
	}
}

func TestRestartSendsOnlyTheDifference(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 1000)
	full := s.sent
	for _, h := range []*host{s.a, s.b} {
		s.kill(h.process, false)
		if h == s.b {
			s.fill(s.a, 10)
		}
		s.sent = 0
		s.boot(h)
		s.until("the nsqds are in sync", s.settled)
		if s.sent > full/10 {
			t.Errorf("sent %d bytes after a restart of %s; the backlog took %d", s.sent, h.id, full)
		}
	}
	if kept := s.b.process.replica.List()[0]; kept.Messages != 2020 {
		t.Errorf("the replica has %d messages, want 2020", kept.Messages)
	}
}

func TestInterruptedCatchUpResumes(t *testing.T) {
	s := newScenario(t, 2)
	s.shutDown(s.b)
	s.fill(s.a, 1000)
	s.sent = 0
	s.boot(s.b)
	for range 5 {
		s.advance(700 * time.Millisecond)
		for _, c := range s.connections {
			c.reset()
		}
	}
	s.until("the nsqds are in sync", s.settled)
	if once := 2000 * len(putRecord(numbered(0).batch("t:x")).appendTo(nil)); s.sent > once*3/2 {
		t.Errorf("sent %d bytes for a backlog of %d", s.sent, once)
	}
}

func TestReplicaStoresEachBodyOnce(t *testing.T) {
	s := newScenario(t, 2)
	s.shutDown(s.b)
	s.fill(s.a, 200)
	s.boot(s.b)
	for _, after := range []string{"the snapshot", "a repair"} {
		s.until("the nsqds are in sync", s.settled)
		bodies := 0
		for _, data := range s.b.disk.Contents() {
			for records := range entries(data) {
				for _, r := range records {
					bodies += len(unpackBatch(Batch{Frames: r.frames}))
				}
			}
		}
		if bodies != 200 || s.a.process.queues.Unfinished() != 400 {
			t.Errorf("after %s, the replica stores %d bodies and the primary %d, want 200 and 400", after, bodies, s.a.process.queues.Unfinished())
		}
		s.kill(s.a.process, false)
		clear(s.a.storage)
		s.boot(s.a)
	}
}

func TestStatusNamesTheHolderOfMissingMessages(t *testing.T) {
	s := newScenario(t, 3)
	s.fill(s.a, 10)
	s.shutDown(s.a)
	s.shutDown(s.b)
	s.a.storage["t:x"].current = nil
	s.boot(s.a)
	status := s.a.process.primary.Status
	s.until("it has another replica", func() bool { return status().Complete })
	if status().Missing != 10 || !slices.Equal(status().MissingOn, []string{s.b.address}) {
		t.Errorf("status %+v, want 10 messages on %s", status(), s.b.address)
	}
	s.boot(s.b)
	s.until("they are restored", func() bool { return status().Missing == 0 && s.queued() == 10 })
}

func TestCloneIsRefused(t *testing.T) {
	s := newScenario(t, 3)
	s.fill(s.a, 10)
	clone := &host{id: s.a.id, address: "clone", disk: cloneDisk(s.a.disk, s.rng), storage: s.a.storage.clone()}
	s.hosts = append(s.hosts, clone)
	s.boot(clone)
	s.advance(10 * time.Second)
	if got := clone.process.primary.Status(); got.Problem != replicaset.ErrCloned.Error() || got.Keeper != "" || !clone.process.queues.resumed {
		t.Errorf("the clone has status %+v, want a refusal", got)
	}
	if got := s.a.process.primary.Status(); !got.Complete || s.copies(s.a) != 1 {
		t.Errorf("the original has status %+v and %d copies, want it unaffected", got, s.copies(s.a))
	}
}

func TestCloneGetsNoOtherReplicaWhileTheOriginalHasTheRecordedOne(t *testing.T) {
	for name, refused := range map[string]time.Duration{"at its start": 0, "after a refusal": 10 * time.Second} {
		t.Run("the clone takes the record "+name, func(t *testing.T) {
			s := newRequiredScenario(t, 3)
			s.fill(s.a, 10)
			clone := &host{id: s.a.id, address: "clone", disk: cloneDisk(s.a.disk, s.rng), storage: s.a.storage.clone()}
			s.hosts = append(s.hosts, clone)
			s.boot(clone)
			s.advance(refused)
			if p := clone.process.primary; p.registry.cloned { // the refusal may end a link before the holder has answered
				p.newLink(s.b.process.node, clone.process.node, false, 0).Fail(replicaset.ErrCloned)
			}
			s.a.offline = true
			s.advance(20 * time.Second)

			if s.record(s.a.id).Instance != clone.process.instance {
				t.Fatalf("the clone has not taken the record:%s", s.describe())
			}
			if acknowledged, _ := s.publishAndWait(clone.process); acknowledged {
				t.Errorf("the clone has acknowledged a publish:%s", s.describe())
			}
			s.publishFor(time.Second, time.Second)

			s.kill(s.a.process, true)
			s.until("the clone accepts publishes", func() bool { return clone.process.primary.Admit(simTopic) == nil })
		})
	}
}

func TestLostKeyFailsOver(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.kill(s.a.process, false)
	s.a.disk, s.a.storage = newSimDisk(s.rng), make(simStorage)
	s.boot(s.a)
	s.until("the nsqds are in sync", s.settled)
	if s.queued() != 10 || s.a.process.queues.Unfinished() != 0 {
		t.Errorf("%d messages are queued, want 10 on the replica", s.queued())
	}
}

func TestDisablingReplicationMergesAndReleasesTheCopy(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.kill(s.a.process, false)
	s.a.storage["t:x"].current = nil
	s.bootWith(s.a, 1)
	s.until("the copy and the record are deleted", func() bool { return s.copies(s.a) == 0 && s.record(s.a.id).Epoch == 0 })
	if s.queued() != 10 || !s.a.process.queues.resumed || wasPrimary(openDisk(s.a.disk)) {
		t.Errorf("%d messages are queued in %v, want 10 and no key", s.queued(), fileNames(s.a.disk))
	}
}

// Without its ledger, only the registry can tell a primary that it has a copy.
func TestExitWithReplicationDisabledKeepsTheKeyOfAnUnmergedCopy(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.shutDown(s.a)
	s.a.disk.RemoveFiles(func(path string) bool { return path == ledgerFile })
	s.a.storage["t:x"].current = nil
	s.a.storage.sync()
	s.a.offline = true
	s.bootWith(s.a, 1)
	s.advance(time.Second)

	s.a.process.primary.Leave()
	s.advance(time.Second) // the steps run until the nsqd stops them
	s.close(s.a.process, func() {})
	if !wasPrimary(openDisk(s.a.disk)) {
		t.Fatalf("the files are %v, want the key of the remaining copy", fileNames(s.a.disk))
	}

	s.a.offline = false
	s.bootWith(s.a, 1)
	s.until("the copy is merged and deleted", func() bool { return depth(s.a, "t:x") == 10 && s.copies(s.a) == 0 })
}

func TestFailoverIsForgottenAfterItsRetention(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.kill(s.a.process, false)
	s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Imported })
	s.now = s.now.Add(replicaset.Retention)
	s.until("the record and the copy are deleted", func() bool { return s.record(s.a.id).Epoch == 0 && len(s.b.process.replica.sorted()) == 0 })
}

func TestPrimaryLeavesItsFailureDomain(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.shutDown(s.a)
	s.a.domain = s.b.id
	s.boot(s.a)
	s.until("it shares a domain with its replica", func() bool { return s.a.process.primary.Status().SameDomain })
	s.advance(time.Minute)
	far := s.addHost("far")
	s.boot(far)
	s.until("it has moved its only copy", func() bool { return s.record(s.a.id).Replica.ID == far.id && s.copies(s.a) == 1 })
}

func TestPrimariesSampleDifferentCandidates(t *testing.T) {
	var nodes []replicaset.Node
	for i := range 40 {
		nodes = append(nodes, replicaset.Node{ID: fmt.Sprint("N", i), TCP: fmt.Sprint("10.0.0.", i), Hostname: fmt.Sprint(i)})
	}
	sampled := make(map[string]int)
	for i := range 500 {
		p := &Primary{o: &Options{ID: fmt.Sprint("P", i), Now: time.Now}}
		best, _ := p.candidates(replicaset.Node{}, nodes, false)
		for _, n := range best {
			sampled[n.ID]++
		}
	}
	for _, n := range nodes {
		if sampled[n.ID] < 60 || sampled[n.ID] > 140 {
			t.Errorf("%s is among the candidates of %d primaries, want about 100", n.ID, sampled[n.ID])
		}
	}
}

func TestCandidatesAreOrderedByFailureDomain(t *testing.T) {
	self := replicaset.Node{ID: "SELF", TCP: "self", Hostname: "pod-0", Domain: "node-1", Zone: "a"}
	nodes := []replicaset.Node{ // the best first
		{ID: "A", TCP: "other zone", Hostname: "pod-1", Domain: "node-2", Zone: "b"},
		{ID: "B", TCP: "other domain", Hostname: "pod-0", Domain: "node-3", Zone: "a"},
		{ID: "C", TCP: "same domain", Hostname: "pod-3", Domain: "node-1", Zone: "a"},
		{ID: "D", TCP: "same host", Hostname: "pod-0", Domain: "node-1", Zone: "a"},
		{TCP: "no ID", Hostname: "pod-5", Zone: "b"},
		{ID: "E", TCP: "draining", Zone: "b", State: "draining"},
		{ID: "F", TCP: "clone 1", Zone: "b"}, {ID: "F", TCP: "clone 2", Zone: "b"}, self,
	}
	p := &Primary{o: &Options{ID: self.ID, Now: time.Now}}
	for i := range 6 {
		best, _ := p.candidates(self, nodes[i:], false)
		best = slices.DeleteFunc(best, func(c candidate) bool { return c.tier > 0 })
		if (i < 5 && (len(best) != 1 || best[0].Node != nodes[i])) || (i == 5 && len(best) > 0) {
			t.Errorf("without the first %d nodes, the candidates are %v, want only the best remaining one", i, best)
		}
	}
}
