package replica

import (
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
	"google.golang.org/grpc"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/cluster"
	"nsqraft/lookupd/peerpb"
	"nsqraft/lookupd/raftguard"
)

const (
	// houseTick is how often housekeep looks.
	houseTick = time.Second
	// shutdownWait bounds what a stopping member waits for Raft's goroutines.
	shutdownWait = 2 * time.Second
)

// serverID is a member's name within Raft: another instance of the same member
// (one that lost its disk) is another server.
func serverID(node, instance string) raft.ServerID { return raft.ServerID(node + "/" + instance) }

// nodeOf and instanceOf take a server id apart.
func nodeOf(id raft.ServerID) string {
	node, _, _ := strings.Cut(string(id), "/")
	return node
}

func instanceOf(id raft.ServerID) string {
	_, instance, _ := strings.Cut(string(id), "/")
	return instance
}

// A Member is one of the cluster of nsqlookupds. It begins and ends what a member is made
// of; what is asked of it its owners answer.
type Member struct {
	// What Open has opened, in this order. Read-only after it.
	opts      *Options
	log       hclog.Logger
	store     *Storage
	copy      *localCopy
	port      *port
	peers     *peers
	transport *raftguard.Transport
	logs      *raftLog
	raft      *raft.Raft
	lineage   *lineage
	movedFrom string // the configured address at startup, if it is not the current one
	grpc      []*grpc.Server

	// The owners. Each goes by those before it.
	quorum     *quorum
	proposer   *proposer
	reads      *reads
	succession *succession
	membership *membership
	duties     *duties
	upkeep     *upkeep
	report     *report

	asked  unanswered
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Sessions is what a member must know of the connections it serves.
type Sessions interface {
	Has(fsm.SessionID) bool
	CloseAll()
	Leave()
}

// Environment is the world a member lives in: the real one, or a test's.
type Environment struct {
	Listener net.Listener // of the internal port; nil: the member is alone
	Dial     dialer
	TLS      func() (server, client *tls.Config) // nil: plain
	Expiry   func() int64                        // of the first certificate to expire, in Unix seconds, 0 if there is none; nil: none
	Store    *Storage
	Fatal    func(error)
	HTTP     string // HTTP address that others are told
	TCP      string // and that for nsqds
	Metrics  *Metrics
}

// Open restores what the storage holds, starts Raft and the member's own
// goroutines, and returns without waiting for a leader.
func Open(opts *Options, env Environment, sessions Sessions, log hclog.Logger) (_ *Member, err error) {
	initial, err := parseMembers(opts.InitialCluster)
	if err != nil {
		return nil, err
	}
	if _, err := env.Store.log.MeasureWrite(); err != nil {
		return nil, fmt.Errorf("measure the write latency of the data directory: %w", err)
	}
	started := time.Now()
	m := &Member{opts: opts, log: log, store: env.Store, copy: newLocalCopy(opts.TombstoneLifetime, started, env.Fatal)}
	who := m.store.identity
	m.quorum = &quorum{node: who.Node, instance: who.Instance, self: serverID(who.Node, who.Instance), heartbeat: opts.HeartbeatTimeout, log: log}
	if err := m.store.goAlone(m.raftConfig(), opts.address()); err != nil {
		return nil, err
	}
	if m.lineage, err = loadLineage(m.store); err != nil {
		return nil, err
	}
	replayed, err := m.copy.restore(m.store, opts.DataPath, log)
	if err != nil {
		return nil, err
	}
	if err := m.store.forgetHalfBegun(); err != nil {
		return nil, err
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.openPort(env)
	defer func() {
		if err != nil {
			m.cancel()
			m.port.Close()
		}
	}()
	if err := m.openRaft(env, len(initial) <= 1 && opts.Join == ""); err != nil {
		return nil, err
	}
	m.appoint(env, sessions, initial, started)
	m.upkeep.replayed = replayed
	m.upkeep.measureDisk()
	m.start()
	return m, nil
}

func (m *Member) openPort(env Environment) {
	ln := env.Listener
	if ln == nil {
		ln = newDeafListener()
	}
	m.port = newPort(ln, m.opts.address(), env.Dial, m.log.Named("port"))
	m.port.self = func() (string, string) { return m.store.cluster(), string(m.quorum.self) }
	m.port.met = func(cluster, server string) {
		if m.lineage.replaced(cluster) {
			m.membership.left.note(nodeOf(raft.ServerID(server)))
		}
	}
	m.port.tls = env.TLS
	m.peers = newPeers(m.port)
}

// appoint makes the owners, and tells each whom to ask.
func (m *Member) appoint(env Environment, sessions Sessions, initial map[string]string, started time.Time) {
	q := m.quorum
	q.raft, q.transport, q.peers = m.raft, m.transport, m.peers

	m.proposer = newProposer(q, m.copy, sessions, uint64(started.UnixNano()), m.log)
	m.proposer.append, m.proposer.asked, m.proposer.transfers = m.raft.Apply, &m.asked, newTransferWatch(m.opts.ElectionTimeout)
	m.proposer.took, m.proposer.fatal = env.Metrics.Apply, env.Fatal

	m.reads = &reads{quorum: q, copy: m.copy, store: m.store, acked: m.proposer.writer.acked.Load, patience: m.opts.ServeStaleAfter, started: started, log: m.log}

	m.succession = &succession{
		quorum: q, opts: m.opts, asked: &m.asked, handTo: m.raft.LeadershipTransferToServer, campaign: m.transport.Campaign,
		lost: m.port.lost, dial: m.port.dial, status: m.peers.askStatus, took: m.store.log.Took, log: m.log,
	}
	m.membership = &membership{
		quorum: q, configuration: m.raft, succession: m.succession, applyNothing: m.proposer.applyNothing, reads: m.reads, sessions: sessions,
		peers: m.peers, greet: m.peers.greet, store: m.store, opts: m.opts, initial: initial, lineage: m.lineage, fatal: env.Fatal, log: m.log,
	}
	m.duties = &duties{
		quorum: q, copy: m.copy, reads: m.reads, proposer: m.proposer, succession: m.succession, promote: m.membership.promote,
		noteDisk: m.transport.NoteDisk, opts: m.opts, fatal: env.Fatal, log: m.log,
	}
	m.upkeep = &upkeep{raft: m.raft, store: m.store, log: m.log, known: m.duties.commandSet}
	m.report = &report{
		quorum: q, copy: m.copy, reads: m.reads, membership: m.membership, duties: m.duties, upkeep: m.upkeep,
		store: m.store, opts: m.opts, metrics: env.Metrics, http: env.HTTP, tcp: env.TCP, expiry: env.Expiry, started: started,
		disk: &diskMonitor{store: m.store, instance: q.instance, limit: m.opts.LeaderLeaseTimeout / writesPerLease, log: m.log},
	}

	// What these need of those after them.
	m.membership.commandSets = func(s raft.ServerID) (its, needed uint32) {
		return m.duties.commandSets.beside(s, q.self, q.servers())
	}
	m.proposer.commandSet = m.duties.commandSet
	m.proposer.departed, m.reads.departed = m.membership.departed, m.membership.departed
}

// start begins the member's goroutines; Close ends them and waits.
func (m *Member) start() {
	m.port.wg.Add(1)
	go m.port.serve()
	peerServer, introServer := grpc.NewServer(grpcOptions()...), grpc.NewServer(grpcOptions()...)
	peerpb.RegisterPeerServer(peerServer, &peerService{
		proposer: m.proposer, reads: m.reads, duties: m.duties, succession: m.succession, membership: m.membership, report: m.report,
	})
	peerpb.RegisterIntroductionServer(introServer, &introductionService{membership: m.membership, report: m.report})
	m.grpc = []*grpc.Server{peerServer, introServer}
	m.wg.Go(func() { peerServer.Serve(m.port.peer) })
	m.wg.Go(func() { introServer.Serve(m.port.stranger) })
	m.wg.Go(func() { m.quorum.watch(m.ctx, m.duties.lead, m.succession.holdBack) })
	m.wg.Go(func() { m.succession.succeed(m.ctx) })
	m.wg.Go(func() { m.proposer.writer.run(m.ctx) })
	m.wg.Go(func() { m.duties.renew(m.ctx) })
	m.wg.Go(func() { m.housekeep(m.ctx) })
	m.wg.Go(func() { m.reads.becomeReady(m.ctx) })
	if m.opts.Clustered() {
		tuner := &tuner{raft: m.raft, quorum: m.quorum, transfers: m.proposer.transfers, needed: m.transport.NeededTimeouts, opts: m.opts, log: m.log}
		m.wg.Go(func() { m.membership.preresolve(m.ctx) })
		m.wg.Go(func() { tuner.run(m.ctx) })
		m.wg.Go(func() { m.report.disk.run(m.ctx) })
	}
	if m.movedFrom != "" {
		m.wg.Go(func() { m.membership.relocate(m.ctx, m.movedFrom) })
	}
	if m.membership.entered() {
		m.wg.Go(func() { m.membership.checkCluster(m.ctx) })
	} else {
		m.wg.Go(func() { m.membership.enter(m.ctx) })
	}
	m.wg.Go(func() { m.membership.doubt(m.ctx) })
}

// housekeep does once a second what no event asks for.
func (m *Member) housekeep(ctx context.Context) {
	tick := time.NewTicker(houseTick)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		m.proposer.endStrays(ctx)
		m.upkeep.tick()
	}
}

// Close ends Raft membership without a word to the others; Leave comes first
// when there is time for manners. It waits for all goroutines, but for at most
// shutdownWait: one of Raft's may hang in a dead disk.
func (m *Member) Close() error {
	m.quorum.stopping.Store(true)
	m.asked.end()
	m.cancel()
	stopped := make(chan error, 1)
	go func() {
		m.asked.wait(shutdownWait / 2)
		future := m.raft.Shutdown()
		for _, s := range m.grpc {
			s.Stop()
		}
		m.peers.Close()
		m.transport.Close() // before what it accepts from, which it would report as a fault
		m.port.Close()      // ends the reads that Raft's goroutines wait in
		err := future.Error()
		m.transport.Wait()
		m.wg.Wait()
		stopped <- errors.Join(err, m.store.Close())
	}()
	select {
	case err := <-stopped:
		return err
	case <-time.After(shutdownWait):
		return fmt.Errorf("raft did not stop within %v", shutdownWait)
	}
}

// Leave hands leadership on, lets what is in flight be committed, and leaves
// this member's sessions to the cluster, which keeps their producers listed
// until they have reconnected or the grace is over.
func (m *Member) Leave(ctx context.Context) {
	m.HandOver(ctx)
	if m.opts.Clustered() && m.membership.departed() == "" && m.store.recovering() == "" {
		m.proposer.orphan(ctx)
	}
}

// HandOver transfers leadership if this member has it, which wants none any more.
func (m *Member) HandOver(ctx context.Context) { m.succession.handOver(ctx) }

// AwaitReady waits until this member is ready, for at most limit.
func (m *Member) AwaitReady(limit time.Duration) {
	ctx, cancel := context.WithTimeout(m.ctx, limit)
	defer cancel()
	m.reads.awaitReady(ctx)
}

// View, Readable, Consistent, Changed, Freshness, Now, Tombstoned, CommandSet, Submit and
// NewSession implement Registry.
func (m *Member) View() *fsm.View { return m.copy.view() }
func (m *Member) Readable(ctx context.Context) (*fsm.View, error) {
	if m.membership.superseded() {
		return nil, ErrNotReady
	}
	return m.reads.readable(ctx)
}
func (m *Member) Consistent(ctx context.Context) (*fsm.View, error) { return m.reads.consistent(ctx) }
func (m *Member) Changed(v *fsm.View) <-chan struct{}               { return m.copy.changed(v) }
func (m *Member) Freshness() Freshness                              { return m.reads.freshness() }
func (m *Member) Now() time.Time                                    { return time.Now() }
func (m *Member) Tombstoned(at time.Time) time.Time                 { return m.copy.tombstones.since(at) }
func (m *Member) CommandSet() uint32                                { return m.duties.commandSet() }
func (m *Member) Submit(ctx context.Context, x *fsmpb.Mutation) *Proposal {
	return m.proposer.submit(ctx, x)
}
func (m *Member) NewSession() fsm.SessionID { return m.proposer.newSession() }

// Crowded reports whether more than half of what can wait for a batch does: commands that
// come now would time out.
func (m *Member) Crowded() bool { return m.proposer.crowded() }

// Transfer hands leadership to the member to, or to the most advanced voter if to is
// empty, whoever leads now.
func (m *Member) Transfer(ctx context.Context, to string) error {
	return m.succession.transfer(ctx, to)
}

// Add has the leader take in the node whose internal port is at address, whoever
// leads now, and returns its id; or, with a nil error, why it was not.
func (m *Member) Add(ctx context.Context, address string) (id, refusal string, err error) {
	return m.membership.add(ctx, address)
}

// Remove takes a member out of the cluster, whoever leads now.
func (m *Member) Remove(ctx context.Context, id string) error { return m.membership.remove(ctx, id) }

// Snapshot writes a snapshot now and returns the index of the newest, which is an
// older one if nothing has come since. ErrUnknown: it takes longer than
// snapshotTimeout, and goes on.
func (m *Member) Snapshot(ctx context.Context) (uint64, error) { return m.upkeep.snapshot(ctx) }

// DataPathLost reports whether the data path was deleted or replaced while this member runs.
func (m *Member) DataPathLost() bool { return m.store.lost() }

// SnapshotWithoutRoom reports whether the last snapshot did not fit on the disk.
func (m *Member) SnapshotWithoutRoom() bool { return m.store.full() }

// Health returns what must hold before a load balancer sends requests here. Lookups are
// answered under weaker conditions, see reads.becomeReady.
func (m *Member) Health() []Check { return m.report.health() }

// Stats returns what the Raft side tells for one scrape.
func (m *Member) Stats() Stats { return m.report.stats() }

// ClusterStatus returns what GET /cluster says.
func (m *Member) ClusterStatus(ctx context.Context) *cluster.Status { return m.report.cluster(ctx) }
