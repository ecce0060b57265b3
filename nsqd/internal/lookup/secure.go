package lookup

import (
	"context"
	"crypto/tls"
	"maps"
	"net"
	"sync"
	"sync/atomic"
)

// connect dials an nsqlookupd, with TLS if that is configured.
func (c *Client) connect(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := c.Dial(ctx, addr)
	if err != nil || c.config.TLS == nil {
		return conn, err
	}
	config := c.config.TLS().Clone()
	config.ServerName, _, _ = net.SplitHostPort(addr)
	tracked := &trackedConn{conn, c.secured}
	secured := tls.Client(tracked, config)
	if err = secured.HandshakeContext(ctx); err == nil {
		state := secured.ConnectionState()
		c.secured.add(tracked, handshake{addr, config, state})
		// CloseRejected misses a connection whose handshake overlaps the reload.
		if verify := c.config.TLS().VerifyConnection; verify != nil {
			err = verify(state)
		}
	}
	if err != nil {
		tracked.Close()
		return nil, err
	}
	return secured, nil
}

// CloseRejected closes each TLS connection to an nsqlookupd for which check returns an error. That
// includes subscriptions and HTTP connections. Call it after Config.TLS has changed its result.
func (c *Client) CloseRejected(check func(tls.ConnectionState) error) {
	for conn, h := range c.secured.snapshot() {
		if err := check(h.state); err != nil {
			c.log.Warn("closing a TLS connection to an nsqlookupd", "remote", conn.RemoteAddr(), "reason", err)
			conn.Close()
		}
	}
}

// A handshake describes how a TLS connection was established.
type handshake struct {
	addr   string // as dialled
	config *tls.Config
	state  tls.ConnectionState
}

// securedConns holds the open TLS connections with the results of their handshakes.
type securedConns struct {
	check    atomic.Pointer[func(tls.ConnectionState) error] // of the latest Renew
	refusal  atomic.Pointer[refusal]                         // the latest of CheckRenewal
	reloaded chan struct{}                                   // holds one element after Renew

	mu   sync.Mutex
	open map[*trackedConn]handshake
}

func newSecuredConns() *securedConns {
	return &securedConns{reloaded: make(chan struct{}, 1), open: make(map[*trackedConn]handshake)}
}

func (s *securedConns) add(c *trackedConn, h handshake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[c] = h
}

func (s *securedConns) remove(c *trackedConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
}

func (s *securedConns) snapshot() map[*trackedConn]handshake {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.open)
}

// A trackedConn is the transport of a TLS connection. Closing it removes it from its set.
type trackedConn struct {
	net.Conn
	set *securedConns
}

func (c *trackedConn) Close() error {
	c.set.remove(c)
	return c.Conn.Close()
}
