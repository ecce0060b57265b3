package nsqd

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/server/clientwatch"
	netdial "nsqraft/internal/server/dial"
	"nsqraft/internal/server/nsqdenv"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/httpapi"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/metrics"
	"nsqraft/nsqd/internal/queue"
	"nsqraft/nsqd/internal/tcp"
)

const (
	// finishTimeout bounds a shutdown's wait for consumers. It covers a handler of 1 s and a round trip.
	finishTimeout = 1200 * time.Millisecond
	// finishInterval is the interval at which that wait looks for messages in flight.
	finishInterval = 5 * time.Millisecond
	// publishGrace is how long publishes are accepted after that wait. A handler that does not wait for the
	// response to its publish sends FIN on another connection, and the FIN can arrive first.
	publishGrace = 100 * time.Millisecond
	// maxExitDelay covers the first retry of a publisher with the manual's settings; see ExitDelay.
	maxExitDelay = 500 * time.Millisecond
)

// A Server is one nsqd. It creates its components, connects them, and starts and stops them in order.
type Server struct {
	// Read-only after New.
	opts     *Options
	fs       *datadir.Meter
	fsyncs   metrics.Fsyncs
	log      hclog.Logger
	instance string // random: see wire.Identity
	domain   string // the failure domain
	hostname func() (string, error)
	failed   chan error
	stopping context.Context // cancelled by Close, after its wait for consumers
	stop     context.CancelFunc

	// The components, created by New.
	queues      *queue.Broker
	lookupd     *lookup.Client
	tcp         *tcp.Server
	http        *httpapi.Listeners
	clients     *clientwatch.Recorder
	statsd      metrics.Statsd
	replication *replicator
	dialer      netdial.Dialer
	dial        func(ctx context.Context, addr string) (net.Conn, error) // connects to other nsqds

	// Set by Open, read-only afterwards.
	lock     io.Closer // of the data path
	dataID   string    // empty if it cannot be stored
	security *security
	certs    *certificates
	auth     *auth.Client

	reloads    reload.Status
	ignored    []string       // see FlagsIgnored
	background sync.WaitGroup // of security.watch
	closed     iolock.Once
	closeErr   error
	exitAfter  time.Time // set by Close; see ExitDelay
}

// New returns a Server that holds no resources until Open. opts must have passed Validate.
func New(opts *Options, log hclog.Logger) *Server { return NewInEnv(opts, log, nsqdenv.Env{}) }

// NewInEnv is New for the tests of this module. It is not part of the public API.
func NewInEnv(opts *Options, log hclog.Logger, env nsqdenv.Env) *Server {
	return newServer(datadir.OS, opts, log, env)
}

// newServer is like NewInEnv, with the data directory on fsys.
func newServer(fsys datadir.FS, opts *Options, log hclog.Logger, env nsqdenv.Env) *Server {
	if log == nil {
		log = hclog.NewNullLogger()
	}

	fsyncs := metrics.NewFsyncs()
	s := &Server{
		opts:     opts,
		fs:       datadir.NewMeter(queue.LimitTmpfs(fsys, opts), fsyncs.Observe),
		fsyncs:   fsyncs,
		log:      log,
		instance: rand.Text(),
		failed:   make(chan error, 8),
		domain:   failureDomain(opts),
		hostname: os.Hostname,
	}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.replication = &replicator{opened: make(chan struct{}), stopping: s.stopping}

	s.queues = queue.New(queue.Config{
		Options: opts, FS: s.fs, Log: log, Stopping: s.stopping,
		OnDrain: s.replication.beginDrain, MayEndDrain: s.replication.placed,
		NewLookupClient: func(queues *queue.Broker) *lookup.Client {
			s.lookupd = s.newLookupClient(queues)
			return s.lookupd
		},
	})
	s.replication.queues = s.queues

	s.tcp = tcp.New(tcp.Config{Options: opts, Log: log, Queues: s.queues, Replication: s.replication, Stopping: s.stopping, Fail: s.fail})
	s.clients = clientwatch.New(func() *tlsconfig.Trust { return s.certs.Current().Trust }) // Open loads them
	s.http = httpapi.NewListeners(opts, log, s.clients, s.fail)
	s.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return s.dialer.DialContext(ctx, "tcp", addr)
	}

	s.dialer.Replacement = env.Dial
	if env.Listen != nil {
		s.tcp.Listen, s.http.Listen, s.http.ListenSecure = env.Listen, env.Listen, env.Listen
	}
	if env.Hostname != "" {
		s.hostname = func() (string, error) { return env.Hostname, nil }
	}
	return s
}

