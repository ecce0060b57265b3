package replica

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/peernet"
	"nsqraft/lookupd/internal/replica/internal/storage"
	"nsqraft/lookupd/internal/waiting"
)

const (
	// maintenanceInterval is the interval of runMaintenance.
	maintenanceInterval = time.Second
	// shutdownWait is the default and minimum of Environment.CloseTimeout.
	shutdownWait = 2 * time.Second
	// closeTick is the unit in which Close measures its wait.
	closeTick = 100 * time.Millisecond
	// maxLost is the capacity of Member.lost.
	maxLost = 64
)

// serverID returns the Raft server ID of an instance. A member that has lost its data has a new
// instance ID, and is therefore a different server.
func serverID(node, instance string) raft.ServerID { return raft.ServerID(node + "/" + instance) }

// nodeOf returns the node ID part of a server ID; instanceOf returns the other part.
func nodeOf(id raft.ServerID) string {
	node, _, _ := strings.Cut(string(id), "/")
	return node
}

func instanceOf(id raft.ServerID) string {
	_, instance, _ := strings.Cut(string(id), "/")
	return instance
}

// A Member is one member of an nsqlookupd cluster. It starts and stops the components, and
// delegates all requests to them.
type Member struct {
	// Resources, in the order in which Open acquires them. Read-only afterwards.
	opts      *Options
	log       hclog.Logger
	store     *storage.Store
	local     *localRegistry
	port      *peernet.Port
	lost      chan string // server IDs of the port's closed connections
	peers     *peernet.Peers
	transport *raftguard.Transport
	logs      *raftLog
	snapshots *raftSnapshots
	raft      *raft.Raft
	solitude  solitude
	lineage   *lineage
	movedFrom string // the configured address at startup, if it is not the current one

	closeTimeout time.Duration

	// Components. Each depends on those before it.
	quorum      *quorum
	backoff     *backoff
	prober      *linkProber
	proposer    *proposer
	reads       *reads
	succession  *succession
	membership  *membership
	comparison  *comparison
	duties      *duties
	maintenance *maintenance
	report      *report

	inflight inflightRequests
	ctx      context.Context
	cancel   context.CancelFunc
	wg       sync.WaitGroup
}

// Sessions is a member's access to the nsqd connections that it serves.
type Sessions interface {
	Has(fsm.SessionID) bool
	CloseAll()
	Leave()
}

// A dialer opens a connection to host:port within ctx.
type dialer func(ctx context.Context, addr string) (net.Conn, error)

// Environment holds the external dependencies of a member. Tests replace them.
type Environment struct {
	Listener       net.Listener // the internal port; nil for a standalone member
	Dial           dialer
	TLS            func() (server, client *tls.Config) // nil disables TLS
	Expiry         func() int64                        // earliest certificate expiry in Unix seconds, or 0; may be nil
	UnappliedFiles func() []cluster.UnappliedFile      // the files that could not be reloaded; may be nil
	IgnoredFlags   []string                            // the names of the flags that had no effect
	Store          *storage.Store                      // from OpenStorage or MemoryStorage; Member.Close closes it
	Fatal          func(error)
	HTTP           string // advertised HTTP address
	TCP            string // advertised TCP address for nsqds
	Metrics        *Metrics

	// CheckHost returns nil if source belongs to a host that may use the internal port without TLS, although it is not
	// known as a member. It must return when ctx ends. It is required with a Listener.
	CheckHost func(ctx context.Context, source net.Addr) error

	AllowPlaintext bool          // with TLS: also communicate with members that have none
	CloseTimeout   time.Duration // how long Close waits for Raft's goroutines; at least 2 s

	oldestSet uint32 // replaces oldestCommandSet, so that tests can simulate an upgrade between two command sets
}

