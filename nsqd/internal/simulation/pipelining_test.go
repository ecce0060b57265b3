//go:build invariants

package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/queue"
)

// With config.Pipelining, a publisher has several commands in flight on its connection. An OK does not name its
// command, so the publisher mixes in commands that nsqd must refuse. A response out of order then contradicts its
// command.

const deepestPipeline = 16

// invalidTopic causes a fatal refusal.
const invalidTopic = "not!valid"

// alwaysFull has a size limit that no message fits.
var alwaysFull = channel{"saturated", "a"}

// tolerateFullQueues asks nsqd to keep the connection open when a size limit refuses a publish.
func (c *clientConn) tolerateFullQueues() error {
	c.Write(appendSized([]byte("IDENTIFY\n"), []byte(`{"user_agent":"go-nsq/1.1.0"}`)))
	_, _, err := c.next()
	c.toleratesFull = true
	return err
}

// publishPipelined sends several commands without waiting for their responses, and returns the number of
// acknowledged messages. It closes the connection after an error.
func (w *world) publishPipelined(conn *clientConn, rng *rand.Rand) (acknowledged int, err error) {
	sent := make(chan *publication, deepestPipeline)
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() {
		defer close(sent)
		w.sendPipelined(conn, sent, rng)
	})

	laterMayRun := true
	for c := range sent {
		if err == nil {
			var n int
			n, laterMayRun, err = w.receiveResponse(conn, c)
			acknowledged += n
		} else if !laterMayRun {
			w.noteRefused(c)
		}
		if err != nil {
			conn.Close()
		}
	}
	return acknowledged, err
}

// sendPipelined writes up to deepestPipeline commands, and passes each to sent first. The pauses let commands
// arrive in every stage of the earlier ones.
func (w *world) sendPipelined(conn *clientConn, sent chan<- *publication, rng *rand.Rand) {
	longestPause := pick(rng, 0, time.Millisecond, 10*time.Millisecond)
	for range 1 + rng.IntN(deepestPipeline) {
		c := w.pipelinedPublication(conn.to, rng)
		if c == nil {
			continue
		}
		w.ledger.noteSent(conn, c)
		sent <- c
		if _, err := conn.Write(c.encode()); err != nil {
			return
		}
		ctxtime.Sleep(w.running, upTo(rng, longestPause))
	}
}

// pipelinedPublication is randomPublication, but nsqd must refuse some of its commands.
func (w *world) pipelinedPublication(p *process, rng *rand.Rand) *publication {
	var topic string
	switch luck := rng.IntN(50); {
	case luck == 0:
		topic = invalidTopic
	case luck < 8 && p.knowsPolicy(alwaysFull):
		topic = alwaysFull.topic
	default:
		return w.randomPublication(p, rng)
	}

	size := func() int { return rng.IntN(100) }
	if rng.IntN(3) == 0 {
		return w.newPublication(p, topic, 3, 0, size)
	}
	return w.newPublication(p, topic, 1, pick(rng, 0, time.Second), size)
}

// receiveResponse reads and checks the response to c, and returns the number of acknowledged messages. The error
// means that the connection has ended. laterMayRun then reports whether nsqd may have run the later commands.
func (w *world) receiveResponse(conn *clientConn, c *publication) (acknowledged int, laterMayRun bool, err error) {
	p := conn.to
	kind, frame, err := conn.next()
	if err != nil {
		w.noteUnanswered(p, c, err)
		return 0, !w.Graceful, err
	}

	text := string(frame)
	if !c.permits(kind, text) {
		err := fmt.Errorf("response: %v answered %v with %q", p.host, c, text)
		w.fail(err)
		return 0, true, err
	}

	switch {
	case kind == frameResponse:
		w.acknowledge(p, c)
		return len(c.messages), true, nil
	case isSizeLimit(text) && conn.toleratesFull:
		w.noteRefused(c)
		return 0, true, nil
	case isSizeLimit(text), c.topic == invalidTopic:
		w.noteRefused(c)
		return 0, false, errors.New(text)
	}
	return 0, true, errors.New(text) // a write, an fsync or the replica may have failed after later commands were stored
}

// noteUnanswered checks a connection that has ended without an error frame. Without a fault, only a shutdown does
// that, and it answers all publishes that it has stored.
func (w *world) noteUnanswered(p *process, c *publication, cause error) {
	switch {
	case !w.Graceful:
	case p.serving.Load():
		w.fail(fmt.Errorf("response: %v closed the connection without answering %v: %w", p.host, c, cause))
	default:
		w.noteRefused(c)
	}
}

// permits reports whether a frame can be the response to the command.
func (c *publication) permits(kind uint32, text string) bool {
	switch {
	case kind == frameResponse:
		return text == "OK" && c.topic != invalidTopic && c.topic != alwaysFull.topic
	case c.topic == invalidTopic:
		return strings.HasPrefix(text, "E_BAD_TOPIC ") && strings.Contains(text, " "+c.verb()+" ")
	case isSizeLimit(text) && !strings.Contains(text, " "+c.topic):
		return false
	}
	return strings.HasPrefix(text, "E_"+c.verb()+"_FAILED ")
}

// isSizeLimit reports whether a policy has caused the refusal. The protocol has no error code for that.
func isSizeLimit(refusal string) bool {
	return strings.Contains(refusal, queue.ErrQueueFull.Error()) || strings.Contains(refusal, queue.ErrExceedsLimit.Error())
}

// noteRefused records that nsqd must not have stored the messages of a command.
func (w *world) noteRefused(c *publication) {
	if w.ledger.refuse(c.messages) {
		w.fail(fmt.Errorf("response: %v was delivered, although nsqd did not accept it", c))
	}
}

// refuse forbids the delivery of the messages, and reports whether one was already delivered.
func (l *ledger) refuse(messages []*message) (delivered bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range messages {
		m.refused = true
		for _, f := range m.fates {
			delivered = delivered || f.delivered
		}
	}
	return delivered
}
