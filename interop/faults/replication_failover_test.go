package faults

import (
	"context"
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// Replication does not identify nsqds by address. nsqds that exchange addresses keep their copies
// and stay in sync.
func TestReplicationSurvivesAddressChanges(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(s *site, a, b, c *broker){
		"two swap":     func(_ *site, a, b, _ *broker) { rotateAddresses(a, b) },
		"three rotate": func(_ *site, a, b, c *broker) { rotateAddresses(a, b, c) },
		"all move":     func(_ *site, a, b, c *broker) { a.move(); b.move(); c.move() },
		"an unreplicated nsqd inherits an address": func(s *site, a, _, _ *broker) {
			successor := s.prepare("--copies=1", "--copies-required=1")
			rotateAddresses(a, successor)
			successor.start()
		},
		"an upstream nsqd inherits an address": func(s *site, a, _, _ *broker) {
			successor := harness.NewProcess(s.t, "upstream", harness.UpstreamBin("nsqd"), "--tcp-address="+a.TCP, "--http-address="+a.HTTP,
				"--broadcast-address=127.0.0.1", "--data-path="+s.t.TempDir(), "--lookupd-tcp-address="+s.registry.Nodes[0].TCP)
			successor.MustStart()
			harness.AwaitPing(s.t, successor, a.HTTP)
			a.move()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "--copies-required=2")
			a, b, c := s.trio()
			s.publish(a, 500)
			for _, d := range []*broker{a, b, c} {
				d.MustStop()
			}
			change(s, a, b, c)
			startAll(a, b, c)
			s.settle()
			s.awaitCluster("no nsqd is absent", func(c clusterStatus) bool { return len(c.Absent)+len(c.Taken) == 0 })
			s.publish(a, 500)
			a.lose()
			s.wantExactlyOnce()
		})
	}
}

// A replica that has changed its address since its primary was lost still fails over, even if
// another nsqd has its old address.
func TestReplicationFailoverAtAnotherAddress(t *testing.T) {
	s := newSite(t, "--takeover-after=3s")
	a, b := s.pair("--copies=1")
	s.publish(a, 500)
	b.MustStop()
	a.lose()
	successor := s.prepare("--copies=1")
	rotateAddresses(b, successor)
	startAll(b, successor)
	b.MustStop()
	b.move()
	b.start()
	s.wantExactlyOnce()
}

// A graceful stop causes no failover until an nsqd with a new disk takes the primary's address.
func TestReplicationFailoverOfAReplacedDisk(t *testing.T) {
	s := newSite(t, "--takeover-after=100ms")
	a, b := s.pair("--copies=1")
	s.publish(a, 500)
	a.MustStop()
	time.Sleep(2500 * time.Millisecond) // the replica reads the record every second
	s.awaitHeld(b, a, 1000)
	a.lose()
	a.start()
	s.wantExactlyOnce()
}

// The primary moves from b to c while the registry has no quorum, and is then lost.
func TestReplicationUnrecordedReplicaKeepsItsCopy(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(b, c *broker){
		"the old replica returns":  func(b, _ *broker) { b.start() },
		"the old replica is lost":  func(b, _ *broker) { b.lose() },
		"the new replica restarts": func(b, c *broker) { c.MustStop(); startAll(b, c) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newQuorumSite(t, harness.ReplicaOptional)
			a, b, c := s.trio()
			s.publish(a, 500)
			s.registry.Nodes[1].Kill()
			s.registry.Nodes[2].Kill()
			b.MustStop()
			s.awaitHeld(c, a, 1000)
			s.publish(a, 500)
			a.lose()
			s.startRegistry()
			then(b, c)
			s.wantNoLoss()
		})
	}
}

// A replica that the registry has not recorded would not fail over, so it does not satisfy
// --copies-required=2.
func TestReplicationRequiredNeedsARecordedReplica(t *testing.T) {
	s := newQuorumSite(t, "--copies-required=2")
	a, b, c := s.trio()
	s.registry.Nodes[1].Kill()
	s.registry.Nodes[2].Kill()
	s.publish(a, 100) // the recorded replica needs no quorum
	b.MustStop()
	s.awaitCopies(a, "the primary explains its state", func(now copiesStatus) bool { return now.Own.KeeperID == c.id && now.Own.Problem != "" })
	if refused, err := harness.Request("POST", a.HTTP, "/pub?topic=t", "refused"); err != nil || refused.Status < 500 {
		t.Errorf("a publish returns %d %s, %v", refused.Status, refused.Body, err)
	}
	s.startRegistry()
	s.awaitReplica(a, c)
	s.publish(a, 100)
	s.wantExactlyOnce()
}

