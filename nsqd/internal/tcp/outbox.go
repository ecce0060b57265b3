package tcp

import "sync"

// maxOutbox bounds the bytes in an outbox. It holds the errors for about 15,000 late FINs.
const maxOutbox = 1 << 20

// An outbox holds a consumer's responses and heartbeats until they can be written. A write to a slow consumer can
// block for a heartbeat interval, and its FIN, REQ and TOUCH commands must be read meanwhile.
//
// Calls of post and wait must not overlap; see client.sendResponses.
type outbox struct {
	// Read-only.
	client *client
	idle   chan struct{} // client.deliver sends on it while it is idle, and closes it on exit

	flusher sync.WaitGroup

	mu       sync.Mutex // acquired after client.writing
	frames   []byte
	flushing bool // flush is running
	held     bool // see holdUntilIdle
}

// post queues whole frames. It blocks only for a client that has left maxOutbox bytes of responses unread.
func (o *outbox) post(frames []byte) {
	o.mu.Lock()
	o.frames = append(o.frames, frames...)
	full := len(o.frames) > maxOutbox
	if !o.flushing {
		o.flushing = true
		o.flusher.Go(o.flush)
	}
	o.mu.Unlock()
	if full {
		o.wait()
	}
}

// holdUntilIdle delays all frames until client.deliver has written the messages that it has taken. It may be
// called once.
func (o *outbox) holdUntilIdle() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.held = true
}

// wait returns when all frames are written, or a write has failed.
func (o *outbox) wait() { o.flusher.Wait() }

// flush writes frames until none is left.
func (o *outbox) flush() {
	for more := true; more; {
		o.awaitRelease()
		o.client.writing.Lock()
		o.writeLocked()
		o.client.writing.Unlock()
		o.mu.Lock()
		more = len(o.frames) > 0
		o.flushing = more
		o.mu.Unlock()
	}
}

// awaitRelease waits for the end of holdUntilIdle, if that was called.
func (o *outbox) awaitRelease() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.held {
		o.mu.Unlock()
		<-o.idle
		o.mu.Lock()
		o.held = false
	}
}

// writeLocked writes the queued frames, unless they are held. client.writing is held.
func (o *outbox) writeLocked() {
	var frames []byte
	o.mu.Lock()
	if !o.held {
		frames, o.frames = o.frames, nil
	}
	o.mu.Unlock()
	if len(frames) > 0 {
		o.client.writePart(frames)
		o.client.flushWritten()
	}
}