// Open restores the registry from env.Store and starts Raft and the member's goroutines. It does
// not wait for a leader.
//
// The stored state is checked and restored before Raft starts, so that a member with damaged data never
// votes. The port accepts connections last, when all components exist.
func Open(opts *Options, env Environment, sessions Sessions, log hclog.Logger) (_ *Member, err error) {
	initial, err := parseMembers(opts.InitialCluster)
	if err != nil {
		return nil, err
	}
	// Raft's timeouts adapt to the measured write latency. On a slow disk, the first election already needs a
	// measurement. MeasureWrite records the latency itself, so its result is not needed here.
	if _, err := env.Store.Log.MeasureWrite(); err != nil {
		return nil, fmt.Errorf("measure the write latency of the data directory: %w", err)
	}

	started := time.Now()
	m := &Member{
		opts:  opts,
		log:   log,
		store: env.Store,
		local: newLocalRegistry(opts.TombstoneLifetime, started, env.Fatal),

		closeTimeout: max(shutdownWait, env.CloseTimeout),
	}
	identity := m.store.Identity()
	m.quorum = &quorum{
		node:      identity.Node,
		instance:  identity.Instance,
		self:      serverID(identity.Node, identity.Instance),
		heartbeat: opts.HeartbeatTimeout,
		log:       log,
	}

	// forceNewCluster does nothing unless an operator has requested a forced recovery before this start. The recovery
	// rewrites the stored state, so it precedes the restore.
	if err := forceNewCluster(m.store, m.raftConfig(), opts.address()); err != nil {
		return nil, err
	}
	if m.lineage, err = loadLineage(m.store); err != nil {
		return nil, err
	}
	replayed, err := m.local.restore(m.store, opts.DataPath, log)
	if err != nil {
		return nil, err
	}
	// This must precede openRaft, because Raft would mistake the remains of an interrupted bootstrap for an existing
	// cluster.
	if err := m.store.ResetUnfinishedBootstrap(); err != nil {
		return nil, err
	}

	key, err := m.store.Log.GetOptional(memberKeyKey)
	if err != nil {
		return nil, fmt.Errorf("read the member key: %w", err)
	}

	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.openPort(env, key)
	defer func() {
		if err != nil {
			m.cancel()
			m.port.Close()
		}
	}()
	// initial includes this member, so the flags name no peer if it has at most one entry and --join is empty. A new
	// member then forms its cluster immediately. With peers, it joins or forms a cluster in the background.
	alone := len(initial) <= 1 && opts.Join == ""
	if err := m.openRaft(env, alone); err != nil {
		return nil, err
	}

	m.createComponents(env, sessions, initial, started)
	m.maintenance.replayed = replayed
	m.maintenance.savedKey = key
	m.maintenance.measureDisk()
	m.start()
	return m, nil
}

// openPort creates the internal port and the gRPC clients. The port accepts no connection before start, so
// its callbacks may use components that do not exist yet.
func (m *Member) openPort(env Environment, key []byte) {
	m.lost = make(chan string, maxLost)
	m.port = peernet.NewPort(peernet.Config{
		Listener:       env.Listener,
		Advertise:      m.opts.address(),
		Dial:           env.Dial,
		TLS:            env.TLS,
		AllowPlaintext: env.AllowPlaintext,
		Self:           func() (string, string) { return m.store.ClusterID(), string(m.quorum.self) },
		Key:            key,
		CheckHost:      env.CheckHost,
		AddressOf:      func(server string) string { return m.membership.addressOf(server) },
		OnHello: func(cluster, server string) {
			if m.lineage.replaced(cluster) {
				m.membership.splitMembers.record(nodeOf(raft.ServerID(server)))
			}
		},
		Lost:       m.lost,
		Quarantine: &m.quorum.quarantine,
		Log:        newRateLimitedLogger(m.log.Named("port")),
	})
	m.peers = peernet.NewPeers(m.port)
}

