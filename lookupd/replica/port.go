package replica

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"nsqraft/lookupd/peerpb"
	"nsqraft/lookupd/raftguard"
)

// The first byte of a connection to the internal port says what it carries.
const (
	kindRaft     byte = 1 // hashicorp/raft's transport
	kindPeer     byte = 2 // gRPC between members
	kindStranger byte = 3 // gRPC with a node that is no member yet
)

const (
	helloTimeout  = 5 * time.Second // for TLS, kind and hello together
	greetingTrips = 2               // round trips for TLS and hello
	maxHello      = 4 << 10
	maxConns      = 4096 // accepted and dialled; a cluster needs a few for each member
	maxAccepted   = 256  // connections accepted and not yet taken, of each kind
	maxLost       = 64   // connections that ended, and nobody has looked why yet
)

// A dialer opens a connection to host:port within ctx.
type dialer func(ctx context.Context, addr string) (net.Conn, error)

// errRefused is what dialling a member gives that does not want to talk to us:
// another cluster's, another instance's, or one that does not know us.
var errRefused = errors.New("refused")

// A greetingError says why who listens at an address is not talked with.
type greetingError struct {
	addr string
	err  error
}

func (e *greetingError) Error() string { return "handshake with " + e.addr + ": " + e.err.Error() }
func (e *greetingError) Unwrap() error { return e.err }

// port is the internal port: it greets each accepted connection and hands it
// to Raft or to gRPC by its first byte, and dials both on other members.
type port struct {
	// Read-only after newPort.
	ln        net.Listener
	advertise string
	dial      dialer
	tls       func() (server, client *tls.Config) // nil: plain
	log       hclog.Logger
	self      func() (cluster, server string)
	met       func(cluster, server string) // is told who says hello, also if it is refused; may be nil

	quarantine quarantine

	raft     *subListener
	peer     *subListener
	stranger *subListener

	// lost tells whose connection, by server id, has ended, whichever side dialled
	// or ended it. If nobody takes it, what more is to tell is dropped.
	lost chan string

	ctx    context.Context // ends with Close, and what is being dialled with it
	cancel context.CancelFunc

	mu     sync.Mutex
	conns  map[net.Conn]struct{} // accepted or dialled, not yet closed
	closed bool
	wg     sync.WaitGroup
}

