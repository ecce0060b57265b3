package tcp

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/clientwatch"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/listen"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue"
)

// Config holds the dependencies of a Server. All fields are required.
type Config struct {
	Options     *options.Options
	Log         hclog.Logger
	Queues      *queue.Broker
	Replication Replication
	Stopping    context.Context // cancels queries of the auth servers
	Fail        func(error)     // reports the failure of the listener
}

// Security holds the means to encrypt connections and to authorize clients.
type Security struct {
	TLS    *tls.Config                     // nil disables TLS
	Verify func(tls.ConnectionState) error // checks a client's certificate after the handshake
	Guard  *access.Guard                   // nil without --auth-file
	Auth   *auth.Client

	Clients *clientwatch.Recorder
}

// A Server serves protocol V2 on the TCP port.
type Server struct {
	// Listen opens the listener. A test may replace it before Open.
	Listen func(address string) (net.Listener, error)

	// Read-only once a client can connect.
	opts        *options.Options
	log         hclog.Logger
	queues      *queue.Broker
	replication Replication
	stopping    context.Context
	fail        func(error)
	security    Security

	// Set by Accept.
	conns *wire.Server
	addr  net.Addr

	accepting  sync.WaitGroup
	clients    clients
	publishers clients      // those that have had a pipeline, until their connections are closed
	pending    atomic.Int64 // the bytes in the windows of all pipelines
	minTimeout atomic.Int64 // in nanoseconds; see SetMinTimeout
}

// New returns a Server that does not listen yet.
func New(c Config) *Server {
	return &Server{
		Listen: listen.Listen, opts: c.Options, log: c.Log, queues: c.Queues,
		replication: c.Replication, stopping: c.Stopping, fail: c.Fail,
	}
}

// Secure sets the server's Security. It must precede Open and Accept.
func (s *Server) Secure(security Security) { s.security = security }

// SetMinTimeout raises the fixed timeouts of later connections, such as handshakeTimeout, to at least d.
// Tests on the real clock call it, so that a slow machine does not reach them.
func (s *Server) SetMinTimeout(d time.Duration) { s.minTimeout.Store(int64(d)) }

// timeout returns the value of a fixed timeout after SetMinTimeout.
func (s *Server) timeout(d time.Duration) time.Duration {
	return max(d, time.Duration(s.minTimeout.Load()))
}

// Addr returns the address of the listener, or nil before Open.
func (s *Server) Addr() net.Addr { return s.addr }

// Full reports whether --max-connections is reached.
func (s *Server) Full() bool { return s.conns.Full() }

// Producers returns the statistics of the clients that have published, sorted by address, or nil if
// there are none.
func (s *Server) Producers() []stats.Client { return s.clients.producers() }

// Open opens the listener and starts serving.
func (s *Server) Open() error {
	ln, err := s.Listen(s.opts.TCPAddress)
	if err != nil {
		return fmt.Errorf("listen (%s) failed - %w; check --tcp-address", s.opts.TCPAddress, err)
	}
	s.Accept(ln)
	return nil
}

// Accept starts serving the clients of ln.
func (s *Server) Accept(ln net.Listener) {
	s.log.Info("TCP: listening on " + ln.Addr().String())
	s.addr = ln.Addr()
	s.conns = wire.NewServer(wire.ServerOptions{Handler: s.serve, Logger: s.log, MaxConns: s.opts.MaxConnections})
	s.accepting.Go(func() {
		if err := s.conns.Serve(ln); err != nil {
			s.fail(err)
		}
	})
}

// DisconnectDurableConsumers disconnects the consumers of durable channels, for a shutdown. It returns when their
// received commands have been processed, or after disconnectTimeout.
func (s *Server) DisconnectDurableConsumers() {
	durable := slices.DeleteFunc(s.clients.list(), func(c *client) bool { return !c.consumesDurable() })
	shutDownClients(durable, s.timeout(disconnectTimeout))
}

// Close closes the listener, and disconnects the clients after their received commands have been
// processed and their stored publishes answered. It does nothing if the server was not opened.
func (s *Server) Close() error {
	if s.conns == nil {
		return nil
	}
	s.log.Info("TCP: closing " + s.addr.String())
	err := s.conns.StopAccepting()
	shutDownClients(s.clients.list(), s.timeout(disconnectTimeout))
	s.publishers.awaitClosed(s.timeout(answerTimeout))
	s.conns.Close()
	s.accepting.Wait()
	return err
}

// serve serves one connection. The caller closes the connection when it returns.
func (s *Server) serve(conn net.Conn) {
	s.log.Info("TCP: new client(" + conn.RemoteAddr().String() + ")")
	c := s.newClient(conn)
	defer func() {
		c.stopPipeline() // after a failure, this waits for the publishes that get no response
		s.publishers.remove(c)
		close(c.closed)
	}()

	if lingers := s.serveClient(c); lingers {
		discardInput(conn, s.timeout(lingerTimeout))
	}
}

func (s *Server) newClient(conn net.Conn) *client {
	c := &client{
		srv:          s,
		conn:         conn,
		connected:    time.Now(),
		grace:        s.timeout(disconnectTimeout),
		lastCommand:  time.Now(),
		timeout:      s.opts.MsgTimeout,
		outputBuffer: new(features).outputBuffer(s.opts),
		done:         make(chan struct{}),
		closed:       make(chan struct{}),
	}
	c.lastFlush = c.lastCommand
	host := hostOf(conn.RemoteAddr().String())
	c.info = clientInfo{id: host, hostname: host}

	c.layer = baseConn{c}
	c.source, c.out = c.layer, c.layer
	c.setHeartbeat(s.opts.ClientTimeout / 2)
	c.in = bufio.NewReaderSize(c.layer, protocol.ReadBuffer)
	return c
}

// serveClient runs the commands of a connection and releases the client's state. It returns the
// result of client.closeWrite.
func (s *Server) serveClient(c *client) (lingers bool) {
	s.clients.add(c)
	var err error
	defer func() {
		s.clients.remove(c) // first, so that the statistics omit a client that has seen the end
		lingers = c.closeWrite(err)
		c.end(err)
	}()

	err = c.serve()
	if failure := c.awaitLastResponses(err); failure != nil {
		err = failure // it precedes the command that ended serve
	}
	if c.outbox != nil {
		c.outbox.wait()
	}

	remote := c.conn.RemoteAddr().String()
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		s.log.Info("PROTOCOL(V2): [" + remote + "] exiting ioloop")
	case isShutdown(err):
		s.log.Info("PROTOCOL(V2): ["+remote+"] exiting ioloop", "reason", err.Error())
	default:
		s.log.Error("PROTOCOL(V2): ["+remote+"] exiting ioloop", "err", err)
	}
	return
}
