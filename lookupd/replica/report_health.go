package replica

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A Check is one condition of readiness: it holds if err is nil.
type Check struct {
	Name string
	Err  error
}

// health implements Member.Health.
func (r *report) health() []Check {
	failing := func(bad bool, text string) error {
		if bad {
			return errors.New(text)
		}
		return nil
	}
	member := failing(!r.quorum.isMember(), "this nsqlookupd is not part of a cluster")
	if r.quorum.isMember() && !slices.Contains(r.quorum.voterIDs(), r.quorum.self) {
		// Whoever replaces members one by one may go on with the next when this one is ready.
		member = errors.New("this member is not a voter yet; it becomes one after catching up")
	}
	if why := r.membership.departed(); why != "" {
		member = fmt.Errorf("this nsqlookupd is no longer a member of its cluster: %s; restart it with an empty --data-path to rejoin", why)
	}
	fresh := r.reads.freshness()
	known, behind := fresh.LeaderKnown, fresh.Stale
	return []Check{
		{"running", failing(r.quorum.stopping.Load(), "this member is stopping")},
		{"member", member},
		{"leader", failing(!known, "no leader is known")},
		{"caught-up", failing(!r.reads.ready.Load() || behind < 0 || behind > readyStale, "the registry has not caught up with the leader")},
	}
}

// readyStale is how stale a copy may be before others are preferred to it.
const readyStale = 5 * time.Second

// healthy reports whether all that health checks holds.
func (r *report) healthy() bool {
	for _, c := range r.health() {
		if c.Err != nil {
			return false
		}
	}
	return true
}

// Stats is what the Raft side tells for one scrape.
type Stats struct {
	HasLeader, IsLeader                           bool
	Term, CommitIndex, AppliedIndex, LastLogIndex uint64
	Voters, FailureTolerance                      int
	FollowerLag                                   map[string]uint64 // by member id, on the leader only: entries not yet replicated
	LastContact                                   time.Duration     // negative: never
	LeaderChanges                                 uint64            // seen by this process
	DataBytes, DiskFreeBytes                      int64             // of the data path; 0: not known
}

// stats implements Member.Stats.
func (r *report) stats() Stats {
	f := r.reads.freshness()
	st := Stats{
		HasLeader: f.LeaderKnown, IsLeader: r.quorum.leads(),
		Term: r.quorum.raft.CurrentTerm(), CommitIndex: r.quorum.raft.CommitIndex(), AppliedIndex: r.copy.view().Index(), LastLogIndex: r.quorum.raft.LastIndex(),
		LastContact: f.LastContact, LeaderChanges: r.quorum.leaderChanges.Load(),
		FollowerLag: make(map[string]uint64),
	}
	if used := r.upkeep.used.Load(); used != nil {
		st.DataBytes, st.DiskFreeBytes = used.data, used.free
	}
	for _, s := range r.quorum.servers() {
		if s.Suffrage == raft.Voter {
			st.Voters++
		}
		if contact, ok := r.quorum.transport.Contact(s.ID); ok && st.IsLeader {
			st.FollowerLag[nodeOf(s.ID)] = st.LastLogIndex - min(st.LastLogIndex, contact.LastLog)
		}
	}
	live := 0 // as the leader counts them; a follower hears of nobody else
	switch {
	case st.IsLeader:
		live = r.quorum.liveVoters()
	case f.LeaderKnown:
		live = int(r.duties.toldLive.Load())
	}
	st.FailureTolerance = max(-1, live-(st.Voters/2+1))
	return st
}
