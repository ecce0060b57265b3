package httpapi

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/clientwatch"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/listen"
	"nsqraft/nsqd/internal/options"
)

const (
	// maxHTTPConns bounds the concurrent connections of each HTTP listener. Further connections
	// wait to be accepted.
	maxHTTPConns = 32768
	// httpDrain is how long Close waits for HTTP requests in progress.
	httpDrain = 2 * time.Second
)

// Listeners owns the HTTP and HTTPS listeners and their servers.
type Listeners struct {
	// Listen and ListenSecure open the HTTP and the HTTPS listener. A test may replace them before Open.
	Listen, ListenSecure func(address string) (net.Listener, error)

	// Read-only.
	opts    *options.Options
	log     hclog.Logger
	clients *clientwatch.Recorder
	fail    func(error) // reports the failure of a listener

	// Set by Open.
	plain, secure net.Listener // nil if disabled
	servers       []*http.Server

	wg sync.WaitGroup // of the goroutines in Serve

	check atomic.Pointer[func(tls.ConnectionState) error] // of the latest CloseRejected; nil before

	mu       sync.Mutex
	tlsConns map[*tls.Conn]tlsClient // the open HTTPS connections that have sent a request
}

// A tlsClient is the client of an HTTPS connection.
type tlsClient struct {
	state  tls.ConnectionState
	record clientwatch.Connection
}

// NewListeners returns Listeners that do not listen yet. fail reports the failure of a listener.
func NewListeners(opts *options.Options, log hclog.Logger, clients *clientwatch.Recorder, fail func(error)) *Listeners {
	return &Listeners{
		Listen: listen.Listen, ListenSecure: func(address string) (net.Listener, error) { return net.Listen("tcp", address) },
		opts: opts, log: log, clients: clients, fail: fail, tlsConns: make(map[*tls.Conn]tlsClient),
	}
}

// Open opens the configured listeners and starts serving handler. config is nil if there is no
// certificate, which disables HTTPS. After an error, nothing is left open.
func (l *Listeners) Open(handler *httpapi.Router, config *tls.Config) (err error) {
	defer func() {
		if err != nil {
			l.Close()
		}
	}()

	if l.opts.HTTPAddress != "" {
		if l.plain, err = l.Listen(l.opts.HTTPAddress); err != nil {
			return fmt.Errorf("listen for HTTP: %w; check --http-address", err)
		}
	}
	if config != nil && l.opts.HTTPSAddress != "" {
		if l.secure, err = l.ListenSecure(l.opts.HTTPSAddress); err != nil {
			return fmt.Errorf("listen for HTTPS: %w; check --https-address", err)
		}
	}

	if l.plain != nil {
		var plain http.Handler = handler
		if l.opts.TLSRequired == options.TLSRequiredForAll {
			plain = refusePlain(handler, listen.Port(l.HTTPSAddr()))
		}
		l.serve("HTTP", l.plain.Addr(), httpapi.Listener(l.plain, maxHTTPConns), plain)
	}
	if l.secure != nil {
		// TLS must be the outermost layer, because net/http recognizes a TLS connection by its
		// type.
		l.serve("HTTPS", l.secure.Addr(), tls.NewListener(httpapi.Listener(l.secure, maxHTTPConns), config), handler)
	}
	return nil
}

func (l *Listeners) serve(proto string, addr net.Addr, ln net.Listener, handler http.Handler) {
	srv := httpapi.NewServer(handler, l.log, httpapi.ServerOptions{})
	srv.ConnState = l.track
	l.servers = append(l.servers, srv)
	l.log.Info(proto + ": listening on " + addr.String())
	l.wg.Go(func() {
		if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			l.fail(fmt.Errorf("serve %s: %w", proto, err))
		}
		l.log.Info(proto + ": closing " + addr.String())
	})
}

// track is the http.Server.ConnState hook that maintains l.tlsConns.
func (l *Listeners) track(conn net.Conn, state http.ConnState) {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return
	}
	switch state {
	case http.StateActive:
		l.requestBegan(secure)
	case http.StateClosed, http.StateHijacked:
		l.closed(secure)
	}
}

// requestBegan records conn at its first request.
func (l *Listeners) requestBegan(conn *tls.Conn) {
	state := conn.ConnectionState()
	l.mu.Lock()
	_, known := l.tlsConns[conn]
	if !known {
		l.tlsConns[conn] = tlsClient{state, l.clients.Connected(conn.RemoteAddr().String(), &state)}
	}
	l.mu.Unlock()

	// A revocation between the handshake and the first request has missed this connection.
	if check := l.check.Load(); !known && check != nil {
		l.closeIfRejected(conn, (*check)(state))
	}
}

// closed forgets conn, and records the failure of its handshake.
func (l *Listeners) closed(conn *tls.Conn) {
	l.mu.Lock()
	client := l.tlsConns[conn]
	delete(l.tlsConns, conn)
	l.mu.Unlock()
	client.record.Close()

	// net/http only logs that error. Handshake returns it again, without any I/O.
	if err := conn.Handshake(); err != nil {
		l.clients.HandshakeFailed(conn.RemoteAddr().String(), err)
	}
}

// CloseRejected closes each HTTPS connection for which check returns an error.
func (l *Listeners) CloseRejected(check func(tls.ConnectionState) error) {
	l.check.Store(&check)
	l.mu.Lock()
	conns := maps.Clone(l.tlsConns)
	l.mu.Unlock()
	for conn, client := range conns {
		l.closeIfRejected(conn, check(client.state))
	}
}

func (l *Listeners) closeIfRejected(conn *tls.Conn, rejection error) {
	if rejection != nil {
		l.log.Warn("closing a TLS connection", "remote", conn.RemoteAddr(), "reason", rejection)
		conn.NetConn().Close() // closing the TLS layer could block
	}
}

// Close stops the HTTP servers, and gives requests in progress httpDrain to finish. It may be
// called twice, and without Open.
func (l *Listeners) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), httpDrain)
	defer cancel()
	for _, srv := range l.servers {
		if srv.Shutdown(ctx) != nil {
			srv.Close()
		}
	}
	// Close the listeners that are not being served yet.
	for _, ln := range []net.Listener{l.plain, l.secure} {
		if ln != nil {
			ln.Close()
		}
	}
	l.wg.Wait()
}

// HTTPAddr and HTTPSAddr return the listening address, or nil if the listener is disabled.
func (l *Listeners) HTTPAddr() net.Addr  { return addrOf(l.plain) }
func (l *Listeners) HTTPSAddr() net.Addr { return addrOf(l.secure) }

func addrOf(ln net.Listener) net.Addr {
	if ln == nil {
		return nil
	}
	return ln.Addr()
}

// refusePlain returns the handler of plain HTTP with --tls-required. Like upstream nsqd, it rejects
// requests with the HTTPS port, at which nsqadmin retries. It passes health probes to routes,
// because their senders have no certificates.
func refusePlain(routes *httpapi.Router, httpsPort int) http.Handler {
	body := fmt.Sprintf(`{"message": "TLS_REQUIRED", "https_port": %d}`, max(httpsPort, 0))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if routeRoles.Required(routes.RouteOf(r)) == access.Public {
			routes.ServeHTTP(w, r)
			return
		}
		w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
		w.Header().Set("Content-Type", "application/json; charset=utf-8")
		w.Header().Set("Connection", "close") // the request body is not read
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, body)
	})
}
