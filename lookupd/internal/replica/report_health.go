package replica

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/internal/api/cluster"
)

// A Check is one readiness condition. It passes if Err is nil.
type Check struct {
	Name string
	Err  error
}

// health returns the results of this member's readiness checks. See Member.Health. The member must not be
// stopping, must be a voter, must have a leader, and must have a recent registry. Where several causes apply
// to one check, the later one below is more specific and replaces the earlier one.
func (r *report) health() []Check {
	failing := func(bad bool, text string) error {
		if bad {
			return errors.New(text)
		}
		return nil
	}
	member := failing(!r.quorum.isMember(), "this nsqlookupd is not part of a cluster")
	if r.quorum.isMember() && !slices.Contains(r.quorum.voterIDs(), r.quorum.self) {
		// An operator who replaces members one at a time continues as soon as this one is ready,
		// so it must be a voter by then.
		member = errors.New("this member is not a voter yet; it becomes one after catching up")
	}
	if why := r.membership.departed(); why != "" {
		member = fmt.Errorf("this nsqlookupd is no longer a member of its cluster: %s; restart it with an empty --data-path to rejoin", why)
	}
	fresh := r.reads.freshness()
	tooStale := fresh.Stale < 0 || fresh.Stale > readyStale // a negative value means that no bound is known
	leader := failing(!fresh.LeaderKnown, "no leader is known")
	// If this member is the leader, it must also be able to commit. On stalled links, its small heartbeats keep
	// it the leader although its entries reach no quorum.
	if leader == nil && r.quorum.leads() && r.commits.stalled() {
		leader = fmt.Errorf("this leader has not been able to commit for more than %v", readyStale)
	}
	return []Check{
		{"running", failing(r.quorum.stopping.Load(), "this member is stopping")},
		{"member", member},
		{"leader", leader},
		// Neither condition implies the other. A member that is not ready yet can be fresh while it waits for the other
		// members' registrations, and a ready member can be stale.
		{"caught-up", failing(!r.reads.ready.Load() || tooStale, "the registry has not caught up with the leader")},
	}
}

// readyStale is the staleness above which a member reports that it is not ready.
const readyStale = 5 * time.Second

// healthy reports whether all health checks pass.
func (r *report) healthy() bool {
	for _, c := range r.health() {
		if c.Err != nil {
			return false
		}
	}
	return true
}

// Stats holds the Raft statistics for one metrics scrape.
type Stats struct {
	HasLeader, IsLeader                           bool
	Term, CommitIndex, AppliedIndex, LastLogIndex uint64
	Voters, FailureTolerance                      int

	FollowerLag              map[string]uint64           // by member id, on the leader only: entries not yet replicated
	Links                    map[string]cluster.LinkKind // by member id: how the link to it is broken; empty if it is not
	RegistryMismatches       []string                    // ids of the members whose registry differed at the last comparison
	LastContact              time.Duration               // negative: never
	LeaderChanges            uint64                      // seen by this process
	UnplannedElections       int                         // see cluster.Status
	DataBytes, DiskFreeBytes int64                       // of the data path; 0: not known
}

// stats returns the Raft statistics for one metrics scrape. It queries no other member.
//
// HasLeader is true only if the leader is usable. On the leader, that requires that it commits and is connected to a
// quorum. On a follower, it requires that no link between the follower and the leader is broken.
func (r *report) stats() Stats {
	f := r.reads.freshness()
	st := Stats{
		HasLeader:          f.LeaderKnown && r.leaderUsable(),
		IsLeader:           r.quorum.leads(),
		Term:               r.quorum.raft.CurrentTerm(),
		CommitIndex:        r.quorum.raft.CommitIndex(),
		AppliedIndex:       r.local.view().Index(),
		LastLogIndex:       r.quorum.raft.LastIndex(),
		LastContact:        f.LastContact,
		LeaderChanges:      r.quorum.leaderChanges.Load(),
		RegistryMismatches: r.duties.comparison.differing(),
		FollowerLag:        make(map[string]uint64),
		Links:              make(map[string]cluster.LinkKind),
		UnplannedElections: len(r.duties.elections.ages()),
	}

	for _, s := range r.quorum.linkPeers() {
		st.Links[nodeOf(s.ID)] = linkKind(r.quorum.links.outbound(s.ID))
	}
	if used := r.maintenance.used.Load(); used != nil { // nil until the disk usage has been measured
		st.DataBytes, st.DiskFreeBytes = used.Data, used.Free
	}

	for _, s := range r.quorum.servers() {
		if s.Suffrage == raft.Voter {
			st.Voters++
		}
		// A contact is a follower's latest response, and is up to date only on the leader. min prevents a negative lag,
		// because the follower may have acknowledged more entries since LastLogIndex was read.
		if contact, ok := r.quorum.transport.Contact(s.ID); ok && st.IsLeader {
			st.FollowerLag[nodeOf(s.ID)] = st.LastLogIndex - min(st.LastLogIndex, contact.LastLog)
		}
	}

	// The failure tolerance is the number of live voters beyond a quorum, or -1 without a quorum. The leader counts the
	// live voters, because commits depend on its links. A follower uses the leader's count.
	live := 0
	switch {
	case !st.HasLeader: // no voter counts, because nothing can be committed
	case st.IsLeader:
		live = r.quorum.dependableVoters()
	default:
		live = int(r.duties.liveVoters.Load()) // from the response to the last lease renewal
	}
	st.FailureTolerance = max(-1, live-(st.Voters/2+1))
	return st
}
