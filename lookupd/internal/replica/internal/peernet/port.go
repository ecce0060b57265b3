package peernet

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
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/raftguard"
)

// The first byte of a connection to the internal port selects its protocol.
const (
	kindRaft         byte = 1 // hashicorp/raft's transport
	kindPeer         byte = 2 // gRPC between members
	kindIntroduction byte = 3 // gRPC with a node that need not be a member
)

const (
	helloTimeout        = 5 * time.Second // for TLS, kind and hello together
	handshakeRoundTrips = 2               // round trips for TLS and hello
	maxHello            = 4 << 10
	maxConns            = 4096 // accepted and dialled; a cluster needs a few for each member
	maxAccepted         = 256  // per kind: connections queued for Accept
)

// Config configures a Port. All fields are required unless their comment says otherwise.
type Config struct {
	Listener  net.Listener // nil accepts no connections; the Port closes it
	Advertise string       // the host:port that other members dial
	Dial      func(ctx context.Context, addr string) (net.Conn, error)

	TLS            func() (server, client *tls.Config) // nil disables TLS
	AllowPlaintext bool                                // with TLS: also communicate with members that have none

	// Self returns this member's cluster ID, which is empty until it has joined, and its server ID.
	Self func() (cluster, server string)
	// Key is the stored result of Port.Key. If it is empty, the Port generates a key.
	Key []byte
	// CheckHost returns nil if source belongs to a trusted host. It must return when ctx ends.
	CheckHost func(ctx context.Context, source net.Addr) error
	// AddressOf returns the address at which a member is expected, or "" if server is unknown.
	AddressOf func(server string) string
	// OnHello is called with the IDs of each dialler that has a member's certificate or the member key, even if it is
	// rejected. It may be nil.
	OnHello func(cluster, server string)
	// Lost receives the peer's server ID whenever a member connection closes, regardless of which
	// side dialled or closed it. Events are dropped while the channel is full, or if it is nil.
	Lost chan<- string

	Quarantine *Quarantine
	Log        hclog.Logger // should limit repetitions, because a rejected peer keeps dialling
}

// A Port is the internal port. It performs the handshake on each accepted connection and passes the
// connection to Raft or gRPC according to its first byte. It also dials other members.
type Port struct {
	config  Config
	servers []*grpc.Server // set by Serve

	raft         *subListener
	peer         *subListener
	introduction *subListener

	newKey chan struct{} // see KeyChanged

	ctx    context.Context // cancelled by Close, which aborts pending dials
	cancel context.CancelFunc

	mu     sync.Mutex
	conns  map[net.Conn]*tlsSession // accepted or dialled, not yet closed; nil until a TLS handshake completes
	closed bool

	key     []byte // the member key; replaced, never modified; guarded by mu
	keyUsed bool   // other members may have key; guarded by mu

	tooOld      map[string]error    // the refusals of checkPeer, by server ID; guarded by mu
	unversioned map[net.Conn]string // the diallers of the accepted member connections that sent no version; guarded by mu

	wg sync.WaitGroup
}

