package nsqadmin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/filewatch"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/version"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/series"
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

// A Server is one nsqadmin. It creates the components, connects them and stops them.
type Server struct {
	// Read-only after New.
	opts     *Options
	log      hclog.Logger
	base     string          // the base path without a trailing slash: links are base + "/topics"
	stopping context.Context // cancels the goroutines of Open, the peeks and the event streams
	stop     context.CancelFunc

	// Set by Open.
	listener   net.Listener
	serverCert *certificate // nil: plain HTTP
	clientCert *certificate // client certificate for daemons; nil: none
	auth       *auth.Authenticator
	files      *filewatch.Watcher // of the certificates and the users file
	client     *clusterinfo.Client
	metrics    *metricSet
	monitor    *monitor
	recorder   *recorder
	silences   *silences
	journal    *audit.JournalSync
	notifier   *notifier
	lists      *clientLists
	streams    *eventStreams
	http       *http.Server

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
		opts:   opts,
		log:    log,
		base:   strings.TrimSuffix(opts.BasePath, "/"),
		failed: make(chan error, 1),
	}
	s.stopping, s.stop = context.WithCancel(context.Background())
	return s
}

// Open reads the configured files, binds the port, and starts serving and polling. It does not
// wait for any daemon. On error, nothing is left open.
func (s *Server) Open() (err error) {
	s.files = filewatch.New(s.opts.AuthFile, s.opts.TLSCert, s.opts.TLSKey, s.opts.ClientTLSCert, s.opts.ClientTLSKey, s.opts.ClientTLSRootCAFile)
	if o := s.opts; o.ClientTLSCert != "" {
		if s.clientCert, err = loadCertificate("http-client-", o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSRootCAFile); err != nil {
			return fmt.Errorf("failed to LoadX509KeyPair %s, %s - %w", o.ClientTLSCert, o.ClientTLSKey, errors.Unwrap(err)) // upstream's text
		}
	}
	clientConfig, err := clientTLS(s.opts, s.clientCert, s.log)
	if err != nil {
		return err
	}
	s.auth, err = auth.NewAuthenticator(auth.Config{
		ACLHTTPHeader:     s.opts.ACLHTTPHeader,
		AdminUsers:        s.opts.AdminUsers,
		TrustedProxyCIDRs: s.opts.TrustedProxyCIDRs,
		AuthFile:          s.opts.AuthFile,
	}, s.log)
	if err != nil {
		return err
	}
	if s.opts.TLSCert != "" {
		if s.serverCert, err = loadCertificate("", s.opts.TLSCert, s.opts.TLSKey, ""); err != nil {
			return err
		}
	}
	s.warnInvalidCertificates()
	s.client = clusterinfo.NewClient(clusterinfo.Options{
		ConnectTimeout: s.opts.ConnectTimeout,
		RequestTimeout: s.opts.RequestTimeout,
		TLS:            clientConfig,
		UserAgent:      "nsqadmin/" + Version,
		LookupdToken:   s.opts.LookupdToken,
		NSQDToken:      s.opts.NSQDToken,
	})
	s.newComponents()
	handler, err := s.newRouter().handler()
	if err != nil {
		return err
	}
	if s.listener, err = net.Listen("tcp", s.opts.HTTPAddress); err != nil {
		return fmt.Errorf("listen (%s) failed - %w", s.opts.HTTPAddress, err)
	}
	s.serve(handler)
	return nil
}

// newComponents creates the components that hold state. It starts no goroutine.
func (s *Server) newComponents() {
	activity := audit.NewLog(time.Now())
	s.metrics = newMetricSet()
	s.monitor = newMonitor(s.client, s.opts, s.log)
	s.silences = &silences{client: s.client, lookupds: s.monitor.lookupds}
	s.recorder = &recorder{history: series.NewHistory(), activity: activity, silences: s.silences}
	s.journal = audit.NewJournalSync(activity, s.client, s.monitor.lookupds, s.log)
	s.notifier = newNotifier(s.opts, s.metrics.notifications, s.log)
	s.lists = newClientLists(s.client, s.monitor.view, s.opts.RequestTimeout)
	s.streams = &eventStreams{
		monitor: s.monitor, activity: activity, errors: errorWriter{s.base},
		slots: make(chan struct{}, maxStreams), stopping: s.stopping,
	}
	s.metrics.certificates(s.serverCert, s.clientCert)
	s.metrics.registry.MustRegister(viewCollector{s.monitor, s.recorder, s.streams})
}

