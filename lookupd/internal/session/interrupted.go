package session

import (
	"slices"
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/liveness"
)

// maxInterrupted bounds the nsqds with interrupted sessions. Further sessions end at once.
const maxInterrupted = 100_000

// interruptions holds the sessions whose connection closed because this member could not commit
// a command. Their nsqds are still running, so the sessions stay listed until the nsqd has
// registered again or its time to reconnect is over. The zero value is empty.
type interruptions struct {
	mu         sync.Mutex
	byProducer map[string]interruption
	ids        map[fsm.SessionID]bool
}

// An interruption holds at most two sessions of one nsqd. The oldest has a complete replay, and
// the newest has the latest changes.
type interruption struct {
	sessions []*session
	since    time.Time
	keepFor  time.Duration
}

// keep holds s for the given time, and returns the sessions that must end now.
func (t *interruptions) keep(s *session, d time.Duration) (displaced []*session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byProducer == nil {
		t.byProducer, t.ids = make(map[string]interruption), make(map[fsm.SessionID]bool)
	}
	producer := fsm.ProducerID(s.info)
	kept := t.byProducer[producer].sessions
	if kept == nil && len(t.byProducer) >= maxInterrupted {
		return []*session{s}
	}
	if len(kept) == 2 {
		kept, displaced = slices.Clip(kept[:1]), kept[1:]
		delete(t.ids, displaced[0].id)
	}
	t.byProducer[producer] = interruption{append(kept, s), time.Now(), d}
	t.ids[s.id] = true
	return displaced
}

// release removes and returns the sessions of one nsqd.
func (t *interruptions) release(producer string) []*session {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.releaseLocked(producer)
}

// releaseExpired removes and returns the sessions whose nsqd has not reconnected in time.
func (t *interruptions) releaseExpired(connected func(producer string) bool) (expired []*session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for producer, i := range t.byProducer {
		facts := liveness.Facts{
			Stage:       liveness.Interrupted,
			Elapsed:     time.Since(i.since),
			KeepFor:     i.keepFor,
			Reconnected: connected(producer),
		}
		if liveness.Decide(facts).Action == liveness.End {
			expired = append(expired, t.releaseLocked(producer)...)
		}
	}
	return expired
}

func (t *interruptions) releaseLocked(producer string) []*session {
	sessions := t.byProducer[producer].sessions
	delete(t.byProducer, producer)
	for _, s := range sessions {
		delete(t.ids, s.id)
	}
	return sessions
}

func (t *interruptions) has(id fsm.SessionID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ids[id]
}
