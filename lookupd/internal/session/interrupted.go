package session

import (
	"slices"
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/presence"
)

const (
	// stockAnswerTimeout is how long an upstream nsqd waits for an answer before it disconnects.
	stockAnswerTimeout = time.Second
	// nsqraftReconnectTime covers the longest reconnect backoff of an nsqraft nsqd, 5 s.
	nsqraftReconnectTime = 7 * time.Second
	// maxInterrupted bounds the nsqds with interrupted sessions. Further sessions end at once.
	maxInterrupted = 100_000
)

// reconnectTime returns how long a running nsqd may take to replace a closed connection.
func reconnectTime(p *fsmpb.Producer, grace time.Duration) time.Duration {
	if presence.IsNsqraft(p) {
		return nsqraftReconnectTime
	}
	return grace
}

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
	until    time.Time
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
	t.byProducer[producer] = interruption{append(kept, s), time.Now().Add(d)}
	t.ids[s.id] = true
	return displaced
}

// release removes and returns the sessions of one nsqd.
func (t *interruptions) release(producer string) []*session {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.releaseLocked(producer)
}

// releaseExpired removes and returns the sessions whose nsqd has not reconnected in time. An
// nsqd that is connected keeps them until its replay is complete.
func (t *interruptions) releaseExpired(connected func(producer string) bool) (expired []*session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for producer, i := range t.byProducer {
		if !time.Now().Before(i.until) && !connected(producer) {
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
