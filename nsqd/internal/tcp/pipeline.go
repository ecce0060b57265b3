package tcp

import (
	"bytes"
	"io"
	"slices"
	"sync"
	"time"

	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue"
)

// A pipeline lets the publishes of one connection share their waits for the disk and the replica. Each stage of a
// publish (see publish.go in package queue) runs in its own goroutine:
//
//	client.serve      reads and stores one publish after the other, and adds each to the pipeline
//	pipeline.sync     takes all added publishes as one group, and waits for the disk once
//	pipeline.respond  waits for the replica, and writes the responses that are ready together
//
// A group is whatever was stored while the previous group was waiting. No stage waits for more input, so a lone
// publish is answered as early as possible.
//
// The responses of other commands and the refusals of publishes queue up behind the pending publishes, which keeps
// all responses in order. Heartbeats bypass the queue. The last stage sends them, because the others can block on the
// disk for any time. They stop for a publisher that waits for a hung disk; see beat.
//
// A publish that fails after it was stored ends the connection, and its error is the last frame. The later publishes
// get no response, because pynsq would match an OK to the wrong publish.
//
// Only the goroutine in client.serve calls the methods that do not belong to the other two stages.
type pipeline struct {
	// Read-only.
	client *client
	window *window
	synced chan []reply // from sync to respond
	stages sync.WaitGroup

	// Owned by the goroutine in respond, until close returns.
	frames    []byte    // responses that are ready
	ready     windowUse // of the replies that the next flush completes
	heartbeat *time.Timer
	nextBeat  time.Time

	mu      sync.Mutex
	added   []reply
	closed  bool
	changed sync.Cond // signals a change of added or closed
}

// A reply is the place of a publish, or of other responses, in the order of a connection's responses.
type reply struct {
	use windowUse

	frames []byte // if it is not nil, the following fields are unused

	command string
	publish queue.Pending
	synced  error
}

func (r *reply) isPublish() bool { return r.frames == nil }

// startPipeline starts c.pipeline, which sends the heartbeats from now on.
func (c *client) startPipeline() {
	c.flushResponses()
	c.srv.publishers.add(c)

	p := &pipeline{client: c, window: newWindow(&c.srv.pending), synced: make(chan []reply), nextBeat: c.nextBeat}
	p.changed.L = &p.mu
	p.heartbeat = time.NewTimer(time.Until(p.nextBeat))
	if c.heartbeat.Load() == 0 {
		p.heartbeat.Stop()
	}

	c.pipeline = p
	p.stages.Go(p.sync)
	p.stages.Go(p.respond)
}

// awaitResponses returns when all responses so far are written or in the outbox. If a stored publish has failed, it
// returns that error as soon as it is reported.
func (c *client) awaitResponses() error {
	c.flushResponses()
	if c.pipeline == nil {
		return nil
	}
	return c.pipeline.window.awaitEmpty()
}

// awaitLastResponses is awaitResponses after serve has returned reason. If nsqd is ending the connection, it discards
// the input meanwhile. go-nsq handles no response while its write is blocked, and fails all publishes at a timeout.
func (c *client) awaitLastResponses(reason error) error {
	if c.pipeline == nil || c.pipeline.window.isEmpty() || !c.endsFirst(reason) {
		return c.awaitResponses()
	}

	c.stopReading(reason) // no later call changes the deadline
	c.conn.SetReadDeadline(time.Time{})
	var discarding sync.WaitGroup
	discarding.Go(func() {
		io.Copy(io.Discard, c.conn) // ends at EOF or at the deadline
	})
	defer discarding.Wait()
	defer c.conn.SetReadDeadline(staleDeadline)

	return c.awaitResponses()
}

// stopPipeline waits for all pending publishes and ends c.pipeline, if there is one.
func (c *client) stopPipeline() {
	p := c.pipeline
	if p == nil {
		return
	}

	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.changed.Signal()

	p.stages.Wait()
	c.pipeline = nil
	c.nextBeat = p.nextBeat
	c.deadline = staleDeadline
}

// add appends a reply whose use of the window was claimed.
func (p *pipeline) add(r reply) {
	p.mu.Lock()
	p.added = append(p.added, r)
	p.mu.Unlock()
	p.changed.Signal()
}

