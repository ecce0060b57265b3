package replication

import (
	"context"
	"fmt"
	"testing"
	"time"

	"nsqraft/internal/api/replicaset"
)

func TestReturningPrimaryDeliversNothingThatWasTakenOver(t *testing.T) {
	for name, fault := range map[string]func(*simulation, *host, time.Duration){"freeze": (*simulation).suspend, "partition": (*simulation).unplug} {
		for _, hosts := range []int{2, 3} {
			for _, outage := range []time.Duration{9 * time.Second, 5 * time.Minute} {
				t.Run(fmt.Sprint(name, " of one in ", hosts, " for ", outage), func(t *testing.T) {
					s := newScenario(t, hosts)
					s.fill(s.a, 100)
					fault(s.simulation, s.a, outage)
					s.advance(outage)
					a, back := s.a.process.queues, s.now
					s.soon(a.delivers)
					if a.Unfinished() != 0 || s.queued() != 100 || s.now.Sub(back) > thawWait {
						t.Errorf("after %v, the primary delivers %d messages; %d are queued per channel", s.now.Sub(back), a.Unfinished(), s.queued())
					}
				})
			}
		}
	}
}

// The new link finds the finishes in the ledger, although the queues still have their messages.
func TestFenceOutlastsTheDiscardOfAReplacedLink(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 100)
	a := s.a.process.queues
	a.beforeDiscard = func() {
		for _, c := range s.connections {
			c.link.Fail(errUnavailable)
		}
		s.advance(holdTimeout / 2)
		if a.delivers() {
			t.Errorf("the primary delivers %d messages that were taken over", a.Unfinished())
		}
	}
	s.suspend(s.a, time.Minute)
	s.advance(2 * time.Minute)
	if a.beforeDiscard != nil || !a.delivers() || a.Unfinished() != 0 {
		t.Errorf("the primary has %d messages; it delivers: %t", a.Unfinished(), a.delivers())
	}
}

func TestPrimaryWithClientsPausesOnlyBriefly(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*scenario)
		most  time.Duration
	}{
		"a killed replica": {func(s *scenario) { s.kill(s.b.process, false) }, 0},
		"a silent replica": {func(s *scenario) { s.kill(s.b.process, true) }, 0},
		"no quorum":        {func(s *scenario) { s.noQuorum = true }, 0},
		"no replica and no quorum": {func(s *scenario) {
			s.noQuorum = true
			s.kill(s.b.process, true)
		}, isolatedWait},
		"a freeze without a quorum": {func(s *scenario) {
			s.noQuorum = true
			s.suspend(s.a, time.Minute)
			s.advance(time.Minute)
		}, thawWait},
		"a failover to an nsqd that is then lost": {func(s *scenario) {
			s.suspend(s.a, time.Minute)
			s.advance(time.Minute)
			s.kill(s.b.process, true)
		}, holdTimeout + time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			const step = 10 * time.Millisecond
			s := newScenario(t, 2)
			s.fill(s.a, 10)
			c.fault(s)
			var paused time.Duration
			for end := s.now.Add(2 * time.Minute); s.now.Before(end); s.advance(step) {
				if !s.a.process.queues.delivers() {
					paused += step
				}
			}
			if paused > c.most {
				t.Errorf("delivery paused for %v, want at most %v", paused, c.most)
			}
		})
	}
}

// newIsolatedScenario returns a scenario whose primary has fenced itself, and has had no client since.
func newIsolatedScenario(t *testing.T) *scenario {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.noQuorum = true
	s.unplug(s.a, time.Hour)
	s.advance(time.Minute)
	if s.a.process.queues.delivers() {
		t.Fatal("the isolated primary is not fenced")
	}
	return s
}

func TestIsolatedPrimaryServesItsFirstClientSoon(t *testing.T) {
	s := newIsolatedScenario(t)
	s.a.deserted = false
	s.advance(2200 * time.Millisecond)
	if !s.a.process.queues.delivers() {
		t.Error("the client still waits")
	}
}

// A silentRegistry fails each Get after a call of meanwhile.
type silentRegistry struct {
	Registry
	meanwhile func(context.Context)
}

func (r silentRegistry) Get(ctx context.Context, _ string) (replicaset.Status, error) {
	r.meanwhile(ctx)
	return replicaset.Status{}, errUnavailable
}

func TestFirstClientOfAnIsolatedPrimaryRestartsThePendingRead(t *testing.T) {
	s := newIsolatedScenario(t)
	p, restarts := s.a.process.primary, 0
	s.a.deserted = false
	p.o.Registry = silentRegistry{p.o.Registry, func(ctx context.Context) {
		p.StepHealth()
		if ctx.Err() != nil && len(p.wakeConfig) > 0 {
			restarts++
		}
	}}
	for range 3 {
		p.StepConfig(t.Context())
	}
	if restarts != 1 {
		t.Errorf("%d reads were restarted, want 1", restarts)
	}
}

// A partition can end, and consumers can return, right after the failover has begun.
func TestIsolatedPrimaryIsFencedWhenTheFailoverDelayEnds(t *testing.T) {
	for offset := time.Duration(0); offset < time.Second; offset += 250 * time.Millisecond {
		s := newRebootScenario(t)
		s.fill(s.a, 10)
		s.advance(offset)
		s.publish(s.a.process)
		s.advance(50 * time.Millisecond)
		s.unplug(s.a, time.Hour)
		s.advance(s.world.takeover)
		if s.a.process.queues.delivers() {
			t.Errorf("with an offset of %v, the primary still delivers", offset)
		}
	}
}