// newHTTPAPI returns the HTTP API of the server's components.
func (s *Server) newHTTPAPI() *httpapi.API {
	return httpapi.New(httpapi.Config{
		Options: s.opts, Log: s.log, Queues: s.queues, Stats: s.Stats, Lookupd: s.lookupd, TCP: s.tcp, Listeners: s.http,
		Replication: s.replication, Guard: s.security.guard, Hosts: s.security.hosts, Clients: s.clients, Stopping: s.stopping,
		TLS: func() *tlsconfig.Configs { return s.certs.Current() }, // Open loads them
		Metrics: metrics.NewRegistry(metrics.Sources{
			Queues: s.queues, Stats: s.Stats, Listed: s.lookupd.Listed, Address: s.lookupd.Address, ConnectionsFull: s.tcp.Full,
			Certificates: func() []tls.Certificate { return s.certs.Current().Certificates }, Fsyncs: s.fsyncs, Clients: s.clients,
		}),
	})
}

// Open loads the data directory, opens the listeners and starts serving. After an error, nothing is
// left running.
func (s *Server) Open() (err error) {
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	if err := s.openDataPath(); err != nil {
		return err
	}
	if err := s.tcp.Open(); err != nil {
		return err
	}
	if err := s.http.Open(s.newHTTPAPI().Routes(), s.certs.server()); err != nil {
		return err
	}
	s.statsd.Open(s.opts, s.log, s.Stats, s.HTTPAddr())
	s.lookupd.Open()
	s.replication.Run()
	return nil
}

// openDataPath locks and loads the data directory, and starts the goroutines that maintain it.
func (s *Server) openDataPath() (err error) {
	if s.opts.DataPath == "" {
		if s.opts.DataPath, err = os.Getwd(); err != nil {
			return err
		}
	}
	if s.lock, err = s.fs.Lock(s.opts.DataPath); err != nil {
		return err
	}
	checkDataPath, err := s.fs.Watch(s.opts.DataPath)
	if err != nil {
		return err
	}

	redialAuth := func(func(tls.ConnectionState) error) { s.auth.HTTP.CloseIdleConnections() } // the next handshake checks the server
	s.security, err = loadSecurity(s.opts, s.log, &s.reloads, s.lookupd, s.tcp.CloseRejected, s.http.CloseRejected, redialAuth)
	if err != nil {
		return err
	}
	s.certs = s.security.certs
	s.security.disconnectDenied = s.tcp.DisconnectDenied
	s.auth = newAuthClient(s.opts, s.certs)
	s.background.Go(func() { s.security.watch(s.stopping) })
	s.tcp.Secure(tcp.Security{TLS: s.certs.server(), Verify: s.certs.verify, Guard: s.security.guard, Auth: s.auth, Clients: s.clients})

	if err := s.queues.Prepare(); err != nil {
		return err
	}
	if err := s.openReplication(); err != nil {
		return err
	}
	if err := s.queues.Load(); err != nil {
		return err
	}
	s.replication.queuesLoaded()
	s.queues.Start(checkDataPath)
	return nil
}

// fail reports a fatal error through Failed.
func (s *Server) fail(err error) {
	select {
	case s.failed <- err:
	default: // the earlier errors are sufficient
	}
}

