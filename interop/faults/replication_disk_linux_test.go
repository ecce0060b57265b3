package faults

import (
	"net/http"
	"os"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// These tests let the disk of a running nsqd fail.

// pairOnExt4 starts a primary with 1,000 messages on its own file system, and a replica that does
// not replicate.
func (s *site) pairOnExt4() (primary, replica *broker, disk *harness.Volume) {
	s.t.Helper()
	replica, disk = s.add("--copies=1"), harness.NewExt4(s.t)
	primary = s.prepare()
	primary.data = disk.Dir
	primary.start()
	primary.createQueues()
	s.awaitReplica(primary, replica)
	s.publish(primary, 1000)
	s.awaitBacklogInFiles(primary, 1000)
	return primary, replica, disk
}

// awaitGivenWay waits until the primary reports its disk failure and has left its replica. The path probe must fail.
func (s *site) awaitGivenWay(primary, replica *broker, probe string) {
	s.t.Helper()
	s.awaitCopies(replica, "the primary disconnects", func(c copiesStatus) bool { return !c.copyOf(primary).Connected })
	s.awaitCopies(primary, "the primary reports its disk", func(c copiesStatus) bool { return c.Own.DiskFailure != "" && !c.Own.Complete })
	for _, request := range [][2]string{{"POST", "/pub?topic=t"}, {"GET", probe}} {
		if r, err := harness.Request(request[0], primary.HTTP, request[1], "refused"); err != nil || r.Status < http.StatusInternalServerError {
			s.t.Errorf("%s returns %d %s, %v", request[1], r.Status, r.Body, err)
		}
	}
}

// awaitAllFinished waits until the running consumers have finished every acknowledged message.
func (s *site) awaitAllFinished() {
	s.t.Helper()
	s.await("every acknowledged message is delivered", func() error { _, err := s.missing(); return err })
}

func TestPrimaryWithADeadDiskFailsOver(t *testing.T) {
	s := newSite(t)
	a, b, disk := s.pairOnExt4()
	s.must(disk.CutPower())
	s.consumeChannels(finishAll, a, b)
	s.awaitAllFinished()
	s.awaitGivenWay(a, b, "/ping")
	if r := s.awaitFailover(a); r.Failover.Messages != 2000 {
		t.Errorf("the registry records the failover as %+v", r.Failover)
	}
	a.Kill()
	s.wantExactlyOnce()
}

// Without automatic failover, the messages stay in the copy, and nsqctl status reports them.
func TestPrimaryWithADeadDiskIsReportedAndTakenOver(t *testing.T) {
	s := newSite(t, "--takeover-after=0")
	a, b, disk := s.pairOnExt4()
	s.must(disk.CutPower())
	s.consumeChannels(finishAll, a)
	s.awaitGivenWay(a, b, "/ping")
	s.awaitAtRisk(a.HTTP)
	s.wantNSQCtl("nsqd failover "+a.HTTP+" --yes", 0, "2,000 messages")
	a.Kill()
	s.wantExactlyOnce()
}

// The primary finds its queue files empty and cannot restore them. Its queues count no message when
// it is stopped, which must not pass for an exit without messages.
func TestPrimaryStoppedWithUnrepairedQueuesIsReported(t *testing.T) {
	s := newSite(t, "--takeover-after=0", harness.Unsynced)
	a, _, _ := s.pairOnExt4()
	a.Inject("pwrite64,fsync,fdatasync", "error=EIO")
	a.damage("t:*.diskqueue.0*.dat", func(path string) error { return os.Truncate(path, 0) })
	s.consumeChannels(finishAll, a)
	s.stopWithADeadDisk(a)
	s.awaitAtRisk(a.HTTP)
	s.wantNSQCtl("nsqd failover "+a.HTTP+" --yes", 0, "2,000 messages")
	s.wantExactlyOnce()
}

// A primary that syncs its publishes may still deliver some messages from its cache. Its replica delivers the rest.
func TestSyncedPrimaryWithUnrepairedQueuesLosesNothing(t *testing.T) {
	s := newSite(t)
	a, b, _ := s.pairOnExt4()
	a.Inject("pwrite64,fsync,fdatasync", "error=EIO")
	a.damage("t:*.diskqueue.0*.dat", func(path string) error { return os.Truncate(path, 0) })
	s.consumeChannels(finishAll, a, b)
	s.awaitAllFinished()
	s.stopWithADeadDisk(a)
}

// stopWithADeadDisk sends SIGTERM soon after the nsqd has noticed that its disk fails.
func (s *site) stopWithADeadDisk(b *broker) {
	s.t.Helper()
	s.await("the nsqd notices the failure", b.Logs("input/output error", 0))
	time.Sleep(time.Second) // it has then tried to repair its queues
	b.MustSignal(syscall.SIGTERM)
	b.WantExit(1)
}

// The stop of a primary that cannot read its queues is not graceful, so it does not prevent the failover.
func TestPrimaryStoppedWithADeadDiskFailsOver(t *testing.T) {
	s := newSite(t)
	a, _, disk := s.pairOnExt4()
	s.must(disk.CutPower())
	s.consumeChannels(finishAll, a)
	s.stopWithADeadDisk(a)
	s.wantExactlyOnce()
	s.awaitSafe()
}