// NewPort returns a Port that can dial. It accepts no connection until Serve.
func NewPort(config Config) *Port {
	if config.Listener == nil {
		config.Listener = newIdleListener()
	}
	p := &Port{
		config:      config,
		key:         config.Key,
		newKey:      make(chan struct{}, 1),
		conns:       make(map[net.Conn]*tlsSession),
		tooOld:      make(map[string]error),
		unversioned: make(map[net.Conn]string),
	}
	p.keyUsed = len(p.key) == keySize
	if !p.keyUsed {
		p.key = generateKey()
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.raft = newSubListener(p)
	p.peer = newSubListener(p)
	p.introduction = newSubListener(p)
	return p
}

// Serve starts to accept connections and to serve both gRPC services in the background. Call it at
// most once.
func (p *Port) Serve(peer peerpb.PeerServer, introduction peerpb.IntroductionServer) {
	peerServer, introServer := newServer(), newServer()
	peerpb.RegisterPeerServer(peerServer, peer)
	peerpb.RegisterIntroductionServer(introServer, introduction)
	p.servers = []*grpc.Server{peerServer, introServer}
	p.wg.Go(p.accept)
	p.wg.Go(func() { peerServer.Serve(p.peer) })          // returns at shutdown
	p.wg.Go(func() { introServer.Serve(p.introduction) }) // returns at shutdown
}

// StopServices stops the gRPC services and cancels their running requests. Raft's connections stay
// open. After Serve, it must be called before Close.
func (p *Port) StopServices() {
	for _, s := range p.servers {
		s.Stop()
	}
}

// accept accepts connections until Close. Each handshake has its own goroutine, so that a silent
// client does not block others.
func (p *Port) accept() {
	for {
		conn, err := p.config.Listener.Accept()
		if err != nil {
			if p.isClosed() {
				return
			}
			p.config.Log.Warn("cannot accept a connection on the raft port", "err", err)
			time.Sleep(50 * time.Millisecond)
			continue
		}

		tracked, ok := p.track(conn)
		if !ok {
			conn.Close() // the port is closed or full; if closed, the next Accept fails
			continue
		}

		p.wg.Add(1)
		go func() {
			defer p.wg.Done()
			if err := p.serverHandshake(tracked); err != nil {
				level := hclog.Debug
				// The first case includes revoked certificates and other roles, whose peer does not learn the reason.
				if errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, errStranger) {
					level = hclog.Warn
				}
				p.config.Log.Log(level, "refused a connection to the raft port", "remote", conn.RemoteAddr(), "err", err)
				tracked.Close()
			}
		}()
	}
}

// serverHandshake performs the server side of the handshake and passes conn to its subListener. After an error,
// the caller must close conn.
//
// After the optional TLS handshake, the dialler sends one byte for the kind of connection, and a Hello with its own
// IDs and the server ID that it expects. The reply has this member's IDs and, for a rejection, the reason.
func (p *Port) serverHandshake(conn *portConn) error {
	conn.SetDeadline(time.Now().Add(helloTimeout)) // a silent client must not hold one of maxConns
	kind, err := p.acceptKind(conn)
	if err != nil {
		return fmt.Errorf("read connection type: %w", err)
	}
	target := map[byte]*subListener{kindRaft: p.raft, kindPeer: p.peer, kindIntroduction: p.introduction}[kind]
	if target == nil {
		return fmt.Errorf("unknown connection type %#x", kind)
	}

	hello := &peerpb.Hello{}
	if err := readMessage(conn, hello); err != nil {
		return fmt.Errorf("read hello: %w", err)
	}
	conn.proven = p.proves(conn, hello)
	// OnHello is called before the checks, because it also needs the rejected diallers. They reveal members that still
	// run in the old cluster after a forced recovery.
	if p.config.OnHello != nil && conn.proven {
		p.config.OnHello(hello.Cluster, hello.From)
	}

	// A connection of kindIntroduction is never refused, because its dialler may not belong to the cluster yet.
	var refusal error
	if kind != kindIntroduction {
		refusal = p.refusal(conn, hello)
	}
	reply := &peerpb.HelloReply{Version: version.Version, KeyFingerprint: fingerprint(p.Key())}
	reply.Cluster, reply.Server = p.config.Self()
	if refusal != nil {
		reply.Refusal = refusal.Error()
	}
	// A refusal is sent too, so that the dialler can log the reason.
	if err := writeMessage(conn, reply); err != nil {
		return fmt.Errorf("write hello: %w", err)
	}
	if refusal != nil {
		return fmt.Errorf("%w %q: %w", ErrRefused, hello.From, refusal)
	}

	conn.SetDeadline(time.Time{})
	if kind != kindIntroduction {
		conn.peer = hello.From // Config.Lost reports only the connections of members
	}
	return target.deliver(conn)
}

// refusal returns the reason to reject a member connection, or nil to accept it. The dialler must
// name this instance and this cluster. It need not be in the local configuration, because a
// lagging member may not know its leader yet.
func (p *Port) refusal(conn *portConn, hello *peerpb.Hello) error {
	own, self := p.config.Self()
	if hello.To != self {
		return fmt.Errorf("this is %s, not %s", self, hello.To)
	}
	if own != "" && own != hello.Cluster {
		return fmt.Errorf("%s belongs to cluster %s, not %q", self, own, hello.Cluster)
	}
	// If this member has started at a new address, it is in quarantine, because it could be a copy of a member that
	// still runs. It then admits only the diallers that have accepted its new address.
	if !p.config.Quarantine.Admits(raft.ServerID(hello.From)) {
		return errQuarantined
	}
	if err := p.versionRefusal(conn, hello); err != nil {
		return err
	}
	return p.admit(conn, hello)
}

