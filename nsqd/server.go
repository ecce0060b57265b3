package nsqd

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	netdial "nsqraft/internal/dial"
	"nsqraft/internal/durable"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/lookup"
)

var (
	// ErrClosing is returned for new operations on a server, topic or channel that is being closed,
	// drained or deleted.
	ErrClosing = errors.New("exiting")

	// ErrTopicNotFound and ErrChannelNotFound are returned if no topic or channel has the given
	// name.
	ErrTopicNotFound   = errors.New("topic not found")
	ErrChannelNotFound = errors.New("channel not found")
)

// A Server is one nsqd. It creates its components, connects them, and starts and stops them in order.
type Server struct {
	// Read-only after New.
	opts     *Options
	log      hclog.Logger
	instance string // random: see wire.Identity
	domain   string // the failure domain
	failed   chan error
	stopping context.Context // cancelled when Close begins
	stop     context.CancelFunc

	// The components, created by New.
	health      health
	reserve     *reserve // may be nil; see newReserve
	queues      *queueEnv
	topics      *topicTable
	metadata    *metadataFile
	policies    *policyFile
	disk        *diskMonitor
	drain       *drainer
	stats       *statsSource
	lookupd     *lookup.Client
	tcp         *tcpServer
	http        *httpServers
	statsd      statsd
	replication *replicator
	dialer      netdial.Dialer
	dial        func(ctx context.Context, addr string) (net.Conn, error) // connects to other nsqds

	// Set by Open, read-only afterwards.
	lock     io.Closer // of the data path
	dataID   string    // empty if it cannot be stored
	security *security
	certs    *certificates
	auth     *auth.Client

	background sync.WaitGroup // the goroutines that no component waits for
	closed     sync.Once
	closeErr   error
}

// New returns a Server that holds no resources until Open. opts must have passed Validate.
func New(opts *Options, log hclog.Logger) *Server {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	s := &Server{
		opts:     opts,
		log:      log,
		instance: rand.Text(),
		failed:   make(chan error, 8),
		health:   health{log: log, wake: make(chan struct{}, 1)},
		reserve:  newReserve(opts),
		domain:   failureDomain(opts),
	}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.queues = &queueEnv{
		opts: opts, log: log, started: time.Now(), health: &s.health, reserve: s.reserve,
		zoneAware:  slices.Contains(opts.EnableExperiments, experimentTopology),
		ids:        idGenerator{node: uint64(opts.NodeID)},
		background: &s.background, stopping: s.stopping,
	}
	s.topics = newTopicTable(s.queues)
	s.policies = &policyFile{opts: opts, log: log, health: &s.health, apply: s.topics.applyPolicies, wake: make(chan struct{}, 1)}
	s.lookupd = s.newLookupClient()
	s.metadata = &metadataFile{
		opts: opts, log: log, health: &s.health, reserve: s.reserve, topics: s.topics.saved, notify: s.register,
		wake: make(chan struct{}, 1),
	}
	s.queues.lookupd, s.queues.metadata = s.lookupd, s.metadata
	s.disk = &diskMonitor{opts: opts, log: log, health: &s.health, reserve: s.reserve, metadata: s.metadata, reclaimSpace: s.topics.reclaimSpace, low: &s.queues.diskLow}
	s.health.survivesFullDisk = s.disk.survivesFullDisk
	s.replication = &replicator{
		opts: opts, log: log, queues: &replicationQueues{env: s.queues, topics: s.topics},
		opened: make(chan struct{}), stopping: s.stopping,
	}
	s.drain = &drainer{env: s.queues, topics: s.topics, began: s.replication.beginDrain, placed: s.replication.placed, done: make(chan struct{})}
	s.replication.drain = s.drain
	s.tcp = &tcpServer{opts: opts, log: log, topics: s.topics, drain: s.drain, replication: s.replication, stopping: s.stopping, fail: s.fail}
	s.http = &httpServers{opts: opts, log: log, fail: s.fail}
	s.stats = &statsSource{started: s.queues.started, health: &s.health, topics: s.topics, clients: &s.tcp.clients, replication: s.replication}
	s.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return s.dialer.DialContext(ctx, "tcp", addr)
	}
	return s
}

// newHTTPAPI returns the HTTP API of the server's components.
func (s *Server) newHTTPAPI() (*httpAPI, error) {
	admins, err := adminNetwork(s.opts)
	if err != nil {
		return nil, err
	}
	replication := s.replication
	return &httpAPI{
		opts: s.opts, log: s.log, topics: s.topics, statistics: s.stats, health: &s.health, drain: s.drain,
		lookupd: s.lookupd, tcp: s.tcp, listeners: s.http, replication: replication, stopping: s.stopping, admins: admins,
		guard: s.tcp.guard, policies: s.policies,
		metrics: newMetrics(&scraper{
			stats: s.stats, health: &s.health, disk: s.disk, drain: s.drain,
			lookupd: s.lookupd, tcp: s.tcp, certs: s.certs, replication: replication, policies: s.policies,
		}),
	}, nil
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
	if err := s.tcp.open(); err != nil {
		return err
	}
	api, err := s.newHTTPAPI()
	if err != nil {
		return err
	}
	if err := s.http.open(api.routes(), s.certs.server()); err != nil {
		return err
	}
	s.statsd.open(s.opts, s.log, s.stats, s.HTTPAddr())
	s.lookupd.Open()
	s.replication.run()
	return nil
}

