package replication

import (
	"fmt"
	"testing"
	"time"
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
					if a.Unfinished() != 0 || s.queued() != 100 || s.now.Sub(back) > isolatedWait {
						t.Errorf("after %v, the primary delivers %d messages; %d are queued per channel", s.now.Sub(back), a.Unfinished(), s.queued())
					}
				})
			}
		}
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
		}, isolatedWait},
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