// connect dials addr, performs the handshake, and returns the connection and the peer's reply. to
// is the expected server ID, and may be empty for kindIntroduction.
func (p *Port) connect(ctx context.Context, kind byte, addr, to string) (net.Conn, *peerpb.HelloReply, error) {
	return p.connectWithin(ctx, helloTimeout, kind, addr, to)
}

// connectWithin is connect with a timeout. The TCP handshake measures the round-trip time,
// and the timeout is extended by the round trips that the greeting needs.
func (p *Port) connectWithin(ctx context.Context, timeout time.Duration, kind byte, addr, to string) (net.Conn, *peerpb.HelloReply, error) {
	conn, reply, err := p.connectOnce(ctx, timeout, kind, addr, to, p.config.TLS != nil)
	if p.config.AllowPlaintext && lacksTLS(err) {
		return p.connectOnce(ctx, timeout, kind, addr, to, false)
	}
	return conn, reply, err
}

// connectOnce is connectWithin over TLS if secure is set, and otherwise in plaintext.
func (p *Port) connectOnce(
	ctx context.Context, timeout time.Duration, kind byte, addr, to string, secure bool,
) (net.Conn, *peerpb.HelloReply, error) {
	if strings.HasPrefix(addr, vacatedPrefix) {
		return nil, nil, ErrVacated
	}

	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	began := time.Now()
	dialing, stopDialing := context.WithTimeout(ctx, timeout)
	defer stopDialing()
	raw, err := p.config.Dial(dialing, addr)
	if err != nil {
		return nil, nil, err
	}

	// The duration of the dial estimates the round trip, so a slow link gets more time for the handshake.
	greeting, stopGreeting := context.WithTimeout(ctx, timeout+handshakeRoundTrips*time.Since(began))
	defer stopGreeting()
	conn, ok := p.track(raw)
	if !ok {
		raw.Close()
		return nil, nil, net.ErrClosed
	}
	reply, err := p.clientHandshake(greeting, conn, kind, addr, to, secure)
	if err != nil {
		conn.Close()
		return nil, nil, &handshakeError{addr, err}
	}

	if kind != kindIntroduction {
		if err := p.checkPeer(ctx, addr, reply); err != nil {
			conn.Close()
			return nil, nil, err
		}
		conn.peer = reply.Server
	}
	return conn, reply, nil
}