// newRouter creates the HTTP handlers on top of the components.
func (s *Server) newRouter() *router {
	executor := &executor{
		client: s.client, requestTimeout: s.opts.RequestTimeout, monitor: s.monitor,
		history: s.recorder.history, silences: s.silences, activity: s.recorder.activity,
		notifier: s.notifier, metrics: s.metrics, log: s.log,
	}
	messages := &messageReader{
		client: s.client, monitor: s.monitor, disabled: s.opts.DisableMessageView,
		connectTimeout: s.opts.ConnectTimeout, peeks: make(chan struct{}, maxPeeks), stopping: s.stopping,
	}
	errs := errorWriter{s.base}

	routes := httpapi.NewRouter(s.log)
	(&probes{base: s.base, monitor: s.monitor, metrics: s.metrics}).routes(routes)
	api := &api{base: s.base, monitor: s.monitor, recorder: s.recorder, executor: executor, messages: messages, lists: s.lists, streams: s.streams}
	api.upstreamRoutes(routes)
	api.extensionRoutes(routes)
	(&graphite{base: s.base, opts: s.opts, errors: errs, log: s.log}).routes(routes)
	(&configAPI{base: s.base, opts: s.opts, monitor: s.monitor, lookupdsChanged: s.journal.Reconnect, log: s.log}).routes(routes)

	src := pageSource{s.monitor, s.recorder, executor, messages, s.lists, newPageConfig(s.opts)}
	return &router{
		base: s.base, trustedOrigins: s.opts.TrustedOrigins, auth: s.auth, errors: errs, log: s.log,
		address: s.opts.HTTPAddress,
		api:     routes,
		pages:   &pages{src: src, verdicts: &s.recorder.verdicts, base: s.base, now: time.Now},
	}
}

// serve starts the goroutines.
func (s *Server) serve(handler http.Handler) {
	s.http = httpapi.NewServer(handler, s.log, httpapi.ServerOptions{})
	ln, scheme := httpapi.Listener(s.listener, maxConns), "HTTP"
	if s.serverCert != nil {
		ln, scheme = httpapi.OptionalTLS(ln, s.serverCert.config()), "HTTPS"
		s.http.Handler = requireTLS(handler, s.base)
	}
	s.log.Info(scheme + ": listening on " + s.listener.Addr().String())
	s.wg.Go(func() { s.monitor.poller.Run(s.stopping) })
	s.wg.Go(func() { s.recorder.run(s.stopping, s.monitor, s.journal) })
	s.wg.Go(func() { s.journal.Follow(s.stopping) })
	s.wg.Go(func() { s.silences.run(s.stopping) })
	s.wg.Go(func() { s.journal.WritePending(s.stopping) })
	s.wg.Go(func() { s.notifier.run(s.stopping) })
	s.wg.Go(s.warnUnresolved)
	s.wg.Go(func() { s.files.Run(s.stopping, s.log, s.Reload) })
	s.wg.Go(func() {
		if err := s.http.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			s.fail(fmt.Errorf("serve HTTP: %w", err))
		}
	})
}

// warnUnresolved logs the configured addresses that cannot be resolved. Upstream nsqadmin exits at
// the first one instead.
func (s *Server) warnUnresolved() {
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

// warnInvalidCertificates logs a warning if peers will reject one of the certificates in use.
func (s *Server) warnInvalidCertificates() {
	for _, c := range []*certificate{s.serverCert, s.clientCert} {
		if c != nil {
			tlsconfig.WarnOfUnfit(s.log.Warn, c.CertFile(), *c.pair(), c == s.serverCert)
		}
	}
}

// Reload reloads the certificates, the CA file and the users file. Any that cannot be read
// keeps its previous value.
func (s *Server) Reload() error {
	var err error
	for _, c := range []*certificate{s.serverCert, s.clientCert} {
		if c != nil {
			err = errors.Join(err, c.Reload())
		}
	}
	if err == nil {
		s.warnInvalidCertificates()
	}
	config, unread := clientTLS(s.opts, s.clientCert, s.log)
	if unread == nil {
		s.client.SetTLS(config)
	}
	return errors.Join(err, unread, s.auth.Reload())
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
		s.journal.Flush()
	})
	return s.err
}
