package localcluster

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	maxConns    = 512             // member connections per proxy; more wait to be accepted
	maxClients  = 16 << 10        // client connections per proxy
	maxHello    = 4 << 10         // bytes; the same limit as in the members
	helloWithin = 5 * time.Second // time limit for a caller to identify itself
	dialWithin  = 5 * time.Second // time limit for dialling the local member
)

// Clients is the name in a Link for all callers that are not members.
const Clients = "clients"

// A proxy forwards connections to one port of a process, subject to the network's conditions.
// On a Raft port, it reads each caller's name from the handshake to select the Link. On a
// client port, every caller is Clients.
type proxy struct {
	name   string // name of the process
	addr   string // where the proxy listens
	target string // where the process listens
	net    *network
	from   string // name of all callers; "" to read it from the handshake
	chunk  int    // size of a pipe's buffer, in bytes

	// secure is a member's TLS configuration, used on both sides of the proxy, which must
	// terminate TLS to read the caller's name. It is nil without TLS.
	secure *tls.Config

	stop  chan struct{} // closed by close
	slots chan struct{} // semaphore of open connections
	wg    sync.WaitGroup

	mu    sync.Mutex
	ln    net.Listener // nil while connections are refused
	conns map[net.Conn]struct{}
	done  bool
}

func newProxy(name, addr, target string, n *network) *proxy {
	return &proxy{
		name: name, addr: addr, target: target, net: n, chunk: chunkSize,
		stop: make(chan struct{}), slots: make(chan struct{}, maxConns), conns: make(map[net.Conn]struct{}),
	}
}

func newClientProxy(name, addr, target string, n *network) *proxy {
	p := newProxy(name, addr, target, n)
	p.from = Clients
	p.chunk = clientChunk
	p.slots = make(chan struct{}, maxClients)
	return p
}

// listen starts accepting connections.
func (p *proxy) listen() error {
	ln, err := listen(p.addr, time.Now().Add(releaseTimeout))
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done || p.ln != nil {
		ln.Close()
		return fmt.Errorf("the proxy of %s is closed or already listening", p.name)
	}
	p.ln = ln
	p.wg.Go(func() { p.accept(ln) })
	return nil
}

// refuse closes the listener until the next listen, so that connections are refused as for a
// dead process. Existing connections close when the process closes its side.
func (p *proxy) refuse() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ln != nil {
		stopListening(p.ln)
		p.ln.Close()
		p.ln = nil
	}
}

// close closes the listener and all connections, and waits for their goroutines.
func (p *proxy) close() {
	p.refuse()
	p.mu.Lock()
	if !p.done {
		p.done = true
		close(p.stop)
	}
	for conn := range p.conns {
		conn.Close()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

func (p *proxy) accept(ln net.Listener) {
	for {
		select {
		case p.slots <- struct{}{}:
		case <-p.stop:
			return
		}
		conn, err := ln.Accept()
		if err != nil {
			<-p.slots
			if errors.Is(err, net.ErrClosed) {
				return
			}
			time.Sleep(50 * time.Millisecond) // for example, out of file descriptors
			continue
		}
		p.wg.Go(func() {
			defer func() { <-p.slots }()
			p.serve(conn)
		})
	}
}

// serve proxies one connection from caller to the process.
func (p *proxy) serve(caller net.Conn) {
	if !p.track(caller) {
		return
	}
	defer p.untrack(caller)
	if p.secure != nil {
		caller = tls.Server(caller, p.secure)
	}
	from := p.from
	var hello []byte
	if from == "" {
		var err error
		caller.SetDeadline(time.Now().Add(helloWithin))
		if from, hello, err = readHello(caller); err != nil {
			return
		}
		caller.SetDeadline(time.Time{})
	}
	there := transfer{Link: Link{from, p.name}, request: true}
	back := transfer{Link: Link{p.name, from}}

	out := newPipe(caller, p.net, there, p.chunk, p.stop)
	if len(hello) > 0 {
		out.push(hello)
	}
	p.wg.Go(out.read)
	defer out.drain() // unblocks read
	defer caller.Close()

	// If the caller disconnects during a partition, the member never sees the connection.
	if !p.net.await(out.over, there, back) {
		return
	}
	member, err := net.DialTimeout("tcp", p.target, dialWithin)
	if err != nil {
		reset(caller)
		return
	}
	if !p.track(member) {
		return
	}
	defer p.untrack(member)
	if p.secure != nil {
		member = tls.Client(member, p.secure)
	}
	in := newPipe(member, p.net, back, p.chunk, p.stop)
	p.wg.Go(in.read)
	defer in.drain()
	defer member.Close()

	// A close reaches the other side only while the link in that direction is open.
	written := make(chan struct{})
	go func() {
		defer close(written)
		in.write(caller)
		caller.Close()
		p.net.await(p.stop, there)
		member.Close()
	}()
	out.write(member)
	member.Close()
	p.net.await(p.stop, back)
	caller.Close()
	<-written
}

// track registers conn to be closed by close. If the proxy is already closed, it closes conn
// and returns false.
func (p *proxy) track(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done {
		conn.Close()
		return false
	}
	p.conns[conn] = struct{}{}
	return true
}

func (p *proxy) untrack(conn net.Conn) {
	conn.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, conn)
}

// reset closes conn with a TCP reset, as the kernel does for a port without a listener.
func reset(conn net.Conn) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		tcp.SetLinger(0) // fails only if the connection is closed
	}
	conn.Close()
}

// readHello reads the handshake of a connection between members: one byte, a two-byte length
// and the Hello message of lookupd/internal/peerpb/peer.proto. It returns the calling member's name and all
// bytes read.
func readHello(r io.Reader) (from string, all []byte, err error) {
	head := make([]byte, 3)
	if _, err := io.ReadFull(r, head); err != nil {
		return "", nil, err
	}
	size := binary.BigEndian.Uint16(head[1:])
	if size > maxHello {
		return "", nil, fmt.Errorf("handshake message of %d bytes is too large", size)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return "", nil, err
	}
	server, err := helloFrom(body)
	if err != nil {
		return "", nil, err
	}
	from, _, _ = strings.Cut(server, "/") // a server ID is member/instance
	return from, append(head, body...), nil
}

// helloFrom returns the "from" field of an encoded Hello.
func helloFrom(body []byte) (string, error) {
	const fieldFrom = 2
	for len(body) > 0 {
		field, kind, n := protowire.ConsumeTag(body)
		if n < 0 {
			return "", protowire.ParseError(n)
		}
		body = body[n:]
		if field == fieldFrom && kind == protowire.BytesType {
			from, n := protowire.ConsumeString(body)
			return from, protowire.ParseError(min(n, 0))
		}
		n = protowire.ConsumeFieldValue(field, kind, body)
		if n < 0 {
			return "", protowire.ParseError(n)
		}
		body = body[n:]
	}
	return "", errors.New("handshake message has no member name")
}
