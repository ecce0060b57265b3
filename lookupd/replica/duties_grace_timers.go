package replica

import (
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/peerpb"
)

// graceTimers tracks the elapsed grace period of each orphaned incarnation. The leader counts the
// time and sends it with every renewal response, so that the next leader can continue. Otherwise a
// cluster that changes leaders more than once per grace period would list dead nsqds forever.
//
// Only time measured on a leader's monotonic clock counts. Time without a leader does not,
// because no registration can be committed then. If no running member has the elapsed time, the
// grace period restarts.
type graceTimers struct {
	mu            sync.Mutex
	byIncarnation map[incarnation]graceTimer
	counted       time.Time // the time up to which the timers have been advanced; zero on a follower
}

// A graceTimer is the elapsed grace period since one orphaning. An incarnation that is reclaimed
// and orphaned again gets a full grace period.
type graceTimer struct {
	orphaning uint64        // log index of the orphaning
	elapsed   time.Duration // measured by the leaders' clocks
}

// start starts counting at now. The time since the last call of advance is discarded.
func (w *graceTimers) start(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counted = now
}

// stop stops counting.
func (w *graceTimers) stop() { w.start(time.Time{}) }

// advance adds the time since start or the previous call to every timer.
func (w *graceTimers) advance(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	passed := w.uncountedLocked(now)
	for l, known := range w.byIncarnation {
		known.elapsed += passed
		w.byIncarnation[l] = known
	}
	w.counted = now
}

// uncountedLocked returns the time since the last call of start or advance, capped at lateTick. A longer gap
// means that the leader was stalled, and nsqds could not register during it.
func (w *graceTimers) uncountedLocked(now time.Time) time.Duration {
	if w.counted.IsZero() {
		return 0
	}
	return max(0, min(now.Sub(w.counted), lateTick))
}

// elapsed returns the elapsed grace period of the orphaned incarnation l. The result is at least
// silent, the time since l's last renewal.
func (w *graceTimers) elapsed(l fsm.Life, silent time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := incarnation{l.Node, l.Epoch}
	known, ok := w.byIncarnation[id]
	if !ok || known.orphaning != l.OrphanedAt {
		known = graceTimer{orphaning: l.OrphanedAt}
	}
	known.elapsed = max(known.elapsed, silent)
	w.putLocked(id, known)
	return known.elapsed
}

func (w *graceTimers) putLocked(l incarnation, known graceTimer) {
	if w.byIncarnation == nil {
		w.byIncarnation = make(map[incarnation]graceTimer)
	}
	w.byIncarnation[l] = known
}

// retain drops the timers of all incarnations that are not in waiting.
func (w *graceTimers) retain(waiting map[incarnation]bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range w.byIncarnation {
		if !waiting[l] {
			delete(w.byIncarnation, l)
		}
	}
}

// merge adds the timers reported by another member. For the same orphaning the longer time wins,
// and otherwise the later orphaning wins.
func (w *graceTimers) merge(reported []*peerpb.Wait, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mergeLocked(reported, now)
}

func (w *graceTimers) mergeLocked(reported []*peerpb.Wait, now time.Time) {
	// The report may be this leader's own value, and would then include time that advance is about to add again.
	passed := w.uncountedLocked(now)
	for _, t := range reported {
		id := incarnation{t.Node, t.Epoch}
		theirs := graceTimer{t.OrphanedAt, time.Duration(t.Waited) - passed}
		known, ok := w.byIncarnation[id]
		laterOrphaning := theirs.orphaning > known.orphaning
		longer := theirs.orphaning == known.orphaning && theirs.elapsed > known.elapsed
		if !ok || laterOrphaning || longer {
			w.putLocked(id, theirs)
		}
	}
}

// replace replaces all timers with the leader's, which already include this member's report.
func (w *graceTimers) replace(reported []*peerpb.Wait, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.byIncarnation = nil
	w.mergeLocked(reported, now)
}

// snapshot returns all timers as of now.
func (w *graceTimers) snapshot(now time.Time) []*peerpb.Wait {
	w.mu.Lock()
	defer w.mu.Unlock()
	passed := w.uncountedLocked(now)
	var all []*peerpb.Wait
	for l, known := range w.byIncarnation {
		all = append(all, &peerpb.Wait{Node: l.node, Epoch: l.epoch, OrphanedAt: known.orphaning, Waited: int64(known.elapsed + passed)})
	}
	return all
}
