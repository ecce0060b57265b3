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
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// After permanent quorum loss, the cluster can neither elect a leader nor add members. An
// operator can then force a new single-member cluster from one survivor. The survivor keeps its
// whole log, including uncommitted entries, because the members that knew whether they were
// committed are lost.
//
// The new cluster gets a new ID. If the lost members return with their data, they form a quorum
// of the old cluster only, and cannot overwrite the writes that the new cluster has acknowledged.

// ErrRestart is passed to Environment.Fatal when the member must be closed and reopened
// immediately.
var ErrRestart = errors.New("restarting to force a new single-member cluster")

// Recover schedules a forced single-member cluster and stops the member with ErrRestart. The next
// Open performs the recovery. Recover returns a Conflict if a quorum is reachable, another
// survivor has a newer log, another recovery has started, or disk space is insufficient.
func (m *Member) Recover(ctx context.Context) error { return m.membership.recover(ctx) }

// recover implements Member.Recover. A recovery can lose acknowledged writes and split the cluster, so every
// alternative that this member can see is excluded first. Those checks precede m.claim.acquire, so that a request that
// they refuse does not keep another survivor from recovering.
func (m *membership) recover(ctx context.Context) error {
	switch {
	case m.departed() != "":
		return Conflict("NO_MEMBER: " + m.departed())
	case !m.joined() || !m.opts.Clustered(): // a standalone member counts as joined, but has no peers to lose
		return Conflict("NO_MEMBER: this nsqlookupd does not belong to a cluster")
	}

	// A second recovery would create a second new cluster. askVoters returns the statuses of the other voters that
	// respond, and the address of a voter that has already forced a new cluster.
	answers, successor := m.askVoters(ctx, &peerpb.StatusRequest{})
	if successor != "" {
		return Conflict("ALREADY_RECOVERED: the member at " + successor + " has already forced a new cluster; " +
			"restart this member with an empty --data-path and --join=" + successor + ", without --initial-cluster")
	}
	// No recovery is needed if a leader is known, or if a reachable quorum can elect one, which loses nothing.
	// m.electorate counts the voters that can take part in one election.
	voters := len(m.quorum.voterIDs())
	if known, _ := m.quorum.knownLeader(); known || m.electorate(answers) > voters/2 {
		return Conflict(fmt.Sprintf("QUORUM_LIVES: %d of %d voters are reachable and can elect a leader, so no recovery is needed",
			1+len(answers), voters))
	}

	// The new cluster keeps only this member's log, so the survivor with the newest log must recover.
	own := logEnd{m.quorum.lastTerm(), m.quorum.raft.LastIndex()}
	for _, st := range answers {
		theirs := logEnd{st.LastLogTerm, st.LastLogIndex}
		if theirs.compare(own) > 0 {
			return Conflict(fmt.Sprintf("OTHER_KNOWS_MORE: %s has a newer log (index %d, term %d) than this member (index %d, term %d); "+
				"recover from that member instead",
				st.Node, st.LastLogIndex, st.LastLogTerm, own.index, own.term))
		}
	}

	if err := m.checkRecoverySpace(); errors.Is(err, storage.ErrNoSpace) {
		return Conflict("NO_ROOM: " + err.Error())
	} else if err != nil {
		return err
	}

	// The claim is the exclusive right to recover. It is taken before it is announced below. Of two connected members
	// that recover at once, at least one therefore sees the claim of the other.
	if by := m.claim.acquire(); by != "" {
		return Conflict("RECOVERY_UNDER_WAY: the member at " + by + " is about to force a new cluster; " +
			"if it has not done so in a minute, retry on this member")
	}
	// GoesAlone announces the claim. A voter reports its own claim only in response to such an announcement, so the
	// first call of askVoters could not find a rival.
	self, _ := findServer(m.quorum.servers(), m.quorum.self) // peers may not know a new address
	if _, rival := m.askVoters(ctx, &peerpb.StatusRequest{GoesAlone: string(self.Address)}); rival != "" {
		m.claim.release()
		return Conflict("RECOVERY_UNDER_WAY: the member at " + rival + " received a recovery request at the same time; " +
			"retry on only one of the two members")
	}

	// Only the intent is stored here. forceNewCluster carries it out at the restart, while Raft is not running.
	//
	// The lineage is saved first, because the recovery discards the configuration with the old members' addresses. If
	// storing the intent then fails, the added ID is harmless, because lineage.replaced ignores the current cluster.
	err := m.lineage.merge(ctx, &peerpb.Lineage{Clusters: []string{m.store.ClusterID()}, Addresses: m.knownAddresses()})
	if err == nil {
		err = m.store.ChangeIdentity(func(id *storage.Identity) { id.Recovering = storage.RandomID(16) })
	}
	if err != nil {
		m.claim.release()
		return err
	}

	m.log.Warn("forcing a new single-member cluster on request: the quorum is lost", "cluster", m.store.ClusterID(), "entry", own.index)
	m.fatal(ErrRestart)
	return nil
}

// electorate returns how many voters can take part in one election. This is the larger of two
// groups: the other voters that responded, or this member plus the responding voters that accept
// its address.
func (m *membership) electorate(answers []*peerpb.StatusResponse) int {
	withSelf := 1
	for _, st := range answers {
		if m.quorum.quarantine.Admits(serverID(st.Node, st.Instance)) {
			withSelf++
		}
	}
	return max(withSelf, len(answers))
}

