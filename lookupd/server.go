package lookupd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/daemon"
	"nsqraft/internal/server/dial"
	"nsqraft/internal/server/filewatch"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/lookupdenv"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/api"
	"nsqraft/lookupd/internal/maintenance"
	"nsqraft/lookupd/internal/metrics"
	"nsqraft/lookupd/internal/overlay"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/security"
	"nsqraft/lookupd/internal/session"
)

// Version is the version reported by /info and IDENTIFY.
const Version = version.Version

const (
	// leaveTimeout limits how long a graceful shutdown waits for the cluster. After it the member
	// exits anyway, and the others must wait for its lease to expire.
	leaveTimeout = 2 * time.Second
	// httpDrain limits how long a shutdown waits for HTTP requests in flight.
	httpDrain = 2 * time.Second
	// standaloneReadyWait limits how long Open waits for a standalone member to elect itself.
	standaloneReadyWait = 5 * time.Second
	// maxHTTPConns limits the concurrent HTTP connections, including blocking queries. Further
	// connections wait to be accepted.
	maxHTTPConns = 32768
	// admitPoll is the interval at which admit checks the write queue.
	admitPoll = 10 * time.Millisecond
)

// A Server is one nsqlookupd: a Raft member with TCP and HTTP listeners that serve its registry.
type Server struct {
	// Read-only after New.
	opts       *Options
	log        hclog.Logger
	listenTCP  func(address string) (net.Listener, error)
	minTimeout time.Duration // see lookupdenv.Env

	// Set by Open.
	metrics      *metrics.Metrics
	sessions     *session.Table
	nsqds        *session.Server
	requests     context.Context // of blocking queries and background work
	endRequests  context.CancelFunc
	tcpListener  net.Listener
	httpListener net.Listener
	operatorHTTP net.Listener           // nil if httpListener serves all endpoints
	tls          *tlsconfig.Reloader    // nil without TLS between members
	certificates *security.Certificates // nil without TLS for clients
	guard        *access.Guard          // nil without --auth-file
	hosts        *access.Hosts          // --allow-config-from-cidr and the cluster's own hosts
	trusted      *security.TrustedHosts // completes hosts
	rules        *security.Rules
	files        *filewatch.Watcher // of the certificates and --auth-file
	dialer       dial.Dialer        // for the other members
	env          replica.Environment
	member       *replica.Member
	tcp          *wire.Server
	http         *http.Server
	operators    *http.Server   // nil without operatorHTTP
	cleanups     []func() error // cleanup functions for a failed Open

	reloads  reload.Status
	sharedCA bool // the Raft port trusted a CA of the clients when both were last loaded; reloads orders its use

	failed chan error // buffered; receives the first fatal error
	wg     sync.WaitGroup
	close  sync.Once
	err    error // of Close
}

// New returns a Server for opts, which must have passed Validate. It does no
// I/O.
func New(opts *Options, log hclog.Logger) *Server { return NewInEnv(opts, log, lookupdenv.Env{}) }

// NewInEnv is New for the tests of this module. It is not part of the public API.
func NewInEnv(opts *Options, log hclog.Logger, env lookupdenv.Env) *Server {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	s := &Server{opts: opts, log: log, listenTCP: env.Listen, minTimeout: env.MinTimeout, failed: make(chan error, 1)}
	if s.listenTCP == nil {
		s.listenTCP = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	s.dialer.Replacement = env.Dial
	if env.InMemory {
		s.env.Store = replica.MemoryStorage(opts.NodeID)
	}
	return s
}

// Open binds the ports, restores the state in --data-path and starts serving. It does not wait
// for the cluster. After an error, nothing is left open.
func (s *Server) Open() error {
	s.metrics = metrics.New()
	s.sessions = new(session.Table)
	s.requests, s.endRequests = context.WithCancel(context.Background())
	for _, open := range []func() error{
		s.loadSecurity,
		s.listen,
		s.prepareMember,
		s.openStorage,
		s.openPort,
		s.openReplica,
		s.serveSessions,
		s.serveHTTP,
		s.watchSecurity,
	} {
		if err := open(); err != nil {
			for _, undo := range slices.Backward(s.cleanups) {
				undo() // the first error is reported
			}
			return err
		}
	}
	return nil
}

// listen binds the ports for nsqds and HTTP clients. Early connections wait in the listen
// backlog.
func (s *Server) listen() (err error) {
	if s.tcpListener, err = s.listenTCP(s.opts.TCPAddress); err != nil {
		return fmt.Errorf("listen for nsqds: %w; check --tcp-address", err)
	}
	s.cleanups = append(s.cleanups, s.tcpListener.Close)
	if s.httpListener, err = s.listenTCP(s.opts.HTTPAddress); err != nil {
		return fmt.Errorf("listen for HTTP: %w; check --http-address", err)
	}
	s.cleanups = append(s.cleanups, s.httpListener.Close)
	if s.opts.OperatorHTTPAddress == "" {
		return nil
	}
	if s.operatorHTTP, err = s.listenTCP(s.opts.OperatorHTTPAddress); err != nil {
		return fmt.Errorf("listen for operators: %w; check --operator-http-address", err)
	}
	s.cleanups = append(s.cleanups, s.operatorHTTP.Close)
	return nil
}

// secured adds TLS to ln if --tls-cert is set. HTTP listeners pass false for required, so that
// RequireTLS can tell plaintext clients to retry with TLS.
func (s *Server) secured(ln net.Listener, required bool, refused func(net.Addr, error)) net.Listener {
	if s.certificates == nil {
		return ln
	}
	return s.certificates.Listener(ln, required, refused)
}

// openStorage opens the data directory. A standalone member uses memory instead.
func (s *Server) openStorage() (err error) {
	if s.env.Store != nil { // see lookupdenv.Env
		return nil
	}
	if !s.opts.member().Clustered() {
		s.env.Store = replica.MemoryStorage(s.opts.NodeID)
		return nil
	}
	if s.env.Store, err = replica.OpenStorage(s.opts.member(), s.env, s.log); err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, s.env.Store.Close)
	return nil
}

