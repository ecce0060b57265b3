package replica

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/peernet"
)

const (
	// recentContact is how long a member counts as reachable after its last response to the
	// leader.
	recentContact = time.Second
	// changeTimeout limits an operator's request to the leader. A leader that is unreachable or
	// has a stalled disk would never respond.
	changeTimeout = 5 * time.Second
	// leaderPoll is the interval at which watch checks for a leader change that it has not observed.
	leaderPoll = 100 * time.Millisecond
)

// A Conflict is the error for a membership or leadership change that is unsafe in the cluster's
// current state. Its text starts with the error code that /cluster clients match.
type Conflict string

func (c Conflict) Error() string { return string(c) }

// A quorum tracks the voters, the leader and, on the leader, which members are reachable. All
// other components depend on it.
type quorum struct {
	// Read-only.
	node      string        // permanent member ID
	instance  string        // ID of its data directory
	self      raft.ServerID // node and instance combined
	heartbeat time.Duration // configured Raft heartbeat timeout
	raft      consensus
	transport contacts
	peers     *peernet.Peers
	log       hclog.Logger

	addresses     peernet.AddressBook
	quarantine    peernet.Quarantine
	links         links
	neededTimeout atomic.Int64 // nanoseconds that slow disks or links require of a timeout; set by the tuner
	backsOff      atomic.Bool  // a backoff extends Raft's timeouts; set by the tuner
	stopping      atomic.Bool  // shutting down: the member no longer seeks leadership or renews its lease

	leading       broadcast                     // notified when the known leader or the local Raft state changes
	lastLeader    atomic.Pointer[raft.ServerID] // the leader last seen by recordLeader
	leaderChanges atomic.Uint64
	changesBegun  atomic.Uint64 // see beginChange
}

// consensus is the part of *raft.Raft that the components use.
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

// contacts is the part of *raftguard.Transport that reports the peers' responses to this leader
// and influences elections.
type contacts interface {
	Contact(raft.ServerID) (raftguard.Contact, bool)
	MajorityAcked(term uint64, voters []raft.ServerID) time.Time
	WaitAcked(ctx context.Context, term uint64, since time.Time, voters []raft.ServerID) error
	Progress(raft.ServerID) raftguard.Progress
	HoldBack(time.Duration)
	Abstain(bool)
	Nominate(raft.ServerID, raft.ServerAddress) error
}

// leads reports whether the local Raft state is Leader. It does not confirm that with a quorum.
func (q *quorum) leads() bool { return q.raft.State() == raft.Leader }

// contactTimeout returns how long a working member may be silent.
func (q *quorum) contactTimeout() time.Duration {
	return max(q.heartbeat, time.Duration(q.neededTimeout.Load()))
}

// probeTimeout returns how long a working member may take to answer a probe of its link.
func (q *quorum) probeTimeout() time.Duration { return max(minProbeTimeout, q.contactTimeout()) }

// lastTerm returns the term of the last entry in this member's log.
func (q *quorum) lastTerm() uint64 {
	term, err := strconv.ParseUint(q.raft.Stats()["last_log_term"], 10, 64)
	if err != nil {
		return 0 // Raft always reports it
	}
	return term
}

// knownLeader reports whether this member knows a leader, and returns a channel that is closed
// when that may have changed.
func (q *quorum) knownLeader() (known bool, changed <-chan struct{}) {
	changed = q.leading.wait()
	_, id := q.raft.LeaderWithID()
	if id == q.self {
		return q.leads(), changed
	}
	return id != "", changed
}

// confirmLeadership returns nil once a quorum has confirmed that this member was the leader of
// term at some time after since.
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

// electionWait is how long a leader-only operation waits for an election in progress.
const electionWait = time.Second

// awaitElection returns once this member knows a leader, or after electionWait.
func (q *quorum) awaitElection(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	for known, changed := q.knownLeader(); !known; known, changed = q.knownLeader() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// atLeader runs a leader-only operation within changeTimeout. It calls here if this member is the
// leader, and otherwise calls there with a client for the leader, as sendFenced does.
func (q *quorum) atLeader(
	ctx context.Context, here func(context.Context) error, there func(context.Context, peerpb.PeerClient) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	q.awaitElection(ctx)
	if q.leads() {
		return here(ctx)
	}
	addr, id := q.raft.LeaderWithID()
	if id == "" {
		return ErrNotLeader
	}
	client, err := q.peers.Client(id, addr)
	if err != nil {
		return err
	}
	return fromStatus(sendFenced(ctx, func(ctx context.Context) error { return there(ctx, client) }))
}

// servers returns the members of the latest known configuration, with the addresses to dial.
func (q *quorum) servers() []raft.Server { return q.addresses.LocateAll(q.configured()) }

// linkPeers returns the other members, without placeholders. There are none unless this instance is a
// member.
func (q *quorum) linkPeers() []raft.Server {
	if !q.isMember() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(q.servers()), func(s raft.Server) bool { return s.ID == q.self || isVacated(s) })
}

// configured returns the members as Raft has recorded them. The result must not be modified.
func (q *quorum) configured() []raft.Server {
	return q.raft.GetConfiguration().Configuration().Servers
}

func (q *quorum) hasConfiguration() bool { return len(q.configured()) > 0 }

// isMember reports whether this instance is in the configuration.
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

// voter returns the voting instance of member id. It ignores placeholders.
func (q *quorum) voter(id string) (raft.Server, bool) {
	for _, s := range q.servers() {
		if nodeOf(s.ID) == id && s.Suffrage == raft.Voter && !isVacated(s) {
			return s, true
		}
	}
	return raft.Server{}, false
}

