package replica

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/peerpb"
	"nsqraft/lookupd/raftguard"
)

const (
	// recentContact: a member that answered the leader this recently is live.
	recentContact = time.Second
	// changeTimeout bounds what an operator asks of the leader: one whose disk
	// hangs, or that fell silent, does not even refuse.
	changeTimeout = 5 * time.Second
)

// A Conflict is why a change of the members, or of who leads, was not made: as the
// cluster is now it would do harm. It begins with what a client of /cluster branches on.
type Conflict string

func (c Conflict) Error() string { return string(c) }

// A quorum knows who votes, who leads and, while this member leads, who of the others is
// there. All other owners go by it.
type quorum struct {
	// Read-only.
	node      string        // this member's id, for ever
	instance  string        // of its disk
	self      raft.ServerID // both
	heartbeat time.Duration // time-out of Raft's
	raft      consensus
	transport contacts
	peers     *peers
	log       hclog.Logger

	book     addressBook
	needed   atomic.Int64 // nanoseconds that slow disks or links require of a timeout; set by the tuner
	stopping atomic.Bool  // this member ends: it wants neither leadership nor a lease any more

	leading       broadcast                     // the known leader, or the own state, changed
	lastLeader    atomic.Pointer[raft.ServerID] // as noteLeader has found it
	leaderChanges atomic.Uint64
}

// consensus is what the owners ask a *raft.Raft.
type consensus interface {
	State() raft.RaftState
	CurrentTerm() uint64
	LeaderWithID() (raft.ServerAddress, raft.ServerID)
	LastContact() time.Time // with the leader
	GetConfiguration() raft.ConfigurationFuture
	CommitIndex() uint64
	LastIndex() uint64
	Stats() map[string]string
	VerifyLeader() raft.Future
	RegisterObserver(*raft.Observer)
	DeregisterObserver(*raft.Observer)
}

// contacts are what the others have answered this member as a leader, as its
// *raftguard.Transport knows, and whether it stands for election again.
type contacts interface {
	Contact(raft.ServerID) (raftguard.Contact, bool)
	MajorityAcked(term uint64, voters []raft.ServerID) time.Time
	WaitAcked(ctx context.Context, term uint64, since time.Time, voters []raft.ServerID) error
	HoldBack(time.Duration)
}

// leads reports whether this member leads as far as it knows itself.
func (q *quorum) leads() bool { return q.raft.State() == raft.Leader }

// contactTimeout returns how long a working member may be silent.
func (q *quorum) contactTimeout() time.Duration {
	return max(q.heartbeat, time.Duration(q.needed.Load()))
}

// lastTerm returns the term of the last entry in this member's log.
func (q *quorum) lastTerm() uint64 {
	term, err := strconv.ParseUint(q.raft.Stats()["last_log_term"], 10, 64)
	if err != nil {
		return 0 // Raft always tells it
	}
	return term
}

// knownLeader reports whether some member leads as far as this one knows, and
// returns a channel that is closed when that may have changed.
func (q *quorum) knownLeader() (known bool, changed <-chan struct{}) {
	changed = q.leading.wait()
	_, id := q.raft.LeaderWithID()
	if id == q.self {
		return q.leads(), changed
	}
	return id != "", changed
}

// confirmLeadership returns nil if this member led term at some time after since.
func (q *quorum) confirmLeadership(ctx context.Context, term uint64, since time.Time) error {
	q.raft.VerifyLeader()
	if err := q.transport.WaitAcked(ctx, term, since, q.voterIDs()); err != nil {
		return err
	}
	if q.raft.CurrentTerm() != term || !q.leads() {
		return ErrNotLeader
	}
	return nil
}

// atLeader does what only the leader can: here, if this member leads, else there,
// on whoever does, within changeTimeout.
func (q *quorum) atLeader(ctx context.Context, here func(context.Context) error, there func(context.Context, peerpb.PeerClient) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if q.leads() {
		return here(ctx)
	}
	addr, id := q.raft.LeaderWithID()
	if id == "" {
		return ErrNotLeader
	}
	client, err := q.peers.client(id, addr)
	if err != nil {
		return err
	}
	if err := there(ctx, client); err != nil {
		return fromStatus(err)
	}
	return nil
}

