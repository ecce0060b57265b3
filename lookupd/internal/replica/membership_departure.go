package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/peerpb"
)

const (
	// removalCheckInterval is the interval at which a member without a leader checks whether it was
	// removed.
	removalCheckInterval = time.Second
	// replacedReason is the departure reason of an instance that a new instance has replaced.
	replacedReason = "it was replaced by a new instance with the same member ID"
	// removedByRequest is the departure reason of a member that an operator has removed.
	removedByRequest = "it was removed from the cluster"
)

// departureKey is the stable store key of the departure reason.
var departureKey = []byte("NsqraftDeparture")

// departed returns the reason why this instance is no longer a member, or "" if it is not known
// to have been removed.
func (m *membership) departed() string {
	if why := m.departure.Load(); why != nil {
		return *why
	}
	return ""
}

// depart permanently stops serving lookups and nsqds, because the local registry no longer
// receives updates. The cluster keeps this member's nsqds listed for the grace period, as it does
// for a failed member.
func (m *membership) depart(why string) {
	m.log.Error("this nsqlookupd is no longer a member of its cluster and rejects nsqds and lookups; "+
		"stop it, or restart it with an empty --data-path to rejoin",
		"cluster", m.store.ClusterID(), "reason", why)
	m.departure.Store(&why)
	m.reads.close()
	m.sessions.Leave()
	m.sessions.CloseAll()
}

// watchRemoval watches for the removal of this instance, and returns after it or when ctx is done.
// The cluster sends no notification, because the member may be down or partitioned at the time. watchRemoval therefore
// polls the other members while the latest configuration omits this instance or no leader is known. It stores a removal
// on disk.
func (m *membership) watchRemoval(ctx context.Context) {
	// A removal is permanent, so a restarted member needs no leader to confirm it again. If no reason is stored or the
	// read fails, the loop below can still learn of a removal from the other members.
	if why, err := m.store.Log.Get(departureKey); err == nil && len(why) > 0 {
		m.depart(string(why))
		return
	}

	quietSince := time.Now() // when a removal query was last unnecessary, or last ended
	recoveryChecked := time.Now()
	for ; ctx.Err() == nil; sleep(ctx, cadence.Until(renewEvery)) {
		// A forced recovery also separates members without notifying them, so this loop polls for that too.
		if time.Since(recoveryChecked) >= clusterCheckInterval {
			m.checkSuccessor(ctx)
			m.spreadLineage(ctx)
			recoveryChecked = time.Now()
		}

		// A removal query is unnecessary while this instance is in its own configuration and knows a leader, because a
		// leader stops contacting a removed member. A node that has not joined yet cannot have been removed either.
		known, _ := m.quorum.knownLeader()
		followsAsMember := known && m.quorum.isMember()
		if followsAsMember || !m.joined() {
			quietSince = time.Now()
			continue
		}
		// If the local configuration includes this instance, only the leader is missing. That usually means an
		// election, so the query waits. An instance that the configuration omits queries in every iteration.
		if m.quorum.isMember() && time.Since(quietSince) < removalCheckInterval {
			continue
		}

		if why := m.queryRemoval(ctx); why != "" {
			// The member departs even if the write fails. After a restart, it then has to query again.
			if err := m.store.Log.Set(departureKey, []byte(why)); err != nil {
				m.log.Error("cannot record on disk that this member has left the cluster", "err", err)
			}
			m.depart(why)
			return
		}
		quietSince = time.Now()
	}
}

// A successor is a member that has forced a new cluster without this member.
type successor struct {
	address     string
	confirmedAt time.Time // time of the last confirmation
}

// leftBehind reports whether st comes from a cluster that was recovered from this member's
// cluster. If so, it records the successor and logs that once.
func (m *membership) leftBehind(st *peerpb.StatusResponse) bool {
	if !recoveredFrom(st, m.store.ClusterID()) {
		return false
	}
	if m.recoveredBy.Swap(&successor{st.Address, time.Now()}) == nil {
		m.log.Error("the cluster was recovered without this member, which still belongs to the old cluster; "+
			"restart it with an empty --data-path to join the recovered cluster", "by", st.Address)
	}
	return true
}

