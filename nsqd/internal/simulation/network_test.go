//go:build invariants

package simulation

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// socketBuffer is the number of unread bytes at which a write blocks.
	socketBuffer = 256 << 10
	packetSize   = 16 << 10
	// slowRate is the speed of a slow route, in bytes per second.
	slowRate = 200 << 10
)

// A network carries TCP connections between IP addresses. A partition delays packets until it ends.
type network struct {
	mu        sync.Mutex
	rng       *rand.Rand
	listeners map[netip.AddrPort]*listener
	conns     map[*conn]bool
	cuts      map[route]int // the number of faults that cut each route
	slowed    map[route]int
	port      uint16
}

// A route is one direction between two addresses.
type route struct{ from, to netip.Addr }

func newNetwork(rng *rand.Rand) *network {
	return &network{
		rng: rng, listeners: make(map[netip.AddrPort]*listener), conns: make(map[*conn]bool),
		cuts: make(map[route]int), slowed: make(map[route]int),
	}
}

// cut partitions the routes, and slow limits their speed, until undo is called.
func (n *network) cut(routes ...route) (undo func())  { return n.impair(n.cuts, routes) }
func (n *network) slow(routes ...route) (undo func()) { return n.impair(n.slowed, routes) }

func (n *network) isCut(r route) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cuts[r] > 0
}

func (n *network) impair(counts map[route]int, routes []route) (undo func()) {
	add := func(delta int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, r := range routes {
			counts[r] += delta
		}
		for c := range n.conns {
			c.wake()
		}
	}
	add(1)
	return func() { add(-1) }
}

// reset aborts the connections on a route, and discards their packets.
func (n *network) reset(r route) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.route() == r {
			for _, end := range []*conn{c, c.peer} {
				end.inbox, end.reset = nil, true
				end.wake()
			}
		}
	}
}

// An endpoint is one process's access to the network.
type endpoint struct {
	network *network
	ip      netip.Addr
	closed  bool // guarded by network.mu
}

// close closes all sockets, as the kernel does for a process that has ended. With powerOff, the packets
// in transit are lost.
func (e *endpoint) close(powerOff bool) {
	n := e.network
	n.mu.Lock()
	defer n.mu.Unlock()
	e.closed = true
	for _, l := range n.listeners {
		if l.owner == e {
			l.closeLocked()
		}
	}
	for c := range n.conns {
		if c.owner == e {
			if powerOff {
				c.peer.inbox, c.peer.orphaned = nil, true
			}
			c.closeLocked()
		}
	}
}

// Listen listens on the endpoint's address, and the port of the given one.
func (e *endpoint) Listen(address string) (net.Listener, error) {
	l := &listener{owner: e, address: netip.AddrPortFrom(e.ip, netip.MustParseAddrPort(address).Port()), accepted: make(chan *conn, 128)}
	n := e.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if e.closed || n.listeners[l.address] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}
	n.listeners[l.address] = l
	return l, nil
}

// Dial connects to an IP address and port.
func (e *endpoint) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	for delay := time.Millisecond; err == nil; delay = time.Second { // the interval between SYNs
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(delay):
			var c *conn
			if c, err = e.connect(to); c != nil {
				return c, nil
			}
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
}

// connect returns neither a connection nor an error if the other host does not respond.
func (e *endpoint) connect(to netip.AddrPort) (*conn, error) {
	n := e.network
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to]
	switch {
	case e.closed:
		return nil, net.ErrClosed
	case n.cuts[route{e.ip, to.Addr()}] > 0, n.cuts[route{to.Addr(), e.ip}] > 0, l != nil && len(l.accepted) == cap(l.accepted):
		return nil, nil
	case l == nil:
		return nil, syscall.ECONNREFUSED
	}
	n.port++
	client, server := newConn(e, netip.AddrPortFrom(e.ip, 1<<15|n.port)), newConn(l.owner, to)
	client.peer, server.peer = server, client
	n.conns[client], n.conns[server] = true, true
	l.accepted <- server
	return client, nil
}

type listener struct {
	owner    *endpoint
	address  netip.AddrPort
	accepted chan *conn // closed with the listener
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.accepted; ok {
		return c, nil
	}
	return nil, &net.OpError{Op: "accept", Net: "tcp", Err: net.ErrClosed}
}

func (l *listener) Close() error {
	l.owner.network.mu.Lock()
	defer l.owner.network.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	if n := l.owner.network; n.listeners[l.address] == l {
		delete(n.listeners, l.address)
		close(l.accepted)
		for c := range l.accepted {
			c.closeLocked()
		}
	}
}

// A conn is one end of a connection. The network's mutex guards its fields.
type conn struct {
	owner   *endpoint
	address netip.AddrPort
	peer    *conn

	inbox         []packet
	closed, reset bool
	orphaned      bool // the peer's host has lost power, and answers with a reset once it is reachable
	reads, writes direction
}