func newPort(ln net.Listener, advertise string, dial dialer, log hclog.Logger) *port {
	p := &port{ln: ln, advertise: advertise, dial: dial, log: newCalmLogger(log), conns: make(map[net.Conn]struct{}), lost: make(chan string, maxLost)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.raft, p.peer, p.stranger = newSubListener(p), newSubListener(p), newSubListener(p)
	return p
}

// serve accepts until Close. Greetings happen in a goroutine each, so that a
// silent stranger holds up nobody.
func (p *port) serve() {
	defer p.wg.Done()
	for {
		conn, err := p.ln.Accept()
		if err != nil {
			if p.isClosed() {
				return
			}
			p.log.Warn("cannot accept a connection on the raft port", "err", err)
			time.Sleep(50 * time.Millisecond)
			continue
		}
		tracked, ok := p.track(conn)
		if !ok {
			conn.Close() // closed, or too many: Accept tells which
			continue
		}
		p.wg.Add(1)
		go func() {
			defer p.wg.Done()
			if err := p.greet(tracked); err != nil {
				level := hclog.Debug
				if errors.As(err, new(*tls.CertificateVerificationError)) {
					level = hclog.Warn // the other side is not told why
				}
				p.log.Log(level, "refused a connection to the raft port", "remote", conn.RemoteAddr(), "err", err)
				tracked.Close()
			}
		}()
	}
}

// greet answers one hello and hands the connection on.
func (p *port) greet(conn *portConn) error {
	conn.SetDeadline(time.Now().Add(helloTimeout))
	if p.tls != nil {
		server, _ := p.tls()
		conn.Conn = tls.Server(conn.Conn, server)
	}
	var kind [1]byte
	if _, err := io.ReadFull(conn, kind[:]); err != nil {
		return fmt.Errorf("read connection type: %w", err)
	}
	hello := &peerpb.Hello{}
	if err := readMessage(conn, hello); err != nil {
		return fmt.Errorf("read hello: %w", err)
	}
	if p.met != nil {
		p.met(hello.Cluster, hello.From)
	}
	reply := &peerpb.HelloReply{}
	reply.Cluster, reply.Server = p.self()
	target := map[byte]*subListener{kindRaft: p.raft, kindPeer: p.peer, kindStranger: p.stranger}[kind[0]]
	if target == nil {
		return fmt.Errorf("unknown connection type %#x", kind[0])
	}
	if kind[0] != kindStranger {
		reply.Refusal = p.refusal(hello.To, hello.Cluster)
		if reply.Refusal == "" && !p.quarantine.admits(raft.ServerID(hello.From)) {
			reply.Refusal = errQuarantined.Error()
		}
	}
	if err := writeMessage(conn, reply); err != nil {
		return fmt.Errorf("write hello: %w", err)
	}
	if reply.Refusal != "" {
		return fmt.Errorf("%w %s: %s", errRefused, hello.From, reply.Refusal)
	}
	conn.SetDeadline(time.Time{})
	if kind[0] != kindStranger {
		conn.peer = hello.From
	}
	return target.deliver(conn)
}

// refusal says why a connection meant for a member is refused; "" admits it. That the
// dialler is a member is not asked: one that lags behind may not know its leader yet.
// What counts is that the dialler means this instance and this cluster.
func (p *port) refusal(to, cluster string) string {
	own, self := p.self()
	if to != self {
		return fmt.Sprintf("this is %s, not %s", self, to)
	}
	if own != "" && own != cluster {
		return fmt.Sprintf("%s belongs to cluster %s, not %q", self, own, cluster)
	}
	return ""
}

// connect dials addr, greets, and returns the connection with what the other
// side said of itself. to may be empty for kindStranger.
func (p *port) connect(ctx context.Context, kind byte, addr, to string) (net.Conn, *peerpb.HelloReply, error) {
	return p.connectWithin(ctx, helloTimeout, kind, addr, to)
}

// connectWithin is connect with a timeout. The TCP handshake measures the round-trip time,
// and the timeout is extended by the round trips that the greeting needs.
func (p *port) connectWithin(ctx context.Context, timeout time.Duration, kind byte, addr, to string) (net.Conn, *peerpb.HelloReply, error) {
	if strings.HasPrefix(addr, vacatedPrefix) {
		return nil, nil, errVacated
	}
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	began := time.Now()
	dialing, stopDialing := context.WithTimeout(ctx, timeout)
	defer stopDialing()
	raw, err := p.dial(dialing, addr)
	if err != nil {
		return nil, nil, err
	}
	ctx, stopGreeting := context.WithTimeout(ctx, timeout+greetingTrips*time.Since(began))
	defer stopGreeting()
	conn, ok := p.track(raw)
	if !ok {
		raw.Close()
		return nil, nil, net.ErrClosed
	}
	reply, err := p.introduce(ctx, conn, kind, addr, to)
	if err != nil {
		conn.Close()
		return nil, nil, &greetingError{addr, err}
	}
	if kind != kindStranger {
		conn.peer = reply.Server
	}
	return conn, reply, nil
}

func (p *port) introduce(ctx context.Context, conn *portConn, kind byte, addr, to string) (*peerpb.HelloReply, error) {
	// On raw: conn.Conn is about to be replaced.
	stop := context.AfterFunc(ctx, func() { conn.raw.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if p.tls != nil {
		_, client := p.tls()
		client = client.Clone()
		client.ServerName, _, _ = net.SplitHostPort(addr)
		conn.Conn = tls.Client(conn.Conn, client)
	}
	hello := &peerpb.Hello{To: to}
	hello.Cluster, hello.From = p.self()
	_, unsent := conn.Write([]byte{kind})
	if unsent == nil {
		unsent = writeMessage(conn, hello)
	}
	// Also if that failed: who does not trust this member has said so before it left.
	reply := &peerpb.HelloReply{}
	if err := readMessage(conn, reply); err != nil {
		if unsent != nil && !isAlert(err) {
			return nil, unsent
		}
		return nil, err
	}
	if reply.Refusal != "" {
		return nil, fmt.Errorf("%w: %s", errRefused, reply.Refusal)
	}
	if !stop() {
		return nil, ctx.Err()
	}
	return reply, nil
}

// Close ends the listener, every live connection and every dial: Raft's transport
// and gRPC wait for their reads, which have no deadline of their own.
func (p *port) Close() error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil
	}
	p.closed = true
	conns := make([]net.Conn, 0, len(p.conns))
	for c := range p.conns {
		conns = append(conns, c)
	}
	p.mu.Unlock()
	p.cancel()
	err := p.ln.Close()
	p.raft.Close()
	p.peer.Close()
	p.stranger.Close()
	for _, c := range conns {
		c.Close()
	}
	p.wg.Wait()
	return err
}

func (p *port) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

// track takes conn among those that Close ends; ok is false if the port is
// closed or has maxConns already.
func (p *port) track(conn net.Conn) (*portConn, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.conns) >= maxConns {
		return nil, false
	}
	p.conns[conn] = struct{}{}
	return &portConn{Conn: conn, raw: conn, port: p}, true
}