// post writes whole frames after all earlier responses. It does not retain them. After a failure, it discards them.
func (p *pipeline) post(frames []byte) {
	if p.window.isEmpty() && p.window.failure() == nil {
		p.client.sendResponses(frames)
		return
	}
	if use, err := p.window.claim(int64(len(frames))); err == nil {
		p.add(reply{use: use, frames: bytes.Clone(frames)})
	}
}

// sync is the second stage. It returns when the pipeline is closed and has no more replies.
func (p *pipeline) sync() {
	defer close(p.synced)
	for group := p.takeGroup(); len(group) > 0; group = p.takeGroup() {
		if first := &group[0]; first.isPublish() {
			err := first.publish.Sync()
			for i := range group {
				group[i].synced = err
			}
		}
		p.synced <- group
	}
}

// takeGroup waits for replies and removes them. If the first one is not a publish, the group has no publish, so that
// a response does not wait for the fsync of a later command.
func (p *pipeline) takeGroup() (group []reply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.added) == 0 && !p.closed {
		p.changed.Wait()
	}

	if i := slices.IndexFunc(p.added, func(r reply) bool { return r.isPublish() }); i > 0 {
		group, p.added = p.added[:i], p.added[i:]
	} else {
		group, p.added = p.added, nil
	}
	return group
}

// respond is the third stage. It returns after sync.
func (p *pipeline) respond() {
	defer p.heartbeat.Stop()
	for {
		select {
		case group, open := <-p.synced:
			if !open {
				return
			}
			for i := range group {
				p.answer(&group[i])
			}
			p.flush()
		case <-p.heartbeat.C:
			p.beat()
		}
	}
}

// answer waits until the response of r is known, and buffers it.
func (p *pipeline) answer(r *reply) {
	var err error
	if r.isPublish() {
		p.awaitReplica(&r.publish)
		err = p.client.acknowledge(r.command, &r.publish, r.synced)
	}
	p.ready.add(r.use)

	switch {
	case p.window.failure() != nil:
	case err != nil:
		p.fail(err)
	case r.isPublish():
		p.frames = appendFrame(p.frames, protocol.FrameResponse, okText)
	default:
		p.frames = append(p.frames, r.frames...)
	}
}

// awaitReplica waits until the publish can be acknowledged. The earlier responses and the heartbeats do not wait.
func (p *pipeline) awaitReplica(publish *queue.Pending) {
	for done := publish.Replicating(); done != nil; done = publish.Replicating() {
		p.flush()
		select {
		case <-done:
		case <-p.heartbeat.C:
			p.beat()
		}
	}
}

// fail reports the error of a stored publish to the client, and ends the connection.
func (p *pipeline) fail(err error) {
	p.heartbeat.Stop()
	p.client.stopReading(err)

	// The window must not become empty before it has failed, because post would then write behind the error.
	p.frames = appendFrame(p.frames, protocol.FrameError, []byte(err.Error()))
	p.write()
	p.window.fail(err)
}

// flush writes the buffered responses, and frees their part of the window.
func (p *pipeline) flush() {
	p.write()
	p.window.release(p.ready)
	p.ready = windowUse{}
}

// maxIdleFrames is the capacity in bytes of the largest buffer for responses that a pipeline retains.
const maxIdleFrames = 1 << 10

func (p *pipeline) write() {
	if len(p.frames) == 0 {
		return
	}

	p.client.answered.Store(int64(time.Since(p.client.connected)))
	p.client.sendResponses(p.frames)
	p.frames = p.frames[:0]
	if cap(p.frames) > maxIdleFrames {
		p.frames = nil
	}
}

// beat sends a heartbeat, and schedules the next one.
//
// It omits the heartbeat of a publisher that waits for a hung disk. go-nsq's Publish has no timeout, so only the read
// timeout lets the publisher change to another nsqd. A consumer would lose its messages in flight at that timeout.
func (p *pipeline) beat() {
	c := p.client // SUB stops the pipeline before it sets c.consumer
	publisherWaits := c.consumer == nil && !p.window.isEmpty()
	if !publisherWaits || !c.srv.queues.DiskStall().Failing {
		c.writeFrame(protocol.FrameResponse, protocol.Heartbeat)
	}

	interval := time.Duration(c.heartbeat.Load())
	p.nextBeat = time.Now().Add(interval)
	p.heartbeat.Reset(interval)
}
