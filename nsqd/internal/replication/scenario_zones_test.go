package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// newZoneScenario starts an nsqd in each place, which is "ZONE" or "ZONE/REGION", two seconds apart.
func newZoneScenario(t *testing.T, required bool, places ...string) *scenario {
	s := &scenario{simulation: newSimulation(1, profile{takeover: 3 * time.Second}, 0), t: t}
	s.required, s.silentDials = required, true
	for _, place := range places {
		s.boot(s.addHostIn(place))
		s.advance(2 * time.Second)
	}
	s.advance(10 * time.Second)
	s.until("the nsqds are in sync", s.settled)
	s.a = s.hosts[0]
	s.b = s.replicaOf(s.a)
	return s
}

func (s *scenario) addHostIn(place string) *host {
	h := s.addHost(fmt.Sprint("host", len(s.hosts)))
	h.zone, h.region, _ = strings.Cut(place, "/")
	return h
}

func (s *scenario) replicaOf(h *host) *host { return s.host(s.record(h.id).Replica.ID) }

// publishFor publishes to a for the duration d. Each publish must be replicated within limit.
func (s *scenario) publishFor(d, limit time.Duration) {
	s.t.Helper()
	s.nested = true // a slow request to the registry would advance the clock between two observations
	defer func() { s.nested = false }()
	for end := s.now.Add(d); s.now.Before(end); {
		if replicated, took := s.publishAndWait(s.a.process); !replicated || took > limit {
			s.t.Fatalf("a publish returned after %v; replicated: %v%s", took, replicated, s.describe())
		}
	}
}

func TestReplicasBecomeAsDistantAsPossibleAndStay(t *testing.T) {
	for _, places := range []string{"a a b b c c", "a a a b", "/east /east /west", "a/east b/east a/west b/west"} {
		t.Run(places, func(t *testing.T) {
			s := newZoneScenario(t, true, strings.Fields(places)...)
			for range 8 { // no delay accumulates
				for _, h := range s.hosts {
					if r := s.replicaOf(h); r.region == h.region && (h.region != "" || r.zone == h.zone) {
						t.Fatalf("%s replicates to %s in %s/%s", h.id, r.id, r.zone, r.region)
					}
				}
				s.restartAll()
				s.advance(15 * time.Second)
			}

			before := s.index
			s.advance(2 * time.Minute)
			if s.index != before {
				t.Errorf("%d changes of the records without a fault", s.index-before)
			}
		})
	}
}

func TestFirstLabelledNSQDAttractsNoReplica(t *testing.T) {
	s := newZoneScenario(t, true, "", "", "a/east")
	if s.b != s.hosts[1] {
		t.Errorf("the replica has moved to %s", s.b.id)
	}
}

func TestMoveDisturbsNoPublish(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(s *scenario, target *host)
		moves bool
	}{
		"no fault":                  {func(*scenario, *host) {}, true},
		"no quorum":                 {func(s *scenario, _ *host) { s.noQuorum = true }, false},
		"the registry is read-only": {func(s *scenario, _ *host) { s.readOnly = true }, false},
		"the target is unreachable": {func(_ *scenario, h *host) { h.isolated = true }, false},
		"the target refuses":        {func(_ *scenario, h *host) { h.process.unhealthy = errors.New("broken") }, false},
	} {
		for _, required := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/required=", required), func(t *testing.T) {
				s := newZoneScenario(t, required, "a", "a")
				s.fill(s.a, 300)
				target := s.addHostIn("b")
				s.boot(target)
				c.fault(s, target)
				s.every(10*time.Millisecond, func() {
					if s.replicaOf(s.a) == s.b && s.b.process.replica.copies[s.a.id].store.ledger.count() < 600 {
						t.Fatal("the old copy was removed before the new one was complete")
					}
				})

				s.publishFor(15*time.Second, 300*time.Millisecond)
				if moved := s.replicaOf(s.a) == target; moved != c.moves {
					t.Errorf("moved: %v, want %v%s", moved, c.moves, s.describe())
				}

				s.noQuorum, s.readOnly, target.isolated, target.process.unhealthy = false, false, false, nil
				s.until("the only copy has moved", func() bool { return s.replicaOf(s.a) == target && s.copies(s.a) == 1 })
			})
		}
	}
}

