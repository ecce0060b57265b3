package clusterinfo

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// connections is a Client's HTTP transport. Its TLS configuration can be replaced while it is in use.
type connections struct {
	opts    Options
	current atomic.Pointer[http.Transport]
}

func newConnections(opts Options) *connections {
	t := &connections{opts: opts}
	t.secure(opts.TLS)
	return t
}

func (c *connections) RoundTrip(r *http.Request) (*http.Response, error) {
	transport := c.current.Load()
	if o := originIn(r.Context()); o != nil {
		transport = o.transport()
	} else if r.Context().Value(fromLoopbackKey{}) != nil {
		transport = transport.Clone()
		transport.DialContext = dialFromLoopback
		transport.DisableKeepAlives = true
	}
	return transport.RoundTrip(r)
}

func (o *Options) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, o.ConnectTimeout)
	defer cancel()
	if o.Dial != nil {
		return o.Dial(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

// Dial opens a TCP connection to address within Options.ConnectTimeout.
func (c *Client) Dial(ctx context.Context, address string) (net.Conn, error) {
	return c.opts.dial(ctx, "tcp", address)
}

// secure makes new connections use config. Requests in progress complete on their existing
// connections.
func (c *connections) secure(config *tls.Config) {
	before := c.current.Swap(&http.Transport{
		DialContext:            c.opts.dial,
		TLSClientConfig:        config,
		TLSHandshakeTimeout:    c.opts.ConnectTimeout,
		MaxResponseHeaderBytes: headerLimit,
		MaxIdleConnsPerHost:    channelRequests,
		IdleConnTimeout:        90 * time.Second,
		DisableCompression:     true, // size limits apply to the bytes as received
	})
	if before != nil {
		before.CloseIdleConnections()
	}
}

// SetTLS replaces Options.TLS, including its certificates and CAs, for new connections.
func (c *Client) SetTLS(config *tls.Config) { c.connections.secure(config) }
