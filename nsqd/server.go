package nsqd

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/url"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cluster"
	netdial "nsqraft/internal/dial"
	"nsqraft/internal/durable"
	"nsqraft/internal/wire"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/lineage"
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

// A Server is one nsqd: its topics, its listeners and its connections to the nsqlookupds.
type Server struct {
	// Read-only after New.
	opts      *Options
	log       hclog.Logger
	links     *lookup.Client
	zoneAware bool
	instance  string // random: see wire.Identity
	ids       ids
	started   time.Time
	health    health
	reserve   *reserve // nil if no message is kept in memory only
	failed    chan error
	drained   chan struct{}
	stopping  context.Context // cancelled when Close begins
	stop      context.CancelFunc

	// Set by Open, read-only afterwards.
	lock    io.Closer // of the data path
	certs   *certificates
	auth    *auth.Client
	tcp     *wire.Server
	tcpAddr net.Addr
	http    httpServers
	statsd  statsd

	background sync.WaitGroup // the other goroutines that Close waits for
	retrying   atomic.Bool    // see retryPumps
	draining   atomic.Bool
	handOver   atomic.Bool           // the remaining messages go to the replica at shutdown
	learning   atomic.Bool           // see learn
	diskFree   atomic.Pointer[int64] // see watchDisk; nil: unknown
	closed     sync.Once
	closeErr   error

	sender   *copies.Sender                                           // nil without --copies=2
	powerCut atomic.Bool                                              // a power failure was detected, and the replica was not asked yet: see beginRunning
	opened   chan struct{}                                            // closed when all listeners are open
	untold   sync.Map                                                 // Keeper.Names by primary ID: see tellTaken
	ownerID  string                                                   // this nsqd's replication ID
	keptBy   string                                                   // HTTP address of the last complete replica; owned by the goroutine that runs sender
	onlyHere bool                                                     // it was logged that all candidate replicas are on this host; owned by the same goroutine
	dial     func(ctx context.Context, addr string) (net.Conn, error) // connects to other nsqds
	registry func(method, path string, query url.Values, answer any) error
	keeper   *copies.Keeper
	history  *lineage.History // nil without --copies=2

	dialer   netdial.Dialer
	clients  clients
	metadata metadata

	mu     sync.RWMutex
	topics map[string]*Topic
	busy   map[string]struct{} // topics that are being created or deleted
	free   *sync.Cond          // uses mu; broadcast when busy changes
	shut   bool                // no more topics may be created

	copyEpoch uint64 // see Server.unfinished
}

// New returns a Server that holds no resources until Open. opts must have passed Validate.
func New(opts *Options, log hclog.Logger) *Server {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	s := &Server{
		opts:      opts,
		log:       log,
		zoneAware: slices.Contains(opts.EnableExperiments, experimentTopology),
		ids:       ids{node: uint64(opts.NodeID)},
		instance:  rand.Text(),
		started:   time.Now(),
		reserve:   newReserve(opts),
		failed:    make(chan error, 8),
		drained:   make(chan struct{}),
		opened:    make(chan struct{}),
		topics:    make(map[string]*Topic),
		busy:      make(map[string]struct{}),
	}
	s.links = s.newLinks()
	s.registry = s.askRegistry
	s.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return s.dialer.DialContext(ctx, "tcp", addr)
	}
	s.free = sync.NewCond(&s.mu)
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.health.log = log
	s.health.wake = make(chan struct{}, 1)
	s.metadata.wake = make(chan struct{}, 1)
	return s
}

// experimentTopology is a value of --enable-experiment.
const experimentTopology = "topology-aware-consumption"

// clock returns the monotonic time since New, in nanoseconds.
func (s *Server) clock() int64 { return int64(time.Since(s.started)) }

// Open loads the data directory, opens the listeners and starts serving. After an error, nothing is
// left running.
func (s *Server) Open() (err error) {
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	if err := s.takeOver(); err != nil {
		return err
	}
	if err := s.listen(); err != nil {
		return err
	}
	if err := s.openHTTP(); err != nil {
		return err
	}
	s.openStatsd()
	s.links.Open()
	s.openCopies()
	return nil
}

