//go:build invariants

package simulation

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"nsqraft/internal/ctxtime"
)

const (
	maxPerProcess = 250 // bounds the messages that are published to one process
	largestBatch  = 12
)

// A publication is one PUB, DPUB or MPUB command.
type publication struct {
	topic    string
	messages []*message
	delay    time.Duration
}

func (c *publication) verb() string {
	switch {
	case c.delay > 0:
		return "DPUB"
	case len(c.messages) > 1:
		return "MPUB"
	}
	return "PUB"
}

func (c *publication) String() string {
	return fmt.Sprintf("%s %s with message %d", c.verb(), c.topic, c.messages[0].serial)
}

// encode returns the command in protocol V2.
func (c *publication) encode() []byte {
	line := c.verb() + " " + c.topic
	if c.delay > 0 {
		line += fmt.Sprint(" ", c.delay.Milliseconds())
	}
	if len(c.messages) == 1 {
		return appendSized([]byte(line+"\n"), c.messages[0].body())
	}

	size := 4
	for _, m := range c.messages {
		size += 4 + serialSize + m.size
	}
	b := append(make([]byte, 0, len(line)+5+size), line+"\n"...)
	b = binary.BigEndian.AppendUint32(b, uint32(size))
	b = binary.BigEndian.AppendUint32(b, uint32(len(c.messages)))
	for _, m := range c.messages {
		b = m.appendBody(binary.BigEndian.AppendUint32(b, uint32(serialSize+m.size)))
	}
	return b
}

func appendSized(b, data []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(data))), data...)
}

// runPublisher publishes to the process until the faults end.
func (w *world) runPublisher(p *process, rng *rand.Rand) {
	published := 0
	pace := between(rng, 30*time.Millisecond, time.Second)
	publish := w.publish
	if w.Pipelining {
		pace, publish = pace*deepestPipeline/4, w.publishPipelined
	}

	w.reconnect(p, func(conn *clientConn) error {
		if w.Pipelining && rng.IntN(4) > 0 {
			if err := conn.tolerateFullQueues(); err != nil {
				return err
			}
		}
		for published < maxPerProcess && ctxtime.Sleep(w.faulty, upTo(rng, pace)) {
			n, err := publish(conn, rng)
			published += n
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// publish sends one random command, and returns the number of messages if they were acknowledged.
func (w *world) publish(conn *clientConn, rng *rand.Rand) (int, error) {
	return w.send(conn, w.randomPublication(conn.to, rng))
}

// publishTo is publish for the given topic, number of messages and delay. size returns the size of each body.
func (w *world) publishTo(conn *clientConn, topic string, count int, delay time.Duration, size func() int) (int, error) {
	return w.send(conn, w.newPublication(conn.to, topic, count, delay, size))
}

// send sends a command, which may be nil, and waits for its response.
func (w *world) send(conn *clientConn, c *publication) (int, error) {
	if c == nil {
		return 0, nil
	}
	w.ledger.noteSent(conn, c)
	conn.Write(c.encode())
	kind, frame, err := conn.next()
	if err != nil {
		return 0, err
	} else if kind != frameResponse {
		return 0, errors.New(string(frame))
	}
	w.acknowledge(conn.to, c)
	return len(c.messages), nil
}

// randomPublication is newPublication with random arguments.
func (w *world) randomPublication(p *process, rng *rand.Rand) *publication {
	topic, count, delay := pick(rng, ordersA.topic, eventsA.topic), pick(rng, 1, 1, 3, largestBatch), time.Duration(0)
	if w.Deferrals && count == 1 && rng.IntN(2) == 0 {
		delay = between(rng, 100*time.Millisecond, 20*time.Second).Truncate(time.Millisecond)
	}
	if w.Tenants > 0 && rng.IntN(3) == 0 {
		topic = tenant(rng.IntN(w.Tenants)).topic
	}
	return w.newPublication(p, topic, count, delay, func() int {
		if w.HugeBodies && rng.IntN(100) == 0 {
			return rng.IntN(hugeBody)
		}
		return rng.IntN(w.LargestBody)
	})
}

// newPublication records new messages in the ledger, which the caller must send at once. It returns nil if they
// could exceed a limit that the run must not reach.
func (w *world) newPublication(p *process, topic string, count int, delay time.Duration, size func() int) *publication {
	// A finish may not have arrived yet, so only half of the limit is certainly within it.
	overflows := w.DropOldest && topic == eventsA.topic && w.ledger.unfinished(p.host, eventsA)+count > maxDepth/2
	if overflows && !w.Overflows {
		return nil
	}
	channels := []channel{{topic, "a"}}
	switch topic {
	case eventsA.topic:
		channels = w.eventChannels()
	case ordersA.topic:
		channels = []channel{ordersA, ordersB}
		if w.Abandoned {
			channels = append(channels, ordersOld)
		}
	}

	w.observeTopicBacklog(p.host)
	c := &publication{topic: topic, delay: delay}
	for range count {
		c.messages = append(c.messages, w.ledger.publish(p.host, channels, size(), delay))
	}
	if overflows {
		w.ledger.excuse(dropped, func(m *message, c channel) bool { return c == eventsA && m.mayBeOn(p.host) })
	}
	w.noteRetained(p, c.messages)
	w.excuseRemovals()
	return c
}

// acknowledge checks and records the OK for a command.
func (w *world) acknowledge(p *process, c *publication) {
	h := p.host
	w.observeTopicBacklog(h)
	protected := h.replicates && (w.Required || (p.alive.Err() == nil && p.server.Replication.Status().Complete))
	for _, m := range c.messages {
		if err := w.ledger.checkStored(m); err != nil {
			w.fail(fmt.Errorf("acknowledgement: %v answered %v with OK, but %w", h, c, err))
		}
		w.ledger.acknowledge(m, protected, w.SyncEvery == 1)
	}
	if !protected && h.is(&h.retired) {
		w.ledger.excuse(oneCopy, func(m *message, _ channel) bool { return slices.Contains(c.messages, m) })
	}
}
