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
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/filewatch"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/version"
	"nsqraft/nsqadmin/internal/adminenv"
	"nsqraft/nsqadmin/internal/api"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/web"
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
	env      adminenv.Env

	// Set by Open.
	listener   net.Listener
	serverCert *certificate // nil: plain HTTP
	clientCert *certificate // client certificate for daemons; nil: none
	daemonCAs  *tlsconfig.Reloader
	auth       *auth.Authenticator
	hosts      *access.Hosts      // see newHosts
	listed     *access.Hosts      // exactly those of --allow-config-from-cidr
	files      *filewatch.Watcher // of the certificates and the users file
	client     *clusterinfo.Client
	metrics    *metricSet
	backend    *backend.Backend
	api        *api.API
	http       *http.Server

	reloads reload.Status
	failed  chan error // buffered; the first fatal error
	wg      sync.WaitGroup
	close   sync.Once
	err     error // of Close
}

// New returns a Server for opts, which must have passed Validate. It does no I/O.
func New(opts *Options, log hclog.Logger) *Server { return NewInEnv(opts, log, adminenv.Env{}) }

// NewInEnv is New for tests.
func NewInEnv(opts *Options, log hclog.Logger, env adminenv.Env) *Server {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	s := &Server{
		opts:   opts,
		log:    log,
		env:    env,
		base:   strings.TrimSuffix(opts.BasePath, "/"),
		failed: make(chan error, 1),
	}
	s.stopping, s.stop = context.WithCancel(context.Background())
	return s
}

// Open reads the configured files, binds the port, and starts serving and polling. It does not
// wait for any daemon. On error, nothing is left open.
func (s *Server) Open() (err error) {
	s.files = filewatch.New(&s.reloads,
		s.opts.AuthFile, s.opts.TLSCert, s.opts.TLSKey, s.opts.ClientTLSCert, s.opts.ClientTLSKey, s.opts.ClientTLSRootCAFile)

	if o := s.opts; o.ClientTLSCert != "" {
		if s.clientCert, err = loadCertificate("http-client-", o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSRootCAFile); err != nil {
			// The text is upstream's.
			return fmt.Errorf("failed to LoadX509KeyPair %s, %s - %w", o.ClientTLSCert, o.ClientTLSKey, errors.Unwrap(err))
		}
	}

	if s.daemonCAs, err = loadDaemonCAs(s.opts.ClientTLSRootCAFile); err != nil {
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

	if s.hosts, err = newHosts(s.opts); err != nil {
		return err
	}
	if s.listed, err = access.ParseHosts(s.opts.AllowConfigFromCIDR); err != nil {
		return err
	}
	s.listed.Daemon = s.hosts.Daemon

	if s.opts.TLSCert != "" {
		if s.serverCert, err = loadCertificate("", s.opts.TLSCert, s.opts.TLSKey, "", advertisedHost(s.opts.HTTPAddress)); err != nil {
			return err
		}
	}
	s.warnInvalidCertificates()

	s.client = clusterinfo.NewClient(clusterinfo.Options{
		ConnectTimeout: s.opts.ConnectTimeout,
		RequestTimeout: s.opts.RequestTimeout,
		TLS:            s.clientTLS(),
		UserAgent:      "nsqadmin/" + Version,
		LookupdToken:   s.opts.LookupdToken,
		NSQDToken:      s.opts.NSQDToken,
		UseOrigins:     true,
		Dial:           s.env.Dial,
	})
	s.newComponents()

	handler, err := s.newRouter().handler()
	if err != nil {
		return err
	}

	if s.listener, err = s.listen(); err != nil {
		return fmt.Errorf("listen (%s) failed - %w; check --http-address", s.opts.HTTPAddress, err)
	}
	s.serve(handler)
	return nil
}

// listen opens the HTTP port.
func (s *Server) listen() (net.Listener, error) {
	if listen := s.env.Listen; listen != nil {
		return listen(s.opts.HTTPAddress)
	}
	return net.Listen("tcp", s.opts.HTTPAddress)
}

// newComponents creates the components that hold state. It starts no goroutine.
func (s *Server) newComponents() {
	o := s.opts
	s.metrics = newMetricSet()

	s.backend = backend.New(s.stopping, backend.Config{
		Client:               s.client,
		Lookupds:             o.LookupdHTTPAddresses,
		NSQDs:                o.NSQDHTTPAddresses,
		PollInterval:         o.PollInterval,
		ConnectTimeout:       o.ConnectTimeout,
		RequestTimeout:       o.RequestTimeout,
		MinTimeout:           s.env.MinTimeout,
		Dial:                 s.env.Dial,
		NotificationEndpoint: o.NotificationHTTPEndpoint,
		DisableMessageView:   o.DisableMessageView,
		Log:                  s.log,
		Address:              o.HTTPAddress,
		Reloads:              &s.reloads,
		CountAction:          s.metrics.countAction,
		CountNotification:    s.metrics.countNotification,
	})

	s.api = api.New(s.stopping, s.backend, api.Config{
		BasePath: s.base,
		Graphite: api.GraphiteConfig{
			URL: o.GraphiteURL, Proxy: o.ProxyGraphite, StatsdInterval: o.StatsdInterval,
			ConnectTimeout: o.ConnectTimeout, RequestTimeout: o.RequestTimeout, UserHeader: o.ACLHTTPHeader,
		},
		WriteError: errorWriter{s.base}.write,
		Log:        s.log,
	})

	s.metrics.certificates(s.serverCert, s.clientCert)
	s.metrics.registry.MustRegister(viewCollector{s.backend, s.api, &s.reloads})
}

// newRouter creates the HTTP handlers on top of the components.
func (s *Server) newRouter() *router {
	routes := httpapi.NewRouter(s.log)
	(&probes{base: s.base, backend: s.backend, metrics: s.metrics}).routes(routes)
	s.api.Routes(routes)
	(&configAPI{base: s.base, opts: s.opts, listed: s.listed, backend: s.backend, log: s.log}).routes(routes)
	return &router{
		base: s.base, trustedOrigins: s.opts.TrustedOrigins, auth: s.auth, errors: errorWriter{s.base}, log: s.log,
		address: s.opts.HTTPAddress, reloads: &s.reloads, hosts: s.hosts,
		api:   routes,
		pages: web.New(s.backend, newPageConfig(s.opts)),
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
	s.http.Handler = probesAtRoot(s.http.Handler, s.base)
	s.log.Info(scheme + ": listening on " + s.listener.Addr().String())
	s.backend.Start()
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

// Reload reloads the certificates, the CA file and the users file. A file that cannot be read, or that
// would open a secured port, keeps its previous content, and is a problem until a reload succeeds.
func (s *Server) Reload() error { return s.reloads.Reload(s.reloadFiles) }

// ConfigReloaded records why the configuration file is not fully in effect, or nil if it is. The
// server reports that like a failed Reload. Programs that reload the file call it; calls must not overlap.
func (s *Server) ConfigReloaded(file string, err error) { s.reloads.ConfigReloaded(file, err) }

func (s *Server) reloadFiles() error {
	var err error
	for _, c := range []*certificate{s.serverCert, s.clientCert} {
		if c != nil {
			err = errors.Join(err, c.Reload())
		}
	}
	if err == nil {
		s.warnInvalidCertificates()
	}
	unread := s.daemonCAs.Reload()
	if unread == nil {
		s.client.SetTLS(s.clientTLS())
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
		s.wg.Wait()
		s.backend.Close()
		s.err = errors.Join(s.err, s.hosts.Close(), s.listed.Close())
	})
	return s.err
}
