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
func (in *interruptions) keep(s *session, d time.Duration) (displaced []*session) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.byProducer == nil {
		in.byProducer = make(map[string]interruption)
		in.ids = make(map[fsm.SessionID]bool)
	}
	producer := fsm.ProducerID(s.info)
	kept := in.byProducer[producer].sessions
	if kept == nil && len(in.byProducer) >= maxInterrupted {
		return []*session{s}
	}
	if len(kept) == 2 {
		kept, displaced = slices.Clip(kept[:1]), kept[1:]
		delete(in.ids, displaced[0].id)
	}
	in.byProducer[producer] = interruption{append(kept, s), time.Now(), d}
	in.ids[s.id] = true
	return displaced
}

// release removes and returns the sessions of one nsqd.
func (in *interruptions) release(producer string) []*session {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.releaseLocked(producer)
}

// releaseExpired removes and returns the sessions whose nsqd has not reconnected in time.
func (in *interruptions) releaseExpired(connected func(producer string) bool) (expired []*session) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for producer, i := range in.byProducer {
		facts := liveness.Facts{
			Stage:       liveness.Interrupted,
			Elapsed:     time.Since(i.since),
			KeepFor:     i.keepFor,
			Reconnected: connected(producer),
		}
		if liveness.Decide(facts).Action == liveness.End {
			expired = append(expired, in.releaseLocked(producer)...)
		}
	}
	return expired
}

func (in *interruptions) releaseLocked(producer string) []*session {
	sessions := in.byProducer[producer].sessions
	delete(in.byProducer, producer)
	for _, s := range sessions {
		delete(in.ids, s.id)
	}
	return sessions
}

func (in *interruptions) has(id fsm.SessionID) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.ids[id]
}
