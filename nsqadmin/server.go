package nsqadmin

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/httpapi"
	"nsqraft/internal/judge"
	"nsqraft/internal/typed"
	"nsqraft/internal/version"
)

// Version is the version that the pages and --version show. It is the upstream nsqadmin release
// whose API is implemented, with nsqraft's version as build metadata.
const Version = version.Version

const (
	// maxConns limits the concurrent HTTP connections, including event streams. Further
	// connections wait to be accepted.
	maxConns = 4096
	// httpDrain limits how long shutdown waits for requests in flight.
	httpDrain = 2 * time.Second
	// resolveTimeout limits the startup check that the configured host names resolve.
	resolveTimeout = 5 * time.Second
)

// A Server is one nsqadmin.
type Server struct {
	// Read-only after New.
	opts *Options
	log  hclog.Logger
	base string // the base path without a trailing slash: links are base + "/topics"

	history    *history
	leadership *leadership
	activity   *activity
	notifier   *notifier
	metrics    *metricsPage
	streams    chan struct{} // semaphore for event streams
	peeks      chan struct{} // semaphore for peeks
	settings   *setup
	verdicts   verdicts
	notices    atomic.Pointer[map[string]judge.Notice] // nil: never fetched

	refusedOrigin sync.Once // logs the first rejected cross-origin request

	// Set by Open.
	listener net.Listener
	tls      *certificate // nil: plain HTTP
	shown    *certificate // client certificate for daemons; nil: none
	auth     *authenticator
	client   *clusterinfo.Client
	poller   *clusterinfo.Poller
	opened   time.Time
	lists    *clientLists
	http     *http.Server
	stopping context.Context // cancels the goroutines of Open and the event streams
	stop     context.CancelFunc

	lookupds atomic.Pointer[[]string] // may be set over HTTP
	anew     chan struct{}            // buffered; signals followJournal that the nsqlookupds have changed
	journal  atomic.Bool              // the nsqlookupds have a journal
	heard    atomic.Bool              // the journal has been loaded, or is unavailable
	soughtAt atomic.Int64             // when maySeek last returned true, in Unix nanoseconds

	failed chan error // buffered; the first fatal error
	wg     sync.WaitGroup
	close  sync.Once
	err    error // of Close
}

// New returns a Server for opts, which must have passed Validate. It does no I/O.
func New(opts *Options, log hclog.Logger) *Server {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	s := &Server{
		opts:       opts,
		log:        log,
		base:       strings.TrimSuffix(opts.BasePath, "/"),
		history:    newHistory(),
		leadership: new(leadership),
		activity:   newActivity(time.Now()),
		metrics:    newMetricsPage(),
		streams:    make(chan struct{}, maxStreams),
		peeks:      make(chan struct{}, maxPeeks),
		settings:   newSetup(opts),
		anew:       make(chan struct{}, 1),
		failed:     make(chan error, 1),
	}
	lookupds := slices.Clone(opts.LookupdHTTPAddresses)
	s.lookupds.Store(&lookupds)
	s.metrics.registry.MustRegister(viewScraper{s})
	s.notifier = newNotifier(opts, s.metrics.notifications, log)
	s.stopping, s.stop = context.WithCancel(context.Background())
	return s
}

// Open reads the configured files, binds the port, and starts serving and polling. It does not
// wait for any daemon. On error, nothing is left open.
func (s *Server) Open() (err error) {
	if o := s.opts; o.ClientTLSCert != "" {
		if s.shown, err = loadCertificate("http-client-", o.ClientTLSCert, o.ClientTLSKey); err != nil {
			return fmt.Errorf("failed to LoadX509KeyPair %s, %s - %w", o.ClientTLSCert, o.ClientTLSKey, errors.Unwrap(err)) // upstream's text
		}
	}
	clientConfig, err := clientTLS(s.opts, s.shown, s.log)
	if err != nil {
		return err
	}
	if s.auth, err = newAuthenticator(s.opts, s.log); err != nil {
		return err
	}
	if s.opts.TLSCert != "" {
		if s.tls, err = loadCertificate("", s.opts.TLSCert, s.opts.TLSKey); err != nil {
			return err
		}
	}
	s.warnOfCertificates()
	s.metrics.certificates(s.tls, s.shown)
	handler, err := s.handler()
	if err != nil {
		return err
	}
	if s.listener, err = net.Listen("tcp", s.opts.HTTPAddress); err != nil {
		return fmt.Errorf("listen (%s) failed - %w", s.opts.HTTPAddress, err)
	}
	s.client = clusterinfo.NewClient(clusterinfo.Options{
		ConnectTimeout: s.opts.ConnectTimeout,
		RequestTimeout: s.opts.RequestTimeout,
		TLS:            clientConfig,
		UserAgent:      "nsqadmin/" + Version,
		LookupdToken:   s.opts.LookupdToken,
	})
	s.opened = time.Now()
	s.lists = newClientLists(s.client, s.opts.RequestTimeout)
	s.poller = clusterinfo.NewPoller(s.client, clusterinfo.PollerOptions{
		Lookupds: s.opts.LookupdHTTPAddresses,
		NSQDs:    s.opts.NSQDHTTPAddresses,
		Interval: s.opts.PollInterval,
	}, s.log.Named("poller"))
	s.serve(handler)
	return nil
}

