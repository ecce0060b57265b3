//go:build invariants

package simulation

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// This file compares /stats with the model after each start and failover. Under faults, the model has only lower
// bounds of the counts. inspection_test.go compares exact ones.

// pausable lists the queues that the operator pauses. One without a name is a topic.
var pausable = []channel{ordersA, ordersB, {topic: ordersA.topic}, {topic: eventsA.topic}}

// A pauseModel has the pauses that the nsqds have acknowledged.
type pauseModel struct {
	mu     sync.Mutex
	queues map[channel]*pauseState // without the queues that had no command
}

type pauseState struct {
	commands int                    // that have begun
	pending  int                    // commands that may still take effect
	on       map[*simdisk.Disk]bool // lacks a disk whose state is unknown
}

// begin records a command. end receives the disks that have stored it, and whether it can have no further effect.
func (m *pauseModel) begin(c channel) (end func(stored map[*simdisk.Disk]bool, final bool)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.queues[c] == nil {
		m.queues[c] = new(pauseState)
	}
	s := m.queues[c]
	s.commands++
	s.pending++
	s.on = nil
	number, alone := s.commands, s.pending == 1

	return func(stored map[*simdisk.Disk]bool, final bool) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if final {
			s.pending--
		}
		if alone && s.commands == number {
			s.on = stored
		}
	}
}

// expected returns the pauses of those queues on the disk whose state is known.
func (m *pauseModel) expected(d *simdisk.Disk) map[channel]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := make(map[channel]bool)
	for _, c := range pausable {
		if s := m.queues[c]; s == nil {
			known[c] = false
		} else if paused, ok := s.on[d]; ok {
			known[c] = paused
		}
	}
	return known
}

// setPaused pauses or unpauses a queue, and updates the model.
func (w *world) setPaused(to clusterinfo.Targets, c channel, paused bool) error {
	w.paused.Store(true)
	end := w.pauses.begin(c)
	// An nsqd that was cut off may still receive an earlier change from the registry.
	current := time.Since(time.Unix(0, w.lastCut.Load())) > recoveryTime && w.cuts.Load() == 0
	results := w.admin.Pause(w.running, to, c.topic, c.name, paused)

	stored, final := make(map[*simdisk.Disk]bool), true
	for _, r := range results {
		final = final && !r.Unknown()
		for _, h := range w.hosts {
			unsaved := h.volatile() && h.is(&h.full) // see unsavedPause
			if r.Err == nil && r.Address == h.httpAddress() && current && !unsaved && h.serving() != nil {
				stored[h.currentDisk()] = paused
			}
		}
	}
	end(stored, final)
	return failures(results)
}

// A queueState is the part of a queue's statistics that the model knows.
type queueState struct {
	Depth, InFlight, Deferred int
	Paused                    bool
}

// queueStates returns the state of each channel and topic.
func (p *process) queueStates() map[channel]queueState {
	states := make(map[channel]queueState)
	for _, t := range p.server.Stats(stats.Filter{}).Topics {
		states[channel{topic: t.Name}] = queueState{Depth: int(t.Depth), Paused: t.Paused}
		for _, c := range t.Channels {
			states[channel{t.Name, c.Name}] = queueState{int(c.Depth), c.InFlightCount, c.DeferredCount, c.Paused}
		}
	}
	return states
}

// auditStats fails the run if the statistics of the process keep contradicting the model. One sample can miss the
// messages that are being read or moved. The samples therefore count only after the topics have passed on their
// backlogs, which takes seconds on a slow disk.
func (p *process) auditStats(event string) {
	h := p.host
	var err error
	backlog := 0
	for samples := 0; samples < 4; ctxtime.Sleep(p.alive, 500*time.Millisecond) {
		if h.serving() != p {
			return
		}
		if h.diskTroubled() {
			samples = 0
			continue
		}
		if err = p.compareStats(); err == nil || h.serving() != p {
			return
		}

		before := backlog
		backlog = p.topicBacklog()
		if backlog >= before {
			samples++
		}
	}
	h.w.fail(fmt.Errorf("stats: after %s on %v, %w", event, h, err))
}

// topicBacklog returns the number of messages that the topics have not passed to their channels.
func (p *process) topicBacklog() (n int) {
	for c, state := range p.queueStates() {
		if c == (channel{topic: c.topic}) {
			n += state.Depth
		}
	}
	return n
}

func (p *process) compareStats() error {
	h, w := p.host, p.host.w
	began, pauses := time.Now(), w.pauses.expected(p.mount.Disk())
	states := p.queueStates()
	if maps.Equal(pauses, w.pauses.expected(p.mount.Disk())) {
		for c, want := range pauses {
			if got, exists := states[c]; exists && got.Paused != want {
				return fmt.Errorf("%v has paused=%t, want %t", c, got.Paused, want)
			}
		}
	}

	if h.is(&h.corrupted) { // messages may await their repair
		return nil
	}
	for c, least := range w.ledger.untouched(p, began) {
		got, inTopic := states[c], states[channel{topic: c.topic}].Depth
		if got.Depth+got.InFlight+inTopic < least.Depth || got.Deferred+inTopic < least.Deferred {
			return fmt.Errorf("%v has %+v and its topic the depth %d, want at least %d ready and %d deferred messages",
				c, got, inTopic, least.Depth, least.Deferred)
		}
	}
	return nil
}

// untouched counts the ready and the deferred messages that the disk of the process has had since the given time,
// and that were never delivered. nsqd counts the deadlines on disk in whole seconds.
func (l *ledger) untouched(p *process, since time.Time) map[channel]queueState {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := make(map[channel]queueState)
	for _, m := range l.messages {
		intactOnDisk := m.disk == p.mount.Disk() && m.durable && !m.mayNeedRepair
		if !intactOnDisk || m.failedOver() || m.moved || !m.acknowledgedIn(time.Time{}, since) {
			continue
		}
		latestDue := m.acknowledged.Add(m.due.Sub(m.published))
		for c, f := range m.fates {
			n := counts[c]
			switch {
			case f.delivered || f.excuse != "" || (c == ordersA && p.host.w.MaxAge):
			case c == ordersB && m.retained: // its backfill may not have run
			case m.due.Equal(m.published), latestDue.Before(since.Add(-time.Second)) && !p.host.w.Flood: // a flood is unparked in small batches
				n.Depth++
			case time.Until(m.due) > time.Second && !m.mayBeEarly:
				n.Deferred++
			}
			counts[c] = n
		}
	}
	return counts
}
