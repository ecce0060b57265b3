package replica

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
)

const (
	// snapshotBytes is the log growth that triggers a snapshot. It corresponds to about 170,000
	// registrations, which a restart replays in about a second. Writing or reading a snapshot of
	// a million registrations takes a tenth of that.
	snapshotBytes = 8 << 20
	// logCache is the number of decoded entries cached for replication.
	logCache = 512
	// maxEntries is the maximum number of entries in one AppendEntries request. It determines how
	// fast a peer with a slow disk or a high-latency link catches up. raftguard shortens requests
	// that are too large for a peer. Raft allocates space for the maximum in every request, even
	// when idle.
	maxEntries = 256
)

// openRaft starts Raft on the stored state. If alone is true and there is no state, it first
// bootstraps a single-member cluster.
func (m *Member) openRaft(env Environment, alone bool) error {
	stream := m.port.RaftStream(&m.quorum.addresses)
	m.transport = raftguard.NewTransport(m.quorum.self, stream, m.store.Log, newRateLimitedLogger(m.log.Named("raft-net")))
	m.solitude.atStart = alone
	cfg := m.raftConfig()
	m.transport.ExtendLease(cfg.LeaderLeaseTimeout)
	if alone {
		if err := m.bootstrap(cfg); err != nil {
			return err
		}
	}

	cache, err := raft.NewLogCache(logCache, m.store.Log)
	if err != nil {
		return err
	}
	m.logs = &raftLog{
		LogCache:  cache,
		applied:   func() uint64 { return m.local.view().Index() },
		fatal:     env.Fatal,
		path:      m.opts.DataPath,
		snapshots: m.store.Snapshots,
	}
	if m.opts.Clustered() { // a standalone member has no followers to catch up
		m.logs.trailing.Store(trailingLogs)
	}
	if err := m.logs.resume(); err != nil {
		return fmt.Errorf("match the raft log with the newest snapshot: %w", err)
	}
	m.transport.RewriteEntries(m.logs.skipCovered)
	m.transport.CheckSnapshots(func(offered *raft.InstallSnapshotRequest) error {
		if err := m.logs.offer(offered); err != nil {
			return err
		}
		return m.store.Dir.CheckSpace(offered.Size)
	})

	machine := m.local.marked(m.store, m.logs, env.Metrics.Snapshot)
	m.store.Log.SealVote() // addresses may have changed while this member was down
	if err := m.detectMove(machine); err != nil {
		return err
	}

	m.snapshots = &raftSnapshots{SnapshotStore: m.store.Snapshots}
	m.raft, err = raft.NewRaft(cfg, machine, fencedLog{m.logs, m.local}, m.store.Log.Stable(m.ctx.Done(), m.log), m.snapshots, m.transport)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}

	m.solitude.raft.Store(m.raft)
	m.snapshots.raft.Store(m.raft)
	m.transport.Attach(m.raft)
	return nil
}

func (m *Member) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = m.quorum.self
	c.HeartbeatTimeout = m.opts.HeartbeatTimeout
	c.ElectionTimeout = m.opts.ElectionTimeout
	c.LeaderLeaseTimeout = m.opts.LeaderLeaseTimeout
	if !m.opts.Clustered() {
		// A standalone member elects itself immediately, because upstream nsqlookupd serves
		// immediately.
		t := timings[standaloneTiming]
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = t[0], t[1], t[2]
	}
	c.CommitTimeout = 5 * time.Millisecond // the lag of a follower after the last write
	c.MaxAppendEntries = maxEntries
	// Frequent snapshots shorten restarts, which read the later entries twice more and apply
	// them.
	c.SnapshotInterval = 10 * time.Second
	c.SnapshotThreshold = 2048
	c.TrailingLogs = 1                // raftLog.compactionLimit decides how many more entries to keep
	c.ShutdownOnRemove = false        // a removed member keeps running; see membership.depart
	c.NoSnapshotRestoreOnStart = true // localRegistry.restore has already loaded the snapshot
	c.NoLegacyTelemetry = true
	c.Logger = &soleMemberLogger{newRateLimitedLogger(m.log.Named("raft")), func() bool { return m.solitude.alone(m.quorum.self) }}
	return c
}

// bootstrap creates a single-member cluster unless Raft state already exists.
func (m *Member) bootstrap(cfg *raft.Config) error {
	if exists, err := raft.HasExistingState(m.store.Log, m.store.Log, m.store.Snapshots); exists || err != nil {
		return err
	}
	if err := m.store.SetClusterID(m.store.ClusterIDOrNew()); err != nil {
		return err
	}
	alone := raft.Configuration{Servers: []raft.Server{{ID: m.quorum.self, Address: raft.ServerAddress(m.opts.address())}}}
	if err := raft.BootstrapCluster(cfg, m.store.Log, m.store.Log, m.store.Snapshots, m.transport, alone); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}