// Failed returns a channel of fatal errors, such as the failure of a listener. The process must
// exit after receiving one.
func (s *Server) Failed() <-chan error { return s.failed }

// Close stops everything that Open started, in reverse order. All remaining messages are on disk
// when it returns. It may be called more than once, and always returns the result of the first
// call. With message replication, consumers have up to 1.2 s to finish the messages in flight.
func (s *Server) Close() error {
	s.closed.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

// ExitDelay returns how long the process should keep its host up after Close, which must have returned. A host that
// is up refuses a connection at once, so a proxy sends the reconnecting publishers elsewhere without a timeout.
//
// The delay makes up for the time for which Close has kept the publishers connected, and is at most 0.5 s.
func (s *Server) ExitDelay() time.Duration { return max(0, time.Until(s.exitAfter)) }

func (s *Server) close() error {
	var errs []error
	release := s.queues.HoldReplicaErrors() // a primary that has announced its exit cannot have a new replica recorded
	s.replication.announceExit()
	began := time.Now()
	awaited := s.opts.Copies > 1 && !s.replication.diskFailed && s.awaitConsumers()
	release()
	if awaited {
		time.Sleep(publishGrace)
		s.exitAfter = time.Now().Add(min(time.Since(began), maxExitDelay))
	}
	s.stop()
	s.statsd.Close()

	// Unregister first, so that no new clients are directed here.
	s.lookupd.Close()
	errs = append(errs, s.tcp.Close())
	s.http.Close()

	handedOver, err := s.replication.stop()
	errs = append(errs, err)
	defer s.queues.SpendReserve()()
	if s.lock != nil {
		if handedOver || s.replication.empty() {
			s.lookupd.Farewell()
		}
		errs = append(errs, s.queues.CloseTopics())
	}
	errs = append(errs, s.replication.close())

	s.log.Info("NSQ: stopping subsystems")
	s.auth.Close()
	s.background.Wait()
	s.lookupd.Release()
	s.queues.Release()
	s.dialer.Close()
	if s.security != nil { // Open may have failed
		s.security.hosts.Close()
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}

	s.log.Info("NSQ: bye")
	return errors.Join(errs...)
}

// awaitConsumers ends the deliveries, and waits up to finishTimeout for the messages in flight, which
// the next start would repeat. If there were any, it then disconnects their consumers. It reports whether it has waited.
//
// A handler may publish a result before it responds. If the shutdown failed that publish, a FIN would lose the
// result and a REQ would delay it. The server therefore serves publishers until no consumer can respond. It also
// stays ready, because a proxy closes the connections to an nsqd that is not. While it refuses publishes, it
// does not wait: a repeated message is better than a lost result.
func (s *Server) awaitConsumers() bool {
	s.queues.EndDeliveries()
	if !s.queues.AwaitsConsumers() {
		return false
	}
	defer s.tcp.DisconnectDurableConsumers()
	if s.refusesPublishes() {
		return false
	}

	s.log.Info("waiting for consumers to finish the messages in flight", "timeout", finishTimeout)
	deadline := time.Now().Add(finishTimeout)
	for s.queues.AwaitsConsumers() && time.Now().Before(deadline) {
		if s.refusesPublishes() {
			s.log.Info("publishes are refused, so the messages in flight will be delivered again")
			break
		}
		time.Sleep(finishInterval)
	}
	return true
}

// refusesPublishes reports whether this nsqd lacks a replica that its publishes require, or whether its drain is
// still refusing publishers. A drain that they have left puts no result at risk.
func (s *Server) refusesPublishes() bool {
	own := s.replication.Status()
	return (own != nil && own.Refusing) || (s.queues.Draining() && s.queues.RefusedWithin(progress.Closing, finishTimeout))
}

// Reload reads the certificates and --auth-file again, and disconnects the clients whose
// certificates are now revoked. A file that cannot be read, or that would open a secured port, keeps
// its previous content, and Stats lists it until a reload succeeds.
func (s *Server) Reload() error { return s.security.reload() }

// ConfigReloaded records why the configuration file is not fully in effect, or nil if it is. The
// server reports that like a failed Reload. Programs that reload the file call it; calls must not overlap.
func (s *Server) ConfigReloaded(file string, err error) { s.reloads.ConfigReloaded(file, err) }

// FlagsIgnored records the names of the flags that were given but had no effect, which Stats
// reports. It must be called before Open.
func (s *Server) FlagsIgnored(names []string) { s.ignored = names }

// Health returns nil if the server is healthy, and otherwise an error that describes a failed disk
// queue, a hung disk on which publishes depend, or a lost data directory. The error persists until
// the disk accepts writes again or the directory returns.
func (s *Server) Health() error { return s.queues.Health() }

// StartTime returns when New was called.
func (s *Server) StartTime() time.Time { return s.queues.StartTime() }

// TCPAddr returns the address of the TCP listener.
func (s *Server) TCPAddr() net.Addr { return s.tcp.Addr() }

// HTTPAddr and HTTPSAddr return the address of the listener, or nil if it is disabled.
func (s *Server) HTTPAddr() net.Addr  { return s.http.HTTPAddr() }
func (s *Server) HTTPSAddr() net.Addr { return s.http.HTTPSAddr() }

// FindTopic returns the named topic, or nil if it does not exist.
func (s *Server) FindTopic(name string) *Topic { return (*Topic)(s.queues.FindTopic(name)) }

// Topic returns the named topic, and creates it if necessary. name must be valid. A new topic
// starts with the channels that the nsqlookupds list for it, and holds its messages until they
// respond or time out.
func (s *Server) Topic(name string) (*Topic, error) {
	t, err := s.queues.Topic(name)
	return (*Topic)(t), err
}

// DeleteTopic deletes the topic, its channels and all their messages, and disconnects their
// consumers. The deletion is saved in nsqd.dat before DeleteTopic returns; a failed write is
// retried in the background. It returns ErrTopicNotFound if the topic does not exist.
func (s *Server) DeleteTopic(name string) error { return s.queues.DeleteTopic(name) }

// Stats returns the statistics that f selects, with topics and channels sorted by name. It leaves
// Memory nil.
func (s *Server) Stats(f StatsFilter) Stats {
	copies, kept := s.replication.Status(), s.replication.Stored() // first, because a failover moves messages to the queues
	snapshot := s.queues.QueueStats(f)
	snapshot.Copies = copies
	snapshot.Kept = kept
	snapshot.UnappliedFiles = s.reloads.Unapplied()
	snapshot.IgnoredFlags = s.ignored
	snapshot.ClientAccess = s.clients.Report()
	if f.Clients {
		snapshot.Producers = s.tcp.Producers()
	}
	return snapshot
}

// Drain prepares a graceful shutdown. It unregisters all topics from the nsqlookupds, which then
// list this nsqd as draining, and rejects new messages, topics and subscriptions. Connected
// consumers continue until no message is in flight or queued for them.
//
// The first call returns when every message is on disk, so that killing the process loses nothing. If
// that write fails, it logs an error and the drain continues. Later calls return immediately. Drain does
// not wait for consumers: Drained is closed when they are done or Options.DrainTimeout expires.
// Close preserves the remaining messages, such as deferred ones and those in channels without
// consumers.
func (s *Server) Drain() { s.queues.Drain() }

// HandOver drains an nsqd that is being decommissioned, and passes the remaining messages to its
// replica. These include the copies that it stores for absent primaries, which it first takes over
// regardless of the failover delay.
func (s *Server) HandOver() { s.replication.HandOver() }

// Draining reports whether Drain was called.
func (s *Server) Draining() bool { return s.queues.Draining() }

// Drained returns a channel that is closed when a drain has completed or timed out.
func (s *Server) Drained() <-chan struct{} { return s.queues.Drained() }