// checkRecoverySpace returns storage.ErrNoSpace unless the disk has space for the snapshot that
// forceNewCluster writes, which covers the whole log. Without this check the recovery would fail
// during the restart, when the member no longer serves requests.
func (m *membership) checkRecoverySpace() error {
	view := m.reads.local.view()
	var size sizeSink
	if err := view.WriteSnapshot(&size); err != nil {
		return fmt.Errorf("measure the registry: %w", err)
	}
	for index := view.Index() + 1; index <= m.quorum.raft.LastIndex(); index++ {
		var entry raft.Log
		if err := m.store.Log.GetLog(index, &entry); err != nil {
			return fmt.Errorf("read entry %d: %w", index, err)
		}
		size += sizeSink(len(entry.Data))
	}
	return m.store.Dir.CheckSpace(int64(size))
}

// A recoveryClaim is the exclusive right to force a new cluster. The survivor that takes it
// notifies the others, which remember it while that survivor restarts and cannot respond.
type recoveryClaim struct {
	mu    sync.Mutex
	taken bool      // by this member
	by    string    // address of the last other member that announced a claim
	at    time.Time // time of that announcement
}

// claimLifetime is how long another member's claim is valid. By then that member has restarted,
// or is lost too.
const claimLifetime = time.Minute

// acquire acquires the claim and returns "", or returns the address of the member that holds it.
func (c *recoveryClaim) acquire() (by string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.by != "" && time.Since(c.at) < claimLifetime {
		return c.by
	}
	c.taken = true
	return ""
}

func (c *recoveryClaim) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.taken = false
}

// grant grants the claim to the member at by. It returns false if this member holds the claim.
func (c *recoveryClaim) grant(by string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.taken {
		c.by, c.at = by, time.Now()
	}
	return !c.taken
}

// handleRecoveryClaim handles a claim announced by the member at address by. It returns true if
// this member holds the claim itself, and otherwise grants it. An empty or unknown address is
// ignored.
func (m *membership) handleRecoveryClaim(by string) bool {
	known := slices.ContainsFunc(append(m.quorum.servers(), m.quorum.configured()...), func(s raft.Server) bool {
		return string(s.Address) == by
	})
	return known && !m.claim.grant(by)
}

// splitMemberSet tracks the members that still run in the cluster that this one was recovered from,
// or that were recovered from it separately. The first kind still dial this member and identify
// themselves in the handshake. spreadLineage finds the second kind.
type splitMemberSet struct {
	mu       sync.Mutex
	lastSeen map[string]time.Time // by node id
}

const (
	// splitMemberTTL is how long a contact counts. Such a member makes contact every
	// clusterCheckInterval.
	splitMemberTTL  = 3 * clusterCheckInterval
	maxSplitMembers = 64 // more than any cluster has
)

func (s *splitMemberSet) record(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastSeen == nil {
		s.lastSeen = make(map[string]time.Time)
	}
	if _, known := s.lastSeen[node]; known || len(s.lastSeen) < maxSplitMembers {
		s.lastSeen[node] = time.Now()
	}
}

// ids returns the sorted node IDs seen within splitMemberTTL.
func (s *splitMemberSet) ids() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.lastSeen, func(_ string, at time.Time) bool { return time.Since(at) > splitMemberTTL })
	return slices.Sorted(maps.Keys(s.lastSeen))
}

// A logEnd is the position of the last log entry. Raft elects the member with the greater one.
type logEnd struct{ term, index uint64 }

func (e logEnd) compare(o logEnd) int {
	return cmp.Or(cmp.Compare(e.term, o.term), cmp.Compare(e.index, o.index))
}

// askVoters sends req to the other voters and returns the statuses of those that are still
// members. successor is the address of a voter that has forced a new cluster or holds the claim
// to do so, or "".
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
			st, err := m.peers.StatusWith(ctx, string(s.Address), req)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			switch own := m.store.ClusterID(); {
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

// forceNewCluster converts the stored state to a new single-member cluster, if Recover has scheduled
// that. After an interruption at any point, the next start repeats it.
func forceNewCluster(s *storage.Store, cfg *raft.Config, address string) (err error) {
	if s.Identity().Recovering == "" {
		return nil
	}
	var unreadable error // for an entry that raft.RecoverCluster would not report
	defer func() {
		if v := recover(); v != nil && v != any(unreadable) {
			panic(v)
		} else if v != nil {
			err = unreadable
		}
	}()
	machine := fsm.NewMachine(fsm.New(), fsm.Hooks{Verify: raftguard.Verify, Fatal: func(err error) {
		unreadable = storage.Unusable("a Raft log entry", err)
		panic(unreadable)
	}})
	alone := raft.Configuration{Servers: []raft.Server{{ID: cfg.LocalID, Address: raft.ServerAddress(address)}}}
	_, nobody := raft.NewInmemTransport("") // the in-memory snapshot store requires a transport
	if err := raft.RecoverCluster(cfg, machine, s.Log, s.Log, s.Snapshots, nobody, alone); err != nil {
		return fmt.Errorf("force a new single-member cluster: %w", err)
	}
	return s.ChangeIdentity(func(id *storage.Identity) {
		id.Former = id.Cluster
		id.Cluster = id.Recovering
		id.Recovering = ""
	})
}
