package faults

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/internal/harness"
)

// This file has the planned stops of a cluster with the settings of deploy/production. They use only SIGTERM,
// except where a crash must not be taken for one.

const (
	// downtime is how long a host stays down. It exceeds the failover delay after a crash.
	downtime = 8 * time.Second
	// startGap is the time between the starts of two hosts. It exceeds the 15 s for which a primary
	// waits for its replica before it delivers.
	startGap = 18 * time.Second
)

// newProductionSite starts three hosts, each with a member and an nsqd that has topic t. Host n consists
// of registry.Nodes[n] and brokers[n].
func newProductionSite(t *testing.T) *site {
	s := newQuorumSite(t)
	settings, err := shipped.Read(shipped.Production)
	s.must(err)
	s.flags = settings.NSQD.Portable()
	for _, p := range settings.Policies {
		s.registry.MustNSQCtl("policy set --yes " + strings.Join(p.Args, " "))
	}

	for n := range s.registry.Nodes {
		b := s.add(fmt.Sprint("--failure-domain=host", n))
		s.registry.AwaitPolicies(b.NSQD)
		b.createQueues()
	}
	s.settle()
	return s
}

func (s *site) stopHost(n int) {
	s.t.Helper()
	s.brokers[n].MustStop()
	s.registry.Nodes[n].MustStop()
}

func (s *site) startHost(n int) {
	s.t.Helper()
	s.registry.Nodes[n].MustStart()
	s.brokers[n].start()
}

// reboot stops host n for downtime, and returns when the cluster can lose another host.
func (s *site) reboot(n int) {
	s.t.Helper()
	s.stopHost(n)
	time.Sleep(downtime)
	s.startHost(n)
	s.registry.WaitReady(s.registry.Nodes...)
	s.settle()
}

// wantBacklogs checks the number of unfinished messages that each nsqd has in channel x.
func (s *site) wantBacklogs(want ...int) {
	s.t.Helper()
	var got []int
	for _, b := range s.brokers {
		q, err := b.Queue("t/x")
		s.must(err)
		got = append(got, q.Unfinished())
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the nsqds have %v messages, want %v", got, want)
	}
}

func TestRollingRebootMovesNoBacklog(t *testing.T) {
	s := newProductionSite(t)
	deferred := func(bodies []string) string { return harness.WithBody("DPUB t 3000000", bodies[0]) }
	for _, b := range s.brokers {
		c, err := harness.DialV2(b.TCP)
		s.must(err)
		for range 20 {
			s.must(s.send(c, 1, deferred))
		}
		c.Close()
	}
	s.consumeChannels(finishAll, s.brokers...) // a waiting consumer would make a failover move any queue

	for n := range s.brokers {
		s.reboot(n)
	}
	s.wantBacklogs(20, 20, 20)
}

func TestRebootKeepsThePauseOfOneNSQD(t *testing.T) {
	s := newProductionSite(t)
	a := s.brokers[0]
	a.post("/channel/pause?topic=t&channel=x")
	s.publish(a, 100)
	for _, b := range s.brokers {
		s.consume(b.TCP, "x", finishAll)
	}

	s.reboot(0)
	s.wantBacklogs(100, 0, 0)
	if n := s.outstanding("x"); n != 100 {
		t.Errorf("the paused channel has delivered %d messages", 100-n)
	}
	a.post("/channel/unpause?topic=t&channel=x")
	s.wantExactlyOnce()
}

func TestRebootIsDegraded(t *testing.T) {
	s := newProductionSite(t)
	a := s.brokers[0]
	s.publish(a, 100)
	s.stopHost(0)
	time.Sleep(downtime)
	s.awaitVerdict("nsqctl status reports the wait, and no outage", func(v verdict) bool {
		waits := false
		for _, p := range v.Problems {
			if p.Severity == "down" {
				return false
			}
			waits = waits || (p.Severity == "degraded" && strings.Contains(p.Text, "have not failed over yet"))
		}
		return waits
	})

	s.registry.MustNSQCtl("nsqd failover --yes " + a.HTTP)
	s.wantExactlyOnce()
}

// oneByOne calls step for each host in order, with a pause between the calls.
func oneByOne(order []int, pause time.Duration, step func(host int)) {
	for i, n := range order {
		if i > 0 {
			time.Sleep(pause)
		}
		step(n)
	}
}

// Consumers finish the messages of each nsqd while the later ones are still down. Unless the nsqds
// stop first, the last one has neither a replica nor a quorum to record its stop.
func TestClusterRestartRepeatsNoMessage(t *testing.T) {
	t.Parallel()
	forward, backward := []int{0, 1, 2}, []int{2, 1, 0}
	stopNSQDs := func(s *site) { oneByOne(forward, downtime, func(n int) { s.brokers[n].MustStop() }) }
	stopMembers := func(s *site) { oneByOne(forward, 0, func(n int) { s.registry.Nodes[n].MustStop() }) }
	stopHosts := func(s *site) { oneByOne(forward, downtime, s.stopHost) }
	for _, tt := range []struct {
		name   string
		stops  []func(*site)
		starts []int
	}{
		{"nsqds first", []func(*site){stopNSQDs, stopMembers}, forward},
		{"members first", []func(*site){stopMembers, stopNSQDs}, forward},
		{"host by host", []func(*site){stopHosts}, forward},
		{"host by host and back", []func(*site){stopHosts}, backward},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newProductionSite(t)
			for _, b := range s.brokers {
				s.publish(b, 200)
			}
			for _, stop := range tt.stops {
				stop(s)
			}

			for _, b := range s.brokers {
				s.consume(b.TCP, "y", finishAll) // x keeps its backlog
			}
			oneByOne(tt.starts, startGap, s.startHost)
			s.registry.WaitReady(s.registry.Nodes...)
			s.settle()
			s.wantBacklogs(200, 200, 200)
			s.wantExactlyOnce()
		})
	}
}

// The last nsqd finishes its messages while its replica is down, so the copy is outdated.
func TestLastNSQDToStopRepeatsNoMessage(t *testing.T) {
	s := newProductionSite(t)
	a, b, c := s.brokers[0], s.brokers[1], s.brokers[2]
	s.publish(c, 1000)
	a.MustStop()
	b.MustStop()
	s.wantExactlyOnce()
	c.MustStop()

	startAll(a, b)
	s.consumeChannels(finishAll, s.brokers...)
	time.Sleep(startGap)
	c.start()
	s.settle()
	s.wantExactlyOnce()
}

// The replica has not heard from the primary since its start, as after a planned stop of the cluster.
func TestFailoverAfterACrashOfAllHostsDoesNotWaitForTheStopDelay(t *testing.T) {
	s := newProductionSite(t)
	lost := s.brokers[0]
	s.publish(lost, 200)
	for n, b := range s.brokers {
		b.Kill()
		s.registry.Nodes[n].Kill()
	}

	oneByOne([]int{1, 2}, 0, s.startHost)
	s.awaitFailover(lost)
	s.wantNoLoss()
}
