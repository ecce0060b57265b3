package raftguard

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// stallLimit is how long one StoreLogs may take before the server gives up leadership. It is
	// long for a working disk, and about as long as an election. On a consistently slow disk, the
	// limit is stallLatencyFactor times the usual write latency. The limit applies to each sync of the
	// write; see syncsPerWrite.
	stallLimit         = 250 * time.Millisecond
	stallLatencyFactor = 4

	// repeatedStallLimit replaces stallLimit if the server has given up leadership within
	// stallWindow, and doubles with each repetition. A failing disk stalls again. But if all disks
	// are slow, rotating the leadership would only add elections to the delay.
	repeatedStallLimit = time.Second
	stallWindow        = time.Minute
)

// stallGate blocks the requests of a leader whose disk is stalled, so that the followers elect
// another. Raft alone would make no progress during the stall. It stores each entry on its main
// goroutine before sending it, and that goroutine is also the one that steps down. Heartbeats and
// commit index updates come from other goroutines, and keep the followers from starting an
// election (#503, #666).
//
// Raft considers itself the leader until the disk recovers. It commits and confirms nothing
// meanwhile, because no requests reach a quorum. A request that was in flight when the gate
// closed may still reset one follower's timer once. After the stall, Raft steps down when it sees
// the new term or its lease expires.
type stallGate struct {
	store *Store // nil: never stalled
	log   hclog.Logger

	mu      sync.Mutex
	stalled time.Time // start of the StoreLogs that last closed the gate
	closed  time.Time // when the gate last closed
	repeats int       // consecutive closings less than stallWindow apart
}

// check returns an error while the gate is closed.
func (g *stallGate) check() error {
	if g.store == nil {
		return nil
	}
	began := g.store.StoringSince()
	if began.IsZero() {
		return nil
	}
	now := time.Now()
	if now.Sub(began) < stallLimit {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !began.Equal(g.stalled) { // this write has not closed the gate yet
		if now.Sub(g.closed) >= stallWindow {
			g.repeats = 0
		}
		if now.Sub(began) < g.limitLocked(began) {
			return nil
		}
		g.stalled = began
		g.closed = now
		g.repeats++
		g.log.Error("a raft log write is stalled; suspending heartbeats so that another member becomes the leader",
			"for", now.Sub(began).Round(time.Millisecond))
	}
	return fmt.Errorf("a raft log write has been stalled for %v", now.Sub(began).Round(time.Millisecond))
}

// syncsPerWrite returns the number of sequential syncs in one StoreLogs of backend.
func syncsPerWrite(backend Backend) int {
	if b, ok := backend.(interface{ SyncsPerWrite() int }); ok {
		return max(1, b.SyncsPerWrite())
	}
	return 1
}

// limitLocked returns the time limit for the StoreLogs that started at began.
func (g *stallGate) limitLocked(began time.Time) time.Duration {
	limit := stallLimit * time.Duration(syncsPerWrite(g.store.backend))
	if g.repeats > 0 {
		limit = repeatedStallLimit << min(g.repeats-1, 6) // capped at about a minute
	}
	if usual, _, at := g.store.WriteLatency(); began.Sub(at) < maxTimeout {
		limit = max(limit, min(stallLatencyFactor*usual, maxTimeout))
	}
	return limit
}
