package replica

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// transferWatch detects a leadership transfer that never finishes (hashicorp/raft#696). One of
// Raft's goroutines blocks forever, and the transfer-in-progress flag stays set, even in later
// terms. The member then rejects every write whenever it is the leader.
type transferWatch struct {
	mu    sync.Mutex
	limit time.Duration // how long a leader may reject writes
	term  uint64
	since time.Time // when the leader of term began to reject writes; zero if it accepts them
}

// newTransferWatch returns a watch for the given election timeout. Raft abandons a normal
// transfer after one election timeout, but not its request to a server that has just become
// unreachable. That request can take two RPC timeouts of 1 s: one to dial and one for the
// response.
func newTransferWatch(election time.Duration) *transferWatch {
	w := new(transferWatch)
	w.allow(election)
	return w
}

// allow raises the limit to fit an election timeout. It never lowers it, because a running
// transfer keeps the timeout with which it started.
func (w *transferWatch) allow(election time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limit = max(w.limit, 3*election+2*time.Second)
}

// record records the result of one raft.Apply in term, and reports whether the transfer is stuck.
func (w *transferWatch) record(err error, term uint64, now time.Time) (stuck bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		w.since = time.Time{}
		return false
	}
	if w.since.IsZero() || w.term != term {
		w.term, w.since = term, now
	}
	return now.Sub(w.since) > w.limit
}

// refusing reports whether the last recorded write was rejected because of a transfer.
func (w *transferWatch) refusing() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.since.IsZero()
}
