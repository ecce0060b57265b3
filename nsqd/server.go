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
	"nsqraft/nsqd/internal/lineage"
	"nsqraft/nsqd/internal/lookup"
)

var (
	// ErrClosing is returned for what would begin something new on a server, topic or
	// channel that is being closed, drained or deleted.
	ErrClosing = errors.New("exiting")

	// ErrTopicNotFound and ErrChannelNotFound are returned for names nothing is
	// called by.
	ErrTopicNotFound   = errors.New("topic not found")
	ErrChannelNotFound = errors.New("channel not found")
)

// A Server is one nsqd: its topics, its listeners and its links to the lookupds.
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
	stopping  context.Context // ends when Close begins
	stop      context.CancelFunc

	// Set by Open, read-only afterwards.
	lock    io.Closer // of the data path
	certs   *certificates
	auth    *authServers
	tcp     *wire.Server
	tcpAddr net.Addr
	http    httpServers
	statsd  statsd

	background sync.WaitGroup // everything that Close waits for besides
	retrying   atomic.Bool    // see retryPumps
	draining   atomic.Bool
	handOver   atomic.Bool           // the keeper of copies is to have what is left
	learning   atomic.Bool           // see learn
	diskFree   atomic.Pointer[int64] // see watchDisk; nil: unknown
	closed     sync.Once
	closeErr   error

	sender   *copies.Sender                                           // nil without --copies=2
	powerCut atomic.Bool                                              // and the keeper was not asked yet: see beginRunning
	opened   chan struct{}                                            // closed when all listen
	untold   sync.Map                                                 // by id of an owner, Keeper.Names: see tellTaken
	ownerID  string                                                   // under which copies are kept
	keptBy   string                                                   // HTTP address of the last who had all; of the goroutine that runs sender
	onlyHere bool                                                     // all other nsqds are on this host, and the log says so; also of that goroutine
	dial     func(ctx context.Context, addr string) (net.Conn, error) // other nsqds
	registry func(method, path string, query url.Values, answer any) error
	keeper   *copies.Keeper
	history  *lineage.History // nil without --copies=2

	dialer   netdial.Dialer
	clients  clients
	metadata metadata

	mu     sync.RWMutex
	topics map[string]*Topic
	busy   map[string]struct{} // topics that are being made or deleted
	free   *sync.Cond          // on mu: busy has changed
	shut   bool                // no topic is made any more

	copyEpoch uint64 // see Server.unfinished
}

// New returns a Server that holds no resources until Open. The options are those
// that Validate has accepted.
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

// clock returns ns since the server was made, by the monotonic clock.
func (s *Server) clock() int64 { return int64(time.Since(s.started)) }

// Open takes what the data path holds, listens, and begins to serve. After an error
// nothing is left running.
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

// takeOver makes what the data path holds the server's, and keeps it there.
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
	s.auth = newAuthServers(s.opts, s.certs)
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

// accept serves the TCP clients that ln has.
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

// fail tells Failed's reader of an error after which the process must not go on.
func (s *Server) fail(err error) {
	select {
	case s.failed <- err:
	default: // the first ones will do
	}
}

// Failed gives the errors after which the process must not go on, such as a
// listener's.
func (s *Server) Failed() <-chan error { return s.failed }

// Close stops what Open started, in reverse; every message that is left is on disk
// when it returns. It may be called more than once and returns the first error.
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
	// First of all the lookupds hear of it: nobody new shall come.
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
	s.auth.close()
	s.background.Wait()
	s.dialer.Close()
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	s.log.Info("NSQ: bye")
	return errors.Join(errs...)
}