// clientHandshake performs the dialler's side of the handshake: it sends the kind of connection and a Hello, and
// returns the reply. The parameter to is the server ID that is expected at addr; the peer ignores it for
// kindIntroduction. If secure is set, the TLS handshake comes first. The error wraps ErrRefused if the peer rejects the
// connection. After any error, the caller must close conn.
func (p *Port) clientHandshake(ctx context.Context, conn *portConn, kind byte, addr, to string, secure bool) (*peerpb.HelloReply, error) {
	// A deadline in the past interrupts the handshake when ctx ends. The deadline is set on conn.raw, because
	// dialTLS may be replacing conn.Conn at that moment.
	stop := context.AfterFunc(ctx, func() { conn.raw.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	if secure {
		if err := p.dialTLS(conn, addr); err != nil {
			return nil, err
		}
	}

	hello := &peerpb.Hello{To: to, Version: version.Version}
	hello.Cluster, hello.From = p.config.Self()
	if kind == kindIntroduction {
		hello.Proof = sign(p.Key(), addr)
	} else {
		hello.Key = p.useKey()
	}
	_, writeErr := conn.Write([]byte{kind})
	if writeErr == nil {
		writeErr = writeMessage(conn, hello)
	}

	// Read even if the write failed: a peer that rejects this member's certificate sends a TLS alert before it closes,
	// and that alert explains the failure better. writeErr is returned only if the read yields neither an alert nor a
	// reply.
	reply := &peerpb.HelloReply{}
	if err := readMessage(conn, reply); err != nil {
		if writeErr != nil && !isAlert(err) {
			return nil, writeErr
		}
		return nil, err
	}
	if reply.Refusal != "" {
		return nil, fmt.Errorf("%w: %s", ErrRefused, reply.Refusal)
	}
	// The address may be nsqlookupd's TCP port by mistake. Its error response starts with two zero bytes, which read as
	// an empty reply.
	if reply.Server == "" {
		return nil, errors.New("the response is not that of a Raft port")
	}

	// stop returns false if ctx has ended meanwhile. The expired deadline then makes the connection unusable.
	if !stop() {
		return nil, ctx.Err()
	}
	return reply, nil
}

// Close closes the listener and all connections, and aborts pending dials. Raft's transport and
// gRPC need that to shut down, because their reads have no deadline.
func (p *Port) Close() error {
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
	err := p.config.Listener.Close()
	p.raft.Close()
	p.peer.Close()
	p.introduction.Close()
	for _, c := range conns {
		c.Close()
	}
	p.wg.Wait()
	return err
}

func (p *Port) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

// track registers conn so that Close closes it. It returns false if the port is closed or already
// has maxConns connections.
func (p *Port) track(conn net.Conn) (*portConn, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.conns) >= maxConns {
		return nil, false
	}
	p.conns[conn] = nil
	return &portConn{Conn: conn, raw: conn, port: p}, true
}

// portConn is a live connection of the internal port.
type portConn struct {
	net.Conn // the TLS connection, if TLS is in use
	raw      net.Conn
	port     *Port
	peer     string // the peer's server ID after the handshake; "" for kindIntroduction
	proven   bool   // the result of Port.proves for an accepted connection
}

// Close is also called as soon as a read or write fails.
func (c *portConn) Close() error {
	c.port.mu.Lock()
	_, live := c.port.conns[c.raw]
	delete(c.port.conns, c.raw)
	delete(c.port.unversioned, c.raw)
	ended := live && !c.port.closed && c.peer != ""
	c.port.mu.Unlock()
	if ended {
		select {
		case c.port.config.Lost <- c.peer:
		default:
		}
	}
	return c.Conn.Close()
}

// subListener is a net.Listener for the connections of one kind.
type subListener struct {
	port  *Port
	conns chan *portConn
	done  chan struct{}
	once  sync.Once
}

func newSubListener(p *Port) *subListener {
	return &subListener{port: p, conns: make(chan *portConn, maxAccepted), done: make(chan struct{})}
}

// deliver queues conn for Accept. It returns an error instead of blocking if the queue is full.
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

func (l *subListener) Addr() net.Addr { return portAddr(l.port.config.Advertise) }

// portAddr is an unresolved address from the configuration. A host name is resolved on every
// dial.
type portAddr string

func (portAddr) Network() string  { return "tcp" }
func (a portAddr) String() string { return string(a) }

// RaftStream returns the stream layer for a raftguard.Transport. It dials each server at the address
// that addresses returns for it.
func (p *Port) RaftStream(addresses *AddressBook) raft.StreamLayer {
	return &raftStream{p.raft, addresses}
}

// raftStream adapts the internal port to raft.StreamLayer.
type raftStream struct {
	*subListener
	addresses *AddressBook
}

// Dial connects only to the server ID contained in address. A wiped member at the same host and
// port is another instance, and its vote would otherwise count twice.
func (s *raftStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	server, target := raftguard.SplitAddress(address)
	if !s.port.config.Quarantine.Admits(server) {
		return nil, errQuarantined
	}
	target = string(s.addresses.Locate(raft.Server{ID: server, Address: raft.ServerAddress(target)}))
	conn, _, err := s.port.connectWithin(context.Background(), timeout, kindRaft, target, string(server))
	return conn, err
}

// readMessage reads a 2-byte length and a message of at most maxHello bytes. It never reads
// beyond the message.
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
	binary.Write(bw, binary.BigEndian, uint16(len(body))) // Flush returns the error
	bw.Write(body)
	return bw.Flush()
}

// idleListener is the listener of a standalone member. It accepts no connections.
type idleListener struct{ done chan struct{} }

func newIdleListener() *idleListener { return &idleListener{done: make(chan struct{})} }

func (l *idleListener) Accept() (net.Conn, error) { <-l.done; return nil, net.ErrClosed }
func (l *idleListener) Close() error              { close(l.done); return nil }
func (l *idleListener) Addr() net.Addr            { return portAddr("localhost:0") }
