package replication

import (
	"context"
	"errors"
	"math"
	"time"

	"nsqraft/internal/api/replicaset"
)

// missingInterval is the interval at which an nsqd compares its copies with the registry's records. The
// comparison at its start does not suffice, because the registry may be restored later.
const missingInterval = time.Minute

// StepMissing tells the registry which copies this nsqd lacks although it is their recorded replica, as after
// a restore from a backup. Otherwise, the registry would await their failovers forever, and report no loss.
// It returns the time until it is due again.
func (r *Replica) StepMissing(ctx context.Context) time.Duration {
	own, err := r.o.Registry.Get(ctx, r.o.ID)
	switch {
	case err != nil && !errors.Is(err, ErrUnsupported): // the other steps report an unavailable registry
		return min(max(pollInterval, r.o.Now().Sub(r.opened)), missingInterval)
	case r.own == nil && len(own.ReplicaOf) == 0: // a deployment without replication sends no further requests
		return math.MaxInt64
	}

	next := missingInterval
	for _, primary := range own.ReplicaOf {
		if !r.has(primary) && !r.reportMissing(ctx, primary) {
			next = pollInterval
		}
	}
	return next
}

// has reports whether StepFailover supervises a copy of the primary, which may not be loaded yet.
func (r *Replica) has(primary string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.copies[primary] != nil
}

// reportMissing records that the primary's copy is missing, and reports whether it has done so. It leaves
// the record of a running primary alone, because that primary sends its messages again.
func (r *Replica) reportMissing(ctx context.Context, primary string) bool {
	s, err := r.o.Registry.Get(ctx, primary)
	// The copy may have arrived during the request. If it arrives later, the epoch changes.
	if err != nil || s.Running || !s.ReliesOn(r.o.ID) || r.has(primary) {
		return false
	}

	proposal := replicaset.Proposal{Kind: replicaset.Missing, Primary: s.Primary, Epoch: s.Epoch, Member: r.o.member()}
	if _, err := r.o.Registry.Propose(ctx, proposal); err != nil {
		return false
	}
	r.o.Log.Warn("this nsqd is the recorded replica of an absent nsqd, but has no copy of its messages",
		"primary", s.Primary.Address, "id", primary)
	return true
}
