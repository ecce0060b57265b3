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

// Version is what the pages and --version show: the release of stock nsqadmin whose
// API this is; what is ours stands in the build part.
const Version = version.Version

const (
	// maxConns bounds the HTTP connections at one time, those of SSE included;
	// more wait in accept.
	maxConns = 4096
	// httpDrain bounds what requests in flight may take at a stop.
	httpDrain = 2 * time.Second
	// resolveTimeout bounds the look at whether configured names can be resolved.
	resolveTimeout = 5 * time.Second
)

// A Server is one nsqadmin.
type Server struct {
	// Read-only after New.
	opts *Options
	log  hclog.Logger
	base string // the base path without a slash at its end: links are base + "/topics"

	history    *history
	leadership *leadership
	activity   *activity
	notifier   *notifier
	metrics    *metricsPage
	streams    chan struct{} // a place for each who listens to events
	peeks      chan struct{} // a place for each who looks at messages
	settings   *setup
	verdicts   verdicts
	notices    atomic.Pointer[map[string]judge.Notice] // nil: never heard

	refusedOrigin sync.Once // the log line about an action from a page at another address

	// Set by Open.
	listener net.Listener
	tls      *certificate // nil: plain HTTP
	shown    *certificate // to daemons; nil: none
	auth     *authenticator
	client   *clusterinfo.Client
	poller   *clusterinfo.Poller
	opened   time.Time
	lists    *clientLists
	http     *http.Server
	stopping context.Context // ends what Open started, and SSE
	stop     context.CancelFunc

	lookupds atomic.Pointer[[]string] // may be set over HTTP
	anew     chan struct{}            // buffered; the journal of others is to be followed
	journal  atomic.Bool              // the nsqlookupds keep one
	heard    atomic.Bool              // the activity has what was in it, unless nobody could say
	soughtAt atomic.Int64             // when maySeek said yes, in Unix nanoseconds

	failed chan error // buffered; the first thing that ended the server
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

// Open reads the files of the options, takes the port and begins to serve and to
// ask. It waits for no daemon. On error nothing is left open.
func (s *Server) Open() (err error) {
	if o := s.opts; o.ClientTLSCert != "" {
		if s.shown, err = loadCertificate("http-client-", o.ClientTLSCert, o.ClientTLSKey); err != nil {
			return fmt.Errorf("failed to LoadX509KeyPair %s, %s - %w", o.ClientTLSCert, o.ClientTLSKey, errors.Unwrap(err)) // stock's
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

// warnOfNames logs which of the configured addresses cannot be resolved. Stock ends
// at the first such.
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

// Failed delivers the error that ended the server from within.
func (s *Server) Failed() <-chan error { return s.failed }

func (s *Server) fail(err error) {
	select {
	case s.failed <- err:
	default:
	}
}

// HTTPAddr returns what the server listens on, after Open.
func (s *Server) HTTPAddr() net.Addr { return s.listener.Addr() }

// warnOfCertificates has the log say if others will refuse one of the certificates in use.
func (s *Server) warnOfCertificates() {
	for _, c := range []*certificate{s.tls, s.shown} {
		if c != nil {
			typed.WarnOfUnfit(s.log.Warn, c.cert, *c.current.Load(), c == s.tls)
		}
	}
}

// Reload reads the certificates, the authorities and the users file anew. What cannot be read stays
// as it was.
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

// Close ends what Open started, within a few seconds. It may be called twice.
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
