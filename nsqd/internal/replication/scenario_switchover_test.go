package replication

import (
	"testing"
	"testing/synctest"
	"time"
)

func newRequiredScenario(t *testing.T, hosts int) *scenario {
	s := newScenario(t, hosts)
	s.required = true
	s.restartAll()
	return s
}

// publishAndWait publishes one message, and reports whether it was acknowledged and how long that took.
func (s *scenario) publishAndWait(p *process) (acknowledged bool, took time.Duration) {
	if p.primary.Admit(simTopic) != nil {
		return false, 0
	}
	p.queues.ensureAll()
	s.publish(p)
	m := s.messages[len(s.messages)-1]
	s.soon(func() bool { return answered(m.receipt) })
	return m.receipt.Wait(), s.now.Sub(m.published)
}

func TestLossOfARequiredReplicaRefusesNoPublish(t *testing.T) {
	for name, fault := range map[string]func(*scenario){
		"stop":   func(s *scenario) { s.stop(s.b.process, func() {}) },
		"drain":  func(s *scenario) { s.b.process.replica.Drain(false) },
		"kill":   func(s *scenario) { s.kill(s.b.process, false) },
		"freeze": func(s *scenario) { s.suspend(s.b, time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newRequiredScenario(t, 3)
			s.fill(s.a, 2000)
			a := s.a.process
			s.every(time.Millisecond, func() {
				if !a.dead && a.primary.Status().Refusing {
					t.Fatal("the primary is not ready")
				}
			})
			fault(s)
			for a.primary.registry.config.Joining.ID == "" {
				if acknowledged, took := s.publishAndWait(a); !acknowledged {
					t.Fatalf("a publish failed after %v:%s", took, s.describe())
				}
			}
			// The scan has not reached the last message.
			queued := s.a.storage["t:y"].current
			held := s.host(a.primary.registry.config.Joining.ID).process.replica.copies[s.a.id].store.ledger
			if !held.account("t:y").unfinished.Has(queued[len(queued)-1].key()) || held.count() >= 4000 {
				t.Errorf("the new replica has %d messages, want an incomplete copy with the acknowledged one", held.count())
			}
		})
	}
}

func TestPublishFailsIfTheSwitchoverCannotSucceed(t *testing.T) {
	for name, c := range map[string]struct {
		hosts    int
		noQuorum bool
	}{"no other nsqd": {2, false}, "no quorum to record the new replica": {3, true}} {
		t.Run(name, func(t *testing.T) {
			s := newRequiredScenario(t, c.hosts)
			s.noQuorum = c.noQuorum
			s.kill(s.b.process, false)
			a := s.a.process
			if acknowledged, took := s.publishAndWait(a); acknowledged || took > switchoverTimeout+tickInterval {
				t.Errorf("the publish returned after %v; acknowledged: %v", took, acknowledged)
			}
			if err := a.primary.Admit(simTopic); err != ErrNoReplica || !a.primary.Status().Refusing {
				t.Errorf("the next publish returns %v, and the status is %+v", err, a.primary.Status())
			}
		})
	}
}

func TestRestartedPrimaryLetsPublishesWaitForItsReplica(t *testing.T) {
	s := newRequiredScenario(t, 3)
	s.shutDown(s.a)
	s.boot(s.a)
	if !s.a.process.primary.Status().Refusing {
		t.Error("the primary is ready before it has a replica")
	}
	if acknowledged, took := s.publishAndWait(s.a.process); !acknowledged {
		t.Errorf("the publish failed after %v", took)
	}
}

func TestPrimaryAwaitsItsReplicaOnlyWithoutAQuorum(t *testing.T) {
	for _, noQuorum := range []bool{false, true} {
		s := newRequiredScenario(t, 3)
		s.noQuorum, s.quickDials = noQuorum, true
		s.publishAndWait(s.a.process)
		s.kill(s.b.process, false)
		s.after(minGrace/2, func() { s.boot(s.b) })
		acknowledged, _ := s.publishAndWait(s.a.process)
		if stayed := s.a.process.primary.Status().KeeperID == s.b.id; !acknowledged || stayed != noQuorum {
			t.Errorf("no quorum: %v; acknowledged: %v; by the old replica: %v", noQuorum, acknowledged, stayed)
		}
	}
}

func TestStopReleasesAStepThatWaitsForASwitchover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // reports a deadlock
		s := newRequiredScenario(t, 2)
		p := s.a.process.primary
		s.kill(s.b.process, false)
		s.soon(func() bool { return p.switchover != nil })
		n := &Node{Primary: p, network: new(tcpNetwork), stop: func() {}}
		receipt := p.Append([]Batch{numbered(1).batch("t:x")})
		n.steps.Go(func() {
			if receipt.Wait() {
				t.Error("a message was acknowledged without a replica")
			}
		})
		n.Stop()
	})
}

func TestPrimaryReturnsToItsRecordedReplicaWithoutAQuorum(t *testing.T) {
	for name, repair := range map[string]func(*scenario){
		"the replica responds again":      func(*scenario) {},
		"the replica is not registered":   func(s *scenario) { s.b.offline = true },
		"the primary reaches no registry": func(s *scenario) { s.a.offline = true },
		"the replica has a new address": func(s *scenario) {
			s.kill(s.b.process, false)
			s.b.address = "elsewhere"
			s.boot(s.b)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRequiredScenario(t, 3)
			s.fill(s.a, 300)
			s.noQuorum, s.b.isolated = true, true
			s.advance(20 * time.Second)
			if own := s.a.process.primary.Status(); !own.Refusing || own.Keeper == "" {
				t.Fatalf("the status is %+v, want an unrecorded replica", own)
			}

			s.b.isolated = false
			repair(s)
			s.advance(3 * time.Second)
			s.publishFor(3*time.Second, time.Second)

			s.noQuorum, s.a.offline, s.b.offline = false, false, false
			s.until("the unrecorded copy is deleted", func() bool { return s.settled() && s.copies(s.a) == 1 })
		})
	}
}

func TestPrimaryKeepsAReplicaThatIsRecordedDuringItsProbe(t *testing.T) {
	s := newRequiredScenario(t, 3)
	s.fill(s.a, 300)
	s.noQuorum, s.b.isolated = true, true
	s.advance(20 * time.Second)
	a := s.a.process
	successor := a.primary.unrecordable()
	if successor == nil {
		t.Fatalf("the primary has no unrecorded replica:%s", s.describe())
	}

	s.b.isolated = false
	probed := false
	a.inProbe = func() {
		s.noQuorum = false
		s.until("the successor is recorded", successor.recorded)
		probed = true
	}
	s.until("the former replica has answered a probe", func() bool { return probed })
	if successor.Ended() {
		t.Errorf("the primary has left its recorded replica:%s", s.describe())
	}
	s.publishFor(3*time.Second, time.Second)
}
