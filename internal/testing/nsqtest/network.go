package nsqtest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// backlog is the maximum number of unaccepted connections of a listener. Further dials block,
// as they do when a kernel drops SYNs.
const backlog = 128

// The ephemeral ports.
const firstPort, portCount = 49152, 16384

// Network is an in-memory network of hosts with addresses of the form "host:port". Faults
// apply to hosts and to the links between them, so a method that takes a host also accepts one
// of its addresses. A fault affects all listeners of a host and both ends of its connections.
//
// Data arrives immediately unless Slow, SlowRoutes or Jitter was called. A host can always reach itself.
type Network struct {
	mu        sync.Mutex // a leaf; guards everything here and in every conn
	listeners map[addr]*listener
	conns     map[*conn]struct{} // ends that are open
	cut       map[link]bool
	isolated  map[string]bool    // by host
	blocked   map[[2]string]bool // by dialling host and listening host
	maxWrite  map[[2]string]int  // by sender and receiver; see DropLarge
	faults    map[Route][]*routeFault
	jitter    func() time.Duration // may be nil
	latency   time.Duration
	rate      int                     // bytes per second; 0 means no limit
	free      map[[2]string]time.Time // by sender and receiver: when all queued data will have been sent
	dials     int
	changed   chan struct{} // closed and replaced to wake waiting dials
}

// link is a pair of hosts, sorted by name.
type link struct{ a, b string }

func linkOf(a, b string) link {
	if b < a {
		a, b = b, a
	}
	return link{a, b}
}

// NewNetwork returns a network on which every host reaches every other.
func NewNetwork() *Network {
	return &Network{
		listeners: make(map[addr]*listener),
		conns:     make(map[*conn]struct{}),
		cut:       make(map[link]bool),
		isolated:  make(map[string]bool),
		blocked:   make(map[[2]string]bool),
		maxWrite:  make(map[[2]string]int),
		free:      make(map[[2]string]time.Time),
		faults:    make(map[Route][]*routeFault),
		changed:   make(chan struct{}),
	}
}

// Listen opens address until it is closed or its host is killed; afterwards it
// can be opened again.
func (n *Network) Listen(address string) (net.Listener, error) {
	return n.NewProcess(address).listen(addr(address))
}

func (p *Process) listen(a addr) (net.Listener, error) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.exited {
		return nil, &net.OpError{Op: "listen", Net: a.Network(), Addr: a, Err: net.ErrClosed}
	}
	if n.listeners[a] != nil {
		return nil, &net.OpError{Op: "listen", Net: a.Network(), Addr: a, Err: syscall.EADDRINUSE}
	}
	l := &listener{net: n, owner: p, addr: a, arrived: sync.NewCond(&n.mu)}
	n.listeners[a] = l
	return l, nil
}

// Dial connects the host from to the listener at the address to. If there is no listener, the
// error wraps syscall.ECONNREFUSED. While the hosts are partitioned, Dial blocks until the
// link heals or ctx is canceled.
func (n *Network) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	return n.NewProcess(from).Dial(ctx, to)
}

