//go:build invariants

package simulation

import (
	"math/rand/v2"
	"strings"
	"time"
)

// redoActions cut the power at the fsyncs of a host with --sync-every=1.
var redoActions = []action{
	{"power failure in a commit", false, func(w *world, h *host, rng *rand.Rand) bool {
		return w.cutPowerAtSync(h, rng, func(s syncCall) bool { return isRedoLog(s.path) })
	}},
	{"power failure in a checkpoint", false, func(w *world, h *host, rng *rand.Rand) bool {
		return w.cutPowerAtSync(h, rng, func(s syncCall) bool { return (s.beginsFile && isRedoLog(s.path)) || isSegment(s.path) })
	}},
	{"power failure in a recovery", false, func(w *world, h *host, rng *rand.Rand) bool {
		return w.cutPower(h, rng) && w.cutPowerAtSync(h, rng, func(s syncCall) bool { return !s.serving })
	}},
}

func isRedoLog(path string) bool { return strings.Contains(path, "nsqd.redo.") }
func isSegment(path string) bool { return strings.Contains(path, ".diskqueue.0") }

// A syncCall is an fsync that is about to begin.
type syncCall struct {
	path       string
	beginsFile bool // the last write was at the offset of a first frame
	serving    bool // the process has finished its start
}

// A tripwire signals the matching fsyncs of a host.
type tripwire struct {
	matches func(syncCall) bool
	tripped chan struct{}
}

// cutPowerAtSync cuts the power during one of the next matching fsyncs.
func (w *world) cutPowerAtSync(h *host, rng *rand.Rand, matches func(syncCall) bool) bool {
	return w.awaitSyncs(h, 1+rng.IntN(8), matches) && w.cutPower(h, rng)
}

// awaitSyncs returns true at the start of the nth matching fsync, or false if there is none soon.
func (w *world) awaitSyncs(h *host, n int, matches func(syncCall) bool) bool {
	wire := &tripwire{matches, make(chan struct{})}
	if !h.tripwire.CompareAndSwap(nil, wire) {
		return false
	}
	defer h.tripwire.Store(nil)
	timeout := time.After(30 * time.Second)
	for range n {
		select {
		case <-wire.tripped:
		case <-timeout:
			return false
		case <-w.faulty.Done():
			return false
		}
	}
	return true
}