// takeOver locks and loads the data directory, and starts the goroutines that maintain it.
func (s *Server) takeOver() (err error) {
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
	if s.certs, err = loadCertificates(s.opts); err != nil {
		return err
	}
	s.certs.warn(s.log)
	s.auth = newAuthClient(s.opts, s.certs)
	if s.sender, err = s.newSender(); err != nil {
		return err
	}
	s.learning.Store(s.sender != nil)
	if s.keeper, err = s.openKeeper(); err != nil {
		return err
	}
	if err := s.load(); err != nil {
		return err
	}
	if err := s.persist(); err != nil && !s.metadata.found {
		return fmt.Errorf("failed to persist metadata - %w", err)
	}
	s.background.Go(s.keepMetadata)
	s.background.Go(s.watchHealth)
	s.background.Go(func() { s.watchDisk(folder) })
	return nil
}

// listen opens the TCP listener.
func (s *Server) listen() error {
	ln, err := listen(s.opts.TCPAddress)
	if err != nil {
		return fmt.Errorf("listen (%s) failed - %w", s.opts.TCPAddress, err)
	}
	s.accept(ln)
	return nil
}

// accept starts serving the TCP clients of ln.
func (s *Server) accept(ln net.Listener) {
	s.log.Info("TCP: listening on " + ln.Addr().String())
	s.tcpAddr = ln.Addr()
	s.tcp = wire.NewServer(wire.ServerOptions{Handler: s.serveTCP, Logger: s.log, MaxConns: s.opts.MaxConnections})
	s.background.Go(func() {
		if err := s.tcp.Serve(ln); err != nil {
			s.fail(err)
		}
	})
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
	if s.sender != nil && !s.sender.Leave(s.handOver.Load()) && s.handOver.Load() && s.left() > 0 {
		errs = append(errs, errors.New("hand-over failed: no replica confirmed that it has the remaining messages"))
	}
	s.stop()
	s.closeStatsd()
	// Unregister first, so that no new clients are directed here.
	s.links.Close()
	if s.tcp != nil {
		s.log.Info("TCP: closing " + s.tcpAddr.String())
		errs = append(errs, s.tcp.StopAccepting())
		s.clients.hangUp(ErrClosing)
		s.tcp.Close()
	}
	s.closeHTTP()
	if s.lock != nil && s.left() == 0 {
		s.links.Farewell()
	}
	if s.lock != nil {
		err := s.closeTopics()
		if err == nil && s.sender != nil {
			err = s.endRunning()
		}
		errs = append(errs, err)
	}
	if s.keeper != nil {
		errs = append(errs, s.keeper.Close())
	}
	s.log.Info("NSQ: stopping subsystems")
	s.auth.Close()
	s.background.Wait()
	s.dialer.Close()
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	s.log.Info("NSQ: bye")
	return errors.Join(errs...)
}

// closeTopics writes nsqd.dat and all messages to disk, and closes the topics.
func (s *Server) closeTopics() error {
	s.mu.Lock()
	s.shut = true
	for len(s.busy) > 0 {
		s.free.Wait()
	}
	topics := slices.Collect(maps.Values(s.topics))
	s.mu.Unlock()
	var errs []error
	if s.metadata.loaded.Load() { // otherwise this would overwrite a file that was not loaded
		errs = append(errs, s.save())
	}
	s.log.Info("NSQ: closing topics")
	// Write all messages before syncing any, so that a kill during the slow fsyncs loses nothing.
	errs = append(errs, together(topics, func(t *Topic) error {
		t.shut()
		return t.flush()
	}))
	errs = append(errs, together(topics, (*Topic).close))
	return errors.Join(errs...)
}

// closers bounds how many topics, and how many channels of each topic, are closed concurrently.
// Closing syncs files, and concurrent fsyncs cost little more than one.
const closers = 16

