package nsqd

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/oldcopies"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue"
	"nsqraft/nsqd/internal/replication"
)

// A replicator connects message replication to the other components of a server. Every server has
// one, because an nsqd with --copies=1 can be the replica of others. It implements
// tcp.Replication and httpapi.Replication.
type replicator struct {
	// Read-only.
	queues   *queue.Broker
	opened   chan struct{}   // closed by Run
	stopping context.Context // cancelled when the server begins to close

	// Set by Server.openReplication.
	id         string
	domain     string
	storesNone bool
	lookupd    *lookup.Client
	node       *replication.Node
	oldCopies  *oldcopies.Migration

	leaving    atomic.Bool // the remaining messages go to the replica at shutdown
	diskFailed bool        // set by announceExit
}

// openReplication loads the identity and the replication state. It precedes the loading of the queues.
func (s *Server) openReplication() (err error) {
	reused := hasDataID(s.fs, s.opts.DataPath)
	if s.dataID, err = loadDataID(s.fs, s.opts.DataPath); err != nil && s.opts.Copies > 1 {
		return err
	} else if err != nil {
		s.log.Warn("continuing without an ID for the data directory", "err", err)
	}

	peers := replication.Peers{
		Connect: func(ctx context.Context, address string) (net.Conn, error) {
			return s.dial(ctx, address)
		},
		RequireTLS: s.opts.TLSRequired != options.TLSOptional,
		Watch:      s.certs.watchPeer,
		Secret:     s.opts.CopiesAuthSecret,
	}
	if s.opts.TLSCert != "" || s.opts.TLSRootCAFile != "" {
		peers.TLS = s.certs.lookupd
	}

	id := s.dataID
	if id == "" {
		id = s.instance
	}
	registry := &replicationRegistry{lookupd: s.lookupd}
	node, err := replication.Open(&replication.Options{
		ID: id, Instance: s.instance, Reused: reused, Self: s.node, FollowsStop: !s.queues.FollowsCrash(),
		Lookupds: s.opts.LookupdTCPAddresses, Clusters: s.lookupd.Clusters,
		Copies: s.opts.Copies, Required: options.RequiresReplica(s.opts), TakeoverAfter: s.opts.TakeoverAfter,
		TakeoverAfterStop: s.opts.TakeoverAfterStop, DiskPercent: s.opts.CopiesDiskPercent, OwnRegion: s.opts.CopiesPreferOwnRegion,
		SyncWrites: s.opts.SyncEvery == 1, SegmentSize: replication.DefaultSegmentSize,
		Queues: s.queues.ReplicationQueues(), Registry: registry, Refused: registry.lastRefused,
		Disk: replication.Disk{FS: s.fs, Path: s.opts.DataPath, Admit: s.queues.AdmitWrite},
		Log:  s.log, Now: time.Now, Random: randomNumber, Stall: s.queues.DiskStall,
	}, peers)
	if err != nil {
		return err
	}

	s.replication.id = id
	s.replication.node = node
	s.replication.oldCopies = oldcopies.New(s.fs, s.opts.DataPath, s.queues.OldCopyOptions(), s.queues.ReplicationQueues(), s.log)
	s.replication.domain = s.domain
	s.replication.lookupd = s.lookupd
	s.replication.storesNone = s.opts.CopiesDiskPercent == 0
	if p := node.Primary; p != nil {
		s.queues.Replicate(p)
	}
	return nil
}

// node describes this nsqd as the registry lists it.
func (s *Server) node() replicaset.Node {
	self := s.identity()
	return replicaset.Node{
		ID: self.ID, TCP: joinHostPort(self.BroadcastAddress, self.TCPPort), HTTP: joinHostPort(self.BroadcastAddress, self.HTTPPort),
		Hostname: self.Hostname, Domain: self.FailureDomain, Zone: self.TopologyZone, Region: self.TopologyRegion,
	}
}

func randomNumber() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// queuesLoaded starts the primary, if any.
// It must be called after the queues are loaded and before clients can connect.
func (r *replicator) queuesLoaded() {
	if p := r.node.Primary; p != nil {
		p.Start()
	}
}

// Run starts replication. The listeners are open.
func (r *replicator) Run() {
	r.node.Run()
	r.oldCopies.Start()
	close(r.opened)
}

func (r *replicator) running() bool {
	select {
	case <-r.opened:
		return true
	default:
		return false
	}
}

// Status returns the state of this nsqd's own messages, or nil with --copies=1.
func (r *replicator) Status() *cluster.OwnCopies {
	if r.node == nil || r.node.Primary == nil {
		return nil
	}
	return r.node.Primary.Status()
}

