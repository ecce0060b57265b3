package httpapi

import (
	"net/http"
	"time"

	"github.com/hashicorp/go-hclog"
)

// ServerOptions are the limits of an http.Server that a daemon may change. Zero
// values mean the defaults.
type ServerOptions struct {
	ReadHeaderTimeout time.Duration // a request line and its headers; default 10 s
	IdleTimeout       time.Duration // a kept-alive connection between requests; default 2 min
}

// maxHeaderBytes bounds the request line and the headers together.
const maxHeaderBytes = 64 << 10

// NewServer returns a server for handler. The caller starts and closes it. Messages from
// net/http, such as failed TLS handshakes and accept errors, are logged as warnings.
//
// ReadTimeout is not set, because it would cancel the context of long requests such as
// blocking queries. The Router sets deadlines for request bodies instead. WriteTimeout is not
// set, because it starts when a request arrives, and a blocking query or a profile may take
// minutes to produce its first byte.
func NewServer(handler http.Handler, log hclog.Logger, opts ServerOptions) *http.Server {
	if opts.ReadHeaderTimeout == 0 {
		opts.ReadHeaderTimeout = 10 * time.Second
	}
	if opts.IdleTimeout == 0 {
		opts.IdleTimeout = 2 * time.Minute
	}
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: opts.ReadHeaderTimeout,
		IdleTimeout:       opts.IdleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Warn}),
	}
}
