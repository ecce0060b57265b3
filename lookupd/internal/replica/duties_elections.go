package replica

import (
	"maps"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
)

// maxElections bounds an electionLog, so that a renewal still fits in a small packet.
const maxElections = 20

// An electionLog holds the elections of the last cluster.ElectionSpan that no leadership transfer caused.
// Only the winner knows the cause. Followers receive its log with their renewals, so that the log
// outlives the leader's process. The zero value is empty. It is safe for concurrent use.
type electionLog struct {
	mu  sync.Mutex
	won map[uint64]time.Time // by term
}

// merge adds the elections that the log lacks. ages has their ages in seconds, by term.
func (e *electionLog) merge(ages map[uint64]uint32) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.won == nil {
		e.won = make(map[uint64]time.Time)
	}
	for term, age := range ages {
		if _, known := e.won[term]; !known {
			e.won[term] = time.Now().Add(-time.Duration(age) * time.Second)
		}
	}
	if excess := len(e.won) - maxElections; excess > 0 {
		for _, term := range slices.Sorted(maps.Keys(e.won))[:excess] {
			delete(e.won, term)
		}
	}
}

// ages returns the ages of the recent elections in seconds, by term.
func (e *electionLog) ages() map[uint64]uint32 {
	e.mu.Lock()
	defer e.mu.Unlock()
	ages := make(map[uint64]uint32)
	for term, at := range e.won {
		if age := time.Since(at); age < cluster.ElectionSpan {
			ages[term] = uint32(age / time.Second)
		}
	}
	return ages
}
