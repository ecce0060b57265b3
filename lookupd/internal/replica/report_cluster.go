package replica

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/presence"
)

// memberTimeout limits how long /cluster waits for the other members. It is extended up to twice
// this value while they are slow.
const memberTimeout = 500 * time.Millisecond

// cluster queries all members and returns the response to GET /cluster. See Member.ClusterStatus. It needs no
// leader and no quorum: a member that does not respond is reported as unreachable.
func (r *report) cluster(ctx context.Context) *cluster.Status {
	_, leader := r.quorum.raft.LeaderWithID()
	own := r.status()
	own.Dependence = r.dependence()
	v := r.local.view()
	now := time.Now()
	st := &cluster.Status{
		ClusterID:          r.store.ClusterID(),
		NodeID:             r.quorum.node,
		Instance:           r.quorum.instance,
		Role:               strings.ToLower(own.Role),
		Leader:             nodeOf(leader),
		Term:               own.Term,
		Ready:              own.Ready,
		CommitIndex:        own.CommitIndex,
		AppliedIndex:       own.AppliedIndex,
		LastLogIndex:       own.LastLogIndex,
		LastLogTerm:        own.LastLogTerm,
		RegistryHash:       hashText(own.Hash),
		Members:            []*cluster.Member{},
		DataPathLost:       own.DataPathLost,
		Namesakes:          findDuplicateAddresses(v),
		Orphans:            orphans(v),
		Strays:             strays(v, now),
		UnplannedElections: len(r.duties.elections.ages()),
		TimeoutBackoff:     r.quorum.backsOff.Load(),
	}

	presence.Fill(st, v, presence.Missing(v, now), now) // the absent nsqds and their failovers
	_, simulated := presence.CountSimulated(v)
	st.SimulatedNSQDs = &simulated
	if why := r.membership.joinProblem.Load(); why != nil {
		st.Waits = *why
	}
	if why := r.membership.relocateProblem.Load(); why != nil {
		st.Moving = *why
	}
	st.LeftBehind = r.membership.splitMembers.ids()

	servers := r.quorum.servers()
	answers := r.askMembers(ctx, servers, &peerpb.StatusRequest{Dependence: true})
	for i, s := range servers {
		if s.ID == r.quorum.self {
			answers[i].StatusResponse = own // askMembers omits this member
		}
	}
	st.FallbackOnly = fallbackOnly(v, answers)
	// This follows askMembers, which may have just discovered the recovery.
	if by := r.membership.recoveredBy.Load(); by != nil {
		st.RecoveredBy = by.address
	}
	healthy, promoted := r.addMembers(st, servers, answers, leader)

	// Raft's state would describe a standalone member as a leader, and a removed one as a follower.
	switch {
	case !r.opts.Clustered():
		st.Role = "alone"
	case r.membership.departed() != "":
		st.Role = "removed"
	}
	st.FailureTolerance = failureTolerance(st, healthy)
	if st.FailureTolerance < 0 {
		// A newly promoted voter may be unable to replace the leader, but it does count towards the current quorum.
		st.FailureTolerance = min(0, failureTolerance(st, slices.Concat(healthy, promoted)))
	}
	slices.SortFunc(st.Members, func(a, b *cluster.Member) int { return strings.Compare(a.ID, b.ID) })
	return st
}

// addMembers adds one entry for each member to st, and counts the voters. answers[i] is the response of
// servers[i]. It returns the IDs of the voters that are healthy and can store new entries. They are in promoted
// instead of healthy while their promotion is pending.
//
// A member that is being replaced has two servers: the placeholder of its old instance, which holds the vote,
// and the new instance, which is catching up. They are reported as one unhealthy voter.
func (r *report) addMembers(
	st *cluster.Status, servers []raft.Server, answers []memberResponse, leader raft.ServerID,
) (healthy, promoted []string) {
	var blocked []string // the followers that cannot store new entries; only the leader reports them
	// This member may lag itself, so lags are measured from the highest commit index that any member reports.
	commit := st.CommitIndex
	for i, a := range answers {
		commit = max(commit, a.GetCommitIndex())
		if servers[i].ID == leader {
			blocked = a.GetBlocked()
		}
	}

	for i, s := range servers {
		if s.Suffrage == raft.Voter {
			st.Voters++
		}
		if isVacated(s) && hasReplacement(s, servers) {
			continue // the new instance is reported instead
		}
		m := r.memberStatus(s, answers[i], string(leader), commit)
		works := m.Voter && m.Healthy && !slices.Contains(blocked, string(s.ID))
		switch {
		case s.Suffrage == raft.Nonvoter && hasPlaceholder(s, servers):
			// s is the new instance of a member that is being replaced. It is shown with its placeholder's vote.
			m.Voter = true
			m.Healthy = false
		case m.Role == "follower" && promotionPending(s.ID, answers):
			m.Role = "nonvoter"
			m.Healthy = false
			if works {
				promoted = append(promoted, m.ID)
			}
		case works:
			healthy = append(healthy, m.ID)
		}
		if s.ID == r.quorum.self && s.Suffrage == raft.Nonvoter {
			st.Role = "nonvoter" // st.Role comes from Raft, which calls a non-voter a follower too
		}
		st.Members = append(st.Members, m)
	}
	return healthy, promoted
}

