package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/lookupd/peerpb"
)

// When a majority of the members is lost for good, nobody can lead any more, and nobody is
// let in. An operator may then have one survivor go on alone, with all that is in its log:
// also what was never committed, for who could say so is gone.
//
// It becomes a cluster with an id of its own. The lost members may come back with their
// disks, and would be a majority of the old one: they are strangers then, and cannot
// make the new one forget what it has promised since.

// ErrRestart is what a member is ended with that is to be opened again at once.
var ErrRestart = errors.New("restarting to force a new single-member cluster")

// Recover has this member go on alone, and ends it with ErrRestart: it does so when it is
// opened again. It is a Conflict while a majority answers, or another survivor knows more,
// or what it takes does not fit on the disk.
func (m *Member) Recover(ctx context.Context) error { return m.membership.recover(ctx) }

func (m *membership) recover(ctx context.Context) error {
	switch {
	case m.departed() != "":
		return Conflict("NO_MEMBER: " + m.departed())
	case !m.entered() || !m.opts.Clustered():
		return Conflict("NO_MEMBER: this nsqlookupd does not belong to a cluster")
	}
	answers, successor := m.askVoters(ctx, &peerpb.StatusRequest{})
	if successor != "" {
		return Conflict("ALREADY_RECOVERED: the member at " + successor + " has already forced a new cluster; restart this member with an empty --data-path and --join=" + successor)
	}
	voters := len(m.quorum.voterIDs())
	if known, _ := m.quorum.knownLeader(); known || m.electorate(answers) > voters/2 {
		return Conflict(fmt.Sprintf("QUORUM_LIVES: %d of %d voters are reachable and can elect a leader, so no recovery is needed", 1+len(answers), voters))
	}
	own := logEnd{m.quorum.lastTerm(), m.quorum.raft.LastIndex()}
	for _, st := range answers {
		if (logEnd{cmp.Or(st.LastLogTerm, own.term), st.LastLogIndex}).compare(own) > 0 { // an older version does not tell the term
			return Conflict(fmt.Sprintf("OTHER_KNOWS_MORE: %s has a newer log (index %d, term %d) than this member (index %d, term %d); recover from that member instead", st.Node, st.LastLogIndex, st.LastLogTerm, own.index, own.term))
		}
	}
	if err := m.makeRoomAlone(); errors.Is(err, errNoRoom) {
		return Conflict("NO_ROOM: " + err.Error())
	} else if err != nil {
		return err
	}
	if by := m.claim.take(); by != "" {
		return Conflict("RECOVERY_UNDER_WAY: the member at " + by + " is about to force a new cluster; if it has not done so in a minute, retry on this member")
	}
	self, _ := findServer(m.quorum.servers(), m.quorum.self) // peers may not know a new address
	if _, rival := m.askVoters(ctx, &peerpb.StatusRequest{GoesAlone: string(self.Address)}); rival != "" {
		m.claim.drop()
		return Conflict("RECOVERY_UNDER_WAY: the member at " + rival + " received a recovery request at the same time; retry on only one of the two members")
	}
	err := m.lineage.merge(ctx, &peerpb.Lineage{Clusters: []string{m.store.cluster()}, Addresses: m.knownAddresses()})
	if err == nil {
		err = m.store.changeIdentity(func(id *identity) { id.Recovering = randomID(16) })
	}
	if err != nil {
		m.claim.drop()
		return err
	}
	m.log.Warn("forcing a new single-member cluster on request: the quorum is lost", "cluster", m.store.cluster(), "entry", own.index)
	m.fatal(ErrRestart)
	return nil
}

// electorate returns how many voters can take part in one election: either the others that
// answered, or this member and those of them that accept its address.
func (m *membership) electorate(answers []*peerpb.StatusResponse) int {
	withSelf := 1
	for _, st := range answers {
		if m.peers.port.quarantine.admits(serverID(st.Node, st.Instance)) {
			withSelf++
		}
	}
	return max(withSelf, len(answers))
}

// makeRoomAlone returns errNoRoom unless what goAlone will write fits on the disk: a snapshot with all that
// is in the log. It would fail at the next start, when this member answers nobody any more.
func (m *membership) makeRoomAlone() error {
	view, size := m.reads.copy.view(), sizeSink(0)
	if err := view.WriteSnapshot(&size); err != nil {
		return fmt.Errorf("measure the registry: %w", err)
	}
	for index := view.Index() + 1; index <= m.quorum.raft.LastIndex(); index++ {
		var entry raft.Log
		if err := m.store.log.GetLog(index, &entry); err != nil {
			return fmt.Errorf("read entry %d: %w", index, err)
		}
		size += sizeSink(len(entry.Data))
	}
	return m.store.makeRoom(int64(size))
}