// createComponents creates the components in the order of their dependencies, and connects them. Raft is
// already running, but no component runs before start.
func (m *Member) createComponents(env Environment, sessions Sessions, initial map[string]string, started time.Time) {
	q := m.quorum
	q.raft = m.raft
	q.transport = m.transport
	q.peers = m.peers

	m.backoff = &backoff{base: m.opts.HeartbeatTimeout}

	m.prober = &linkProber{
		quorum:     q,
		workFailed: m.workFailed,
		sessions:   sessions,
		waiting:    waiting.NewList(),
		started:    started,
		tcp:        env.TCP,
		log:        m.log,
	}

	// The start time normally exceeds the epochs of all earlier runs, so no counter has to be stored.
	firstEpoch := uint64(started.UnixNano())
	m.proposer = newProposer(q, m.local, sessions, firstEpoch, m.log)
	m.proposer.append = m.raft.ApplyLog
	m.proposer.inflight = &m.inflight
	m.proposer.transfers = newTransferWatch(m.opts.ElectionTimeout)
	m.proposer.applyDuration = env.Metrics.Apply
	m.proposer.fatal = env.Fatal

	m.reads = &reads{
		quorum:          q,
		local:           m.local,
		store:           m.store,
		acked:           m.proposer.writer.acked.Load,
		serveStaleAfter: m.opts.ServeStaleAfter,
		started:         started,
		log:             m.log,
	}

	m.succession = &succession{
		quorum:       q,
		opts:         m.opts,
		transferTo:   m.raft.LeadershipTransferToServer,
		inflight:     &m.inflight,
		campaign:     m.transport.Campaign,
		lost:         m.lost,
		dial:         env.Dial,
		status:       m.peers.Status,
		writeLatency: m.store.Log.Took,
		log:          m.log,
	}

	m.membership = &membership{
		quorum:        q,
		configuration: guardedConfiguration{m.raft, m.transport},
		succession:    m.succession,
		reads:         m.reads,
		sessions:      sessions,
		applyNoop:     m.proposer.applyNoop,
		peers:         m.peers,
		handshake:     m.peers.Handshake,
		checkCaller:   m.port.CheckCaller,
		store:         m.store,
		lineage:       m.lineage,
		opts:          m.opts,
		initial:       initial,
		fatal:         env.Fatal,
		log:           m.log,
	}

	m.comparison = &comparison{
		quorum:     q,
		local:      m.local,
		fatal:      env.Fatal,
		log:        m.log,
		wake:       make(chan struct{}, 1),
		mismatches: make(map[raft.ServerID]mismatch),
	}

	m.duties = &duties{
		quorum:             q,
		local:              m.local,
		reads:              m.reads,
		proposer:           m.proposer,
		succession:         m.succession,
		comparison:         m.comparison,
		promote:            m.membership.promote,
		recordWriteLatency: m.transport.NoteDisk,
		transferred:        m.transport.Transferred,
		opts:               m.opts,
		fatal:              env.Fatal,
		log:                m.log,
	}
	m.duties.commandSets.oldest = cmp.Or(env.oldestSet, oldestCommandSet)
	m.duties.commandSets.stored = m.store.Identity().CommandSets

	m.maintenance = &maintenance{
		raft:       m.raft,
		snapshots:  m.snapshots,
		store:      m.store,
		log:        m.log,
		key:        m.port.Key,
		memberSets: func() map[string]uint32 { return m.duties.commandSets.lastKnown(q.self, q.servers()) },
	}

	m.report = &report{
		quorum:      q,
		local:       m.local,
		reads:       m.reads,
		sessions:    sessions,
		membership:  m.membership,
		duties:      m.duties,
		maintenance: m.maintenance,
		disk:        &diskMonitor{store: m.store, limit: m.opts.LeaderLeaseTimeout / writesPerLease, log: m.log},
		store:       m.store,
		opts:        m.opts,
		metrics:     env.Metrics,
		http:        env.HTTP,
		tcp:         env.TCP,
		expiry:      env.Expiry,
		unapplied:   env.UnappliedFiles,
		ignored:     env.IgnoredFlags,
		started:     started,
	}

	// These are the only dependencies on components that were created later.
	m.membership.commandSets = func(s raft.ServerID) (its, needed uint32) {
		return m.duties.commandSets.compareMember(s, q.self, q.servers())
	}
	m.comparison.ask = m.report.askMembers
	m.prober.epoch = m.proposer.epoch
	m.proposer.commandSet = m.duties.commandSet
	m.proposer.departed = m.membership.departed
	m.reads.departed = m.membership.departed
}

// workFailed returns when a Raft or gRPC request to the member id last got no response.
func (m *Member) workFailed(id raft.ServerID) time.Time {
	raftFailed := m.transport.Progress(id).Failed
	grpcFailed := m.peers.TimedOut(id)
	if raftFailed.After(grpcFailed) {
		return raftFailed
	}
	return grpcFailed
}

