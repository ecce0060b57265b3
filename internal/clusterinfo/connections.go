package clusterinfo

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// connections are those of a Client. While it is used, new ones can begin to have another TLS
// configuration.
type connections struct {
	opts    Options
	current atomic.Pointer[http.Transport]
}

func newConnections(opts Options) *connections {
	t := &connections{opts: opts}
	t.secure(opts.TLS)
	return t
}

func (t *connections) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.current.Load().RoundTrip(r)
}

// secure has new connections use config. What is on its way ends over the old ones.
func (t *connections) secure(config *tls.Config) {
	before := t.current.Swap(&http.Transport{
		DialContext:            (&net.Dialer{Timeout: t.opts.ConnectTimeout}).DialContext,
		TLSClientConfig:        config,
		TLSHandshakeTimeout:    t.opts.ConnectTimeout,
		MaxResponseHeaderBytes: headerLimit,
		MaxIdleConnsPerHost:    channelRequests,
		IdleConnTimeout:        90 * time.Second,
		DisableCompression:     true, // lengths are bounded as they come
	})
	if before != nil {
		before.CloseIdleConnections()
	}
}

// SetTLS replaces what Options.TLS had of certificates and authorities.
func (c *Client) SetTLS(config *tls.Config) { c.connections.secure(config) }