// A claim is the right to go on alone. Of several survivors one may have it: who takes it tells the
// others, which remember that while it begins anew and does not answer.
type claim struct {
	mu    sync.Mutex
	taken bool      // by this member
	by    string    // the address of the last other one that said so
	at    time.Time // when it did
}

// claimLifetime is how long another member's claim counts: after that it answers, or is lost too.
const claimLifetime = time.Minute

// take returns who has the claim, "" if it is this member's now.
func (c *claim) take() (by string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.by != "" && time.Since(c.at) < claimLifetime {
		return c.by
	}
	c.taken = true
	return ""
}

func (c *claim) drop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.taken = false
}

// yield leaves the claim to the member at by, and reports whether it could.
func (c *claim) yield(by string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.taken {
		c.by, c.at = by, time.Now()
	}
	return !c.taken
}

// goesAlone reports whether this member is about to go on alone, as the one at by is too. If it is
// not, it leaves that to by, which may be "".
func (m *membership) goesAlone(by string) bool {
	known := slices.ContainsFunc(append(m.quorum.servers(), m.quorum.configured()...), func(s raft.Server) bool { return string(s.Address) == by })
	return known && !m.claim.yield(by)
}

// leftMembers are those that still run in the cluster that this member has left to go on alone, or have
// left it so themselves. The first take it for one of theirs, dial it, and say in their hello who they are.
// For the others see spreadLineage.
type leftMembers struct {
	mu    sync.Mutex
	heard map[string]time.Time // by node id
}

const (
	// leftLifetime is how long a hello of one counts. Each comes again after checkPause.
	leftLifetime = 3 * checkPause
	maxLeft      = 64 // a cluster has fewer
)

func (l *leftMembers) note(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.heard == nil {
		l.heard = make(map[string]time.Time)
	}
	if _, known := l.heard[node]; known || len(l.heard) < maxLeft {
		l.heard[node] = time.Now()
	}
}

// ids returns who they are, sorted.
func (l *leftMembers) ids() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.heard, func(_ string, at time.Time) bool { return time.Since(at) > leftLifetime })
	return slices.Sorted(maps.Keys(l.heard))
}

// A logEnd is the last entry of a log: the greater one is of whom Raft would elect.
type logEnd struct{ term, index uint64 }

func (e logEnd) compare(o logEnd) int {
	return cmp.Or(cmp.Compare(e.term, o.term), cmp.Compare(e.index, o.index))
}

// askVoters returns what the other voters say of themselves that answer as members, and the
// address of one that has gone on alone already, "" if none has.
func (m *membership) askVoters(ctx context.Context, req *peerpb.StatusRequest) (answers []*peerpb.StatusResponse, successor string) {
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, s := range m.quorum.servers() {
		if s.ID == m.quorum.self || s.Suffrage != raft.Voter {
			continue
		}
		wg.Go(func() {
			st, err := m.peers.askStatusWith(ctx, string(s.Address), req)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			switch own := m.store.cluster(); {
			case recoveredFrom(st, own):
				successor = string(s.Address)
			case serverID(st.Node, st.Instance) == s.ID && st.Cluster == own && st.Out == "":
				answers = append(answers, st)
			}
		})
	}
	wg.Wait()
	return answers, successor
}

// goAlone makes the log that of a new cluster with only this member, if Recover has asked for
// it. Interrupted at any point it is done again at the next start.
func (s *Storage) goAlone(cfg *raft.Config, address string) (err error) {
	if s.recovering() == "" {
		return nil
	}
	var unreadable error // an entry that Raft's recovery would not tell of
	defer func() {
		if v := recover(); v != nil && v != any(unreadable) {
			panic(v)
		} else if v != nil {
			err = unreadable
		}
	}()
	machine := fsm.NewMachine(fsm.New(), fsm.Hooks{Verify: verify, Fatal: func(err error) {
		unreadable = unusable("a Raft log entry", err)
		panic(unreadable)
	}})
	alone := raft.Configuration{Servers: []raft.Server{{ID: cfg.LocalID, Address: raft.ServerAddress(address)}}}
	_, nobody := raft.NewInmemTransport("") // snapshots in memory want one
	if err := raft.RecoverCluster(cfg, machine, s.log, s.log, s.snapshots, nobody, alone); err != nil {
		return fmt.Errorf("force a new single-member cluster: %w", err)
	}
	return s.changeIdentity(func(id *identity) { id.Former, id.Cluster, id.Recovering = id.Cluster, id.Recovering, "" })
}

// recovering returns the id of the cluster that this member is about to begin alone, "" if it
// is not.
func (s *Storage) recovering() string {
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	return s.identity.Recovering
}

// former returns the id of the cluster that this member's was recovered from, "" if it was not.
func (s *Storage) former() string {
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	return s.identity.Former
}
