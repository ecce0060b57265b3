//go:build invariants

package simulation

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/ctxtime"
)

// startClients creates the channels on a new process, and then runs its publisher and its consumers.
func (w *world) startClients(p *process, rng *rand.Rand) {
	for _, c := range w.channels() {
		if c == w.deadLetters() && w.tailsDeadLetters() { // its consumer creates it at the end
			w.tasks.Go(func() { w.tailDeadLetters(p) })
			continue
		}
		if w.isLate(c) {
			p.lacksChannel.Store(true)
			continue
		}
		for slices.Contains(w.channels(), c) && !w.createChannel(p, c) {
			if !ctxtime.Sleep(p.alive, time.Second) {
				return
			}
		}
	}
	p.prepared.Store(true)

	for _, c := range w.channels() {
		if c == eventsIdle {
			w.tasks.Go(func() { w.consumeIdle(p) })
			continue
		}
		rng := fork(rng)
		w.tasks.Go(func() {
			if c == ordersB && p.lacksChannel.Load() {
				w.createLateChannel(p)
			}
			keepsBacklog := c == ordersB && w.Backlog
			keepsDeadLetters := c == w.deadLetters() && (w.Backlog || w.Abandoned)
			if c == ordersOld || keepsBacklog || keepsDeadLetters {
				<-w.backlog.Done()
			}
			if w.Flood && c.topic == ordersA.topic {
				ctxtime.Sleep(p.alive, upTo(rng, lateConsumers))
			}
			if slices.Contains(w.channels(), c) && (c != w.deadLetters() || !w.Shared) {
				w.reconnect(p, func(conn *clientConn) error { return w.consume(conn, c, rng) })
			}
		})
	}
	w.runPublisher(p, rng)
}

// createChannel reports whether the channel exists after a request. A full disk fails the request although nsqd creates
// the channel, and only the consumers can free that disk. See "Full disk" in docs/reference/storage.md.
func (w *world) createChannel(p *process, c channel) bool {
	h := p.host
	err := w.admin.CreateChannel(p.alive, clusterinfo.Targets{NSQDs: []string{h.httpAddress()}}, c.topic, c.name)[0].Err
	status, answered := errors.AsType[*clusterinfo.StatusError](err)
	return err == nil || (answered && status.Text == "WRITE_FAILED" && h.is(&h.full))
}

// reconnect runs a client until it succeeds or the process ends.
func (w *world) reconnect(p *process, run func(*clientConn) error) {
	for p.alive.Err() == nil {
		conn, err := w.connect(p)
		if err == nil {
			err = run(conn)
			conn.Close()
		}
		if err == nil {
			return
		}
		ctxtime.Sleep(p.alive, 500*time.Millisecond)
	}
}

// consume returns when the connection ends.
func (w *world) consume(conn *clientConn, c channel, rng *rand.Rand) error {
	ready, pace := pick(rng, 5, 50), time.Duration(0)
	if w.Lagging && c == ordersA {
		ready, pace = 5, 200*time.Millisecond
	}
	fmt.Fprintf(conn, "SUB %s %s\nRDY %d\n", c.topic, c.name, ready)
	// A slow consumer notices the end of a process late, when the next one has delivered further messages.
	disconnected := func() { w.ledger.noteDisconnect(conn.to, c, ready) }
	stop := context.AfterFunc(conn.to.alive, disconnected)
	defer func() {
		if stop() {
			disconnected()
		}
	}()
	for {
		kind, frame, err := conn.next()
		if err != nil {
			return err
		} else if kind != frameMessage {
			continue // a response, or an error for a message that has timed out
		}
		attempts, id := binary.BigEndian.Uint16(frame[8:]), frame[10:26]
		m, err := w.ledger.deliver(conn.to, c, frame)
		if err != nil {
			w.fail(err)
			return nil
		}
		if pace > 0 {
			ctxtime.Sleep(w.backlog, pace)
		}
		failing := m != nil && w.backlog.Err() == nil && c != w.deadLetters()
		switch luck := rng.IntN(100); {
		case failing && w.fails(c, m): // becomes a dead letter
			fmt.Fprintf(conn, "REQ %s %d\n", id, between(rng, 10*time.Millisecond, 2*time.Second).Milliseconds())
		case failing && w.Requeues && attempts < maxAttempts && luck < 5:
			delay := pick(rng, 0, 500*time.Millisecond, 20*time.Second)
			expired := w.MaxAge && c == ordersA && time.Since(m.published) > maxAge-responseTime
			if !expired { // otherwise it becomes a dead letter now, which a redrive can return at any time
				w.ledger.requeue(conn.to, c, m, attempts, delay)
			}
			fmt.Fprintf(conn, "REQ %s %d\n", id, delay.Milliseconds())
		case failing && w.Requeues && luck == 5: // times out
		default:
			if m != nil {
				err = w.ledger.finish(conn.to, c, m)
			}
			if err != nil {
				w.fail(err)
			}
			fmt.Fprintf(conn, "FIN %s\n", id)
		}
	}
}

// The frame types of protocol V2.
const (
	frameResponse = iota
	frameError
	frameMessage
)

// A clientConn speaks protocol V2. The next read reports a failed write.
type clientConn struct {
	net.Conn
	reader *bufio.Reader
	to     *process

	toleratesFull bool // see tolerateFullQueues
}

func (w *world) connect(p *process) (*clientConn, error) {
	ctx, cancel := context.WithTimeout(p.alive, 2*time.Second)
	defer cancel()
	conn, err := w.clients.Dial(ctx, p.host.tcpAddress())
	if err == nil {
		err = p.alive.Err() // the connection may have reached the next process
	}
	if err != nil {
		return nil, err
	}
	io.WriteString(conn, "  V2")
	return &clientConn{Conn: conn, reader: bufio.NewReader(conn), to: p}, nil
}

// next returns the next frame other than a heartbeat.
func (c *clientConn) next() (kind uint32, frame []byte, err error) {
	for {
		var header [8]byte
		if _, err := io.ReadFull(c.reader, header[:]); err != nil {
			return 0, nil, err
		}
		frame = make([]byte, binary.BigEndian.Uint32(header[:])-4)
		if _, err := io.ReadFull(c.reader, frame); err != nil || string(frame) != "_heartbeat_" {
			return binary.BigEndian.Uint32(header[4:]), frame, err
		}
		io.WriteString(c, "NOP\n")
	}
}
