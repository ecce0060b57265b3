package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// DefaultMaxConns is the default connection limit of a Server.
const DefaultMaxConns = 65536

// A failed Accept, usually for lack of file descriptors, is retried after minBackoff. The
// delay doubles after each failure, up to maxBackoff.
const (
	minBackoff = 5 * time.Millisecond
	maxBackoff = time.Second
)

// acceptedAtOnce is the number of connections that Serve accepts before it yields to other
// goroutines.
const acceptedAtOnce = 32

// fullEvery is the minimum interval between warnings about the connection limit.
const fullEvery = time.Minute

// ServerOptions configure a Server.
type ServerOptions struct {
	// Handler serves one connection on its own goroutine. The Server closes the connection
	// when Handler returns, or earlier if Close is called. A panic in Handler is logged and
	// closes only that connection.
	Handler func(net.Conn)

	Logger hclog.Logger

	// MaxConns is the maximum number of open connections (--max-connections); 0 selects
	// DefaultMaxConns. Further connections wait in the listener's backlog. The Server logs
	// this condition, and Full reports it. NewServer lowers it to fit the open file limit.
	MaxConns int

	// Admit, if not nil, is called before each Accept and blocks until another connection may
	// start. A burst of clients then waits in the backlog instead of timing out during the
	// protocol. Admit may return an error only if ctx is canceled, which happens when the
	// Server stops accepting.
	Admit func(ctx context.Context) error
}

// A Server accepts connections and runs a function for each.
type Server struct {
	// Read-only after NewServer.
	opts  ServerOptions
	slots chan struct{} // one element for each connection held or being accepted
	ctx   context.Context
	stop  context.CancelFunc // ends accepting

	handlers sync.WaitGroup // Add only under mu while !closed

	mu        sync.Mutex
	closed    bool // new connections are rejected
	listeners map[net.Listener]struct{}
	conns     map[net.Conn]struct{}
	saidFull  time.Time // time of the last warning about the connection limit
}

// NewServer returns a Server that holds no resources until Serve is called.
func NewServer(opts ServerOptions) *Server {
	if opts.MaxConns <= 0 {
		opts.MaxConns = DefaultMaxConns
	}
	opts.MaxConns = min(opts.MaxConns, connectionRoom())
	ctx, stop := context.WithCancel(context.Background())
	return &Server{
		opts:      opts,
		slots:     make(chan struct{}, opts.MaxConns),
		ctx:       ctx,
		stop:      stop,
		listeners: make(map[net.Listener]struct{}),
		conns:     make(map[net.Conn]struct{}),
	}
}

// Serve accepts connections from ln until StopAccepting or Close is called, and then returns
// nil. It retries failed accepts, and returns an error if ln is closed by other code. It
// always closes ln. Serve may run for several listeners at once; MaxConns applies to their
// total.
func (s *Server) Serve(ln net.Listener) error {
	defer ln.Close()
	if !s.trackListener(ln) {
		return nil
	}
	defer s.untrackListener(ln)

	backoff := minBackoff
	for accepted := 1; ; accepted++ {
		if accepted%acceptedAtOnce == 0 {
			runtime.Gosched() // a burst of clients must not starve other goroutines
		}
		if !s.admit() {
			return nil
		}
		conn, err := ln.Accept()
		if err == nil {
			backoff = minBackoff
			s.start(conn)
			continue
		}
		<-s.slots
		if s.ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("accept on %s: %w", ln.Addr(), err)
		}
		s.opts.Logger.Warn("accept failed, trying again", "address", ln.Addr(), "after", backoff, "err", err)
		select {
		case <-time.After(backoff):
		case <-s.ctx.Done():
			return nil
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// admit reserves a slot for one connection, blocking if necessary. It returns false if the
// Server stops accepting first.
func (s *Server) admit() bool {
	select {
	case s.slots <- struct{}{}:
	default:
		s.sayFull()
		select {
		case s.slots <- struct{}{}:
		case <-s.ctx.Done():
			return false
		}
	}
	if (s.opts.Admit != nil && s.opts.Admit(s.ctx) != nil) || s.ctx.Err() != nil {
		<-s.slots
		return false
	}
	return true
}

// Full reports whether the Server has reached MaxConns or the process has run out of file descriptors, so
// that new connections wait.
func (s *Server) Full() bool {
	if outOfFiles() {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns) >= s.opts.MaxConns
}

func (s *Server) sayFull() {
	s.mu.Lock()
	again := time.Since(s.saidFull) < fullEvery
	if !again {
		s.saidFull = time.Now()
	}
	s.mu.Unlock()
	if !again {
		s.opts.Logger.Warn("reached the --max-connections limit; new connections wait until one closes",
			"connections", s.opts.MaxConns, "allowed_by_open_file_limit", connectionRoom())
	}
}

// start runs the handler for conn. The caller must have reserved a slot.
func (s *Server) start(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		conn.Close()
		<-s.slots
		return
	}
	s.conns[conn] = struct{}{}
	s.handlers.Go(func() {
		defer s.finish(conn)
		s.opts.Handler(conn)
	})
}

// finish recovers from a handler's panic, closes conn and frees its slot. The connection's
// goroutine defers it.
func (s *Server) finish(conn net.Conn) {
	if v := recover(); v != nil {
		s.opts.Logger.Error("panic in connection", "remote", conn.RemoteAddr(), "panic", v, "stack", string(debug.Stack()))
	}
	conn.Close()
	s.mu.Lock()
	delete(s.conns, conn)
	s.mu.Unlock()
	<-s.slots
}

func (s *Server) trackListener(ln net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.listeners[ln] = struct{}{}
	return true
}

func (s *Server) untrackListener(ln net.Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, ln)
}

// StopAccepting permanently closes the listeners and leaves existing connections open. It may
// be called more than once, and returns the first error from closing a listener.
func (s *Server) StopAccepting() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopLocked()
}

func (s *Server) stopLocked() error {
	s.stop()
	var first error
	for ln := range s.listeners {
		if err := ln.Close(); err != nil && !errors.Is(err, net.ErrClosed) && first == nil {
			first = fmt.Errorf("close listener %s: %w", ln.Addr(), err)
		}
	}
	clear(s.listeners)
	return first
}

// Close stops accepting, closes every connection and waits until every Handler
// has returned, so it must not be called from one. It may be called more than
// once and returns StopAccepting's error.
func (s *Server) Close() error {
	s.mu.Lock()
	s.closed = true
	err := s.stopLocked()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, conn := range conns {
		// Closing a TLS connection writes to it, which a peer that does not read
		// would hold up for seconds.
		if t, ok := conn.(*tls.Conn); ok {
			conn = t.NetConn()
		}
		conn.Close()
	}
	s.handlers.Wait()
	return err
}
