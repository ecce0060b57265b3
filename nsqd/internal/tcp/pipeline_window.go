package tcp

import (
	"sync"
	"sync/atomic"
)

// A pending publish occupies its reply, and a copy of its messages until the replica has them.
const (
	// maxPending and maxPendingBytes bound the pending replies of one connection.
	maxPending      = 1024
	maxPendingBytes = 2 << 20

	// maxServerPendingBytes bounds the pending replies of all connections together.
	maxServerPendingBytes = 8 << 20

	// replyOverhead is the number of bytes that each reply counts in addition to its content.
	replyOverhead = 512
)

// A windowUse is an amount of a window.
type windowUse struct {
	replies int
	bytes   int64
}

func (u *windowUse) add(other windowUse) {
	u.replies += other.replies
	u.bytes += other.bytes
}

// A window bounds the pending replies of one connection. While it is full, nsqd reads no further command, so TCP's
// flow control slows the client down.
//
// A connection may always have one reply, of any size. A connection therefore never waits for another one, and the
// bounds refuse nothing.
type window struct {
	server *atomic.Int64 // the bytes in the windows of all connections

	failed atomic.Pointer[error] // set under mu

	mu      sync.Mutex
	used    windowUse
	changed sync.Cond // signals a release or a failure to the goroutine in client.serve
}

func newWindow(server *atomic.Int64) *window {
	w := &window{server: server}
	w.changed.L = &w.mu
	return w
}

// claim waits until a reply with size bytes of content fits, and returns the argument for release. If the window
// has failed, it claims nothing and returns that error.
func (w *window) claim(size int64) (windowUse, error) {
	use := windowUse{replies: 1, bytes: size + replyOverhead}
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.failure() == nil {
		if w.tryClaimLocked(use) {
			return use, nil
		}
		w.changed.Wait()
	}
	return windowUse{}, w.failure()
}

func (w *window) tryClaimLocked(use windowUse) bool {
	total := w.server.Add(use.bytes)
	fits := w.used.replies < maxPending && w.used.bytes+use.bytes <= maxPendingBytes && total <= maxServerPendingBytes
	if !fits && w.used.replies > 0 {
		w.server.Add(-use.bytes)
		return false
	}

	w.used.add(use)
	return true
}

// release undoes one or more claims.
func (w *window) release(use windowUse) {
	if use.replies == 0 {
		return
	}

	w.server.Add(-use.bytes)
	w.mu.Lock()
	w.used.add(windowUse{-use.replies, -use.bytes})
	w.mu.Unlock()
	w.changed.Signal()
}

// fail makes claim and awaitEmpty return err from now on.
func (w *window) fail(err error) {
	w.mu.Lock()
	w.failed.Store(&err)
	w.mu.Unlock()
	w.changed.Signal()
}

// failure returns the argument of fail, or nil.
func (w *window) failure() error {
	if err := w.failed.Load(); err != nil {
		return *err
	}
	return nil
}

func (w *window) isEmpty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.used.replies == 0
}

// awaitEmpty waits until all claims are released or the window has failed, and returns the failure.
func (w *window) awaitEmpty() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.used.replies > 0 && w.failure() == nil {
		w.changed.Wait()
	}
	return w.failure()
}