// Dial is like Network.Dial from the host of the process.
func (p *Process) Dial(ctx context.Context, to string) (net.Conn, error) {
	n := p.net
	route := Route{p.host, hostOf(to)}
	fail := func(err error) error {
		return &net.OpError{Op: "dial", Net: addr(to).Network(), Addr: addr(to), Err: err}
	}
	n.roundTrip(ctx, route.From, route.To)
	for {
		if ctx.Err() != nil {
			return nil, fail(ctx.Err())
		}
		n.mu.Lock()
		if p.exited {
			n.mu.Unlock()
			return nil, fail(net.ErrClosed)
		}
		if n.connectsLocked(route.From, route.To) && !n.isCutLocked(route) && !n.isCutLocked(route.reverse()) {
			l := n.listeners[addr(to)]
			if l == nil {
				n.mu.Unlock()
				return nil, fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
			}
			if len(l.backlog) < backlog {
				c := n.connectLocked(p, l)
				n.mu.Unlock()
				return c, nil
			}
		}
		changed := n.changed
		n.mu.Unlock()

		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (n *Network) connectLocked(from *Process, l *listener) net.Conn {
	port := firstPort + n.dials%portCount
	n.dials++
	client := newConn(from, addr(net.JoinHostPort(from.host, fmt.Sprint(port))), l.addr)
	server := newConn(l.owner, l.addr, client.local)
	client.peer = server
	server.peer = client
	client.dialled = true
	n.conns[client], n.conns[server] = struct{}{}, struct{}{}
	l.backlog = append(l.backlog, server)
	l.arrived.Signal()
	return client
}

// Slow delays all later traffic between hosts by latency, and limits each direction to rate
// bytes per second. A rate of 0 means no limit.
func (n *Network) Slow(latency time.Duration, rate int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency, n.rate = latency, rate
}

// roundTrip waits for the round trip that opening a connection takes.
func (n *Network) roundTrip(ctx context.Context, from, to string) {
	n.mu.Lock()
	d := 2 * n.latency
	n.mu.Unlock()
	if d == 0 || from == to {
		return
	}
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// underWayLocked returns how long that many bytes, sent now, take to arrive.
func (n *Network) underWayLocked(from, to string, bytes int) time.Duration {
	if from == to || (n.latency == 0 && n.rate == 0) {
		return 0
	}
	if n.rate == 0 {
		return n.latency
	}
	now := time.Now()
	link := [2]string{from, to}
	if n.free[link].Before(now) {
		n.free[link] = now
	}
	n.free[link] = n.free[link].Add(time.Duration(bytes) * time.Second / time.Duration(n.rate))
	return n.free[link].Sub(now) + n.latency
}

// Cut partitions two hosts. Their data is held back, no connection is reset, and dials block.
// The data arrives when the link heals, as it would with TCP retransmission.
func (n *Network) Cut(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[linkOf(hostOf(a), hostOf(b))] = true
}

// Isolate partitions host from all other hosts, including those added later.
func (n *Network) Isolate(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isolated[hostOf(host)] = true
}

// Block drops the packets of the connections that the host from opens to the host to, like a firewall
// rule on the destination port. Such connections behave as after Cut, including those already open.
// Connections that to opens to from still work.
func (n *Network) Block(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocked[[2]string{hostOf(from), hostOf(to)}] = true
}

// DropLarge makes the path from one host to another an MTU black hole. A write of more than limit
// bytes is held back until Heal, and so is all later data in that direction of its connection. It
// does not matter which host opened the connection.
func (n *Network) DropLarge(from, to string, limit int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.maxWrite[[2]string{hostOf(from), hostOf(to)}] = limit
}

// Heal ends every Cut, Isolate, Block and DropLarge.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cut)
	clear(n.isolated)
	clear(n.blocked)
	clear(n.maxWrite)
	for c := range n.conns {
		c.stalled = false
		c.arriveLocked()
	}
	n.notifyLocked()
}

// Kill simulates SIGKILL of the host's only process. Its listeners close, and its connections
// are reset at both ends. Behind a cut link, the remote end is reset when the link heals.
func (n *Network) Kill(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	host = hostOf(host)
	for a, l := range n.listeners {
		if hostOf(string(a)) == host {
			l.closeLocked()
		}
	}
	for c := range n.conns {
		if hostOf(string(c.local)) == host {
			c.resetLocked()
		}
	}
	n.notifyLocked()
}

// notifyLocked wakes the waiting dials.
func (n *Network) notifyLocked() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// connectsLocked reports whether the connections that the host from opens to the host to work.
func (n *Network) connectsLocked(from, to string) bool {
	if from == to {
		return true
	}
	isolated := n.isolated[from] || n.isolated[to]
	return !isolated && !n.cut[linkOf(from, to)] && !n.blocked[[2]string{from, to}]
}

// addr is "host:port" on a Network.
type addr string

func (addr) Network() string  { return "mem" }
func (a addr) String() string { return string(a) }

// public returns a *net.TCPAddr if the host is an IP address, because the daemons read their ports from
// that type.
func (a addr) public() net.Addr {
	if parsed, err := netip.ParseAddrPort(string(a)); err == nil {
		return net.TCPAddrFromAddrPort(parsed)
	}
	return a
}

func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return host
}

type listener struct {
	net   *Network
	owner *Process
	addr  addr

	// Guarded by net.mu.
	backlog []*conn
	closed  bool
	arrived *sync.Cond
}

func (l *listener) Accept() (net.Conn, error) {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	for len(l.backlog) == 0 && !l.closed {
		l.arrived.Wait()
	}
	if l.closed {
		return nil, &net.OpError{Op: "accept", Net: l.addr.Network(), Addr: l.addr, Err: net.ErrClosed}
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	l.net.notifyLocked()
	return c, nil
}

// Close refuses further dials and resets the connections that were not accepted.
func (l *listener) Close() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	l.closeLocked()
	l.net.notifyLocked()
	return nil
}

func (l *listener) closeLocked() {
	if l.closed {
		return
	}
	l.closed = true
	delete(l.net.listeners, l.addr)
	for _, c := range l.backlog {
		c.resetLocked()
	}
	l.backlog = nil
	l.arrived.Broadcast()
}

func (l *listener) Addr() net.Addr { return l.addr.public() }