// start starts the member's goroutines. Close stops them and waits.
func (m *Member) start() {
	m.port.Serve(
		&peerService{
			proposer:   m.proposer,
			reads:      m.reads,
			duties:     m.duties,
			succession: m.succession,
			membership: m.membership,
			report:     m.report,
			prober:     m.prober,
		},
		&introductionService{membership: m.membership, report: m.report},
	)

	m.wg.Go(func() { m.quorum.watch(m.ctx, m.duties.lead, m.succession.holdBack) })
	m.wg.Go(func() { m.succession.watchLeaderCrash(m.ctx) })
	m.wg.Go(func() { m.proposer.writer.run(m.ctx) })
	m.wg.Go(func() { m.duties.renew(m.ctx) })
	m.wg.Go(func() { m.runMaintenance(m.ctx) })
	m.wg.Go(func() { m.reads.becomeReady(m.ctx) })

	if m.opts.Clustered() {
		tuner := &tuner{
			raft:      m.raft,
			quorum:    m.quorum,
			transfers: m.proposer.transfers,
			needed:    m.transport.NeededTimeouts,
			opts:      m.opts,
			log:       m.log,
			backoff:   m.backoff,
		}
		m.wg.Go(func() { m.membership.preresolve(m.ctx) })
		m.wg.Go(func() { m.prober.run(m.ctx) })
		m.wg.Go(func() { m.succession.watchLinks(m.ctx) })
		m.wg.Go(func() { m.comparison.run(m.ctx) })
		m.wg.Go(func() { tuner.run(m.ctx) })
		m.wg.Go(func() { m.report.disk.run(m.ctx) })
	}

	if m.movedFrom != "" {
		m.wg.Go(func() { m.membership.relocate(m.ctx, m.movedFrom) })
	}
	if m.membership.joined() {
		m.wg.Go(func() { m.membership.checkCluster(m.ctx, m.movedFrom) })
	} else {
		m.wg.Go(func() { m.membership.joinOrBootstrap(m.ctx) })
	}
	m.wg.Go(func() { m.membership.watchRemoval(m.ctx) })
}

// runMaintenance runs periodic maintenance every maintenanceInterval until ctx is done. It also stores the
// command sets of the other members and the member key when they change, so that no renewal or handshake waits for the disk.
func (m *Member) runMaintenance(ctx context.Context) {
	tick := time.NewTimer(cadence.Until(maintenanceInterval))
	defer tick.Stop()
	setsChanged := m.duties.commandSets.changed.wait()
	m.maintenance.saveKey()
	for {
		select {
		case <-tick.C:
			tick.Reset(cadence.Until(maintenanceInterval))
		case <-setsChanged:
			setsChanged = m.duties.commandSets.changed.wait()
			m.maintenance.saveMemberSets()
			continue
		case <-m.port.KeyChanged():
			m.maintenance.saveKey()
			continue
		case <-ctx.Done():
			return
		}
		m.report.commits.sample(m.raft)
		m.proposer.endStrays(ctx)
		m.maintenance.tick()
	}
}

// Close stops the member without notifying the cluster. For a graceful shutdown, call Leave
// first. Close waits at most Environment.CloseTimeout for the goroutines, because Raft may be blocked
// on a failed disk.
func (m *Member) Close() error {
	m.quorum.stopping.Store(true)
	m.inflight.end()
	m.cancel()
	stopped := make(chan error, 1)
	go func() {
		m.inflight.wait(shutdownWait / 2)
		future := m.raft.Shutdown()
		m.port.StopServices()
		m.peers.Close()
		m.transport.Close() // before the port, or it would log accept errors
		m.port.Close()      // unblocks the reads of Raft's goroutines
		err := future.Error()
		m.transport.Wait()
		m.wg.Wait()
		stopped <- errors.Join(err, m.store.Close())
	}()
	ticker := time.NewTicker(closeTick)
	defer ticker.Stop()
	return awaitStop(stopped, ticker.C, m.closeTimeout)
}

// awaitStop returns the result from stopped, or an error after timeout. It counts ticks of closeTick
// instead of reading the clock. A suspended process receives no ticks, so a suspension is not mistaken
// for a blocked Raft.
func awaitStop(stopped <-chan error, ticks <-chan time.Time, timeout time.Duration) error {
	for range timeout / closeTick {
		select {
		case err := <-stopped:
			return err
		case <-ticks:
		}
	}
	return fmt.Errorf("raft did not stop within %v", timeout)
}

