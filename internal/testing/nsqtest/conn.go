package nsqtest

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// window is how many unread bytes one direction of a connection holds before
// its writer has to wait.
const window = 256 << 10

// conn is one end of a connection. It stores its unread input in two parts, because cutting a
// link holds back only the data that has not yet arrived.
type conn struct {
	// Read-only after connectLocked.
	net           *Network
	owner         *Process
	local, remote addr
	peer          *conn
	dialled       bool // this end opened the connection

	// Guarded by net.mu.
	arrived inbox // data available to Read
	transit inbox // data in transit or held back by a cut link
	due     int   // number of bytes in transit whose delay has elapsed
	stalled bool  // the data in transit is behind a write that DropLarge holds back
	writing bool  // a Write is in progress; others wait, so that writes do not interleave
	closed  bool
	deaf    bool      // CloseRead was called
	busy    time.Time // when the data in transit will have passed a slow route
	reads   waiters
	writes  waiters
}

func newConn(owner *Process, local, remote addr) *conn {
	n := owner.net
	c := &conn{net: n, owner: owner, local: local, remote: remote}
	c.reads.L, c.writes.L = &n.mu, &n.mu
	return c
}

// inbound returns the route of the data that c reads.
func (c *conn) inbound() Route { return Route{c.peer.owner.host, c.owner.host} }

// inbox holds data from the peer, optionally followed by EOF or a reset.
type inbox struct {
	bytes bytes.Buffer
	eof   bool // the peer has closed
	reset bool // either side was killed; bytes are lost
}

func (c *conn) Read(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.opError("read", net.ErrClosed)
		case c.arrived.reset:
			return 0, c.opError("read", os.NewSyscallError("read", syscall.ECONNRESET))
		case c.reads.expired():
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case len(b) == 0:
			return 0, nil
		case c.arrived.bytes.Len() > 0:
			c.peer.writes.Broadcast()
			return c.arrived.bytes.Read(b)
		case c.arrived.eof, c.deaf:
			return 0, io.EOF
		}
		c.reads.wait()
	}
}

// CloseRead makes Read return EOF after the data that has arrived, as Linux does for TCP. No
// further data arrives, as if the window were full.
func (c *conn) CloseRead() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.deaf = true
	c.reads.Broadcast()
	return nil
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	mine := false // c.writing was set by this call
	defer func() {
		if mine {
			c.writing = false
			c.writes.Broadcast()
		}
	}()
	for {
		switch {
		case c.closed:
			return n, c.opError("write", net.ErrClosed)
		case c.arrived.reset:
			return n, c.opError("write", os.NewSyscallError("write", syscall.ECONNRESET))
		case c.writes.expired():
			return n, c.opError("write", os.ErrDeadlineExceeded)
		case c.arrived.eof: // the peer has closed fully; half-close is not supported
			return n, c.opError("write", os.NewSyscallError("write", syscall.EPIPE))
		}
		if !c.writing {
			c.writing = true
			mine = true
		}
		if mine {
			if n == len(b) {
				return n, nil
			}
			room := window - c.peer.arrived.bytes.Len() - c.peer.transit.bytes.Len()
			if m := min(room, len(b)-n); m > 0 && !c.peer.deaf {
				if limit, ok := c.net.maxWrite[[2]string{hostOf(string(c.local)), hostOf(string(c.remote))}]; ok && m > limit {
					c.peer.stalled = true
				}
				c.peer.transit.bytes.Write(b[n : n+m])
				c.peer.sentLocked(m)
				n += m
				continue
			}
		}
		c.writes.wait()
	}
}

// sentLocked schedules the arrival of the last n bytes in transit, and of a following EOF.
func (c *conn) sentLocked(n int) {
	for ; c.net.jitter != nil && n > packetSize; n -= packetSize {
		c.sentLocked(packetSize)
	}
	route := c.inbound()
	d := c.net.underWayLocked(route.From, route.To, n) + c.routeDelayLocked(n)
	if d == 0 {
		c.due += n
		c.arriveLocked()
		return
	}
	time.AfterFunc(d, func() {
		c.net.mu.Lock()
		defer c.net.mu.Unlock()
		c.due = min(c.due+n, c.transit.bytes.Len()) // a reset loses them
		c.arriveLocked()
	})
}

// arriveLocked makes the due bytes readable if the link is up.
func (c *conn) arriveLocked() {
	route := c.inbound()
	if c.net.isCutLocked(route) {
		return
	}
	from, to := route.From, route.To
	if c.dialled {
		from, to = to, from
	}
	if (c.stalled && !c.transit.reset) || !c.net.connectsLocked(from, to) {
		return
	}
	c.arrived.bytes.Write(c.transit.bytes.Next(c.due))
	c.due = 0
	if c.transit.bytes.Len() == 0 || c.transit.reset {
		c.arrived.eof = c.arrived.eof || c.transit.eof
		c.arrived.reset = c.arrived.reset || c.transit.reset
		c.transit.bytes.Reset()
		c.transit.eof, c.transit.reset = false, false
	}
	c.wakeLocked()
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.opError("close", net.ErrClosed)
	}
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	c.closed = true
	c.reads.stopTimer()
	c.writes.stopTimer()
	delete(c.net.conns, c)
	c.wakeLocked()
	c.peer.transit.eof = true
	c.peer.sentLocked(0)
}

// resetLocked resets c immediately, and the peer as soon as the link is up.
func (c *conn) resetLocked() {
	c.arrived.reset = true
	c.wakeLocked()
	c.peer.transit.reset = true
	c.peer.sentLocked(0)
}

func (c *conn) LocalAddr() net.Addr  { return c.local.public() }
func (c *conn) RemoteAddr() net.Addr { return c.remote.public() }

func (c *conn) SetDeadline(t time.Time) error {
	return c.setDeadlines(t, &c.reads, &c.writes)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.setDeadlines(t, &c.reads)
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.setDeadlines(t, &c.writes)
}

func (c *conn) setDeadlines(t time.Time, directions ...*waiters) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.opError("set", net.ErrClosed)
	}
	for _, w := range directions {
		w.stopTimer()
		w.deadline = t
		w.Broadcast()
	}
	return nil
}

// wakeLocked wakes the blocked calls of both directions.
func (c *conn) wakeLocked() {
	c.reads.Broadcast()
	c.writes.Broadcast()
}

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: c.local.Network(), Source: c.local, Addr: c.remote, Err: err}
}

// waiters holds the blocked calls of one direction of a conn. Its methods require the lock L.
type waiters struct {
	sync.Cond
	deadline time.Time   // zero means no limit
	timer    *time.Timer // wakes the calls at the deadline; nil until a call blocks
}

func (w *waiters) expired() bool { return !w.deadline.IsZero() && !time.Now().Before(w.deadline) }

// wait blocks until the next Broadcast or the deadline. Most calls never block, so the timer is
// only started here.
func (w *waiters) wait() {
	if w.timer == nil && !w.deadline.IsZero() {
		w.timer = time.AfterFunc(time.Until(w.deadline), func() {
			w.L.Lock()
			defer w.L.Unlock()
			w.Broadcast()
		})
	}
	w.Wait()
}

func (w *waiters) stopTimer() {
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
}
