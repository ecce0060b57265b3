package faults

import (
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// Power cuts of all hosts do not multiply the backlog. Only messages that were finished since the
// last sync are delivered again.
func TestReplicationPowerCutOfAllHosts(t *testing.T) {
	const backlog, unsynced, cuts = 3000, 100, 2 // per nsqd
	s := newSite(t, harness.Unsynced, noFailover, "--sync-timeout=500ms")
	var disks []*harness.Volume
	for range 3 {
		disk, b := harness.NewExt4(t), s.prepare()
		t.Cleanup(b.Kill) // before the unmount
		disks, b.data = append(disks, disk), disk.Dir
		b.start()
		b.createQueues()
	}
	s.settle()
	for _, b := range s.brokers {
		s.publish(b, backlog)
	}
	for range cuts {
		time.Sleep(2500 * time.Millisecond) // queues, copies and ledgers are synced
		for _, b := range s.brokers {
			s.finishSome(b, "x", unsynced)
		}
		for _, b := range s.brokers {
			b.Halt()
		}
		for i, b := range s.brokers {
			s.must(disks[i].CutPower())
			b.Kill()
			s.must(disks[i].RestorePower())
		}
		startAll(s.brokers...)
		s.settle()
	}
	s.wantNoLoss()
	finished := cuts * len(s.brokers) * unsynced
	t.Logf("%d duplicates after %d power cuts, with %d messages queued and %d finished just before a cut", s.duplicates(), cuts, 2*s.acknowledged(), finished)
	if s.duplicates() > finished {
		t.Errorf("%d messages were delivered twice, but only %d finishes were not synced", s.duplicates(), finished)
	}
}
