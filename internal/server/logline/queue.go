package logline

import (
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// maxQueue is the maximum number of buffered bytes. Lines that do not fit are dropped and
	// counted.
	maxQueue = 1 << 20
	// closeTimeout is how long Close waits for a blocked writer.
	closeTimeout = time.Second
)

// A Queue buffers log lines and writes them in batches on its own goroutine. Write never
// blocks on the underlying writer, so a full pipe or a hung disk loses lines instead of
// stalling the daemon.
type Queue struct {
	out   io.Writer // used by run only
	wake  chan struct{}
	ended chan struct{} // closed when run has returned

	mu      sync.Mutex
	waiting []byte
	lost    int // lines dropped since the last queued line
	closed  bool
}

// NewQueue returns a Queue that writes to out. The caller must close it.
func NewQueue(out io.Writer) *Queue {
	q := &Queue{out: out, wake: make(chan struct{}, 1), ended: make(chan struct{})}
	go q.run()
	return q
}

// Write queues one line, including its newline, and never returns an error. If the buffer is
// full, the line is dropped, and the next queued line is preceded by a count of the dropped
// lines. After Close, all lines are dropped.
func (q *Queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return len(line), nil
	case len(q.waiting)+len(line) > maxQueue:
		q.lost++
		return len(line), nil
	}
	q.reportLost()
	q.waiting = append(q.waiting, line...)
	select {
	case q.wake <- struct{}{}:
	default:
	}
	return len(line), nil
}

// reportLost queues the count of dropped lines, if there are any. q.mu must be held.
func (q *Queue) reportLost() {
	if q.lost > 0 {
		q.waiting = fmt.Appendf(q.waiting, "%d log lines were lost because the log output was too slow\n", q.lost)
		q.lost = 0
	}
}

// run writes the buffered lines until Close.
func (q *Queue) run() {
	defer close(q.ended)
	var spare []byte
	for {
		_, open := <-q.wake
		q.mu.Lock()
		if !open {
			q.reportLost()
		}
		lines := q.waiting
		q.waiting = spare[:0]
		q.mu.Unlock()
		q.out.Write(lines) // a write error cannot be reported anywhere
		if !open {
			return
		}
		spare = lines
	}
}

// Close flushes the buffered lines, waiting at most closeTimeout. It may be called more than
// once.
func (q *Queue) Close() error {
	q.mu.Lock()
	if !q.closed {
		q.closed = true
		close(q.wake)
	}
	q.mu.Unlock()
	select {
	case <-q.ended:
		return nil
	case <-time.After(closeTimeout):
		return fmt.Errorf("flush the log: timed out after %v", closeTimeout)
	}
}
