package replica

import (
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/peerpb"
)

// waits tracks the elapsed grace period of each orphaned life. The leader counts the time and
// sends it with every renewal response, so that the next leader can continue. Otherwise a cluster
// that changes leaders more than once per grace period would list dead nsqds forever.
//
// Only time measured on a leader's monotonic clock counts. Time without a leader does not,
// because no registration can be committed then. If no running member has the elapsed time, the
// grace period restarts.
type waits struct {
	mu      sync.Mutex
	of      map[life]wait
	counted time.Time // the time up to which of is counted; zero on a follower
}

// A wait is the elapsed grace period since one orphaning. A life that is reclaimed and orphaned
// again gets a full grace period.
type wait struct {
	orphaning uint64        // log index of the orphaning
	waited    time.Duration // measured by the leaders' clocks
}

// count starts counting at now. The time since the last pass is discarded.
func (w *waits) count(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counted = now
}

// stop stops counting.
func (w *waits) stop() { w.count(time.Time{}) }

// pass adds the time since count or the previous pass to every wait.
func (w *waits) pass(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	passed := w.uncountedLocked(now)
	for l, known := range w.of {
		known.waited += passed
		w.of[l] = known
	}
	w.counted = now
}

// uncountedLocked returns the time since the last count or pass, capped at lateTick. A longer gap
// means that the leader was stalled, and nsqds could not register during it.
func (w *waits) uncountedLocked(now time.Time) time.Duration {
	if w.counted.IsZero() {
		return 0
	}
	return max(0, min(now.Sub(w.counted), lateTick))
}

// waited returns the elapsed grace period of the orphaned life l. The result is at least silent,
// the time since l's last renewal.
func (w *waits) waited(l fsm.Life, silent time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := life{l.Node, l.Epoch}
	known, ok := w.of[id]
	if !ok || known.orphaning != l.OrphanedAt {
		known = wait{orphaning: l.OrphanedAt}
	}
	known.waited = max(known.waited, silent)
	w.putLocked(id, known)
	return known.waited
}

func (w *waits) putLocked(l life, known wait) {
	if w.of == nil {
		w.of = make(map[life]wait)
	}
	w.of[l] = known
}

// keep drops the waits of all lives that are not in waiting.
func (w *waits) keep(waiting map[life]bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range w.of {
		if !waiting[l] {
			delete(w.of, l)
		}
	}
}

// hear merges the waits reported by another member. For the same orphaning the longer time wins,
// and otherwise the later orphaning wins.
func (w *waits) hear(told []*peerpb.Wait, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hearLocked(told, now)
}

func (w *waits) hearLocked(told []*peerpb.Wait, now time.Time) {
	passed := w.uncountedLocked(now) // the next pass adds this, and the report may be this leader's own value
	for _, t := range told {
		id, heard := life{t.Node, t.Epoch}, wait{t.OrphanedAt, time.Duration(t.Waited) - passed}
		known, ok := w.of[id]
		if !ok || known.orphaning < heard.orphaning || known.orphaning == heard.orphaning && known.waited < heard.waited {
			w.putLocked(id, heard)
		}
	}
}

// replace replaces all waits with the leader's, which already include this member's report.
func (w *waits) replace(told []*peerpb.Wait, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.of = nil
	w.hearLocked(told, now)
}

// tell returns all waits as of now.
func (w *waits) tell(now time.Time) []*peerpb.Wait {
	w.mu.Lock()
	defer w.mu.Unlock()
	passed := w.uncountedLocked(now)
	var all []*peerpb.Wait
	for l, known := range w.of {
		all = append(all, &peerpb.Wait{Node: l.node, Epoch: l.epoch, OrphanedAt: known.orphaning, Waited: int64(known.waited + passed)})
	}
	return all
}