// promotionPending reports whether a ready member does not yet know that id is a voter. Such a member refuses to vote
// for id until it has noticed the loss of its leader, or always in version 0.12.0. Its own log is too short to get the
// vote of id.
func promotionPending(id raft.ServerID, answers []memberResponse) bool {
	return slices.ContainsFunc(answers, func(a memberResponse) bool {
		reportsVoters := len(a.GetVoters()) > 0 // an empty list says nothing about id
		return a.GetReady() && reportsVoters && !slices.Contains(a.Voters, string(id))
	})
}

// askMembers sends req to the servers other than this member, and returns their responses in order.
func (r *report) askMembers(ctx context.Context, servers []raft.Server, req *peerpb.StatusRequest) []memberResponse {
	ctx, cancel := context.WithTimeout(ctx, min(max(memberTimeout, r.quorum.contactTimeout()), 2*memberTimeout))
	defer cancel()
	answers := make([]memberResponse, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		if s.ID == r.quorum.self {
			continue
		}
		wg.Go(func() { answers[i] = r.askMember(ctx, s, req) })
	}
	wg.Wait()
	return answers
}

// memberStatus converts the response st of server s. The member is healthy if it is ready and knows the same
// leader as this member. Its lag is measured from the index commit.
func (r *report) memberStatus(s raft.Server, st memberResponse, leader string, commit uint64) *cluster.Member {
	m := &cluster.Member{
		ID: nodeOf(s.ID), Instance: instanceOf(s.ID), Address: string(s.Address),
		Role: "unreachable", Voter: s.Suffrage == raft.Voter, LastContactMS: r.contactMS(s.ID),
	}
	if st.StatusResponse == nil {
		return m
	}

	m.HTTPAddress = st.HttpAddress
	m.TCPAddress = st.TcpAddress
	m.Version = st.Version
	m.Ready = st.Ready
	m.Term = st.Term
	m.AppliedIndex = st.AppliedIndex
	m.LastLogIndex = st.LastLogIndex
	m.LastLogTerm = st.LastLogTerm
	m.RegistryHash = hashText(st.Hash)
	m.Registry = r.compareHash(st.StatusResponse)
	m.BrokenLinks = brokenLinks(st.StatusResponse)
	m.Role = strings.ToLower(st.Role)
	if !m.Voter {
		m.Role = "nonvoter"
	}
	m.Healthy = st.Ready && leader != "" && st.Leader == leader
	if commit > st.AppliedIndex {
		m.Lag = commit - st.AppliedIndex
	}

	m.UptimeSeconds = int64(time.Duration(st.Uptime).Seconds())
	m.SnapshotIndex = st.SnapshotIndex
	m.DataBytes = st.DataBytes
	m.DiskFreeBytes = st.DiskFreeBytes
	m.CertificateExpires = st.CertificateExpires
	m.FsyncP99MS = milliseconds(time.Duration(st.FsyncP99))
	m.CommitP99MS = milliseconds(time.Duration(st.CommitP99))
	m.SlowWriteMS = milliseconds(time.Duration(st.SlowWrite))
	m.RoundTripMS = milliseconds(st.roundTrip)
	m.ClockSkewMS = st.skew.Milliseconds()
	m.LeaderSinceMS = st.LeaderSince
	m.Registrations = st.Registrations
	m.Topics = st.Topics
	m.Producers = st.Producers
	m.IgnoredFlags = st.IgnoredFlags
	m.DataPathLost = st.DataPathLost
	m.Dependents = cluster.NSQDList{Count: int(st.Dependence.GetCount()), Addresses: st.Dependence.GetAddresses()}
	for _, f := range st.UnappliedFiles {
		m.UnappliedFiles = append(m.UnappliedFiles, cluster.UnappliedFile{
			File:   f.File,
			Reason: cluster.UnappliedReason(f.Reason),
			Cause:  f.Cause,
			Since:  f.Since,
		})
	}
	return m
}

