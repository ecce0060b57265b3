//go:build long

package faults

import (
	"fmt"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest/thinpool"
	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/internal/harness"
)

// These scenarios wait for long timeouts. "make interop-long" runs every test in this file.

// After the failover, the disk works again. The primary resumes, and repeats no message.
func TestPrimaryResumesWhenItsDiskRecovers(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*broker, *harness.Volume) (heal func()){
		"it hangs": func(_ *broker, disk *harness.Volume) func() { return disk.Freeze() },
		"it fails": func(a *broker, _ *harness.Volume) func() {
			return a.Inject("openat,pread64,pwrite64,fsync,fdatasync", "error=EIO")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, harness.ReplicaOptional)
			a, b, disk := s.pairOnExt4()
			heal := fault(a, disk)
			stop := s.publishSteadily(a.TCP)
			s.consumeChannels(finishAll, b)
			s.awaitFailover(a)
			s.awaitGivenWay(a, b, map[string]string{"it hangs": "/readyz?publish=true", "it fails": "/ping"}[name])
			stop()
			s.awaitAllFinished()

			heal()
			s.awaitReplica(a, b)
			s.publish(a, 100)
			s.wantNoLoss()
			// Only a publish that was in progress can be on both nsqds.
			if n := s.duplicates(); n > 100 {
				t.Errorf("%d messages were delivered twice", n)
			}
			s.awaitSafe()
		})
	}
}

// A new link needs several fsync calls on the replica, which together exceed its response timeout.
func TestReplicaWithASlowDiskGetsInSync(t *testing.T) {
	s := newSite(t, noFailover)
	b := s.add("--copies=1")
	heal := b.Inject("fsync,fdatasync", fmt.Sprint("delay_enter=", (1600*time.Millisecond).Microseconds()))
	a := s.add("--copies-required=2")
	a.createQueues()
	s.awaitReplica(a, b)
	epoch := a.own().Epoch
	during(2*time.Second, func() { s.publish(a, 10) })
	if own := a.own(); !own.Complete || own.Epoch != epoch {
		t.Errorf("replication was interrupted after epoch %d: %+v", epoch, own)
	}
	heal()
	s.takeOver(a, b)
	s.wantExactlyOnce()
}

// A holder that needs the space still keeps a copy that may be the last one, or that its primary requires.
func TestHolderKeepsACopyThatIsNotExpendable(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		required string
		stopped  bool
	}{"the primary is down": {"1", true}, "the primary requires two copies": {"2", false}} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, noFailover)
			a, b := s.smallPair("--copies-required=" + c.required)
			s.publish(a, 10*perMB)
			if c.stopped {
				a.MustStop()
			}
			b.fillHeadroom()
			during(4*time.Second, func() { b.publishOwn(100) })
			a.Kill()
			b.disk.Resize("128m")
			s.takeOver(a, b.broker)
			s.wantExactlyOnce()
		})
	}
}

// The backlog is larger than the 64 MiB by which a replica may fall behind.
func TestSlowLinkPacesALargeTopicBacklog(t *testing.T) { unpauseOverASlowLink(t, 80) }

// A primary leaves an unlisted replica within about 10 s, but only if the registry has a quorum.
func TestReplicationOutlastsARegistryOutage(t *testing.T) {
	s := newQuorumSite(t, "--copies-required=2")
	a, b := s.pair("--copies=1", "--copies-required=1")
	s.registry.Nodes[1].Kill()
	s.registry.Nodes[2].Kill()
	during(20*time.Second, func() { s.publish(a, 1) })
	s.startRegistry()
	s.awaitReplica(a, b)
	a.lose()
	s.wantExactlyOnce()
}

func TestTemporaryWriteErrorsInOtherSetups(t *testing.T) {
	t.Parallel()
	t.Run("packaged/xfs", func(t *testing.T) { checkWriteErrors(t, shipped.Packaged, thinpool.NewXFS) })
	t.Run("production/ext4", func(t *testing.T) { checkWriteErrors(t, shipped.Production, thinpool.NewExt4) })
	t.Run("production/xfs", func(t *testing.T) { checkWriteErrors(t, shipped.Production, thinpool.NewXFS) })
}

func TestLostPublishInOtherSetups(t *testing.T) {
	t.Parallel()
	interruptions := map[string]func(*thinHost){
		"running": func(*thinHost) {},
		"kill": func(h *thinHost) {
			h.Kill()
			h.start()
		},
		"reboot": func(h *thinHost) {
			h.Stop() // its exit status may report the failed write
			h.volume.Remount()
			h.start()
		},
		"kill after the repair": func(h *thinHost) {
			h.awaitRepair()
			h.Kill()
			h.volume.Remount()
			h.start()
		},
	}
	for fileSystem, newVolume := range map[string]func(testing.TB) *thinpool.Volume{"ext4": thinpool.NewExt4, "xfs": thinpool.NewXFS} {
		for name, interrupt := range interruptions {
			t.Run("packaged/"+fileSystem+"/"+name, func(t *testing.T) { checkLostPublishes(t, shipped.Packaged, newVolume, interrupt) })
		}
		t.Run("production/"+fileSystem, func(t *testing.T) { checkLostPublishes(t, shipped.Production, newVolume, interruptions["running"]) })
	}
}

func TestForcedShutdownsInOtherSetups(t *testing.T) {
	t.Parallel()
	for name, newVolume := range fileSystems {
		t.Run("packaged/"+name, func(t *testing.T) { checkForcedShutdowns(t, shipped.Packaged, newVolume) })
		t.Run("production with frequent syncs/"+name, func(t *testing.T) {
			checkForcedShutdowns(t, shipped.Production, newVolume, frequentSyncs...)
		})
	}
	t.Run("production/xfs", func(t *testing.T) { checkForcedShutdowns(t, shipped.Production, harness.NewXFS) })
}

func TestNoReplicaMovesAfterClusterWait(t *testing.T) {
	s := newSite(t, noFailover, "--copies-required=2", "--topology-zone=a")
	primary, near := s.pair()
	far := s.add("--topology-zone=b")
	wantReplica := func(when string, want *broker) {
		t.Helper()
		s.wantNSQCtl("cluster wait --nsqds=3", 0)
		if own := primary.own(); own.KeeperID != want.id || !own.Complete {
			t.Fatalf("%s, the primary reports %+v, want to be in sync with %s", when, own, want.Name)
		}
	}
	reboot := func(flags ...string) {
		far.MustStop()
		s.awaitReplica(primary, near)
		far.set(flags...)
		far.start()
	}

	wantReplica("after the start of the other zone", far)
	reboot()
	wantReplica("after its reboot", far)
	reboot("--copies-disk-percent=0")
	wantReplica("while it stores no copies", near)
}