// serve starts the goroutines.
func (s *Server) serve(handler http.Handler) {
	s.http = httpapi.NewServer(handler, s.log, httpapi.ServerOptions{})
	ln, scheme := httpapi.Listener(s.listener, maxConns), "HTTP"
	if s.tls != nil {
		ln, scheme = tls.NewListener(ln, s.tls.config()), "HTTPS"
	}
	s.log.Info(scheme + ": listening on " + s.listener.Addr().String())
	s.wg.Go(func() { s.poller.Run(s.stopping) })
	s.wg.Go(s.record)
	s.wg.Go(s.followJournal)
	s.wg.Go(s.followNotices)
	s.wg.Go(s.writeJournal)
	s.wg.Go(func() { s.notifier.run(s.stopping) })
	s.wg.Go(s.warnOfNames)
	s.wg.Go(func() {
		if err := s.http.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			s.fail(fmt.Errorf("serve HTTP: %w", err))
		}
	})
}

// warnOfNames logs the configured addresses that cannot be resolved. Upstream nsqadmin exits at
// the first one instead.
func (s *Server) warnOfNames() {
	ctx, cancel := context.WithTimeout(s.stopping, resolveTimeout)
	defer cancel()
	for _, address := range slices.Concat(s.opts.LookupdHTTPAddresses, s.opts.NSQDHTTPAddresses) {
		host := address
		if u, err := url.Parse(address); err == nil && u.Host != "" {
			host = u.Hostname()
		} else if h, _, err := net.SplitHostPort(address); err == nil {
			host = h
		}
		if _, err := net.DefaultResolver.LookupHost(ctx, host); err != nil && s.stopping.Err() == nil {
			s.log.Warn("failed to resolve an address", "address", address, "err", err)
		}
	}
}

// Failed returns a channel that receives the error if the server fails while running.
func (s *Server) Failed() <-chan error { return s.failed }

func (s *Server) fail(err error) {
	select {
	case s.failed <- err:
	default:
	}
}

// HTTPAddr returns the listening address. It is valid after Open.
func (s *Server) HTTPAddr() net.Addr { return s.listener.Addr() }

// warnOfCertificates logs a warning if peers will reject one of the certificates in use.
func (s *Server) warnOfCertificates() {
	for _, c := range []*certificate{s.tls, s.shown} {
		if c != nil {
			typed.WarnOfUnfit(s.log.Warn, c.cert, *c.current.Load(), c == s.tls)
		}
	}
}

// Reload reloads the certificates, the CA file and the users file. Any that cannot be read
// keeps its previous value.
func (s *Server) Reload() error {
	var err error
	for _, c := range []*certificate{s.tls, s.shown} {
		if c != nil {
			err = errors.Join(err, c.reload())
		}
	}
	s.warnOfCertificates()
	config, unread := clientTLS(s.opts, s.shown, s.log)
	if unread == nil {
		s.client.SetTLS(config)
	}
	return errors.Join(err, unread, s.auth.reload())
}

// Close stops everything that Open started, within a few seconds. It may be called more than
// once.
func (s *Server) Close() error {
	s.close.Do(func() {
		s.log.Info("HTTP: closing")
		s.stop()
		if s.http == nil {
			return
		}
		drain, cancel := context.WithTimeout(context.Background(), httpDrain)
		defer cancel()
		if s.http.Shutdown(drain) != nil {
			s.err = s.http.Close()
		}
		s.lists.close()
		s.wg.Wait()
		s.writeRest()
	})
	return s.err
}
