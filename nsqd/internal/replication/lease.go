package replication

import (
	"time"

	"nsqraft/internal/api/replicaset"
)

// The registry lists a frozen or partitioned nsqd for up to 45 s, and one with a failed disk for ever. A
// working primary therefore changes its record regularly unless it is in sync, when its replica hears from
// it directly. A holder that sees neither sign of life proposes a failover for the unchanged epoch, so any
// late renewal defeats that proposal.

const (
	// minLease is the least time for which a record must stay unchanged.
	minLease = 3 * time.Second
	// minSilence is the least time without contact. A primary needs up to 4.25 s to notice a broken link.
	minSilence = 6 * time.Second
	// quietTime is the silence after which a holder begins to read the record of a connected primary.
	quietTime = 2 * heartbeatInterval
	// maxWatchGap is the longest time between two reads that observe the record continuously. During a
	// longer gap, the registry may have been unavailable to the primary too.
	maxWatchGap = 2500 * time.Millisecond
)

func delayOrDefault(takeoverAfter time.Duration) time.Duration {
	if takeoverAfter == 0 {
		return time.Minute
	}
	return takeoverAfter
}

// leaseTime returns how long the record of a primary with that failover delay must stay unchanged. The
// primary renews it three times as often.
func leaseTime(takeoverAfter time.Duration) time.Duration {
	return max(minLease, delayOrDefault(takeoverAfter)/2)
}

// renewalDue reports whether the primary must change its record to show that it works. mu is held.
func (p *Primary) renewalDue() bool {
	c := p.registry.config
	leased := c.State != replicaset.InSync && c.State != replicaset.Single && len(c.Holders()) > 0
	return leased && p.o.Now().Sub(p.registry.reported) >= leaseTime(p.o.TakeoverAfter)/3
}

// A watch is a holder's series of reads of a primary's record.
type watch struct {
	epoch     uint64
	read      time.Time // the last successful read; zero after a failed one
	unchanged time.Time // since when the epoch was read without a gap
	alive     time.Time // when the record last showed that the primary works
}

// leased reports whether a working primary would renew the record s. mu is held.
func (c *heldCopy) leased(s replicaset.Status) bool {
	// A primary that is in sync renews nothing. If this nsqd is that replica, the lost link must change the record.
	inSyncElsewhere := s.State == replicaset.InSync && s.Replica.ID != c.r.o.ID
	hasRecord := s.Epoch > 0 && s.State != replicaset.Single
	return c.facts.Renews && hasRecord && !inSyncElsewhere
}

// observe adds a read of the record to the watch. mu is held.
func (c *heldCopy) observe(s replicaset.Status, now time.Time) {
	w := &c.supervision.watch
	changed := w.epoch != 0 && w.epoch != s.Epoch
	// A primary may share the stall of this disk, and then needs a whole lease to return.
	if w.epoch != s.Epoch || now.Sub(w.read) > maxWatchGap || c.r.o.diskHangs() {
		w.unchanged = now
	}
	w.epoch, w.read = s.Epoch, now
	if s.Running && (changed || !c.leased(s)) {
		w.alive = now
	}
}

// primaryWorks reports whether the observed record s belongs to a working primary. mu is held.
func (c *heldCopy) primaryWorks(s replicaset.Status, now time.Time) bool {
	lapsed := now.Sub(c.supervision.watch.unchanged) >= leaseTime(s.TakeoverAfter) && now.Sub(c.heard) > minSilence
	return s.Running && !(lapsed && c.leased(s))
}