// openPort binds the Raft port. A standalone member has none.
func (s *Server) openPort() (err error) {
	if !s.opts.member().Clustered() {
		return nil
	}
	if s.env.Listener, err = s.listenTCP(s.opts.RaftAddress); err != nil {
		return fmt.Errorf("listen for other members: %w; check --raft-address", err)
	}
	s.cleanups = append(s.cleanups, s.env.Listener.Close)
	return nil
}

// prepareMember sets the dependencies that both the storage and the Raft member need.
func (s *Server) prepareMember() error {
	s.env.Fatal = s.fail
	s.env.Metrics = s.metrics.Raft()
	s.cleanups = append(s.cleanups, s.dialer.Close)
	s.env.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return s.dialer.DialContext(ctx, "tcp", addr)
	}
	s.env.CheckHost = s.checkRaftHost
	if s.tls != nil {
		s.env.TLS = s.raftTLS
		s.env.AllowPlaintext = s.opts.RaftAllowPlaintext
	}
	return nil
}

// openReplica starts the Raft member, which has a copy of the registry.
func (s *Server) openReplica() (err error) {
	s.env.CloseTimeout = s.minTimeout
	s.env.HTTP = s.operatorAddress()
	s.env.TCP = net.JoinHostPort(s.opts.BroadcastAddress, strconv.Itoa(portOf(s.TCPAddr())))
	if s.opts.TLSRequired { // so that no client first sends its token in plaintext
		s.env.HTTP = "https://" + s.env.HTTP
	}
	s.env.Expiry = s.expiry
	s.env.UnappliedFiles = s.reloads.Unapplied

	if s.member, err = replica.Open(s.opts.member(), s.env, s.sessions, s.log); err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, s.member.Close)
	s.trusted.SetRegistry(s.member)
	if !s.opts.member().Clustered() {
		// Upstream nsqlookupd serves as soon as it listens. Until this member is ready,
		// connections wait in the listen backlog.
		s.member.AwaitReady(max(standaloneReadyWait, s.minTimeout))
	}

	s.metrics.Watch(s.member, s.sessions.Len, s.member.Stats)
	s.metrics.WatchStorage(s.member)
	s.metrics.WatchReloads(&s.reloads)
	if s.certificates != nil {
		s.metrics.WatchClients(s.certificates.Clients)
	}
	if s.expiry() > 0 {
		s.metrics.WatchCertificates(s.expiry)
	}
	return nil
}

// operatorAddress returns the advertised address of this member's admin endpoints.
func (s *Server) operatorAddress() string {
	if s.operatorHTTP == nil {
		return net.JoinHostPort(s.opts.BroadcastAddress, strconv.Itoa(portOf(s.HTTPAddr())))
	}
	return net.JoinHostPort(s.operatorHost(), strconv.Itoa(portOf(s.operatorHTTP.Addr())))
}

// operatorHost returns the host of operatorAddress.
func (s *Server) operatorHost() string {
	host, _, _ := net.SplitHostPort(s.opts.OperatorHTTPAddress) // Listen reports an invalid address
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		return s.opts.BroadcastAddress
	}
	return host
}

// serveSessions starts serving nsqd connections.
func (s *Server) serveSessions() error {
	identifyResponse, err := session.EncodeIdentifyResponse(s.opts.BroadcastAddress, portOf(s.TCPAddr()), portOf(s.HTTPAddr()))
	if err != nil {
		return fmt.Errorf("build the IDENTIFY response: %w", err)
	}
	s.nsqds = session.NewServer(session.Config{
		Registry: s.member, Membership: s.member.Membership, Table: s.sessions, Rules: s.rules, Metrics: s.metrics, Log: s.log,
		IdentifyResponse: identifyResponse, InactiveTimeout: s.opts.InactiveProducerTimeout, Grace: s.opts.SessionGrace,
	})
	if !s.opts.CommittedReadsOnly {
		o := s.nsqds.EnableOverlay(s.member, overlay.DefaultLimit)
		s.metrics.WatchOverlay(o.Len)
		s.wg.Go(func() { o.Run(s.requests) })
	}
	s.tcp = wire.NewServer(wire.ServerOptions{
		Handler:  security.ForNSQDs(s.nsqds.Handle),
		Logger:   s.log,
		MaxConns: s.opts.MaxConnections,
		Admit:    s.admit,
	})
	s.metrics.WatchConnections(s.tcp.Full)
	s.log.Info("TCP: listening on " + s.TCPAddr().String())
	s.wg.Go(func() { s.nsqds.Run(s.requests, maintenance.NewWorker(s.member, s.log).Step) })
	s.wg.Go(func() {
		if err := s.tcp.Serve(s.secured(s.tcpListener, s.opts.TLSRequired, nil)); err != nil {
			s.fail(fmt.Errorf("serve nsqds: %w", err))
		}
	})
	return nil
}