// A manual failover needs no quorum. The registry records it later, and the primary learns of it.
func TestReplicationManualFailoverWithoutQuorum(t *testing.T) {
	s := newSite(t, "--takeover-after=0")
	a, b := s.pair("--copies=1")
	s.publish(a, 500)
	s.registry.Nodes[0].Kill()
	a.Kill()
	s.awaitCopies(b, "the primary is disconnected", func(c copiesStatus) bool { return !c.copyOf(a).Connected })
	b.post("/copies/take?id=" + a.id)
	s.startRegistry()
	s.awaitFailover(a)
	a.start()
	s.wantExactlyOnce()
}

// nsqctl selects the newest copy for the failover, not the copy on the nsqd that started last.
func TestReplicationManualFailoverUsesTheNewestCopy(t *testing.T) {
	s := newSite(t, "--takeover-after=0")
	a, b, c := s.trio()
	s.publish(a, 500)
	b.MustStop()
	s.awaitReplica(a, c)
	s.wantExactlyOnce()
	s.publish(a, 250)
	s.awaitHeld(c, a, 500)
	a.MustStop()
	s.registry.Nodes[0].Kill() // otherwise b may delete its obsolete copy before the test has seen it
	b.start()
	s.awaitHeld(b, a, 1000)
	s.startRegistry()
	if code, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(s.registry.Nodes), "nsqd", "failover", a.HTTP, "--yes"); code != 0 {
		t.Fatalf("nsqctl nsqd failover exits with %d:\n%s%s", code, stdout, stderr)
	}
	s.wantExactlyOnce()
}

// Channels and pauses are part of a failover, also to a replica that already has the topic.
func TestReplicationFailoverKeepsChannelsAndPauses(t *testing.T) {
	t.Parallel()
	for name, pause := range map[string]string{"topic": "/topic/%s?topic=t", "channel": "/channel/%s?topic=t&channel=y"} {
		for _, inRegistry := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, in the registry %v", name, inRegistry), func(t *testing.T) {
				s := newSite(t)
				b := s.add("--copies=1")
				if inRegistry { // a pause on the primary alone does not apply to the replica's own queues
					b.CreateTopic("t")
					b.CreateChannel("t", "x")
				}
				a := s.add()
				a.createQueues()
				s.settle()
				set, unset := a.HTTP, b.HTTP
				if inRegistry {
					set, unset = s.registry.Nodes[0].HTTP, s.registry.Nodes[0].HTTP
				}
				harness.MustSend(t, "POST", set, fmt.Sprintf(pause, "pause"), "")
				s.await("the primary is paused", func() error { return wantPaused(a, name) })
				s.publish(a, 500)
				a.lose()
				s.awaitFailover(a)
				s.await("the replica is paused", func() error { return wantPaused(b, name) })
				harness.MustSend(t, "POST", unset, fmt.Sprintf(pause, "unpause"), "")
				s.awaitBacklog(1000) // before a subscription can create a channel
				s.wantExactlyOnce()
			})
		}
	}
}

// wantPaused returns an error unless topic t, or its channel y, is paused.
func wantPaused(b *broker, kind string) error {
	var stats struct {
		Topics []struct {
			Paused   bool
			Channels []struct{ Paused bool }
		}
	}
	if err := harness.Get(b.HTTP, "/stats?format=json&topic=t&channel=y", &stats); err != nil {
		return err
	}
	for _, topic := range stats.Topics {
		if len(topic.Channels) == 1 && ((kind == "topic" && topic.Paused) || (kind == "channel" && topic.Channels[0].Paused)) {
			return nil
		}
	}
	return fmt.Errorf("%s reports %+v", b.Name, stats)
}

func TestReplicationFailoverKeepsHurriedMessagesDue(t *testing.T) {
	s := newSite(t)
	a, _ := s.pair()
	s.publish(a, 20)
	stop := s.consume(a.TCP, "x", func(context.Context, int, int) time.Duration { return time.Hour })
	s.awaitDeferred(a, "x", 20)
	stop()
	s.hurry(a, "x", 20)
	s.publish(a, 1) // acknowledged after the earlier changes
	a.lose()
	s.wantExactlyOnce()
}

