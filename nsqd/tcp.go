package nsqd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/access"
	"nsqraft/internal/wire"
	"nsqraft/nsqd/internal/auth"
)

// A tcpServer serves protocol V2 on the TCP port.
type tcpServer struct {
	// Read-only once a client can connect.
	opts        *Options
	log         hclog.Logger
	topics      *topicTable
	drain       *drainer
	replication replicationCommands
	certs       *certificates
	guard       *access.Guard // nil without --auth-file
	auth        *auth.Client
	stopping    context.Context // cancels queries of the auth servers
	fail        func(error)     // reports the failure of the listener

	// Set by accept.
	conns *wire.Server
	addr  net.Addr

	accepting sync.WaitGroup
	clients   clients
}

// replicationCommands handles the commands that other nsqds send for message replication. Each
// method returns the response.
type replicationCommands interface {
	replicate(c *client) ([]byte, error)
	keep(c *client, params [][]byte) ([]byte, error)
	lineage(c *client, params [][]byte) ([]byte, error)
	load(c *client) ([]byte, error)
	take(c *client, params [][]byte) ([]byte, error)
	taken(c *client, params [][]byte) ([]byte, error)
}

// open opens the listener and starts serving.
func (s *tcpServer) open() error {
	ln, err := listen(s.opts.TCPAddress)
	if err != nil {
		return fmt.Errorf("listen (%s) failed - %w", s.opts.TCPAddress, err)
	}
	s.accept(ln)
	return nil
}

// accept starts serving the clients of ln.
func (s *tcpServer) accept(ln net.Listener) {
	s.log.Info("TCP: listening on " + ln.Addr().String())
	s.addr = ln.Addr()
	s.conns = wire.NewServer(wire.ServerOptions{Handler: s.serve, Logger: s.log, MaxConns: s.opts.MaxConnections})
	s.accepting.Go(func() {
		if err := s.conns.Serve(ln); err != nil {
			s.fail(err)
		}
	})
}

// close closes the listener, and disconnects the clients after their received commands have been
// processed. It does nothing if the server was not opened.
func (s *tcpServer) close() error {
	if s.conns == nil {
		return nil
	}
	s.log.Info("TCP: closing " + s.addr.String())
	err := s.conns.StopAccepting()
	s.clients.disconnectAll(ErrClosing)
	s.conns.Close()
	s.accepting.Wait()
	return err
}

// serve serves one connection. The caller closes the connection when it returns.
func (s *tcpServer) serve(conn net.Conn) {
	if lingers := s.serveClient(conn); lingers {
		discardInput(conn)
	}
}

// serveClient runs the commands of a connection and releases the client's state. It returns the
// result of client.closeWrite.
func (s *tcpServer) serveClient(conn net.Conn) (lingers bool) {
	remote := conn.RemoteAddr().String()
	s.log.Info("TCP: new client(" + remote + ")")
	c := &client{
		srv:         s,
		conn:        conn,
		connected:   time.Now(),
		lastCommand: time.Now(),
		timeout:     s.opts.MsgTimeout,
		coalesce:    new(features).coalesceLimit(s.opts),
		done:        make(chan struct{}),
	}
	c.lastFlush = c.lastCommand
	host := hostOf(remote)
	c.info = clientInfo{id: host, hostname: host}
	c.layer = baseConn{c}
	c.out = c.layer
	c.setHeartbeat(s.opts.ClientTimeout / 2)
	c.in = bufio.NewReaderSize(c.layer, readBuffer)
	s.clients.add(c)
	defer s.clients.remove(c)
	var err error
	defer func() {
		lingers = c.closeWrite(err)
		c.end(err)
	}()

	err = c.serve()
	c.flushResponses() // a failure means that the client has already disconnected
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		s.log.Info("PROTOCOL(V2): [" + remote + "] exiting ioloop")
	default:
		s.log.Error("PROTOCOL(V2): ["+remote+"] exiting ioloop", "err", err)
	}
	return
}