// closeTopics writes nsqd.dat and the messages.
func (s *Server) closeTopics() error {
	s.mu.Lock()
	s.shut = true
	for len(s.busy) > 0 {
		s.free.Wait()
	}
	topics := slices.Collect(maps.Values(s.topics))
	s.mu.Unlock()
	var errs []error
	if s.metadata.loaded.Load() { // else it would be lost
		errs = append(errs, s.save())
	}
	s.log.Info("NSQ: closing topics")
	// All is written before anything is synced: who kills nsqd now loses nothing.
	errs = append(errs, together(topics, func(t *Topic) error {
		t.shut()
		return t.flush()
	}))
	errs = append(errs, together(topics, (*Topic).close))
	return errors.Join(errs...)
}

// closers bounds how many topics are closed at the same time, and how many channels
// of each: closing syncs files, and many at once cost little more than one.
const closers = 16

// together calls f for each of list, a few at the same time.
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

// Reload reads the certificates anew. After an error the old ones are still used.
func (s *Server) Reload() error {
	err := s.certs.reload()
	s.certs.warn(s.log)
	return err
}

// Health returns what is wrong since a queue on disk failed or the data path was lost,
// nil if nothing is. It stays until a write to the same queue has succeeded, or the data
// path is there again.
func (s *Server) Health() error { return s.health.err() }

// healthText is the health as NSQ shows it.
func (s *Server) healthText() string {
	if err := s.Health(); err != nil {
		return "NOK - " + err.Error()
	}
	return "OK"
}

// StartTime returns when New was called.
func (s *Server) StartTime() time.Time { return s.started }

// TCPAddr returns where the server listens for TCP clients.
func (s *Server) TCPAddr() net.Addr { return s.tcpAddr }

// HTTPAddr and HTTPSAddr return where the server listens for HTTP clients, nil if
// it does not.
func (s *Server) HTTPAddr() net.Addr  { return s.http.plainAddr() }
func (s *Server) HTTPSAddr() net.Addr { return s.http.secureAddr() }

// tlsConfig returns nil if there is no certificate.
func (s *Server) tlsConfig() *tls.Config { return s.certs.server() }

// identity returns what lookupds are told.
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

// state is what the lookupds are to know of this nsqd beside its registrations.
func (s *Server) state() string {
	switch {
	case s.Draining():
		return cluster.Draining
	case s.health.count.Load() > 0, s.diskIsFull():
		return cluster.Failing
	}
	return ""
}

// registrations returns all topics and channels, as lookupds are to know them: of one that
// drains none.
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

// sorted returns the topics by name.
func (s *Server) sorted() []*Topic {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return byName(s.topics)
}

// sorted returns the channels by name.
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

// FindTopic returns nil if there is none.
func (s *Server) FindTopic(name string) *Topic {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.topics[name]
}

// Topic returns the topic called name, a valid name, and makes it if there is none:
// then it begins with the channels that the lookupds know of it, and messages wait
// in it until they have answered or are late.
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

// DeleteTopic removes the topic, its channels and all their messages, and ends their
// clients. ErrTopicNotFound if there is none.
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
	return s.discard(t)
}

// forsake removes the topic, unless a channel has come to it, or it is gone.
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

// detach takes the topic off the server; its name stays in use until discard is done with
// it. mu is held.
func (s *Server) detach(t *Topic) {
	s.metadata.version.Add(1)
	delete(s.topics, t.name)
	s.busy[t.name] = struct{}{}
}

// discard deletes what a topic that was detached has.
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

// memoryFor returns how many messages a topic or channel may have in memory only that
// has the store, or nil.
func (s *Server) memoryFor(store *store) int64 {
	switch {
	case store == nil:
		return s.opts.MemQueueSize
	case s.draining.Load():
		return 0
	}
	return s.opts.durability().inMemory(s.opts.MemQueueSize)
}

// openStore opens what the topic or channel called name keeps on disk; for letGo see the
// function of this name.
func (s *Server) openStore(name string, letGo func()) (*store, error) {
	return openStore(s.opts, name, letGo, &s.health, s.reserve, s.log)
}

// retryPumps lets the topics whose channels could not take their messages try again
// in a while.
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
