package queue

import (
	"bytes"
	"fmt"
	"time"

	"nsqraft/internal/api/wire"
)

// Once dead letters have used the diskspace.MoveReserve, a redrive and the pending dead letters can block each other: the
// redrive needs the space that the pending dead letters retain in their channels, and these need the space that
// the redrive would free. A pending dead letter is still in its source, so returning it there needs no write.

// returnPending queues the selected dead letters again that wait in their channels, and adds
// their number to the result's reason. They have no time yet, so the filter's time range is ignored.
func (r *remover) returnPending() {
	returned := 0
	for _, t := range r.q.topic.table.sorted() {
		for _, c := range t.sorted() {
			if e := c.backlog.enforcer.Load(); e != nil && (r.To == nil || r.To == c) {
				e.mu.Lock()
				returned += e.returnPendingUnlocking(r.q.topic.name, r.selector)
				e.mu.Unlock()
			}
		}
	}
	if returned > 0 {
		r.result.Blocked += fmt.Sprintf("; dead letters that could not be moved and were returned to their channels: %d; "+
			"repeat the redrive after their delivery", returned)
	}
}

// returnPendingUnlocking queues the selected pending dead letters for another delivery if a full disk or a size
// limit keeps them from the given topic, and returns their number.
func (e *enforcer) returnPendingUnlocking(topic string, s *selector) int {
	for e.running {
		e.runEnded.Wait()
	}
	p := e.policy
	emptied := e.emptied
	blockedFromTopic := (e.diskFull || e.targetFull) && p.DeadLetterTopic == topic
	if !blockedFromTopic || e.stopped || e.suspendedLocked() {
		return 0
	}

	var pending []*Message
	for e.pending.len() > 0 {
		pending = append(pending, e.pending.pop())
	}
	bodies := bodiesOf(pending)
	origins := make([]wire.Origin, len(pending))
	for i, m := range pending {
		origins[i] = e.originLocked(p, m)
	}

	// Searching the bodies may take long, so it runs without the mutex.
	selected := make([]bool, len(pending))

	// As in run, the enforcer is disarmed while it is running.
	e.armed = 0
	e.running = true
	e.sending = len(pending)
	e.moves.begin(queueSize{})
	e.mu.Unlock()
	for i := range pending {
		selected[i] = bytes.Contains(bodies[i], s.contains) && s.selectsOrigin("", &origins[i])
	}
	e.mu.Lock()
	e.moves.end(queueSize{})
	e.running = false
	e.sending = 0
	e.runEnded.Broadcast()
	defer e.scheduleLocked()
	if e.emptied != emptied {
		return 0
	}

	returned := 0
	for i, m := range pending {
		if !selected[i] {
			continue
		}
		m.Attempts = 0
		if e.policy.MaxAge > 0 {
			m.Timestamp = time.Now().UnixNano()
		}
		e.returnedLocked(m, 0)
		returned++
	}
	e.reconsiderLocked(pending)
	return returned
}
