package replica

import (
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/peerpb"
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
func (g *graceTimers) start(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.counted = now
}

// stop stops counting.
func (g *graceTimers) stop() { g.start(time.Time{}) }

// advance adds the time since start or the previous call to every timer.
func (g *graceTimers) advance(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	passed := g.uncountedLocked(now)
	for l, known := range g.byIncarnation {
		known.elapsed += passed
		g.byIncarnation[l] = known
	}
	g.counted = now
}

// uncountedLocked returns the time since the last call of start or advance, capped at lateTick. A longer gap
// means that the leader was stalled, and nsqds could not register during it.
func (g *graceTimers) uncountedLocked(now time.Time) time.Duration {
	if g.counted.IsZero() {
		return 0
	}
	return max(0, min(now.Sub(g.counted), lateTick))
}

// elapsed returns the elapsed grace period of the orphaned incarnation l. The result is at least
// silent, the time since l's last renewal.
func (g *graceTimers) elapsed(l fsm.Life, silent time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	id := incarnation{l.Node, l.Epoch}
	known, ok := g.byIncarnation[id]
	if !ok || known.orphaning != l.OrphanedAt {
		known = graceTimer{orphaning: l.OrphanedAt}
	}
	known.elapsed = max(known.elapsed, silent)
	g.putLocked(id, known)
	return known.elapsed
}

func (g *graceTimers) putLocked(l incarnation, known graceTimer) {
	if g.byIncarnation == nil {
		g.byIncarnation = make(map[incarnation]graceTimer)
	}
	g.byIncarnation[l] = known
}

// retain drops the timers of all incarnations that are not in waiting.
func (g *graceTimers) retain(waiting map[incarnation]bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for l := range g.byIncarnation {
		if !waiting[l] {
			delete(g.byIncarnation, l)
		}
	}
}

// merge adds the timers reported by another member. For the same orphaning the longer time wins,
// and otherwise the later orphaning wins.
func (g *graceTimers) merge(reported []*peerpb.Wait, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mergeLocked(reported, now)
}

func (g *graceTimers) mergeLocked(reported []*peerpb.Wait, now time.Time) {
	// The report may be this leader's own value, and would then include time that advance is about to add again.
	passed := g.uncountedLocked(now)
	for _, t := range reported {
		id := incarnation{t.Node, t.Epoch}
		theirs := graceTimer{t.OrphanedAt, time.Duration(t.Waited) - passed}
		known, ok := g.byIncarnation[id]
		laterOrphaning := theirs.orphaning > known.orphaning
		longer := theirs.orphaning == known.orphaning && theirs.elapsed > known.elapsed
		if !ok || laterOrphaning || longer {
			g.putLocked(id, theirs)
		}
	}
}

// replace replaces all timers with the leader's, which already include this member's report.
func (g *graceTimers) replace(reported []*peerpb.Wait, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.byIncarnation = nil
	g.mergeLocked(reported, now)
}

// snapshot returns all timers as of now.
func (g *graceTimers) snapshot(now time.Time) []*peerpb.Wait {
	g.mu.Lock()
	defer g.mu.Unlock()
	passed := g.uncountedLocked(now)
	var all []*peerpb.Wait
	for l, known := range g.byIncarnation {
		all = append(all, &peerpb.Wait{Node: l.node, Epoch: l.epoch, OrphanedAt: known.orphaning, Waited: int64(known.elapsed + passed)})
	}
	return all
}
