package replica

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// await waits for future and returns its error, or the error of ctx if ctx is done first. If the
// leader's disk hangs, the future resolves only when the disk recovers or Raft shuts down. The
// helper goroutine exits then at the latest.
func await(ctx context.Context, future raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- future.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// callbackFuture calls onDone when the wrapped future's Error returns, even if the caller of await
// has given up by then.
type callbackFuture struct {
	raft.Future
	onDone func()
}

func (f callbackFuture) Error() error {
	defer f.onDone()
	return f.Future.Error()
}

// inflightRequests counts the entries and leadership transfers that were submitted to Raft and have
// no result yet. Raft never resolves some of them if it shuts down (hashicorp/raft#498), so Close
// waits for them first.
type inflightRequests struct {
	mu      sync.Mutex // held by begin and end, so that no request begins after end
	ended   bool
	pending sync.WaitGroup
}

// begin counts one request and returns true, or returns false if the member is closing. After
// true, the caller must call pending.Done when the request has a result.
func (r *inflightRequests) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.pending.Add(1)
	}
	return !r.ended
}

// end makes all later calls of begin return false.
func (r *inflightRequests) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
}

// wait waits at most limit until every counted request has reached the log or has definitely
// failed.
func (r *inflightRequests) wait(limit time.Duration) {
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		r.pending.Wait()
	}()
	select {
	case <-answered:
	case <-time.After(limit):
	}
}
