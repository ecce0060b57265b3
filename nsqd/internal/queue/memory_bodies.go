package queue

import (
	"time"

	"nsqraft/internal/ctxtime"
)

const (
	// bodyCopies is the number of copies of a request's body that exist while it is read, split and written.
	bodyCopies = 3

	// maxBodyWait bounds the wait of a publish for memory, so that a stalled upload cannot block the others.
	maxBodyWait = 3 * time.Second
)

// A BodyTurn is the memory that a publish has reserved for its body. The zero value reserves none.
type BodyTurn struct {
	pressure *memoryPressure
	bytes    int64
}

// AwaitBodyTurn precedes reading a request's body of size bytes. It waits while the other large bodies leave too
// little memory for it. The caller must call End when the publish is stored or has failed.
//
// A publish waits only for other publishes, because a consumer can be waiting for the result of its own.
func (b *Broker) AwaitBodyTurn(size int64) BodyTurn {
	p := &b.env.pressure
	if !p.isLarge(size) {
		return BodyTurn{}
	}
	n, deadline := bodyCopies*size, time.Now().Add(maxBodyWait)
	for overdue := false; !p.tryBody(n, overdue); p.refresh() {
		overdue = !ctxtime.Sleep(b.env.stopping, transferRetry) || time.Now().After(deadline)
	}
	return BodyTurn{p, n}
}

// tryBody reserves n bytes if they fit, if there is no other body, or if force is set.
func (p *memoryPressure) tryBody(n int64, force bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !force && p.bodies > 0 && !p.fitsLocked(p.bodies+n) {
		return false
	}
	p.bodies += n
	return true
}

// End frees the reservation. It must be called once.
func (t BodyTurn) End() {
	if p := t.pressure; p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.bodies -= t.bytes
	}
}
