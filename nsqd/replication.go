package nsqd

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cluster"
	"nsqraft/internal/replicaset"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/replication/legacy"
)

// A replicator connects message replication to the other components of a server. Every server has
// one, because an nsqd with --copies=1 can be the replica of others.
type replicator struct {
	// Read-only.
	opts     *Options
	log      hclog.Logger
	queues   *replicationQueues
	drain    *drainer
	opened   chan struct{}   // closed by run
	stopping context.Context // cancelled when the server begins to close

	// Set by Server.openReplication.
	id     string
	node   *replication.Node
	legacy *legacy.Service

	leaving atomic.Bool // the remaining messages go to the replica at shutdown
}

// openReplication loads the identity and the replication state. It precedes the loading of the queues.
func (s *Server) openReplication() (err error) {
	reused := hasDataID(s.opts.DataPath)
	if s.dataID, err = loadDataID(s.opts.DataPath); err != nil && s.opts.Copies > 1 {
		return err
	} else if err != nil {
		s.log.Warn("continuing without an ID for the data directory", "err", err)
	}
	peers := replication.Peers{
		Connect: func(ctx context.Context, address string) (net.Conn, error) {
			return s.dial(ctx, address)
		},
		RequireTLS: s.opts.TLSRequired != tlsNotRequired,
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
	node, err := s.openNode(&replication.Options{
		ID: id, Instance: s.instance, Self: s.node,
		Copies: s.opts.Copies, Required: s.opts.CopiesRequired > 1, TakeoverAfter: s.opts.TakeoverAfter,
		SyncWrites: s.opts.SyncEvery == 1, SegmentSize: replication.DefaultSegmentSize,
		Queues: s.replication.queues, Registry: replicationRegistry{s.lookupd},
		Disk: replication.Dir{Path: s.opts.DataPath, Admit: s.reserve.admitWrite},
		Log:  s.log, Now: time.Now, Random: randomNumber,
	}, peers, reused)
	if err != nil {
		return err
	}
	s.replication.id, s.replication.node = id, node
	if p := node.Primary; p != nil {
		s.queues.replication, s.health.damaged = p, p.Damaged
		s.queues.held.Store(true)
		// If the clock was set back, the ledger may lack the last IDs that a replica knows. A random
		// leap of about one to two hours avoids them, also after a repeated restore.
		if highest := p.HighestNumber(); highest >= s.queues.ids.take(time.Now(), 1)+clockSlack {
			s.queues.ids.last.Store(highest + idLeap + randomNumber()%idLeap)
		} else {
			s.queues.ids.last.Store(highest)
		}
	}
	return nil
}

// Distances between message ID numbers, which advance by about 4 million per second.
const (
	clockSlack = 2 * maxIDBlock // reserved blocks run ahead of a correct clock
	idLeap     = 1 << 34
)

// node describes this nsqd as the registry lists it.
func (s *Server) node() replicaset.Node {
	self := s.identity()
	return replicaset.Node{
		ID: self.ID, TCP: joinHostPort(self.BroadcastAddress, self.TCPPort), HTTP: joinHostPort(self.BroadcastAddress, self.HTTPPort),
		Hostname: self.Hostname, Domain: self.FailureDomain, Zone: self.TopologyZone,
	}
}

func randomNumber() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// queuesLoaded starts legacy replication and the primary, if any, and marks the queues as serving.
// It must be called after the queues are loaded and before clients can connect.
func (r *replicator) queuesLoaded() {
	r.legacy.Start()
	if p := r.node.Primary; p != nil {
		r.queues.listed = p.Listed
		p.Start()
	}
	r.queues.serving.Store(true)
}

// run starts replication. The listeners are open.
func (r *replicator) run() {
	r.node.Run()
	r.legacy.Run()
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

// status returns the state of this nsqd's own messages, or nil with --copies=1.
func (r *replicator) status() *cluster.OwnCopies {
	if r.node == nil || r.node.Primary == nil {
		return nil
	}
	return r.node.Primary.Status()
}

// stored lists the copies that this nsqd stores for other nsqds.
func (r *replicator) stored() []cluster.Kept {
	if r.node == nil {
		return nil
	}
	return append(r.node.Replica.List(), r.legacy.List()...)
}

// beginDrain makes other nsqds move their copies elsewhere.
func (r *replicator) beginDrain() {
	r.node.Replica.Drain(r.leaving.Load())
	r.legacy.Drain(r.leaving.Load())
}

// handOver drains this nsqd and passes its remaining messages to its replica. See Server.HandOver.
func (r *replicator) handOver() {
	r.leaving.Store(true)
	r.beginDrain()
	r.drain.start()
}

// placed reports whether a drain may end. In a hand-over, this nsqd first takes over the copies of
// absent primaries. A replica must then accept all remaining messages.
func (r *replicator) placed() bool {
	if !r.leaving.Load() {
		return true
	}
	if !r.legacy.Settled() || !r.node.Replica.Settled() {
		return false
	}
	p := r.node.Primary
	if status := r.status(); status == nil || status.Keeper == "" && r.queues.Unfinished() == 0 {
		return r.queues.Unfinished() == 0
	}
	return p.HandOver()
}

// returning reports whether other nsqds should wait for this one instead of delivering its messages.
func (r *replicator) returning() bool {
	return !r.leaving.Load() && r.queues.env.health.dataPathError() == nil
}

// announceExit is the first step of a shutdown, while the nsqlookupds are still connected.
func (r *replicator) announceExit() {
	if r.running() && r.returning() {
		r.node.AnnounceExit()
	}
}

// stop ends replication once the clients are disconnected, and before the queues are closed. It
// reports whether a replica has taken responsibility for the remaining messages.
func (r *replicator) stop() (handedOver bool, err error) {
	if r.node == nil {
		return false, nil
	}
	r.legacy.Stop()
	switch {
	case !r.running():
	case r.returning():
		r.node.Leave()
	case r.leaving.Load():
		if handedOver = r.node.HandOver(); !handedOver && r.queues.Unfinished() > 0 {
			err = errors.New("hand-over failed: no replica confirmed that it has the remaining messages")
		} else if !r.legacy.Settled() || !r.node.Replica.Settled() {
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
	return errors.Join(r.legacy.Close(), r.node.Close())
}