// portConn is a live connection of the internal port.
type portConn struct {
	net.Conn // TLS once greeted with it
	raw      net.Conn
	port     *port
	peer     string // server id of the other side, once greeted; "" for strangers
}

// Close is also called as soon as a read or write fails.
func (c *portConn) Close() error {
	c.port.mu.Lock()
	_, live := c.port.conns[c.raw]
	delete(c.port.conns, c.raw)
	ended := live && !c.port.closed && c.peer != ""
	c.port.mu.Unlock()
	if ended {
		select {
		case c.port.lost <- c.peer:
		default:
		}
	}
	return c.Conn.Close()
}

// subListener is the part of the internal port that carries one kind.
type subListener struct {
	port  *port
	conns chan *portConn
	done  chan struct{}
	once  sync.Once
}

func newSubListener(p *port) *subListener {
	return &subListener{port: p, conns: make(chan *portConn, maxAccepted), done: make(chan struct{})}
}

// deliver refuses what nobody accepts in time, rather than hold it open.
func (l *subListener) deliver(conn *portConn) error {
	select {
	case l.conns <- conn:
		return nil
	case <-l.done:
		return net.ErrClosed
	default:
		return errors.New("too many connections are waiting to be accepted")
	}
}

func (l *subListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *subListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

func (l *subListener) Addr() net.Addr { return portAddr(l.port.advertise) }

// portAddr is an address as the configuration names it: a DNS name stays one
// and is resolved on every dial.
type portAddr string

func (portAddr) Network() string  { return "tcp" }
func (a portAddr) String() string { return string(a) }

// raftStream is the internal port as hashicorp/raft sees it.
type raftStream struct {
	*subListener
	book *addressBook
}

// Dial greets the very server that is meant, and nobody else who may answer at
// its address: a wiped member there is another instance, and its vote would count
// double.
func (s *raftStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	server, target := raftguard.SplitAddress(address)
	if !s.port.quarantine.admits(server) {
		return nil, errQuarantined
	}
	target = string(s.book.locate(raft.Server{ID: server, Address: raft.ServerAddress(target)}))
	conn, _, err := s.port.connectWithin(context.Background(), timeout, kindRaft, target, string(server))
	return conn, err
}

// readMessage reads a message of at most maxHello bytes after its length in
// two bytes, and nothing beyond it.
func readMessage(r io.Reader, m proto.Message) error {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint16(size[:])
	if n > maxHello {
		return fmt.Errorf("handshake message of %d bytes is too large", n)
	}
	buf := make([]byte, n)
	if _, err := io.ReadFull(r, buf); err != nil {
		return err
	}
	return proto.Unmarshal(buf, m)
}

func writeMessage(w io.Writer, m proto.Message) error {
	body, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	if len(body) > maxHello {
		return fmt.Errorf("handshake message of %d bytes is too large", len(body))
	}
	bw := bufio.NewWriterSize(w, len(body)+2)
	binary.Write(bw, binary.BigEndian, uint16(len(body)))
	bw.Write(body)
	return bw.Flush()
}

// deafListener is the internal port of a member that is alone.
type deafListener struct{ done chan struct{} }

func newDeafListener() *deafListener { return &deafListener{done: make(chan struct{})} }

func (l *deafListener) Accept() (net.Conn, error) { <-l.done; return nil, net.ErrClosed }
func (l *deafListener) Close() error              { close(l.done); return nil }
func (l *deafListener) Addr() net.Addr            { return portAddr("localhost:0") }
