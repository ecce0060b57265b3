package replica

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

const (
	// writesPerLease defines a slow disk: fewer writes than this fit into the leader lease.
	writesPerLease = 5
	// diskProbeInterval is how long a slow disk may be idle before it is measured again.
	diskProbeInterval = 3 * time.Second
	// diskRecovery is how long a disk must be fast before its recovery is logged.
	diskRecovery = 10 * time.Second
)

// A diskMonitor reports when the disk of the log turns slow and when it recovers.
type diskMonitor struct {
	store *storage.Store
	limit time.Duration // a longer write is slow
	log   hclog.Logger
}

// slowWrite returns the duration of a write while the disk is slow, and otherwise 0.
func (d *diskMonitor) slowWrite() time.Duration {
	if sustained, _, _ := d.store.Log.WriteLatency(); sustained > d.limit {
		return sustained
	}
	return 0
}

func (d *diskMonitor) run(ctx context.Context) {
	var lastSlow time.Time // zero while the disk is logged as healthy
	for ; ctx.Err() == nil; sleep(ctx, cadence.Until(maintenanceInterval)) {
		d.probe()
		switch write := d.slowWrite(); {
		case write > 0:
			if lastSlow.IsZero() {
				d.log.Warn("the disk of --data-path is slow: Raft timeouts are extended, and commits and failover take longer",
					"write", write.Round(time.Millisecond))
			}
			lastSlow = time.Now()
		case !lastSlow.IsZero() && time.Since(lastSlow) >= diskRecovery:
			d.log.Info("the disk of --data-path has recovered")
			lastSlow = time.Time{}
		}
	}
}

// probe rewrites a constant value if the last write was slow. An idle member would otherwise
// keep its extended timeouts indefinitely.
func (d *diskMonitor) probe() {
	if _, last, at := d.store.Log.WriteLatency(); last <= d.limit || time.Since(at) < diskProbeInterval {
		return
	}
	if err := d.store.ProbeWrite(); err != nil {
		d.log.Debug("cannot measure the disk write latency", "err", err)
	}
}
