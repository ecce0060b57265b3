package msglog

import "time"

// Publishers that wait for each response form two groups: one waits for the round in progress, and the other for the
// next round. Each publish then takes the time of two fsyncs. On a slow disk, a round therefore waits briefly for the
// publishers of the previous one. A lone publisher is its own whole group, and never waits. Publishers that do not
// wait for responses gain nothing, so each wait in vain makes the next one rarer.

const (
	// slowRound is the duration of a round from which gathering is worth a timer.
	slowRound = time.Millisecond
	// gatherDivisor gives the part of the previous round's duration for which a round may wait.
	gatherDivisor = 3
	// maxWaiting is the number of publishes that may wait for each expected one.
	maxWaiting = 64
	// maxSkipped bounds the rounds between two waits in vain.
	maxSkipped = 128
)

// A group counts the publishes for the next round. It is guarded by Log.mu.
type group struct {
	size          int
	expected      int
	returning     int           // the part of expected that the previous round has acknowledged
	skipped, skip int           // the rounds since a wait in vain, and how many must pass
	until         time.Time     // the end of the wait for the expected publishes
	complete      chan struct{} // not nil while a round waits
	duration      time.Duration // of the previous round
}

// NotePublish counts a publish whose messages have been appended, and whose client waits for their commit.
func (l *Log) NotePublish() {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := &l.group
	if l.lastAppend <= l.committed || (l.running != nil && l.lastAppend <= l.running.upTo) { // it needs no further round
		return
	}
	g.size++
	if g.complete != nil && g.size >= g.expected {
		close(g.complete)
		g.complete = nil
	}
}

// gatherUnlocking waits until the next round has the expected publishes, or until their time is over.
func (l *Log) gatherUnlocking() {
	g := &l.group
	if g.size == 0 || g.size >= g.expected || !time.Now().Before(g.until) {
		return
	}
	if g.skipped < g.skip {
		g.skipped++
		return
	}

	complete, timeout := make(chan struct{}), time.NewTimer(time.Until(g.until))
	defer timeout.Stop()
	g.complete = complete
	l.mu.Unlock()
	select {
	case <-complete:
	case <-timeout.C:
	}
	l.mu.Lock()
	g.complete = nil

	g.skipped, g.skip = 0, min(2*g.skip+1, maxSkipped)
	if missing := g.expected - g.size; missing <= g.returning/4 {
		g.skip = 0
	}
}

// take returns the number of publishes in a round that begins.
func (g *group) take() (size int) {
	size, g.size = g.size, 0
	return size
}

// committed records the end of a round that had the given number of publishes.
func (g *group) committed(size int, began time.Time) {
	now := time.Now()
	usual := min(g.duration, now.Sub(began)) // one stall must not delay the next round
	g.duration = now.Sub(began)
	g.expected = 0
	if usual >= slowRound && g.size <= maxWaiting*size {
		g.expected, g.returning = size+g.size, size
		g.until = now.Add(usual / gatherDivisor)
	}
}