// openDataPath locks and loads the data directory, and starts the goroutines that maintain it.
func (s *Server) openDataPath() (err error) {
	if s.opts.DataPath == "" {
		if s.opts.DataPath, err = os.Getwd(); err != nil {
			return err
		}
	}
	if s.lock, err = lockDataPath(s.opts.DataPath); err != nil {
		return err
	}
	folder, err := durable.NoteFolder(s.opts.DataPath)
	if err != nil {
		return err
	}
	redialAuth := func(func(tls.ConnectionState) error) { s.auth.HTTP.CloseIdleConnections() } // the next handshake checks the server
	if s.security, err = loadSecurity(s.opts, s.log, s.lookupd, s.tcp.closeRejected, s.http.closeRejected, redialAuth); err != nil {
		return err
	}
	s.certs, s.tcp.guard = s.security.certs, s.security.guard
	s.auth = newAuthClient(s.opts, s.certs)
	s.background.Go(func() { s.security.watch(s.stopping) })
	s.tcp.certs, s.tcp.auth = s.certs, s.auth
	if _, err := s.metadata.read(); err != nil { // first, so that a directory of a later version stays unchanged
		return err
	}
	if err := s.reserve.open(s.opts); err != nil {
		s.log.Warn(reserveWarning, "err", err)
		s.disk.reserveFailed = true
	}
	s.policies.load()
	if err := s.openReplication(); err != nil {
		return err
	}
	if err := s.topics.load(); err != nil {
		return err
	}
	if err := s.topics.loadRescued(); err != nil {
		return err
	}
	if err := s.metadata.persist(); err != nil && !s.metadata.found {
		return fmt.Errorf("failed to persist metadata - %w", err)
	}
	s.replication.queuesLoaded()
	s.background.Go(func() { s.metadata.run(s.stopping) })
	s.background.Go(func() { s.policies.run(s.stopping) })
	s.background.Go(func() { s.disk.watchHealth(s.stopping) })
	s.background.Go(func() { s.disk.watchDisk(s.stopping, folder, s.stateReporter()) })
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
// call.
func (s *Server) Close() error {
	s.closed.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

func (s *Server) close() error {
	var errs []error
	s.replication.announceExit()
	s.stop()
	s.statsd.close()
	// Unregister first, so that no new clients are directed here.
	s.lookupd.Close()
	errs = append(errs, s.tcp.close())
	s.http.close()
	handedOver, err := s.replication.stop()
	errs = append(errs, err)
	defer s.reserve.beginSpending()()
	if s.lock != nil {
		if handedOver || s.topics.unfinishedCount() == 0 {
			s.lookupd.Farewell()
		}
		errs = append(errs, s.topics.close())
	}
	errs = append(errs, s.replication.close())
	s.log.Info("NSQ: stopping subsystems")
	s.auth.Close()
	s.background.Wait()
	s.policies.save() // a change that arrived during the shutdown
	if err := s.reserve.close(); err != nil {
		s.log.Warn("cannot release the disk reserve", "err", err)
	}
	s.dialer.Close()
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	s.log.Info("NSQ: bye")
	return errors.Join(errs...)
}

// Reload reads the certificates and --auth-file again, and disconnects the clients whose
// certificates are now revoked. A file that cannot be read keeps its previous content.
func (s *Server) Reload() error { return s.security.reload() }

// Health returns nil if the server is healthy, and otherwise an error that describes a failed disk
// queue or a lost data directory. The error persists until a write to the same queue succeeds or
// the directory returns.
func (s *Server) Health() error { return s.health.err() }

// StartTime returns when New was called.
func (s *Server) StartTime() time.Time { return s.queues.started }

// TCPAddr returns the address of the TCP listener.
func (s *Server) TCPAddr() net.Addr { return s.tcp.addr }

// HTTPAddr and HTTPSAddr return the address of the listener, or nil if it is disabled.
func (s *Server) HTTPAddr() net.Addr  { return s.http.plainAddr() }
func (s *Server) HTTPSAddr() net.Addr { return s.http.secureAddr() }

// FindTopic returns the named topic, or nil if it does not exist.
func (s *Server) FindTopic(name string) *Topic { return s.topics.find(name) }

// Topic returns the named topic, and creates it if necessary. name must be valid. A new topic
// starts with the channels that the nsqlookupds list for it, and holds its messages until they
// respond or time out.
func (s *Server) Topic(name string) (*Topic, error) { return s.topics.getOrCreate(name) }

// DeleteTopic deletes the topic, its channels and all their messages, and disconnects their
// consumers. The deletion is saved in nsqd.dat before DeleteTopic returns; a failed write is
// retried in the background. It returns ErrTopicNotFound if the topic does not exist.
func (s *Server) DeleteTopic(name string) error { return s.topics.delete(name) }

// Stats returns the statistics that f selects, with topics and channels sorted by name. It leaves
// Memory nil.
func (s *Server) Stats(f StatsFilter) Stats { return s.stats.snapshot(f) }

// Drain prepares a graceful shutdown. It unregisters all topics from the nsqlookupds, which then
// list this nsqd as draining, and rejects new messages, topics and subscriptions. Connected
// consumers continue until no message is in flight or queued for them.
//
// The first call returns when every message is on disk, so that killing the process loses nothing. If
// that write fails, it logs an error and the drain continues. Later calls return immediately. Drain does
// not wait for consumers: Drained is closed when they are done or Options.DrainTimeout expires.
// Close preserves the remaining messages, such as deferred ones and those in channels without
// consumers.
func (s *Server) Drain() { s.drain.start() }

// HandOver drains an nsqd that is being decommissioned, and passes the remaining messages to its
// replica. These include the copies that it stores for absent primaries, which it first takes over
// regardless of the failover delay.
func (s *Server) HandOver() { s.replication.handOver() }

// Draining reports whether Drain was called.
func (s *Server) Draining() bool { return s.drain.started() }

// Drained returns a channel that is closed when a drain has completed or timed out.
func (s *Server) Drained() <-chan struct{} { return s.drain.done }