// servers returns the members of the newest configuration this one knows, with the
// addresses at which to dial them.
func (q *quorum) servers() []raft.Server { return q.book.locateAll(q.configured()) }

// configured returns the members as Raft has recorded them. The result must not be modified.
func (q *quorum) configured() []raft.Server {
	return q.raft.GetConfiguration().Configuration().Servers
}

func (q *quorum) hasConfiguration() bool { return len(q.configured()) > 0 }

// isMember reports whether this very instance is in the configuration.
func (q *quorum) isMember() bool {
	for _, s := range q.configured() {
		if s.ID == q.self {
			return true
		}
	}
	return false
}

func (q *quorum) voterIDs() []raft.ServerID {
	var ids []raft.ServerID
	for _, s := range q.configured() {
		if s.Suffrage == raft.Voter {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// voter returns the server by which the member id votes.
func (q *quorum) voter(id string) (raft.Server, bool) {
	for _, s := range q.servers() {
		if nodeOf(s.ID) == id && s.Suffrage == raft.Voter && !isVacated(s) {
			return s, true
		}
	}
	return raft.Server{}, false
}

// answers reports whether s has just answered this leader, and how far its log
// was then.
func (q *quorum) answers(s raft.Server) (last uint64, ok bool) {
	contact, ok := q.transport.Contact(s.ID)
	return contact.LastLog, ok && contact.Within(q.contactTimeout())
}

// live reports whether s is this leader or has answered it of late.
func (q *quorum) live(s raft.Server) bool {
	contact, ok := q.transport.Contact(s.ID)
	return s.ID == q.self || ok && contact.Within(recentContact)
}

// liveVoters returns how many voters are live, this leader included.
func (q *quorum) liveVoters() int {
	live := 0
	for _, s := range q.servers() {
		if s.Suffrage == raft.Voter && q.live(s) {
			live++
		}
	}
	return live
}

// watch follows Raft's leadership until ctx ends: it runs lead while this member leads a
// term, calls ended when it has ceased to, and wakes all who wait for a leader.
func (q *quorum) watch(ctx context.Context, lead func(ctx context.Context, term uint64), ended func(term uint64)) {
	events := make(chan raft.Observation, 64)
	observer := raft.NewObserver(events, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	q.raft.RegisterObserver(observer)
	defer q.raft.DeregisterObserver(observer)

	stop := func() {}
	defer func() { stop() }()
	var term uint64
	poll := time.NewTicker(100 * time.Millisecond) // an observation may be dropped, or come before the observer
	defer poll.Stop()
	for {
		if now := q.raft.CurrentTerm(); !q.leads() {
			if term != 0 {
				ended(term) // first of all: its election time-out runs
			}
			stop()
			stop, term = func() {}, 0
		} else if now != term {
			stop()
			stop, term = during(ctx, func(ctx context.Context) { lead(ctx, now) }), now
		}
		select {
		case <-events:
			q.noteLeader()
		case <-poll.C:
			// Only if it did: a notification cuts attempts in flight short.
			_, leader := q.raft.LeaderWithID()
			if noted := q.lastLeader.Load(); noted == nil && leader != "" || noted != nil && *noted != leader {
				q.noteLeader()
			}
		case <-ctx.Done():
			return
		}
	}
}

// during runs f on a goroutine; the returned function ends its context and waits.
func during(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(ctx)
	}()
	return func() { cancel(); <-done }
}

// noteLeader tells operators who leads when that changes, ends what holdBack has
// begun, and wakes all who wait for it.
func (q *quorum) noteLeader() {
	_, leader := q.raft.LeaderWithID()
	previous := q.lastLeader.Swap(&leader)
	if previous == nil && leader != "" || previous != nil && *previous != leader {
		if leader == "" {
			q.log.Warn("no leader", "term", q.raft.CurrentTerm())
		} else {
			q.leaderChanges.Add(1)
			q.transport.HoldBack(0) // what it was for has come about
			q.log.Info("leader elected", "node", nodeOf(leader), "term", q.raft.CurrentTerm())
		}
	}
	q.leading.notify()
}