func TestMovesToAnUnreliableNSQDBecomeRare(t *testing.T) {
	s := newZoneScenario(t, true, "a", "a", "b")
	moves := 0
	for end := s.now.Add(10 * time.Minute); s.now.Before(end); s.advance(time.Second) {
		if s.replicaOf(s.a) == s.b {
			moves++
			s.b.isolated = true
			s.until("the replica is in zone a", func() bool { return s.replicaOf(s.a) != s.b })
			s.b.isolated = false
		}
	}
	if moves < 3 || moves > 8 {
		t.Errorf("%d moves in ten minutes, want 3 to 8", moves)
	}

	s.b.isolated = true
	reliable := s.addHostIn("b")
	s.boot(reliable)
	s.advance(15 * time.Second)
	if r := s.replicaOf(s.a); r != reliable {
		t.Errorf("the replica is %s, want the new nsqd", r.id)
	}
}

func TestLossOfAZoneRefusesNoPublishElsewhere(t *testing.T) {
	for _, places := range []string{"a a b", "a a b b b b", "a a b b c c", "a a" + strings.Repeat(" b", 20)} {
		t.Run(places, func(t *testing.T) {
			s := newZoneScenario(t, true, strings.Fields(places)...)
			for _, h := range s.hosts {
				h.isolated = h.zone == s.b.zone // they stay registered
			}
			s.publishFor(6*time.Second, responseTimeout+time.Second)
		})
	}
}

func TestSuccessorIsSelectedBeforeTheLinkTimesOut(t *testing.T) {
	s := newZoneScenario(t, true, "a", "b", "c", "d")
	s.b.isolated = true
	lost := s.now
	s.publishFor(6*time.Second, responseTimeout+time.Second)
	if after := s.a.process.probed.Sub(lost); after <= 0 || after > responseTimeout-time.Second {
		t.Errorf("the last probe came %v after the loss, want it well before the timeout", after)
	}
}

func TestIdlePrimaryIsReadyForThePublishersOfALostZone(t *testing.T) {
	s := newZoneScenario(t, true, "a", "b", "c")
	s.syncWrites = true
	s.restartAll()
	s.publishAndWait(s.a.process) // the next heartbeat is as late as possible

	s.b.isolated = true
	s.advance(responseTimeout) // a proxy needs about that long
	s.publishFor(time.Second, 3*tickInterval)
}

func TestRestartOfTheReplicaPausesPublishesBriefly(t *testing.T) {
	for name, then := range map[string]func(*scenario){
		"its host falls silent": func(*scenario) {},
		"its host falls silent during an election": func(s *scenario) {
			s.readOnly = true
			s.after(400*time.Millisecond, func() { s.readOnly = false })
		},
		"its host falls silent, and a member on that host has kept the registration": func(s *scenario) {
			s.registered = append(s.registered, &process{host: s.b, node: s.a.process.primary.placement.lastReplica})
			s.registered = slices.DeleteFunc(s.registered, func(p *process) bool { return p.dead })
		},
		"it is back at once, and reads a large copy": func(s *scenario) {
			s.boot(s.b)
			s.registered = append(s.registered, s.b.process)
			s.b.process.tasks[0].ended = true // StepDisk
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newZoneScenario(t, true, "", "", "")
			s.fill(s.a, 300)
			s.stop(s.b.process, func() { then(s) })
			s.publishFor(3*time.Second, time.Second)
		})
	}
}

// crashTarget kills b, and starts it again once a has another replica.
func (s *scenario) crashTarget() {
	s.kill(s.b.process, false)
	s.until("the replica is another nsqd", func() bool { return s.replicaOf(s.a) != s.b })
	s.boot(s.b)
}

func TestMovesToACrashingNSQDBecomeRare(t *testing.T) {
	s := newZoneScenario(t, true, "a", "a", "b")
	moves := 0
	for end := s.now.Add(10 * time.Minute); s.now.Before(end); s.advance(16 * time.Second) {
		if s.replicaOf(s.a) == s.b {
			moves++
		}
		s.crashTarget()
	}
	if moves > 8 {
		t.Errorf("%d moves in ten minutes, want at most 8", moves)
	}

	s.advance(maxMoveRetry)
	if s.replicaOf(s.a) != s.b {
		t.Error("the replica has not returned after the last crash")
	}
}

