package replica

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/raftguard"
)

const (
	// snapshotBytes of log since the last snapshot make the next one due. A
	// restart applies what comes after it, some 170,000 registrations, in about
	// a second; a snapshot of a million takes a tenth of that to write, and to
	// read back.
	snapshotBytes = 8 << 20
	// logCache entries are kept decoded, for replication.
	logCache = 512
)

// maxEntries are in one request to a peer, by --raft-timing; what is too much for the peer is
// left out: see raftguard. Over a long way it is what a peer that was away catches up by. Raft
// makes room for all in each request, of an idle leader too.
var maxEntries = map[string]int{"lan": 64, "wan": 256}

// openRaft starts Raft on what the storage holds. If this member is the only one, it begins the
// log of a cluster of its own, unless there is one.
func (m *Member) openRaft(env Environment, only bool) error {
	stream := &raftStream{m.port.raft, &m.quorum.book}
	m.transport = raftguard.NewTransport(m.quorum.self, stream, m.store.log, newCalmLogger(m.log.Named("raft-net")))
	cfg := m.raftConfig()
	m.transport.ExtendLease(cfg.LeaderLeaseTimeout)
	if only {
		if err := m.bootstrap(cfg); err != nil {
			return err
		}
	}
	cache, err := raft.NewLogCache(logCache, m.store.log)
	if err != nil {
		return err
	}
	m.logs = &raftLog{LogCache: cache, applied: func() uint64 { return m.copy.view().Index() }, fatal: env.Fatal, path: m.opts.DataPath, snapshots: m.store.snapshots}
	if m.opts.Clustered() { // else nobody catches up from it
		m.logs.trailing.Store(trailingLogs)
	}
	m.transport.CheckSnapshots(func(offered *raft.InstallSnapshotRequest) error {
		return errors.Join(m.logs.offer(offered), m.store.makeRoom(offered.Size))
	})
	machine := m.copy.marked(m.store, m.logs, env.Metrics.Snapshot)
	m.store.log.SealVote()
	if err := m.detectMove(machine); err != nil {
		return err
	}
	m.raft, err = raft.NewRaft(cfg, machine, m.logs, m.store.log.Stable(m.ctx.Done(), m.log), m.store.snapshots, m.transport)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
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
		// Nobody to wait for: lead at once, as stock serves at once.
		t := timings[alone]
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = t[0], t[1], t[2]
	}
	c.CommitTimeout = 5 * time.Millisecond // what a follower lags behind when idle
	c.MaxAppendEntries = maxEntries[m.opts.RaftTiming]
	// What came after the last snapshot is what a restart reads twice more, and applies.
	c.SnapshotInterval = 10 * time.Second
	c.SnapshotThreshold = 2048
	c.TrailingLogs = 1         // what else is kept is the log's to say: see spare
	c.ShutdownOnRemove = false // a removed member goes on answering lookups, marked stale
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.Logger = newCalmLogger(m.log.Named("raft"))
	return c
}

// bootstrap begins the log with this member alone, unless there is one already.
func (m *Member) bootstrap(cfg *raft.Config) error {
	if exists, err := raft.HasExistingState(m.store.log, m.store.log, m.store.snapshots); exists || err != nil {
		return err
	}
	if err := m.store.setCluster(m.store.ownCluster()); err != nil {
		return err
	}
	alone := raft.Configuration{Servers: []raft.Server{{ID: m.quorum.self, Address: raft.ServerAddress(m.opts.address())}}}
	if err := raft.BootstrapCluster(cfg, m.store.log, m.store.log, m.store.snapshots, m.transport, alone); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}
