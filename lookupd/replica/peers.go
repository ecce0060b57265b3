package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	grpcstate "google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"nsqraft/lookupd/peerpb"
)

const (
	// maxMessage limits one gRPC message, in bytes. The largest batch restores all queue policies at
	// once, in up to 2.5 MB.
	maxMessage = 4 << 20

	// flowWindow is gRPC's flow control window, in bytes. It is fixed, because gRPC would otherwise
	// follow every request and response with a ping to estimate the bandwidth.
	flowWindow = maxMessage

	// connectTimeout limits one connection attempt; see port.connectWithin. It is short so that
	// the next attempt soon finds a link that has recovered.
	connectTimeout = 1500 * time.Millisecond
)

func grpcOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxMessage),
		grpc.MaxConcurrentStreams(1024),
		grpc.StaticStreamWindowSize(flowWindow),
		grpc.StaticConnWindowSize(flowWindow),
		grpc.ConnectionTimeout(helloTimeout),
	}
}

// peers holds one gRPC connection to each other member. The handshake of the internal port
// ensures that each connection reaches the expected instance.
type peers struct {
	port *port

	mu       sync.Mutex
	conns    map[raft.ServerID]*peerConn
	timeouts map[raft.ServerID]time.Time // of the last call of reset
	closed   bool
}

type peerConn struct {
	addr    raft.ServerAddress
	conn    *grpc.ClientConn
	settled atomic.Pointer[time.Time] // by when a first RPC on the latest connection could complete
}

func newPeers(p *port) *peers {
	return &peers{port: p, conns: make(map[raft.ServerID]*peerConn), timeouts: make(map[raft.ServerID]time.Time)}
}

// client returns a Peer client for member id at addr. The connection is opened on first use.
func (p *peers) client(id raft.ServerID, addr raft.ServerAddress) (peerpb.PeerClient, error) {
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
	c.conn, p.conns[id] = conn, c
	return peerpb.NewPeerClient(conn), nil
}

// reset closes the connection to id after a timeout, because a new connection may take a working
// route. It keeps a connection that is still opening, which on a slow link takes longer than a
// request. It also keeps a connection that has just opened, because the RPC that timed out spent
// its time waiting for it.
func (p *peers) reset(id raft.ServerID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timeouts[id] = time.Now()
	if c, ok := p.conns[id]; ok && c.conn.GetState() == grpcstate.Ready && !time.Now().Before(*c.settled.Load()) {
		c.conn.Close()
		delete(p.conns, id)
	}
}

// timedOut returns when a request to id last timed out, or the zero time.
func (p *peers) timedOut(id raft.ServerID) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.timeouts[id]
}

// introduce calls f with an Introduction client for whichever node listens at addr. It dials
// before it creates the client, so that a connection failure returns the port's error instead of
// a gRPC status.
func (p *peers) introduce(ctx context.Context, addr string, f func(peerpb.IntroductionClient) error) error {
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

// askStatus returns the status of whichever node listens at addr.
func (p *peers) askStatus(ctx context.Context, addr string) (*peerpb.StatusResponse, error) {
	return p.askStatusWith(ctx, addr, &peerpb.StatusRequest{})
}

func (p *peers) askStatusWith(ctx context.Context, addr string, req *peerpb.StatusRequest) (st *peerpb.StatusResponse, err error) {
	err = p.introduce(ctx, addr, func(c peerpb.IntroductionClient) error {
		st, err = c.Status(ctx, req)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("ask %s for its status: %w", addr, err)
	}
	return st, nil
}

// handshake returns nil if exactly the instance s completes a handshake at its address.
func (p *peers) handshake(ctx context.Context, s raft.Server) error {
	conn, _, err := p.port.connect(ctx, kindPeer, string(s.Address), string(s.ID))
	if err == nil {
		conn.Close()
	}
	return err
}

func newClient(addr string, dial func(context.Context) (net.Conn, error)) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the port has its own TLS
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage)),
		grpc.WithStaticStreamWindowSize(flowWindow),
		grpc.WithStaticConnWindowSize(flowWindow),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 250 * time.Millisecond},
			MinConnectTimeout: helloTimeout,
		}),
	)
}

func (p *peers) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for id, c := range p.conns {
		c.conn.Close()
		delete(p.conns, id)
	}
}

// toStatus converts the errors that remote callers distinguish into gRPC status codes. fromStatus
// is the inverse.
func toStatus(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrNotLeader):
		return status.Error(codes.FailedPrecondition, err.Error())
	case errors.Is(err, ErrRejected):
		return status.Error(codes.InvalidArgument, err.Error())
	case errors.As(err, new(Conflict)):
		return status.Error(codes.OutOfRange, err.Error())
	case errors.Is(err, errDiverged):
		return status.Error(codes.DataLoss, err.Error())
	default:
		return status.Error(codes.Aborted, err.Error())
	}
}

func fromStatus(err error) error {
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.FailedPrecondition:
		return fmt.Errorf("%w: %s", ErrNotLeader, status.Convert(err).Message())
	case codes.InvalidArgument, codes.Unimplemented: // Unimplemented comes from an older version
		return fmt.Errorf("%w: %s", ErrRejected, status.Convert(err).Message())
	case codes.OutOfRange:
		return Conflict(status.Convert(err).Message())
	case codes.DataLoss:
		return errDiverged
	default:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
}