// contact returns the latest response of s to this leader. ok is false if there is none, or if s cannot
// store new entries. Such a member answers heartbeats, but can neither help to commit nor lead.
func (q *quorum) contact(s raft.Server) (contact raftguard.Contact, ok bool) {
	contact, ok = q.transport.Contact(s.ID)
	return contact, ok && !q.transport.Progress(s.ID).Blocked
}

// responding reports whether this leader has had contact with s within contactTimeout, and returns its
// last log index at that time.
func (q *quorum) responding(s raft.Server) (last uint64, ok bool) {
	contact, ok := q.contact(s)
	return contact.LastLog, ok && contact.Within(q.contactTimeout())
}

// live reports whether s is this leader or has had contact with it within recentContact.
func (q *quorum) live(s raft.Server) bool {
	contact, ok := q.contact(s)
	return s.ID == q.self || (ok && contact.Within(recentContact))
}

// blocked returns the server IDs of this leader's followers that cannot store new entries.
func (q *quorum) blocked() (ids []string) {
	for _, s := range q.linkPeers() {
		if q.transport.Progress(s.ID).Blocked {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// liveVoters returns how many voters are live and have no broken link with this leader, which is
// included.
func (q *quorum) liveVoters() int {
	live := 0
	for _, s := range q.servers() {
		if s.Suffrage == raft.Voter && q.live(s) && !q.links.broken(s.ID) {
			live++
		}
	}
	return live
}

// dependableVoters returns the number of voters from which this leader derives the failure tolerance;
// see dependable.
func (q *quorum) dependableVoters() int {
	voters := len(q.voterIDs())
	successor := 0 // the connectivity of the best-connected follower
	for _, s := range q.linkPeers() {
		if s.Suffrage == raft.Voter && q.live(s) {
			theirs, _ := q.links.reportedBy(s.ID, voters)
			successor = max(successor, theirs.possible)
		}
	}
	return dependable(voters, q.liveVoters(), successor)
}

// dependable returns the number of voters that count towards the failure tolerance. live voters work
// with the leader, and its best successor is connected to successor voters. Followers that are
// connected only through the leader do not survive its failure, although they form a quorum now.
func dependable(voters, live, successor int) int { return min(live, max(successor, voters/2+1)) }

// watch follows Raft's leadership until ctx is done, and notifies q.leading of leader changes. It runs lead in a
// goroutine for each term that this member leads. It waits for each call of lead before it starts the next, so the work
// of two terms never overlaps.
//
// watch calls steppedDown when it finds that this member no longer leads. That function may delay this member's next
// candidacy, so that another member is elected.
//
// An observation only wakes the loop, which then reads Raft's current state. It is therefore harmless that Raft drops
// observations while the channel is full.
func (q *quorum) watch(ctx context.Context, lead func(ctx context.Context, term uint64), steppedDown func(term uint64)) {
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

	stopLead := func() {}
	defer func() { stopLead() }()
	var leadTerm uint64                              // the term for which lead was started; 0: none
	poll := time.NewTimer(cadence.Until(leaderPoll)) // an observation may be dropped, or come before the observer
	defer poll.Stop()
	for {
		current := q.raft.CurrentTerm()
		switch {
		case !q.leads():
			if leadTerm != 0 {
				// This precedes stopLead, which waits for lead. Raft could start a candidacy during that wait.
				steppedDown(leadTerm)
			}
			stopLead()
			stopLead = func() {}
			leadTerm = 0
		case current != leadTerm:
			// This member was elected. It may have stepped down and won again since the last iteration. steppedDown
			// is not called for that earlier term, because there is no candidacy left to delay.
			stopLead()
			stopLead = during(ctx, func(ctx context.Context) { lead(ctx, current) })
			leadTerm = current
		}

		select {
		case <-events:
			q.recordLeader()
		case <-poll.C:
			poll.Reset(cadence.Until(leaderPoll))
			// recordLeader notifies q.leading, which cancels the commit attempts in flight. A poll therefore calls
			// it only if the leader has changed.
			_, leader := q.raft.LeaderWithID()
			if leaderChanged(q.lastLeader.Load(), leader) {
				q.recordLeader()
			}
		case <-ctx.Done():
			return
		}
	}
}

// during runs f in a goroutine. The returned function cancels f's context and waits for f.
func during(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(ctx)
	}()
	return func() { cancel(); <-done }
}

// leaderChanged reports whether current differs from the recorded leader. Both nil and "" mean no leader.
func leaderChanged(recorded *raft.ServerID, current raft.ServerID) bool {
	if recorded == nil {
		return current != ""
	}
	return *recorded != current
}

// recordLeader logs a leader change and notifies q.leading. A new leader also cancels holdBack.
func (q *quorum) recordLeader() {
	_, leader := q.raft.LeaderWithID()
	previous := q.lastLeader.Swap(&leader)
	if leaderChanged(previous, leader) {
		if leader == "" {
			q.log.Warn("no leader", "term", q.raft.CurrentTerm())
		} else {
			q.leaderChanges.Add(1)
			q.transport.HoldBack(0) // a leader exists, so the delay is no longer needed
			level := hclog.Info
			if isSoleMember(q.configured(), q.self) {
				level = hclog.Debug
			}
			q.log.Log(level, "leader elected", "member", nodeOf(leader), "term", q.raft.CurrentTerm())
		}
	}
	q.leading.notify()
}
