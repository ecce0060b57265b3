package nsqd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/httpapi"
)

const (
	// maxHTTPConns bounds the concurrent connections of each HTTP listener. Further connections
	// wait to be accepted.
	maxHTTPConns = 32768
	// httpDrain is how long Close waits for HTTP requests in progress.
	httpDrain = 2 * time.Second
)

// httpServers owns the HTTP and HTTPS listeners and their servers.
type httpServers struct {
	// Read-only.
	opts *Options
	log  hclog.Logger
	fail func(error) // reports the failure of a listener

	// Set by open.
	plain, secure net.Listener // nil if disabled
	servers       []*http.Server

	wg sync.WaitGroup // of the goroutines in Serve
}

// open opens the configured listeners and starts serving handler. config is nil if there is no
// certificate, which disables HTTPS. After an error, nothing is left open.
func (h *httpServers) open(handler http.Handler, config *tls.Config) (err error) {
	defer func() {
		if err != nil {
			h.close()
		}
	}()
	if h.opts.HTTPAddress != "" {
		if h.plain, err = listen(h.opts.HTTPAddress); err != nil {
			return fmt.Errorf("listen for HTTP: %w", err)
		}
	}
	if config != nil && h.opts.HTTPSAddress != "" {
		if h.secure, err = net.Listen("tcp", h.opts.HTTPSAddress); err != nil {
			return fmt.Errorf("listen for HTTPS: %w", err)
		}
	}
	if h.plain != nil {
		plain := handler
		if h.opts.TLSRequired == tlsRequired {
			plain = refusePlain(portOf(h.secureAddr()))
		}
		h.serve("HTTP", h.plain.Addr(), httpapi.Listener(h.plain, maxHTTPConns), plain)
	}
	if h.secure != nil {
		// TLS must be the outermost layer, because net/http recognizes a TLS connection by its
		// type.
		h.serve("HTTPS", h.secure.Addr(), tls.NewListener(httpapi.Listener(h.secure, maxHTTPConns), config), handler)
	}
	return nil
}

func (h *httpServers) serve(proto string, addr net.Addr, ln net.Listener, handler http.Handler) {
	srv := httpapi.NewServer(handler, h.log, httpapi.ServerOptions{})
	h.servers = append(h.servers, srv)
	h.log.Info(proto + ": listening on " + addr.String())
	h.wg.Go(func() {
		if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			h.fail(fmt.Errorf("serve %s: %w", proto, err))
		}
		h.log.Info(proto + ": closing " + addr.String())
	})
}

// close stops the HTTP servers, and gives requests in progress httpDrain to finish. It may be
// called twice, and without open.
func (h *httpServers) close() {
	ctx, cancel := context.WithTimeout(context.Background(), httpDrain)
	defer cancel()
	for _, srv := range h.servers {
		if srv.Shutdown(ctx) != nil {
			srv.Close()
		}
	}
	// Close the listeners that are not being served yet.
	for _, ln := range []net.Listener{h.plain, h.secure} {
		if ln != nil {
			ln.Close()
		}
	}
	h.wg.Wait()
}

// plainAddr and secureAddr return the listening address, or nil if the listener is disabled.
func (h *httpServers) plainAddr() net.Addr  { return addrOf(h.plain) }
func (h *httpServers) secureAddr() net.Addr { return addrOf(h.secure) }

func addrOf(ln net.Listener) net.Addr {
	if ln == nil {
		return nil
	}
	return ln.Addr()
}

// refusePlain returns a handler that rejects every request, as upstream nsqd does for plain HTTP
// with --tls-required. nsqadmin reads the port from the response and retries over HTTPS.
func refusePlain(httpsPort int) http.Handler {
	body := fmt.Sprintf(`{"message": "TLS_REQUIRED", "https_port": %d}`, max(httpsPort, 0))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
		w.Header().Set("Content-Type", "application/json; charset=utf-8")
		w.Header().Set("Connection", "close") // the request body is not read
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, body)
	})
}