// Leave prepares a graceful shutdown. It transfers leadership, waits for pending mutations and
// orphans this member's sessions. The cluster keeps their nsqds listed until they reconnect or
// the grace period expires.
func (m *Member) Leave(ctx context.Context) {
	m.HandOver(ctx)
	// A standalone member's registry ends with the process. A removed member cannot commit, and neither can one
	// that restarts for a recovery, because it has no quorum.
	if m.opts.Clustered() && m.membership.departed() == "" && m.store.Identity().Recovering == "" {
		m.proposer.orphan(ctx)
	}
}

// HandOver marks the member as stopping, and transfers leadership if it is the leader.
func (m *Member) HandOver(ctx context.Context) { m.succession.transferAtShutdown(ctx) }

// AwaitReady waits until this member is ready, for at most limit.
func (m *Member) AwaitReady(limit time.Duration) {
	ctx, cancel := context.WithTimeout(m.ctx, limit)
	defer cancel()
	m.reads.awaitReady(ctx)
}

// View, Readable, Consistent, Changed, Freshness, Now, Tombstoned, Submit, SubmitFenced and NewSession
// implement Registry.
func (m *Member) View() *fsm.View { return m.local.view() }
func (m *Member) Readable(ctx context.Context) (*fsm.View, error) {
	if m.membership.superseded() {
		return nil, ErrNotReady
	}
	return m.reads.readable(ctx)
}
func (m *Member) Consistent(ctx context.Context) (*fsm.View, error) { return m.reads.consistent(ctx) }
func (m *Member) Changed(v *fsm.View) <-chan struct{}               { return m.local.changed(v) }
func (m *Member) Freshness() Freshness                              { return m.reads.freshness() }
func (m *Member) Now() time.Time                                    { return time.Now() }
func (m *Member) Tombstoned(at time.Time) time.Time                 { return m.local.tombstones.since(at) }
func (m *Member) Submit(ctx context.Context, x *fsmpb.Mutation) *Proposal {
	return m.proposer.submit(ctx, x)
}
func (m *Member) SubmitFenced(ctx context.Context, x *fsmpb.Mutation) *Proposal {
	return m.proposer.submitFenced(ctx, x)
}
func (m *Member) NewSession() fsm.SessionID { return m.proposer.newSession() }

// Crowded reports whether the write queue is more than half full while a leader is known. New
// commands would then time out.
func (m *Member) Crowded() bool { return m.proposer.congested() }

// Transfer moves leadership to the member with ID to, or to the most up-to-date voter if to is
// empty. A follower forwards the request to the leader.
func (m *Member) Transfer(ctx context.Context, to string) error {
	return m.succession.transfer(ctx, to)
}

// Add adds the node whose internal port is at address, and returns its ID. If the node cannot be
// added, refusal gives the reason and err is nil. A follower forwards the request to the leader.
func (m *Member) Add(ctx context.Context, address string) (id, refusal string, err error) {
	return m.membership.add(ctx, address)
}

// Remove removes a member from the cluster. A follower forwards the request to the leader.
func (m *Member) Remove(ctx context.Context, id string) error { return m.membership.remove(ctx, id) }

// Snapshot writes a snapshot and returns the index of the newest one. If nothing has changed,
// that is an existing snapshot. After snapshotTimeout it returns ErrUnknown, and the snapshot
// continues in the background.
func (m *Member) Snapshot(ctx context.Context) (uint64, error) { return m.maintenance.snapshot(ctx) }

// RecheckPeers closes the connections with other members that the VerifyConnection function of
// Environment.TLS now rejects, and those that present a previous certificate of this member. Call
// it after certificates, revocations or roles have changed.
func (m *Member) RecheckPeers() { m.port.Recheck() }

// DataPathLost reports whether the data path was deleted or replaced while this member runs.
func (m *Member) DataPathLost() bool { return m.store.Dir.Lost() }

// SnapshotWithoutRoom reports whether the last snapshot did not fit on the disk.
func (m *Member) SnapshotWithoutRoom() bool { return m.store.Dir.Full() }

// Health returns the readiness checks that must pass before a load balancer sends requests to
// this member. Lookups are served under weaker conditions; see reads.becomeReady.
func (m *Member) Health() []Check { return m.report.health() }

// Stats returns the Raft statistics for one metrics scrape.
func (m *Member) Stats() Stats { return m.report.stats() }

// ClusterStatus queries all members and returns the response to GET /cluster.
func (m *Member) ClusterStatus(ctx context.Context) *cluster.Status { return m.report.cluster(ctx) }