func TestReplicationRestartsDoNotGrowTheBacklog(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*broker){"stop": (*broker).MustStop, "crash": (*broker).Kill} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, noFailover)
			a, b, c := s.trio()
			for _, d := range s.brokers {
				d.createQueues()
				s.publish(d, 200)
			}
			for _, down := range [][]*broker{{a}, {b}, {a, b}, {a, c}, {a, b, c}, {a, b, c}} {
				for _, d := range down {
					end(d)
				}
				startAll(down...)
				s.settle()
				s.awaitBacklog(1200)
			}
			s.wantExactlyOnce()
		})
	}
}

// A stale copy does not restore messages that were finished while its replica was down.
func TestReplicationStaleCopyAddsNothing(t *testing.T) {
	t.Parallel()
	for _, moves := range []bool{false, true} {
		t.Run(fmt.Sprint("new replica ", moves), func(t *testing.T) {
			s := newSite(t, harness.ReplicaOptional, noFailover)
			a, b := s.pair("--copies=1")
			s.publish(a, 500)
			b.MustStop()
			s.wantExactlyOnce()
			s.publish(a, 100)
			if moves {
				next := s.prepare("--copies=1")
				rotateAddresses(b, next) // the stale copy must not be mistaken for the one at its old address
				next.start()
				s.awaitReplica(a, next)
			}
			b.start()
			s.settle()
			if kept := b.files("replicas/*"); moves && len(kept) > 0 {
				t.Errorf("the former replica still has %v", kept)
			}
			s.takeOver(a, s.replicaOf(a))
			s.wantExactlyOnce()
		})
	}
}

// The primary has lost its unsynced writes and starts long before its replica. By then, another
// nsqd has the replica's address.
func TestReplicationReplicaReturnsLast(t *testing.T) {
	s := newSite(t, harness.Unsynced, noFailover)
	a, b := s.pair("--copies=1")
	s.publish(a, 100)
	synced := a.backup()
	s.publish(a, 100)
	a.Kill()
	b.Kill()
	a.data = synced
	successor := s.prepare("--copies=1")
	rotateAddresses(b, successor)
	startAll(a, successor)
	s.awaitReplica(a, successor)
	b.start()
	s.wantExactlyOnce()
}

func TestReplicationHandOverLosesNoMessage(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(s *site, a, b *broker){
		"both at once": func(s *site, a, b *broker) {
			var requests sync.WaitGroup
			for _, d := range []*broker{a, b} {
				s.publishSteadily(d.TCP)
				requests.Go(func() { harness.Request("PUT", d.HTTP, "/config/drain", "hand-over") }) // the exit status shows the result
			}
			requests.Wait()
		},
		"the replica still drains": func(s *site, a, b *broker) {
			release := make(chan struct{})
			s.consume(b.TCP, "x", func(ctx context.Context, _, _ int) time.Duration {
				select {
				case <-release:
				case <-ctx.Done():
				}
				return finish
			})
			s.await("messages are in flight", b.Channel("t", "x", "in use", func(c harness.ChannelState) bool { return c.InFlight > 0 }))
			b.handOver()
			a.handOver()
			time.Sleep(time.Second)
			close(release)
		},
		"the replica stops": func(s *site, a, b *broker) {
			b.MustSignal(syscall.SIGTERM)
			a.handOver()
		},
		"the replica leaves before it detects a lost primary": func(s *site, a, b *broker) {
			a.Halt() // its connections stay open
			b.handOver()
			b.WantExit(0)
			a.lose()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, noFailover, "--copies-required=2")
			a, b := s.pair()
			s.awaitReplica(b, a)
			b.createQueues()
			s.publish(a, 500)
			s.publish(b, 500)
			s.add()
			s.settle()
			leave(s, a, b)
			for _, d := range []*broker{a, b} {
				if d.Started() {
					d.WantExit(0)
				}
			}
			if name == "the replica stops" {
				b.start()
			}
			s.wantNoLoss()
		})
	}
}

// The replica misses 900 of 1,000 messages. The registry must not report the failover as complete.
func TestReplicationStatusOfAnIncompleteFailover(t *testing.T) {
	s := newSite(t, harness.ReplicaOptional)
	a, b := s.pair("--copies=1")
	s.publish(a, 100)
	b.MustStop()
	s.publish(a, 900)
	s.awaitRecord(a, "the backlog is recorded", func(r replicationRecord) bool { return r.State == "degraded" && r.Backlog == 2000 })
	a.Kill()
	b.start()
	s.awaitCluster("the failover is incomplete", func(c clusterStatus) bool {
		return len(c.Taken) == 1 && c.Taken[0].Completeness == "incomplete" && c.Taken[0].Messages == 200 && c.Taken[0].Backlog == 2000
	})
	s.wantUnhealthy()
	a.start()
	s.settle()
	s.wantExactlyOnce()
}

