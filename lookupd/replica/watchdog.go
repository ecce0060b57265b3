package replica

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// What follows are open bugs of hashicorp/raft that leave a member useless until
// its process ends. They can be told by their symptoms, and so it ends.

// transferWatch sees a leadership transfer that never comes to an end
// (hashicorp/raft#696): one of its goroutines waits for ever, the mark that a
// transfer is under way stays, over the end of the leadership and into the
// next, and the leader refuses every write for as long as it leads.
type transferWatch struct {
	mu    sync.Mutex
	limit time.Duration // for how long a leader may refuse
	term  uint64
	since time.Time // when the leader of term began to refuse; zero: it does not
}

// newTransferWatch returns a watch for a given election time-out. An honest
// transfer is given up after one, but its request to a server that has just
// gone silent is not: that takes two of Raft's RPC time-outs of 1 s, to dial and
// to be answered.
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

// note takes the outcome of one raft.Apply in term, and reports whether the
// transfer is stuck.
func (w *transferWatch) note(err error, term uint64, now time.Time) (stuck bool) {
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

// refusing reports whether the last outcome noted was a refusal.
func (w *transferWatch) refusing() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.since.IsZero()
}