// compareHash compares a member's registry hash with the local hash at the same index. It returns
// "same", "differs", or "" if the local hash is unknown.
func (r *report) compareHash(st *peerpb.StatusResponse) string {
	own, ok := r.local.hashAt(st.AppliedIndex)
	switch {
	case !ok:
		return ""
	case own == st.Hash:
		return "same"
	}
	return "differs"
}

// Dependents returns the sorted HTTP addresses of the nsqds that are registered through node and
// have no live session on another member. Without node, they would disappear from lookups, or
// stay listed through their fallback until they restart.
func Dependents(v *fsm.View, node string) []string {
	addresses := []string{}
	for p := range v.Producers() {
		var onNode, liveElsewhere bool
		for _, id := range p.Sessions() {
			if id.Node == node {
				onNode = true
			} else if s := v.Session(id); s != nil && !s.Orphaned {
				liveElsewhere = true
			}
		}
		if onNode && !liveElsewhere && !presence.Simulated(p.Info) {
			addresses = append(addresses, Announced(p.Info))
		}
	}
	slices.Sort(addresses)
	return addresses
}

// orphans returns the sorted HTTP addresses of the nsqds whose sessions are all orphaned.
func orphans(v *fsm.View) (addresses []string) {
	for p := range v.Producers() {
		if p.Orphaned() && !presence.Simulated(p.Info) {
			addresses = append(addresses, Announced(p.Info))
		}
	}
	slices.Sort(addresses)
	return addresses
}

// strays returns the sorted HTTP addresses of the nsqds whose orphaned sessions expired within
// presence.AbsenceRetention before now. It omits an address that another nsqd now uses.
func strays(v *fsm.View, now time.Time) (addresses []string) {
	for _, s := range v.Strays() {
		if now.Sub(s.Since) < presence.AbsenceRetention && !presence.Simulated(s.Producer) &&
			v.Producer(fsm.ProducerID(s.Producer)) == nil {
			addresses = append(addresses, Announced(s.Producer))
		}
	}
	slices.Sort(addresses)
	return addresses
}

// findDuplicateAddresses returns the groups of nsqds that advertise the same address, sorted by
// ProducerID.
func findDuplicateAddresses(v *fsm.View) (all []cluster.Namesakes) {
	for p := range v.Producers() {
		if infos := p.Namesakes(); len(infos) > 1 && !presence.Simulated(p.Info) {
			shared := cluster.Namesakes{Address: Announced(p.Info)}
			for _, info := range infos {
				shared.NSQDs = append(shared.NSQDs, fsm.Whereabouts(info))
			}
			all = append(all, shared)
		}
	}
	return all
}

// Announced returns the HTTP address that an nsqd announces.
func Announced(p *fsmpb.Producer) string { return presence.Address(p) }

// milliseconds returns d in milliseconds, with microsecond precision.
func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// contactMS returns the milliseconds since the last contact with member id, or -1 if unknown. The
// leader knows this for every member, and a follower only for the leader.
func (r *report) contactMS(id raft.ServerID) int64 {
	if id == r.quorum.self {
		return 0
	}
	if r.quorum.leads() {
		// A contact from an earlier term says nothing about the time since.
		contact, ok := r.quorum.transport.Contact(id)
		if d := r.duties.term.Load(); !ok || d == nil || contact.At.Before(d.since) {
			return -1
		}
		return time.Since(contact.At).Milliseconds()
	}
	if _, leader := r.quorum.raft.LeaderWithID(); leader == id {
		return time.Since(r.quorum.raft.LastContact()).Milliseconds()
	}
	return -1
}

func hashText(h uint64) string { return fmt.Sprintf("%016x", h) }