// Stored lists the copies that this nsqd stores for other nsqds.
func (r *replicator) Stored() []cluster.Kept {
	if r.node == nil {
		return nil
	}
	return r.node.Replica.List()
}

// Copies implements httpapi.Replication.
func (r *replicator) Copies() cluster.Copies {
	clusters, _ := r.lookupd.Clusters()
	return cluster.Copies{ID: r.id, Own: r.Status(), Kept: r.Stored(), FailureDomain: r.domain, StoresNone: r.storesNone, Clusters: clusters}
}

// ID returns the ID under which this nsqd replicates its messages.
func (r *replicator) ID() string { return r.id }

// NewSession implements tcp.Replication.
func (r *replicator) NewSession(allow func(topic string) error) *replication.Session {
	return r.node.Replica.NewSession(allow)
}

// Load implements tcp.Replication.
func (r *replicator) Load(bytes int64) int { return r.node.Replica.Load(bytes, r.Stored()) }

// Remove implements httpapi.Replication.
func (r *replicator) Remove(primary string) (int64, error) { return r.node.Replica.Remove(primary) }

// Discard implements httpapi.Replication.
func (r *replicator) Discard(m replication.Removal) cluster.Discarded {
	return r.node.Replica.Discard(m)
}

// Takeover implements httpapi.Replication.
func (r *replicator) Takeover(ctx context.Context, primary string) (int64, error) {
	return r.node.Replica.Takeover(ctx, primary)
}

// beginDrain makes other nsqds move their copies elsewhere.
func (r *replicator) beginDrain() {
	r.node.Replica.Drain(r.leaving.Load())
}

// HandOver drains this nsqd and passes its remaining messages to its replica. See Server.HandOver.
func (r *replicator) HandOver() {
	r.leaving.Store(true)
	r.beginDrain()
	r.queues.Drain()
}

// placed reports whether a drain may end. In a hand-over, this nsqd first takes over the copies of
// absent primaries. A replica must then take over all remaining messages.
func (r *replicator) placed() bool {
	if !r.leaving.Load() {
		return true
	}
	if !r.settled() {
		return false
	}
	p := r.node.Primary
	switch status := r.Status(); {
	case status == nil, status.Keeper == "" && r.empty():
		return r.empty()
	case status.DiskFailure != "": // the hand-over fails, and a failover replaces it
		return true
	}
	return p.HandOver()
}

// settled reports whether this disk has no copy that may be the last one of an absent nsqd's messages.
func (r *replicator) settled() bool { return r.oldCopies.Done() && r.node.Replica.Settled() }

// returning reports whether other nsqds should wait for this one instead of delivering its messages.
func (r *replicator) returning() bool {
	return !r.leaving.Load() && !r.diskFailed && r.queues.DataPathError() == nil
}

// empty reports whether this nsqd has no unfinished message. Queues that cannot be read count none, so
// the ledger is asked too.
func (r *replicator) empty() bool {
	return r.queues.Unfinished() == 0 && (r.node == nil || r.node.Primary == nil || !r.node.Primary.Unfinished())
}

// announceExit is the first step of a shutdown, while the nsqlookupds are still connected.
func (r *replicator) announceExit() {
	if !r.running() {
		return
	}
	if p := r.node.Primary; p != nil && r.returning() {
		r.diskFailed = !p.DiskWorks()
	}
	if r.returning() {
		r.node.AnnounceExit()
	}
}

// stop ends replication once the clients are disconnected, and before the queues are closed. It
// reports whether a replica has taken responsibility for the remaining messages.
func (r *replicator) stop() (handedOver bool, err error) {
	if r.node == nil {
		return false, nil
	}
	r.oldCopies.Stop()
	switch {
	case !r.running():
	case r.returning():
		r.node.Leave()
	case r.leaving.Load():
		handedOver = r.node.HandOver()
		if !handedOver && !r.empty() {
			err = errors.New("hand-over failed: no replica confirmed that it has taken over the remaining messages; keep this disk")
		} else if !r.settled() {
			err = errors.New("hand-over failed: messages of an absent nsqd remain on this disk")
		}
	}
	r.node.Stop()
	return handedOver, err
}

// close is the last step of a shutdown.
func (r *replicator) close() error {
	if r.node == nil {
		return nil
	}
	return r.node.Close()
}

// AwaitOpen waits until this nsqd knows its own addresses.
func (r *replicator) AwaitOpen() error {
	select {
	case <-r.opened:
		return nil
	case <-r.stopping.Done():
		return ErrClosing
	}
}
