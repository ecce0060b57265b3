package replica

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/peernet"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// A report produces the status of this member and of the cluster.
type report struct {
	// Read-only.
	quorum      *quorum
	local       *localRegistry
	reads       *reads
	sessions    Sessions
	membership  *membership
	duties      *duties
	maintenance *maintenance
	disk        *diskMonitor
	store       *storage.Store
	opts        *Options
	metrics     *Metrics
	http, tcp   string                         // addresses for HTTP clients and for nsqds
	expiry      func() int64                   // see Environment
	unapplied   func() []cluster.UnappliedFile // see Environment
	ignored     []string                       // see Environment
	started     time.Time

	commits commitWatch
}

// status returns this member's status. It does no disk or network I/O, because every monitoring
// client requests it once a second.
func (r *report) status() *peerpb.StatusResponse {
	v := r.local.view()
	counts := v.Counts()
	addr, leader := r.quorum.raft.LeaderWithID()
	st := &peerpb.StatusResponse{
		Cluster: r.store.ClusterID(), Former: r.store.Identity().Former, Node: r.quorum.node, Instance: r.quorum.instance,
		Address: r.opts.address(), HttpAddress: r.http, TcpAddress: r.tcp, Version: version.Version,
		Empty:   r.quorum.raft.LastIndex() == 0,
		Initial: r.membership.initialKey(), Waiting: r.membership.waiting(), Out: r.membership.departed(),
		Leader: string(leader), LeaderAddress: string(addr),
		Term: r.quorum.raft.CurrentTerm(), CommitIndex: r.quorum.raft.CommitIndex(),
		AppliedIndex: v.Index(), LastLogIndex: r.quorum.raft.LastIndex(), LastLogTerm: r.quorum.lastTerm(), Hash: v.Hash(),
		Ready: r.healthy(), Role: r.quorum.raft.State().String(), Lineage: r.membership.lineage.current.Load(),
		BrokenLinks: r.quorum.links.brokenOutbound(), IgnoredFlags: r.ignored, DataPathLost: r.store.Dir.Lost(),

		Clock: time.Now().UnixNano(), Uptime: int64(time.Since(r.started)),
		SnapshotIndex: snapshotIndex(r.quorum.raft), FsyncP99: int64(r.metrics.Fsync.recent.p99()), SlowWrite: int64(r.disk.slowWrite()),
		Registrations: int64(counts.Registrations), Topics: int64(counts.Topics), Producers: int64(counts.Producers),
	}
	for _, id := range r.quorum.voterIDs() {
		st.Voters = append(st.Voters, string(id))
	}
	if used := r.maintenance.used.Load(); used != nil {
		st.DataBytes, st.DiskFreeBytes = used.Data, used.Free
	}
	if r.expiry != nil {
		st.CertificateExpires = r.expiry()
	}
	if r.unapplied != nil {
		for _, f := range r.unapplied() {
			st.UnappliedFiles = append(st.UnappliedFiles, &peerpb.UnappliedFile{
				File:   f.File,
				Reason: string(f.Reason),
				Cause:  f.Cause,
				Since:  f.Since,
			})
		}
	}
	if r.quorum.leads() {
		st.Blocked = r.quorum.blocked()
	}
	if t := r.duties.term.Load(); t != nil {
		st.LeaderSince = t.since.UnixMilli()
		st.CommitP99 = int64(r.metrics.Apply.recent.p99())
	}
	return st
}

// A memberResponse is a member's response to a status request.
type memberResponse struct {
	*peerpb.StatusResponse               // nil if it did not respond
	roundTrip              time.Duration // round-trip time; 0 if unknown
	skew                   time.Duration // its clock minus this member's
}

// askMember requests the status of s over the persistent connection.
func (r *report) askMember(ctx context.Context, s raft.Server, req *peerpb.StatusRequest) (a memberResponse) {
	client, err := r.quorum.peers.Client(s.ID, s.Address)
	if err != nil {
		return a
	}
	asked := time.Now()
	st, err := client.Status(ctx, req)
	switch {
	case err == nil:
		a.StatusResponse = st
		a.roundTrip = time.Since(asked)
		a.skew = time.Duration(st.Clock - asked.Add(a.roundTrip/2).UnixNano())
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		// The connection to the leader also carries proposals, so only renewWith and commit reset
		// it.
		if _, leader := r.quorum.raft.LeaderWithID(); leader != s.ID {
			r.quorum.peers.Reset(s.ID)
		}
	default: // it may have forced a new cluster, or be too old
		if st, err := r.quorum.peers.Status(ctx, string(s.Address)); err == nil {
			// A member that is too old still counts as running, so that nobody forces a new cluster beside it.
			if !r.membership.leftBehind(st) && serverID(st.Node, st.Instance) == s.ID && peernet.CheckVersion(st) != nil {
				a.StatusResponse = st
			}
		}
	}
	return a
}