func (s *site) wantUnhealthy() {
	s.t.Helper()
	if code, stdout, _ := harness.NSQCtl(s.t, harness.HTTPAddrs(s.registry.Nodes), "status"); code == 0 {
		s.t.Errorf("nsqctl status exits with 0:\n%s", stdout)
	}
}

// Once a failover is replicated, the loss of the former replica is an ordinary failover.
func TestReplicationStatusOfSuccessiveFailovers(t *testing.T) {
	s := newSite(t, "--copies-required=2")
	a, b, _ := s.trio()
	s.publish(a, 500)
	a.lose()
	s.awaitRecord(a, "the failover is replicated", func(r replicationRecord) bool { return r.Failover.Replicated })
	s.settle()
	b.lose()
	s.awaitCluster("both failovers are complete", func(c clusterStatus) bool {
		return len(c.Taken) == 2 && len(c.Kept) == 0 && c.Taken[0].Completeness == "complete" && c.Taken[1].Completeness == "complete"
	})
	s.wantExactlyOnce()
}

// A rebuilt registry has no record of a lost primary's copy. The replica reports that as a problem.
func TestReplicationStatusOfAStrandedCopy(t *testing.T) {
	s := newSite(t)
	a, b := s.pair("--copies=1")
	s.publish(a, 500)
	member := s.registry.Nodes[0]
	member.Kill()
	a.lose()
	s.must(os.RemoveAll(member.Data))
	s.startRegistry()
	s.awaitCopies(b, "the holder reports a problem", func(c copiesStatus) bool { return c.copyOf(a).Problem != "" && c.copyOf(a).Messages == 1000 })
	s.awaitRegistered(b)
	s.wantUnhealthy()
	b.post("/copies/take?id=" + a.id)
	s.wantExactlyOnce()
}

// An nsqd without replication that returns with its messages at another address is not absent.
func TestRestartAtAnotherAddressEndsAnAbsence(t *testing.T) {
	s := newSite(t, "--copies=1")
	a := s.add()
	a.createQueues()
	s.publish(a, 5)
	s.await("the nsqd is registered", harness.Listed(harness.HTTPAddrs(s.registry.Nodes), "t", a.HTTP))
	a.MustStop()
	s.awaitCluster("the nsqd is absent", func(c clusterStatus) bool { return len(c.Absent) == 1 })
	a.move()
	a.start()
	s.awaitCluster("the nsqd is no longer absent", func(c clusterStatus) bool { return len(c.Absent) == 0 })
	s.wantExactlyOnce()
}

// A replica is placed in another failure domain. If there is none, the status reports that.
func TestReplicationPlacementUsesFailureDomains(t *testing.T) {
	s := newSite(t)
	near := s.add("--copies=1", "--failure-domain=node1")
	a := s.add("--failure-domain=node1")
	s.awaitReplica(a, near)
	if !a.own().SameDomain {
		t.Error("the primary does not report that its replica is in its failure domain")
	}
	s.awaitRegistered(s.add("--copies=1", "--failure-domain=node1"))
	far := s.add("--copies=1", "--failure-domain=node2")
	far.Publish("own", "makes it the more loaded one")
	s.awaitRegistered(far)
	near.MustStop()
	s.awaitReplica(a, far)
	if a.own().SameDomain {
		t.Error("the primary reports that its replica is in its failure domain")
	}
}

// A clone of a running primary gets no replica and does not disturb the original, until it is given
// an ID of its own.
func TestReplicationDetectsClonedDataPath(t *testing.T) {
	s := newSite(t)
	a, b := s.pair("--copies=1")
	s.publish(a, 100)
	clone := s.prepare()
	clone.data = a.backup()
	clone.start()
	s.awaitCopies(clone, "the clone reports a problem", func(c copiesStatus) bool { return c.Own.Problem != "" && c.Own.KeeperID == "" })
	s.awaitCluster("the registry reports the clone", func(c clusterStatus) bool { return len(c.Clones) == 1 && len(c.Clones[0].NSQDs) == 2 })
	clone.post("/channel/empty?topic=t&channel=x")
	s.publish(a, 100)
	s.awaitReplica(a, b)
	s.awaitHeld(b, a, 400)
	clone.MustStop()
	clone.damage("copies.id", os.Remove)
	clone.start()
	s.settle()
	a.lose()
	s.wantNoLoss()
}
