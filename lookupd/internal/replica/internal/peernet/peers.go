package peernet

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	grpcstate "google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	"nsqraft/lookupd/internal/peerpb"
)

const (
	// maxMessage limits one gRPC message, in bytes. The largest batch restores all queue policies at
	// once, in less than 3 MB.
	maxMessage = 4 << 20

	// flowWindow is gRPC's flow control window, in bytes. It is fixed, because gRPC would otherwise
	// follow every request and response with a ping to estimate the bandwidth.
	flowWindow = maxMessage

	// streamWorkers is the number of goroutines that gRPC reuses for requests. A new goroutine must first
	// grow its stack. gRPC still starts one whenever all workers are busy.
	streamWorkers = 2

	// connectTimeout limits one connection attempt; see Port.connectWithin. It is short so that
	// the next attempt soon finds a link that has recovered.
	connectTimeout = 1500 * time.Millisecond
)

func newServer() *grpc.Server {
	return grpc.NewServer(
		grpc.MaxRecvMsgSize(maxMessage),
		grpc.MaxConcurrentStreams(1024),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.StaticStreamWindowSize(flowWindow),
		grpc.StaticConnWindowSize(flowWindow),
		grpc.ConnectionTimeout(helloTimeout),
	)
}

// Peers holds one gRPC connection to each other member. The handshake of the internal port
// ensures that each connection reaches the expected instance.
type Peers struct {
	port *Port

	mu       sync.Mutex
	conns    map[raft.ServerID]*peerConn
	timeouts map[raft.ServerID]time.Time // of the last call of Reset
	closed   bool
}

type peerConn struct {
	addr    raft.ServerAddress
	conn    *grpc.ClientConn
	settled atomic.Pointer[time.Time] // by when a first RPC on the latest connection could complete
}

// NewPeers returns a Peers that dials through p.
func NewPeers(p *Port) *Peers {
	return &Peers{port: p, conns: make(map[raft.ServerID]*peerConn), timeouts: make(map[raft.ServerID]time.Time)}
}

// Client returns a Peer client for member id at addr. The connection is opened on first use.
func (p *Peers) Client(id raft.ServerID, addr raft.ServerAddress) (peerpb.PeerClient, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, net.ErrClosed
	}
	if c, ok := p.conns[id]; ok {
		if c.addr == addr {
			return peerpb.NewPeerClient(c.conn), nil
		}
		c.conn.Close()
		delete(p.conns, id)
	}
	c := &peerConn{addr: addr}
	conn, err := newClient(string(addr), func(ctx context.Context) (net.Conn, error) {
		began := time.Now()
		conn, _, err := p.port.connectWithin(ctx, connectTimeout, kindPeer, string(addr), string(id))
		c.settled.Store(new(time.Now().Add(2 * time.Since(began))))
		return conn, err
	})
	if err != nil {
		return nil, err
	}
	c.conn = conn
	p.conns[id] = c
	return peerpb.NewPeerClient(conn), nil
}

// Reset closes the connection to id after a timeout, because a new connection may take a working
// route. It keeps a connection that is still opening, which on a slow link takes longer than a
// request. It also keeps a connection that has just opened, because the RPC that timed out spent
// its time waiting for it.
func (p *Peers) Reset(id raft.ServerID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timeouts[id] = time.Now()
	if c, ok := p.conns[id]; ok && c.conn.GetState() == grpcstate.Ready && !time.Now().Before(*c.settled.Load()) {
		c.conn.Close()
		delete(p.conns, id)
	}
}

// TimedOut returns when a request to id last timed out, or the zero time.
func (p *Peers) TimedOut(id raft.ServerID) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.timeouts[id]
}

// Introduce calls f with an Introduction client for whichever node listens at addr. It dials
// before it creates the client, so that a connection failure returns the port's error instead of
// a gRPC status.
func (p *Peers) Introduce(ctx context.Context, addr string, f func(peerpb.IntroductionClient) error) error {
	opened, _, err := p.port.connect(ctx, kindIntroduction, addr, "")
	if err != nil {
		return err
	}
	defer opened.Close()
	conn, err := newClient(addr, func(context.Context) (net.Conn, error) { return opened, nil })
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(peerpb.NewIntroductionClient(conn))
}

// Status returns the status of whichever node listens at addr.
func (p *Peers) Status(ctx context.Context, addr string) (*peerpb.StatusResponse, error) {
	return p.StatusWith(ctx, addr, &peerpb.StatusRequest{})
}

// StatusWith is Status with a request that carries information for that node.
func (p *Peers) StatusWith(ctx context.Context, addr string, req *peerpb.StatusRequest) (st *peerpb.StatusResponse, err error) {
	err = p.Introduce(ctx, addr, func(c peerpb.IntroductionClient) error {
		st, err = c.Status(ctx, req)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("ask %s for its status: %w", addr, err)
	}
	return st, nil
}

// Handshake returns nil if exactly the instance s completes a handshake at its address.
func (p *Peers) Handshake(ctx context.Context, s raft.Server) error {
	conn, _, err := p.port.connect(ctx, kindPeer, string(s.Address), string(s.ID))
	if err == nil {
		conn.Close()
	}
	return err
}

// A Conn is a connection to a member that no other caller shares. It does not reconnect.
type Conn struct {
	peerpb.PeerClient
	conn *grpc.ClientConn
	raw  net.Conn // carries conn
}

// Connect opens a Conn to the instance s. timeout limits the dial, and separately the handshake,
// for which it is extended on a slow link. The caller must close the Conn.
func (p *Peers) Connect(ctx context.Context, s raft.Server, timeout time.Duration) (*Conn, error) {
	raw, _, err := p.port.connectWithin(ctx, timeout, kindPeer, string(s.Address), string(s.ID))
	if err != nil {
		return nil, err
	}
	conn, err := newClient(string(s.Address), func(context.Context) (net.Conn, error) { return raw, nil })
	if err != nil {
		raw.Close()
		return nil, err
	}
	return &Conn{peerpb.NewPeerClient(conn), conn, raw}, nil
}

// Close closes the connection without waiting for the peer.
func (c *Conn) Close() {
	c.raw.Close() // first, or gRPC would wait to send its last frame on a stalled connection
	c.conn.Close()
}

func newClient(addr string, dial func(context.Context) (net.Conn, error)) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the port has its own TLS
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage)),
		grpc.WithStaticStreamWindowSize(flowWindow),
		grpc.WithStaticConnWindowSize(flowWindow),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay:  20 * time.Millisecond,
				Multiplier: 1.6,
				Jitter:     0.2,
				MaxDelay:   250 * time.Millisecond,
			},
			MinConnectTimeout: helloTimeout,
		}),
	)
}

// Close closes the shared connections. Client fails afterwards.
func (p *Peers) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for id, c := range p.conns {
		c.conn.Close()
		delete(p.conns, id)
	}
}
