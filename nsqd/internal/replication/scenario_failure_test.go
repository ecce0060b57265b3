package replication

import (
	"errors"
	"testing"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// restartAll restarts the nsqds, which then use the world's current flags.
func (s *scenario) restartAll() {
	for _, h := range s.hosts {
		s.shutDown(h)
		s.boot(h)
		s.until("the nsqds are in sync", s.settled)
	}
	s.b = s.host(s.record(s.a.id).Replica.ID)
}

// freeze stops the primary without closing its connections or ending its registration.
func (s *scenario) freeze() { s.a.process.dead = true }

func TestFailoverDoesNotWaitForTheRegistration(t *testing.T) {
	for name, fault := range map[string]func(*scenario){
		"a frozen primary": (*scenario).freeze,
		"a primary that freezes while it is not in sync": func(s *scenario) {
			s.a.isolated = true
			s.advance(time.Minute)
			s.freeze()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 2)
			s.world.takeover = 5 * time.Second
			s.restartAll()
			s.fill(s.a, 10)
			fault(s)
			s.advance(4 * time.Second)
			if s.b.process.queues.Unfinished() != 0 {
				t.Error("the failover began before its delay")
			}
			s.advance(5 * time.Second)
			if s.b.process.queues.Unfinished() != 20 {
				t.Errorf("no failover within 9 s:%s", s.describe())
			}
		})
	}
}

func TestReturningQuorumDoesNotFailOverAWorkingPrimary(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.a.isolated = true
	for range 5 {
		s.noQuorum = true
		s.advance(20 * time.Second)
		s.noQuorum = false
		s.advance(10 * time.Second)
	}
	if s.b.process.queues.Unfinished() != 0 || s.held(s.b).PrimaryDown {
		t.Errorf("the replica takes its primary for lost:%s", s.describe())
	}
}

func TestFailoverAfterAGracefulStopHasItsOwnDelay(t *testing.T) {
	s := newScenario(t, 2)
	s.takeoverAfterStop = time.Minute
	s.restartAll()
	s.fill(s.a, 10)
	s.shutDown(s.a)
	s.advance(55 * time.Second)
	if s.queued() != 0 || !s.held(s.b).PrimaryDown {
		t.Errorf("before the delay, %d messages are queued and the copy is %+v", s.queued(), s.held(s.b))
	}
	s.advance(10 * time.Second)
	if s.queued() != 10 || s.record(s.a.id).Failover.Completeness != replicaset.Complete {
		t.Errorf("after the delay, %d messages are queued and the record is %+v", s.queued(), s.record(s.a.id))
	}
}

// The primary ends while its replica is down and there is no quorum, so nothing records how it ended.
func TestReplicaThatWasStoppedAssumesThatThePrimaryWasStopped(t *testing.T) {
	crash := func(s *scenario, h *host) { s.kill(h.process, false) }
	for name, c := range map[string]struct {
		end             func(*scenario, *host)
		afterStop, want time.Duration // want is 0 for the delay after a crash
	}{
		"both stop":                      {(*scenario).shutDown, 10 * time.Minute, 10 * time.Minute},
		"both stop without a stop delay": {(*scenario).shutDown, 0, 0},
		"both crash":                     {crash, 10 * time.Minute, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 2)
			s.takeoverAfterStop = c.afterStop
			s.restartAll()
			s.fill(s.a, 10)
			s.noQuorum = true
			c.end(s, s.b)
			c.end(s, s.a)
			s.noQuorum = false
			s.boot(s.b)

			delay := max(c.want, s.world.takeover)
			s.advance(delay - time.Second)
			if s.queued() != 0 || s.held(s.b).TakeoverAfter != delay {
				t.Errorf("before the delay of %v, %d messages are queued and the copy is %+v", delay, s.queued(), s.held(s.b))
			}
			s.advance(20 * time.Second)
			if s.queued() != 10 {
				t.Errorf("after the delay of %v, %d messages are queued", delay, s.queued())
			}
		})
	}
}

func TestCrashAfterARollingRestartHasTheShortDelay(t *testing.T) {
	s := newScenario(t, 2)
	s.takeoverAfterStop = 10 * time.Minute
	s.restartAll()
	s.fill(s.a, 10)
	s.kill(s.a.process, false)
	s.advance(s.world.takeover + 5*time.Second)
	if s.queued() != 10 {
		t.Errorf("after the delay, %d messages are queued and the copy is %+v", s.queued(), s.held(s.b))
	}
}

func TestRecordedStopOfAnEarlierProcessPreventsNoFailover(t *testing.T) {
	s := newScenario(t, 2)
	s.shutDown(s.a)
	s.noQuorum = true
	s.boot(s.a)
	s.advance(3 * time.Second)
	s.fill(s.a, 10)
	if s.a.process.primary.Status().Complete {
		t.Error("the primary is in sync while its record says that it has stopped")
	}
	s.kill(s.a.process, false)
	s.noQuorum = false
	s.until("the failover is over", func() bool { return s.queued() == 10 })
}