// serveHTTP starts serving HTTP clients.
func (s *Server) serveHTTP() error {
	server := api.NewServer(s.requests, api.Config{
		Registry: s.member, Member: s.member, Sessions: s.sessions, Waiting: s.member.Waiting(), Rules: s.rules, Metrics: s.metrics, Log: s.log,
		TombstoneLifetime: s.opts.TombstoneLifetime, MutationTimeout: s.minTimeout,
		ConnectionsFull: s.tcp.Full, CompleteStatus: s.completeStatus, AccessReport: s.accessReport,
	})
	s.wg.Go(server.AwaitSubscribers)
	var handler http.Handler = server.Router()
	if s.opts.TLSRequired {
		handler = s.rules.RequireTLS(handler, portOf(s.HTTPAddr()))
	}
	if s.operatorHTTP != nil {
		s.operators = s.serveAt(s.operatorHTTP, handler)
		handler = s.rules.RejectAdminRoutes(handler, s.operatorAddress())
	}
	s.http = s.serveAt(s.httpListener, handler)
	return nil
}

// completeStatus fills in the fields of the cluster status that the Raft member does not know.
func (s *Server) completeStatus(st *cluster.Status) {
	s.nsqds.FillStatus(st)
	st.Open = s.guard == nil && s.operatorHTTP == nil
	st.RefusedNSQDs = s.rules.Hosts().Refused()
	st.MembersOpen = s.raftOpen()
	st.ServesUncommitted = !s.opts.CommittedReadsOnly
	if s.certificates != nil {
		st.ClientAccess = s.certificates.Clients.Report()
	}
}

func (s *Server) serveAt(ln net.Listener, handler http.Handler) *http.Server {
	server := httpapi.NewServer(handler, s.log, httpapi.ServerOptions{})
	server.ConnContext = security.WithConn
	s.log.Info("HTTP: listening on " + ln.Addr().String())
	s.wg.Go(func() {
		listener := s.secured(httpapi.Listener(ln, maxHTTPConns), false, s.logTLSRejection)
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			s.fail(fmt.Errorf("serve HTTP: %w", err))
		}
	})
	return server
}

// admit delays accepting nsqd connections while the write queue is more than half full, because
// their commands would time out.
func (s *Server) admit(ctx context.Context) error {
	for s.member.Crowded() {
		select {
		case <-time.After(admitPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Failed returns a channel that receives a fatal error. The server can then no longer meet its
// guarantees, and the process should exit.
func (s *Server) Failed() <-chan error { return s.failed }

func (s *Server) fail(err error) {
	if errors.Is(err, replica.ErrRestart) {
		err = daemon.ErrRestart
	} else {
		s.log.Error("fatal error; this member is shutting down", "err", err)
	}
	select {
	case s.failed <- err:
	default:
	}
}

// TCPAddr and HTTPAddr return the listen addresses. They are valid after Open.
func (s *Server) TCPAddr() net.Addr  { return s.tcpListener.Addr() }
func (s *Server) HTTPAddr() net.Addr { return s.httpListener.Addr() }

// logTLSRejection logs a TLS connection that was rejected or closed.
func (s *Server) logTLSRejection(remote net.Addr, err error) {
	s.log.Warn("TLS connection refused", "remote", remote, "reason", err)
}

// Close shuts down gracefully within a few seconds. It transfers leadership and commits pending
// mutations. The nsqds registered here stay listed until they reconnect or the grace period
// expires. Close may be called more than once.
func (s *Server) Close() error {
	s.close.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
		defer cancel()
		s.member.HandOver(ctx)
		s.tcp.StopAccepting() // fails only if the listener is closed
		s.sessions.Leave()
		s.member.Leave(ctx)
		s.log.Info("TCP: closing")
		errTCP := s.tcp.Close()
		s.log.Info("HTTP: closing")
		s.endRequests()
		drain, stop := context.WithTimeout(context.Background(), httpDrain)
		defer stop()
		for _, server := range []*http.Server{s.http, s.operators} {
			if server != nil && server.Shutdown(drain) != nil {
				server.Close()
			}
		}
		s.wg.Wait()
		s.err = errors.Join(errTCP, s.member.Close(), s.dialer.Close(), s.hosts.Close())
	})
	return s.err
}

func portOf(addr net.Addr) int {
	if tcp, ok := addr.(*net.TCPAddr); ok {
		return tcp.Port
	}
	return 0
}