// together calls f for each element of list, up to closers at a time, and joins the errors.
func together[T any](list []T, f func(T) error) error {
	errs := make([]error, len(list))
	slots := make(chan struct{}, closers)
	var wg sync.WaitGroup
	for i, element := range list {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			errs[i] = f(element)
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Reload reads the certificates again. After an error, the old ones remain in use.
func (s *Server) Reload() error {
	err := s.certs.reload()
	s.certs.warn(s.log)
	return err
}

// Health returns nil if the server is healthy, and otherwise an error that describes a failed disk
// queue or a lost data directory. The error persists until a write to the same queue succeeds or
// the directory returns.
func (s *Server) Health() error { return s.health.err() }

// healthText returns the health in the format of /stats.
func (s *Server) healthText() string {
	if err := s.Health(); err != nil {
		return "NOK - " + err.Error()
	}
	return "OK"
}

// StartTime returns when New was called.
func (s *Server) StartTime() time.Time { return s.started }

// TCPAddr returns the address of the TCP listener.
func (s *Server) TCPAddr() net.Addr { return s.tcpAddr }

// HTTPAddr and HTTPSAddr return the address of the listener, or nil if it is disabled.
func (s *Server) HTTPAddr() net.Addr  { return s.http.plainAddr() }
func (s *Server) HTTPSAddr() net.Addr { return s.http.secureAddr() }

// tlsConfig returns the TLS configuration for clients, or nil if there is no certificate.
func (s *Server) tlsConfig() *tls.Config { return s.certs.server() }

// identity returns the IDENTIFY body for the nsqlookupds.
func (s *Server) identity() wire.Identity {
	host, err := os.Hostname()
	if err != nil {
		host = s.opts.BroadcastAddress
	}
	return wire.Identity{
		Version:          Version,
		Hostname:         host,
		BroadcastAddress: s.opts.BroadcastAddress,
		TCPPort:          broadcastPort(s.opts.BroadcastTCPPort, s.TCPAddr()),
		HTTPPort:         broadcastPort(s.opts.BroadcastHTTPPort, s.HTTPAddr()),
		TopologyZone:     s.opts.TopologyZone,
		TopologyRegion:   s.opts.TopologyRegion,
		Instance:         s.instance,
		Farewell:         true,
		AcceptsPending:   true,
		Token:            s.opts.LookupdToken,
	}
}

// state returns the state reported to the nsqlookupds: draining, failing, or "" if healthy.
func (s *Server) state() string {
	switch {
	case s.Draining():
		return cluster.Draining
	case s.health.count.Load() > 0, s.diskIsFull():
		return cluster.Failing
	}
	return ""
}

// registrations returns the topics and channels to register with the nsqlookupds. A draining nsqd
// has none.
func (s *Server) registrations() []lookup.Registration {
	if s.Draining() {
		return nil
	}
	var all []lookup.Registration
	for _, t := range s.sorted() {
		all = append(all, lookup.Registration{Topic: t.name})
		for _, c := range t.sorted() {
			all = append(all, lookup.Registration{Topic: t.name, Channel: c.name})
		}
	}
	return all
}

// sorted returns the topics, sorted by name.
func (s *Server) sorted() []*Topic {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return byName(s.topics)
}

// sorted returns the channels, sorted by name.
func (t *Topic) sorted() []*Channel {
	t.mu.Lock()
	defer t.mu.Unlock()
	return byName(t.channels)
}

func byName[T any](m map[string]T) []T {
	list := make([]T, 0, len(m))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		list = append(list, m[name])
	}
	return list
}

// FindTopic returns the named topic, or nil if it does not exist.
func (s *Server) FindTopic(name string) *Topic {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.topics[name]
}

// Topic returns the named topic, and creates it if necessary. name must be valid. A new topic
// starts with the channels that the nsqlookupds list for it, and holds its messages until they
// respond or time out.
func (s *Server) Topic(name string) (*Topic, error) {
	if t := s.FindTopic(name); t != nil {
		return t, nil
	}
	t, made, err := s.topic(name, false, false)
	if !made {
		return t, err
	}
	s.log.Info("TOPIC(" + name + "): created")
	s.changed(name, "", true)
	return t, nil
}

// topic is Topic without the log line and the registration. With loading, the caller must
// call Topic.subscribe, load the channels and call Topic.start.
func (s *Server) topic(name string, paused, loading bool) (t *Topic, made bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.isBusy(name) {
		s.free.Wait()
	}
	if s.shut || s.draining.Load() {
		return nil, false, ErrClosing
	}
	if t, ok := s.topics[name]; ok {
		return t, false, nil
	}
	s.busy[name] = struct{}{}
	s.mu.Unlock()
	t, err = newTopic(s, name, paused, loading)
	s.mu.Lock()
	delete(s.busy, name)
	s.free.Broadcast()
	if err != nil {
		return nil, false, err
	}
	s.metadata.version.Add(1)
	if !t.ephemeral {
		t.backlog.told.epoch = s.copyEpoch
	}
	if !loading {
		t.subscribe(nil)
	}
	s.topics[name] = t
	return t, true, nil
}

func (s *Server) isBusy(name string) bool {
	_, busy := s.busy[name]
	return busy
}

// DeleteTopic deletes the topic, its channels and all their messages, and disconnects their
// consumers. The deletion is saved in nsqd.dat before DeleteTopic returns; a failed write is
// retried in the background. It returns ErrTopicNotFound if the topic does not exist.
func (s *Server) DeleteTopic(name string) error {
	s.mu.Lock()
	t, ok := s.topics[name]
	ok = ok && !s.shut
	if ok {
		s.detach(t)
	}
	s.mu.Unlock()
	if !ok {
		return ErrTopicNotFound
	}
	if !t.ephemeral {
		defer s.persist()
	}
	return s.discard(t)
}

// forsake deletes an ephemeral topic, unless it has a channel again or was already deleted.
func (s *Server) forsake(t *Topic) error {
	s.mu.Lock()
	unused := !s.shut && s.topics[t.name] == t && t.closeUnused()
	if unused {
		s.detach(t)
	}
	s.mu.Unlock()
	if !unused {
		return nil
	}
	return s.discard(t)
}

// detach removes the topic from the server's map. Its name stays reserved until discard finishes.
// mu is held.
func (s *Server) detach(t *Topic) {
	s.metadata.version.Add(1)
	delete(s.topics, t.name)
	s.busy[t.name] = struct{}{}
}

// discard deletes the channels and messages of a detached topic, and frees its name.
func (s *Server) discard(t *Topic) error {
	s.log.Info("TOPIC(" + t.name + "): deleting")
	err := t.remove()
	t.subscription.Close()
	s.mu.Lock()
	delete(s.busy, t.name)
	s.free.Broadcast()
	s.mu.Unlock()
	s.changed(t.name, "", false)
	return err
}

// memoryFor returns the limit on memory-only messages for a topic or channel with the given store,
// which is nil for an ephemeral queue.
func (s *Server) memoryFor(store *store) int64 {
	switch {
	case store == nil:
		return s.opts.MemQueueSize
	case s.draining.Load():
		return 0
	}
	return s.opts.durability().inMemory(s.opts.MemQueueSize)
}

// openStore opens the store of the named topic or channel. For letGo, see the function openStore.
func (s *Server) openStore(name string, letGo func()) (*store, error) {
	return openStore(s.opts, name, letGo, &s.health, s.reserve, s.log)
}

// retryPumps restarts the pumps of all topics after readRetry. It is called when a topic has failed
// to move messages to its channels.
func (s *Server) retryPumps() {
	if s.retrying.Swap(true) {
		return
	}
	s.background.Go(func() {
		select {
		case <-time.After(readRetry):
		case <-s.stopping.Done():
			return
		}
		s.retrying.Store(false) // first, so that a pump that fails at once is retried too
		for _, t := range s.sorted() {
			t.mu.Lock()
			t.pump()
			t.mu.Unlock()
		}
	})
}