func TestReplicaReturnsQuicklyAfterOccasionalRestarts(t *testing.T) {
	s := newZoneScenario(t, true, "a", "a", "b")
	for i, pause := range []time.Duration{0, 0, maxMoveRetry, 0, maxMoveRetry, 0} {
		s.advance(pause)
		s.crashTarget()
		s.advance(10 * time.Second)
		if s.replicaOf(s.a) != s.b {
			t.Fatalf("the replica has not returned after restart %d", i+1)
		}
	}
}

func TestReplicaLeavesThePreferredRegionOnlyWithoutACandidate(t *testing.T) {
	s := newZoneScenario(t, true, "a/east", "b/east", "a/east", "c/west", "d/west")
	expect := func(want ...*host) {
		t.Helper()
		s.advance(15 * time.Second)
		if got := s.replicaOf(s.a); !slices.Contains(want, got) {
			t.Fatalf("the replica is in %s/%s, want %s/%s", got.zone, got.region, want[0].zone, want[0].region)
		}
	}
	otherZone, sameZone, remote := s.hosts[1], s.hosts[2], s.hosts[3:]
	expect(remote...)

	s.ownRegion = true
	s.restartAll()
	expect(otherZone)
	s.shutDown(otherZone)
	expect(sameZone)
	s.shutDown(sameZone)
	expect(remote...)
	s.boot(sameZone)
	expect(sameZone)
	s.boot(otherZone)
	expect(otherZone)

	s.noQuorum, remote[0].isolated, remote[1].isolated = true, true, true
	s.publishFor(10*time.Second, 300*time.Millisecond)
}

func TestPrimaryAnnouncesADelayedMove(t *testing.T) {
	s := newZoneScenario(t, true, "a", "a", "b")
	for range toleratedRestarts + 1 {
		s.crashTarget()
		s.advance(10 * time.Second)
	}
	move := s.a.process.primary.Status().Move
	if move == nil || move.To != s.b.address || move.In < 20*time.Second {
		t.Fatalf("the move is %+v, want a delayed one to %s", move, s.b.address)
	}

	s.advance(move.In - time.Second)
	if s.replicaOf(s.a) == s.b {
		t.Error("the replica has moved before the announced time")
	}
	s.advance(6 * time.Second)
	if own := s.a.process.primary.Status(); own.KeeperID != s.b.id || own.Move != nil {
		t.Errorf("the status after the announced time is %+v", own)
	}
}

func TestPrimaryAnnouncesOnlyPossibleMoves(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(target *host)
		due   bool
	}{
		"the target reads its copy": {func(h *host) { h.process.tasks[0].ended = true }, true}, // StepDisk
		"the target is unreachable": {func(h *host) { h.isolated = true }, false},
		"the target refuses":        {func(h *host) { h.process.unhealthy = errors.New("broken") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newZoneScenario(t, true, "a", "a", "b")
			s.fill(s.a, 10)
			s.crashTarget()
			if c.due {
				s.b.process.tasks[1].ended = true // StepFailover would delete the obsolete copy
			}
			c.fault(s.b)
			s.advance(14 * time.Second)
			if move := s.a.process.primary.Status().Move; move == nil || move.Age > 5*time.Second || (move.To != "") != c.due {
				t.Errorf("the move is %+v, want a recent search; due: %v", move, c.due)
			}
		})
	}
}

func TestReplicaReturnsQuicklyAfterEachGracefulRestart(t *testing.T) {
	s := newZoneScenario(t, true, "a", "a", "b")
	for i := range 7 {
		s.stop(s.b.process, func() {})
		s.publishFor(3*time.Second, time.Second)
		if s.replicaOf(s.a) == s.b {
			t.Fatalf("the replica has not left after stop %d", i+1)
		}

		s.boot(s.b)
		s.advance(10 * time.Second)
		if s.replicaOf(s.a) != s.b {
			t.Fatalf("the replica has not returned after restart %d", i+1)
		}
	}
}