// checkSuccessor polls the successor, and forgets it if it has rejoined this cluster or has been
// unreachable for claimLifetime. The request also shows the successor that this member is still
// running.
func (m *membership) checkSuccessor(ctx context.Context) {
	by := m.recoveredBy.Load()
	if by == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	st, err := m.peers.Status(ctx, by.address)
	rejoined := err == nil && !m.leftBehind(st)
	unreachable := err != nil && time.Since(by.confirmedAt) > claimLifetime
	if rejoined || unreachable {
		m.recoveredBy.CompareAndSwap(by, nil)
	}
}

// queryRemoval finds the leader through any known member and asks whether this instance was
// removed. It returns the reason, or "" if the instance is a member or no leader responds.
func (m *membership) queryRemoval(ctx context.Context) string {
	// The local configuration may be out of date, so the addresses in the flags are tried too.
	var addresses []string
	for _, s := range m.quorum.servers() {
		addresses = append(addresses, string(s.Address))
	}
	for _, addr := range m.initial {
		addresses = append(addresses, addr)
	}
	addresses = append(addresses, m.opts.joinAddresses()...)

	asked := map[string]bool{m.opts.address(): true}
	for _, addr := range addresses {
		if addr == "" || asked[addr] {
			continue
		}
		asked[addr] = true
		if why := m.queryRemovalVia(ctx, addr); why != "" {
			return why
		}
	}
	return ""
}

// queryRemovalVia is queryRemoval through the member at addr. That member only names the leader, because its
// own configuration may be out of date or uncommitted.
func (m *membership) queryRemovalVia(ctx context.Context, addr string) string {
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	st, err := m.peers.Status(ctx, addr)
	if err != nil {
		return ""
	}
	m.leftBehind(st) // the leader may be missing because that member has forced a new cluster
	if st.LeaderAddress == "" || st.Cluster != m.store.ClusterID() {
		return ""
	}
	m.referral.Store(st)

	var resp *peerpb.BelongsResponse
	err = m.peers.Introduce(ctx, st.LeaderAddress, func(c peerpb.IntroductionClient) error {
		resp, err = c.Belongs(ctx, &peerpb.BelongsRequest{Cluster: m.store.ClusterID(), Server: string(m.quorum.self)})
		return err
	})
	if err != nil {
		m.log.Debug("cannot ask the leader whether this nsqlookupd is still a member", "leader", st.LeaderAddress, "err", err)
		return ""
	}
	return resp.Out
}

// checkMembership handles the request of queryRemoval on the leader. It returns the reason why
// server id is not a member, or "" if it is one.
func (m *membership) checkMembership(ctx context.Context, cluster string, id raft.ServerID) (out string, err error) {
	if cluster != m.store.ClusterID() {
		return "", fmt.Errorf("%w: this is cluster %s, not %q", ErrRejected, m.store.ClusterID(), cluster)
	}
	term := m.quorum.raft.CurrentTerm()
	if !m.quorum.leads() {
		return "", ErrNotLeader
	}
	out = removalReason(m.quorum.servers(), id)
	if out == "" {
		return "", nil
	}
	// An uncommitted configuration change can still be reverted, also by a later leader.
	// Committing another entry in the same term proves that the change is committed.
	if err := m.applyNoop(ctx); err != nil {
		return "", err
	}
	if m.quorum.raft.CurrentTerm() != term {
		return "", ErrNotLeader
	}
	return out, nil
}

// removalReason returns the reason why id is not among servers, or "" if it is.
func removalReason(servers []raft.Server, id raft.ServerID) string {
	why := removedByRequest
	for _, s := range servers {
		switch {
		case s.ID == id && !isVacated(s):
			return ""
		case nodeOf(s.ID) == nodeOf(id):
			why = replacedReason
		}
	}
	return why
}
