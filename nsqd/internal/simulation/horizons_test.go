//go:build invariants

package simulation

import (
	"sync/atomic"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// This file determines how far back a fault can undo finishes, deletions and requeues.

// storeTime bounds the time from a FIN, REQ or deletion until a working disk has it: --sync-timeout, the tenth of
// it that a brief gap may last, and the writes of two syncs.
const storeTime = syncTimeout + syncTimeout/10 + 800*time.Millisecond

// recoveryTime is how long the recovery from a fault can repeat messages.
const recoveryTime = 10 * time.Second

// A horizon is a time before which all responses are safe from one kind of fault. It has one writer.
type horizon struct {
	at          atomic.Int64 // in Unix nanoseconds
	interrupted time.Time
}

func (z *horizon) time() time.Time { return time.Unix(0, z.at.Load()) }

// observe advances the horizon once the mechanism that saves the responses has worked for storeTime.
func (z *horizon) observe(working bool) {
	if !working {
		z.interrupted = time.Now()
	} else if saved := time.Now().Add(-storeTime); saved.After(z.interrupted.Add(observeInterval)) {
		z.at.Store(saved.UnixNano())
	}
}

// observeHorizons advances the horizons for crashes and failovers.
func (w *world) observeHorizons(inSync bool) {
	for _, h := range w.hosts {
		p := h.serving()
		condition, _ := h.currentDisk().State()
		working := p != nil && p == h.observed && condition == simdisk.Working && !h.is(&h.full)
		h.observed = p
		h.stored.observe(working)
		inSync = inSync && (working || h.is(&h.retired))
	}
	w.replicated.observe(inSync && w.cuts.Load() == 0)
}

// commitJournal periodically makes the changes of the data directory's entries durable, as a journaling file
// system does. It writes no file content.
func (h *host) commitJournal() {
	for ctxtime.Sleep(h.w.running, h.w.CommitInterval) {
		stored := h.stored.at.Load()
		if p := h.serving(); p != nil && p.mount.SyncDir(simdisk.Root) == nil {
			h.committed.at.Store(stored)
		}
	}
}

// noteFull records that a write has failed for lack of space. A publish or a move that fits only some channels is
// repeated, and read positions are not saved.
func (h *host) noteFull() {
	h.set(&h.fullAgain, true)
	if !h.set(&h.full, true) {
		return
	}
	h.w.record("the disk of %v is full", h)
	end := h.w.ledger.fault(h.damage())
	h.w.tasks.Go(func() {
		for h.set(&h.fullAgain, false) && h.w.running.Err() == nil {
			ctxtime.Sleep(h.w.running, recoveryTime)
		}
		h.set(&h.full, false)
		end()
	})
}

// harmless is a fault that repeats nothing.
func harmless() fault { return fault{scope: func(*message) bool { return false }} }

// separation is a fault that repeats messages only through a failover. See outdatedCopy.
func (w *world) separation() fault {
	since := w.replicated.time()
	return fault{scope: (*message).failedOver, since: since, sinceFailedOver: since}
}

// crash is a fault that ends or blocks the host's nsqd. See recentChange.
func (h *host) crash() fault { return h.faultSince(h.stored.time()) }

// powerFailure is a fault that also undoes changes of directories, unless the message log has them. See uncommitted.
func (h *host) powerFailure() fault {
	if h.w.SyncEvery == 1 {
		return h.crash()
	}
	return h.faultSince(h.committed.time())
}

// damage is a fault of the host's disk, which can undo responses of any age. See lostState.
func (h *host) damage() fault { return h.faultSince(time.Time{}) }

// faultSince returns a fault on the host. It includes the messages of all failovers, because the host may have been
// their replica.
func (h *host) faultSince(since time.Time) fault {
	f := fault{scope: func(m *message) bool { return m.origin == h || m.failedOver() }, since: since, sinceFailedOver: since}
	if replicated := h.w.replicated.time(); replicated.Before(since) {
		f.sinceFailedOver = replicated
	}
	return f
}

// faultUntilRepaired records a fault that lasts until the host's disk is replaced or verified, and the cluster is in
// sync again.
func (h *host) faultUntilRepaired(f fault) {
	w, end := h.w, h.w.ledger.fault(f)
	w.tasks.Go(func() {
		for broken := time.Now(); w.replicated.time().Before(broken) && ctxtime.Sleep(w.running, time.Second); {
			if h.is(&h.retired) || h.is(&h.damaged) {
				broken = time.Now()
			}
		}
		end()
	})
}