// A packet without data ends the stream.
type packet struct {
	data    []byte
	arrives time.Time
}

// A direction is the reading or the writing side of a conn.
type direction struct {
	turn     chan struct{} // holds a value during a call
	changed  chan struct{}
	deadline time.Time
}

func newConn(owner *endpoint, address netip.AddrPort) *conn {
	c := &conn{owner: owner, address: address}
	for _, d := range []*direction{&c.reads, &c.writes} {
		d.turn, d.changed = make(chan struct{}, 1), make(chan struct{}, 1)
	}
	return c
}

func (c *conn) route() route { return route{c.address.Addr(), c.peer.address.Addr()} }

func (c *conn) wake() {
	c.reads.wake()
	c.writes.wake()
}

func (d *direction) wake() {
	select {
	case d.changed <- struct{}{}:
	default:
	}
}

// block calls try, with the network's mutex held, until it is done. It waits for a change in between, or
// until the time that try returns.
func (c *conn) block(op string, d *direction, try func() (done bool, retry time.Time)) error {
	d.turn <- struct{}{}
	defer func() { <-d.turn }()
	mu := &c.owner.network.mu
	mu.Lock()
	defer mu.Unlock()
	for {
		var err error
		switch {
		case c.closed:
			err = net.ErrClosed
		case c.reset:
			err = syscall.ECONNRESET
		case !d.deadline.IsZero() && !time.Now().Before(d.deadline):
			err = os.ErrDeadlineExceeded
		}
		if err != nil {
			return &net.OpError{Op: op, Net: "tcp", Addr: c.RemoteAddr(), Err: err}
		}
		done, retry := try()
		if done {
			return nil
		}
		if retry.IsZero() || !d.deadline.IsZero() && d.deadline.Before(retry) {
			retry = d.deadline
		}
		mu.Unlock()
		if retry.IsZero() {
			<-d.changed
		} else {
			timer := time.NewTimer(time.Until(retry))
			select {
			case <-d.changed:
			case <-timer.C:
			}
			timer.Stop()
		}
		mu.Lock()
	}
}

func (c *conn) Read(b []byte) (n int, err error) {
	err = c.block("read", &c.reads, func() (bool, time.Time) {
		if len(c.inbox) == 0 || c.owner.network.cuts[c.peer.route()] > 0 {
			return false, time.Time{}
		} else if arrives := c.inbox[0].arrives; arrives.After(time.Now()) {
			return false, arrives
		}
		c.reset = c.orphaned
		for n < len(b) && len(c.inbox) > 0 && c.inbox[0].data != nil && !c.inbox[0].arrives.After(time.Now()) {
			p := &c.inbox[0]
			copied := copy(b[n:], p.data)
			n, p.data = n+copied, p.data[copied:]
			if len(p.data) == 0 {
				c.inbox = c.inbox[1:]
			}
		}
		c.peer.writes.wake()
		return !c.reset, time.Now()
	})
	if err == nil && n == 0 && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

func (c *conn) Write(b []byte) (n int, err error) {
	err = c.block("write", &c.writes, func() (bool, time.Time) {
		if c.peer.closed && c.owner.network.cuts[c.route()] == 0 {
			n = len(b) // the next read reports the end
		}
		unread := 0
		for _, p := range c.peer.inbox {
			unread += len(p.data)
		}
		for ; n < len(b) && unread < socketBuffer; unread += packetSize {
			data := b[n:min(len(b), n+packetSize)]
			c.sendLocked(slices.Clone(data))
			n += len(data)
		}
		return n == len(b), time.Time{}
	})
	return n, err
}

func (c *conn) sendLocked(data []byte) {
	n, peer := c.owner.network, c.peer
	arrives := time.Now().Add(100*time.Microsecond + upTo(n.rng, time.Millisecond))
	if last := len(peer.inbox) - 1; last >= 0 && peer.inbox[last].arrives.After(arrives) {
		arrives = peer.inbox[last].arrives
	}
	if n.slowed[c.route()] > 0 {
		arrives = arrives.Add(time.Duration(len(data)) * time.Second / slowRate)
	}
	peer.inbox = append(peer.inbox, packet{data, arrives})
	peer.reads.wake()
}

func (c *conn) Close() error {
	c.owner.network.mu.Lock()
	defer c.owner.network.mu.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	if !c.closed {
		c.closed = true
		delete(c.owner.network.conns, c)
		c.sendLocked(nil)
		c.wake()
		c.peer.wake()
	}
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.address) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.address) }

func (c *conn) SetDeadline(t time.Time) error      { return c.setDeadline(t, &c.reads, &c.writes) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(t, &c.reads) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.writes) }

func (c *conn) setDeadline(t time.Time, directions ...*direction) error {
	c.owner.network.mu.Lock()
	defer c.owner.network.mu.Unlock()
	for _, d := range directions {
		d.deadline = t
		d.wake()
	}
	return nil
}