// The record describes the previous process, so only the replica can learn how this one has ended.
func TestStopDuringTheGreetingCausesNoFailover(t *testing.T) {
	for name, progress := range map[string]func(s *scenario, l *Link) bool{
		"before it is sent":    func(*scenario, *Link) bool { return true },
		"after it has arrived": func(s *scenario, l *Link) bool { return len(l.out.sent) > 0 && !s.held(s.b).Left },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 2)
			s.takeoverAfterStop = 10 * time.Minute
			s.restartAll()
			s.fill(s.a, 10)
			s.shutDown(s.a)
			s.noQuorum = true
			s.boot(s.a)
			p := s.a.process
			for end := s.now.Add(5 * time.Second); p.primary.main == nil || !progress(s, p.primary.main); s.advance(10 * time.Microsecond) {
				if s.now.After(end) {
					t.Fatalf("timed out:%s", s.describe())
				}
			}
			if p.primary.streaming() != nil {
				t.Fatal("the greeting is over")
			}

			receipt := p.primary.Leave()
			s.advance(time.Second)
			if !answered(receipt) {
				t.Error("the exit is still waiting")
			}
			s.close(p, func() {})
			s.noQuorum = false
			s.advance(s.world.takeover + 20*time.Second)
			if s.queued() != 0 {
				t.Errorf("the messages have failed over:%s", s.describe())
			}
		})
	}
}

func TestPrimaryGivesWayWhileItsDiskFails(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	a := s.a.process
	s.a.disk.SetCondition(simdisk.ReadOnly)
	s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Imported })
	s.advance(time.Minute)
	if err := a.primary.Admit(simTopic); !errors.Is(err, ErrDiskFailed) || a.queues.resumed || a.primary.DiskWorks() || a.primary.Status().DiskFailure == "" {
		t.Errorf("a publish returns %v, the primary delivers: %v, and its status is %+v", err, a.queues.resumed, a.primary.Status())
	}
	if r := s.record(s.a.id); r.Failover.Completeness != replicaset.Complete || !r.FailedOver() {
		t.Errorf("the record is %+v, want a complete failover", r)
	}
	s.a.disk.SetCondition(simdisk.Working)
	s.until("the nsqds are in sync", s.settled)
	if s.queued() != 10 || a.queues.Unfinished() != 0 {
		t.Errorf("%d messages are queued, %d of them on the primary; want 10 on the replica", s.queued(), a.queues.Unfinished())
	}
}

func TestPrimaryWithAFailedDiskDeliversIfNoReplicaDoes(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.a.disk.SetCondition(simdisk.ReadOnly)
	s.noQuorum = true
	s.until("it has given way", func() bool { return !s.a.process.queues.resumed })
	s.until("it delivers again", func() bool { return s.a.process.queues.resumed })
}

func TestPrimaryDeliversWheneverItsDiskRecovers(t *testing.T) {
	for outage := holdTimeout; outage < holdTimeout+15*time.Second; outage += time.Second / 2 {
		s := newScenario(t, 2)
		s.fill(s.a, 10)
		s.a.disk.SetCondition(simdisk.ReadOnly)
		s.noQuorum = true
		s.advance(outage)
		s.a.disk.SetCondition(simdisk.Working)
		s.advance(2 * holdTimeout)
		if !s.a.process.queues.resumed {
			t.Errorf("the primary delivers nothing after a disk failure of %v", outage)
		}
	}
}

func TestFullDiskIsNoReasonToGiveWay(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.a.disk.KeepFull()
	s.advance(time.Minute)
	if !s.a.process.primary.Status().Complete || !s.a.process.primary.DiskWorks() {
		t.Errorf("the primary has left its replica:%s", s.describe())
	}
}

func TestHandOverEndsWithTwoCopiesIfPossible(t *testing.T) {
	for hosts, wantLeft := range map[int]int{2: 2000, 3: 0} {
		s := newScenario(t, hosts)
		s.fill(s.a, 1000)
		a := s.a.process
		a.leaving = true
		a.replica.Drain(true)
		s.soon(func() bool { return a.replica.Settled() && a.primary.HandOver() })
		copied := 0
		for _, p := range s.running() {
			for _, k := range p.replica.List() {
				if k.ID == s.b.id {
					copied += k.Messages
				}
			}
		}
		if queued, left := s.b.process.queues.Unfinished(), a.queues.Unfinished(); queued != 2000 || left != wantLeft || copied+left != 2000 {
			t.Errorf("with %d nsqds, the replica has queued %d messages and replicated %d, and %d are left; want 2000 and %d left", hosts, queued, copied, left, wantLeft)
		}
	}
}

func TestPrimaryLeavesAReplicaThatTheRegistryDoesNotList(t *testing.T) {
	s := newScenario(t, 3)
	s.fill(s.a, 10)
	s.b.offline, s.noQuorum = true, true
	s.advance(time.Minute)
	if s.a.process.primary.Status().KeeperID != s.b.id {
		t.Fatalf("an outage of the registry has ended replication:%s", s.describe())
	}
	s.noQuorum = false
	s.advance(12 * time.Second)
	if !s.a.process.primary.Status().Complete || s.record(s.a.id).Replica.ID == s.b.id {
		t.Errorf("the primary has not moved:%s", s.describe())
	}
}
