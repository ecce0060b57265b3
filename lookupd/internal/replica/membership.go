package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/internal/cli/typed"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/peernet"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

const (
	// joinTimeout limits a join on the leader, which needs up to two configuration changes.
	joinTimeout = 5 * time.Second
	// promoteLag is the maximum number of entries by which a non-voter may lag when it is
	// promoted.
	promoteLag = 100
)

// A membership manages the members of the cluster. On the leader it adds, promotes and removes
// members. On every member it forms or joins a cluster (membership_join.go,
// membership_invite.go) and detects the member's own removal (membership_departure.go).
//
// Raft is safe only if a voter remembers its votes and its log, and only if one process uses them. Operators,
// however, replace disks, copy data directories and reuse addresses. The membership therefore keeps these
// invariants:
//
//   - A member that has lost its data returns as a new instance, and its old instance never votes again.
//   - A new instance votes only after it has caught up. Until then, the old instance counts towards the quorum
//     size, as a placeholder (see vacated).
//   - An instance is neither replaced nor moved to another address while it still responds.
//
// See "Identity and membership" in lookupd/DESIGN.md.
type membership struct {
	// Read-only.
	quorum        *quorum
	configuration configuration
	succession    *succession
	reads         *reads
	sessions      Sessions
	applyNoop     func(context.Context) error // commits an empty entry as the leader
	peers         *peernet.Peers
	handshake     func(context.Context, raft.Server) error // returns nil if exactly that instance responds
	checkCaller   func(context.Context) error              // see peernet.Port.CheckCaller
	store         *storage.Store
	lineage       *lineage
	opts          *Options
	initial       map[string]string // --initial-cluster: addresses by node ID
	fatal         func(error)
	log           hclog.Logger
	// commandSets returns a member's command set (0 if not reported yet) and the set that it
	// needs to become a voter; see commandSets.compareMember.
	commandSets func(raft.ServerID) (its, needed uint32)

	tooOld raft.ServerID // the last member that canApply warned about
	claim  recoveryClaim // the right to force a new cluster; see recover

	adding sync.Map // has the address of each node for which addLocally is waiting
	// referral is the last status that named this cluster's leader, from a member at a known address. It locates a
	// leader that the local configuration lacks.
	referral atomic.Pointer[peerpb.StatusResponse]

	departure       atomic.Pointer[string] // why this instance is no longer a member; see departed
	joinProblem     atomic.Pointer[string] // why it has not joined yet; see joinOrBootstrap
	relocateProblem atomic.Pointer[string] // why its new address is not recorded yet; see relocate
	// recoveredBy is the member that forced a new cluster without this one (see Recover), or nil
	// if none is known. splitMembers holds the members that this cluster's recovery left behind.
	recoveredBy  atomic.Pointer[successor]
	splitMembers splitMemberSet
}

// configuration is the part of *raft.Raft that changes the membership.
type configuration interface {
	BootstrapCluster(raft.Configuration) raft.Future
	AddNonvoter(id raft.ServerID, address raft.ServerAddress, previous uint64, timeout time.Duration) raft.Future
	AddVoter(id raft.ServerID, address raft.ServerAddress, previous uint64, timeout time.Duration) raft.Future
	RemoveServer(id raft.ServerID, previous uint64, timeout time.Duration) raft.IndexFuture
}

// vacated returns the placeholder address of a voter that lost its data and is rejoining as a new
// instance. The address is unreachable, but the voter still counts towards the quorum size until
// the new instance can vote. Removing it earlier would shrink the cluster, and the next failure
// could then cause permanent quorum loss.
func vacated(id raft.ServerID) raft.ServerAddress { return peernet.Vacated(id) }

// isVacated reports whether s is a placeholder for a lost instance.
func isVacated(s raft.Server) bool { return s.Address == vacated(s.ID) }

// hasReplacement reports whether servers has a new instance that is to replace s.
func hasReplacement(s raft.Server, servers []raft.Server) bool {
	return slices.ContainsFunc(servers, func(o raft.Server) bool { return o.ID != s.ID && nodeOf(o.ID) == nodeOf(s.ID) && !isVacated(o) })
}

// hasPlaceholder reports whether servers has a placeholder that s is to replace.
func hasPlaceholder(s raft.Server, servers []raft.Server) bool {
	return slices.ContainsFunc(servers, func(o raft.Server) bool { return o.ID != s.ID && nodeOf(o.ID) == nodeOf(s.ID) && isVacated(o) })
}

// acceptJoin adds a node as a non-voter. membership.promote makes it a voter once it has caught up. acceptJoin must run
// on the leader.
//
// A node with a known member ID and an empty data directory is a new instance. The old instance has lost its terms and
// votes, and must never vote again. If the old instance was a voter, it stays as a placeholder until the new instance
// is promoted.
//
// A member that has moved with its data also sends a join request, to have its new address recorded. Every request may
// be repeated, because its response can be lost.
func (m *membership) acceptJoin(ctx context.Context, req *peerpb.JoinRequest) error {
	if !m.quorum.leads() {
		return ErrNotLeader
	}
	// The request comes from outside the cluster, and its IDs go into Raft's configuration. An instance ID has the same
	// syntax as a member ID. Members generate instance IDs of 16 characters, so the minimum of 8 is only a plausibility
	// check that no real member fails.
	if !validNodeID(req.Node) || len(req.Instance) < 8 || !validNodeID(req.Instance) {
		return fmt.Errorf("%w: invalid member ID %q or instance ID %q", ErrRejected, req.Node, req.Instance)
	}
	if err := typed.Reachable(req.Address); err != nil {
		return fmt.Errorf("%w: address %q: %w", ErrRejected, req.Address, err)
	}

	// Each existing server is compared with the request. The cases go from the closest match to the weakest, and each
	// excludes those before it.
	//
	// A placeholder of the same member matches no case. It already has no usable address, and stays until
	// membership.promote removes it.
	id := serverID(req.Node, req.Instance)
	var replaced []raft.Server
	for _, s := range m.quorum.servers() {
		sameInstance := s.ID == id
		sameMember := nodeOf(s.ID) == req.Node
		sameAddress := string(s.Address) == req.Address
		switch {
		case sameInstance && sameAddress:
			return nil // added by an earlier attempt
		case sameInstance:
			// The instance has moved. If it still runs at its old address, the request comes from a copy of its
			// data and is rejected. Otherwise, AddNonvoter below changes only the address, and a voter stays one.
			if err := m.checkOldAddress(ctx, s); err != nil {
				return err
			}
		case sameMember && !isVacated(s):
			// s is the member's old instance, which may be replaced only if it no longer runs.
			if err := m.checkReplaceable(ctx, s, req.Address); err != nil {
				return err
			}
			replaced = append(replaced, s)
		case sameAddress && !sameMember:
			return Conflict(fmt.Sprintf("ADDRESS_TAKEN: %s is the address of member %s", req.Address, nodeOf(s.ID)))
		}
	}

	if err := m.checkVersion(ctx, raft.Server{ID: id, Address: raft.ServerAddress(req.Address)}); err != nil {
		return err
	}

	// The configuration changes only now, because any server can cause a refusal. m.vacate turns a voter into a
	// placeholder, and removes a non-voter. Both free the address, which is necessary because the new instance usually
	// has the same address, and Raft rejects duplicates.
	for _, s := range replaced {
		if err := m.quorum.checkFence(ctx); err != nil {
			return err
		}
		if err := m.vacate(ctx, s); err != nil {
			return err
		}
	}

	if err := m.quorum.beginChange(ctx); err != nil {
		return err
	}
	m.log.Info("adding a member as a non-voter", "member", req.Node, "instance", req.Instance, "address", req.Address)
	if err := await(ctx, m.configuration.AddNonvoter(id, raft.ServerAddress(req.Address), 0, joinTimeout)); err != nil {
		return fmt.Errorf("add %s: %w", id, err)
	}
	return nil
}

// checkVersion returns ErrRejected if the joining node s is too old. A node that cannot be dialled passes, because the
// port checks its version before Raft reaches it.
func (m *membership) checkVersion(ctx context.Context, s raft.Server) error {
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	if err := m.handshake(ctx, s); errors.Is(err, peernet.ErrTooOld) {
		return fmt.Errorf("%w: %w", ErrRejected, err)
	}
	return nil
}

// responds reports whether err, the result of a handshake, shows that the instance is running.
func responds(err error) bool { return err == nil || errors.Is(err, peernet.ErrTooOld) }

// vacate frees the address of a lost instance. A voter becomes a placeholder, and a non-voter is
// removed.
func (m *membership) vacate(ctx context.Context, s raft.Server) error {
	m.log.Warn("member lost its data and is rejoining as a new instance",
		"member", nodeOf(s.ID), "old", instanceOf(s.ID), "voted", s.Suffrage == raft.Voter)
	if s.Suffrage != raft.Voter {
		if err := await(ctx, m.configuration.RemoveServer(s.ID, 0, joinTimeout)); err != nil {
			return fmt.Errorf("remove %s: %w", s.ID, err)
		}
		return nil
	}
	if err := await(ctx, m.configuration.AddVoter(s.ID, vacated(s.ID), 0, joinTimeout)); err != nil {
		return fmt.Errorf("free the address of %s: %w", s.ID, err)
	}
	return nil
}

// checkReplaceable returns nil if a new instance at newAddress may replace s. It returns an error
// if s may still be running: s is this member, has responded recently, responds now, or is silent
// at another address. Probing the address is not enough, because the address may lead to a new
// process while Raft's connections to the old one still work.
func (m *membership) checkReplaceable(ctx context.Context, s raft.Server, newAddress string) error {
	if m.recentlyActive(s.ID) {
		return fmt.Errorf("%w: the member ID %s is in use by a running nsqlookupd", ErrRejected, nodeOf(s.ID))
	}
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	err := m.handshake(ctx, s)
	switch {
	case responds(err):
		return fmt.Errorf("%w: the member ID %s is in use by a running nsqlookupd at %s", ErrRejected, nodeOf(s.ID), s.Address)
	case string(s.Address) == newAddress, errors.Is(err, peernet.ErrRefused), errors.Is(err, syscall.ECONNREFUSED):
		// The old address now belongs to the new instance, to another process, or to none.
		return nil
	default:
		return fmt.Errorf("member %s at %s does not respond (%w) but may still be running; "+
			"if it is permanently lost, remove it first: POST /cluster/remove?node=%s",
			nodeOf(s.ID), s.Address, err, nodeOf(s.ID))
	}
}

// recentlyActive reports whether the instance id is this member, or has responded to it within recentContact.
func (m *membership) recentlyActive(id raft.ServerID) bool {
	contact, ok := m.quorum.transport.Contact(id)
	return id == m.quorum.self || (ok && time.Since(contact.At) < recentContact)
}

// checkOldAddress returns an error if s is still running at its known address. A process with the
// same identity at another address then has a copy of its data directory.
func (m *membership) checkOldAddress(ctx context.Context, s raft.Server) error {
	active := m.recentlyActive(s.ID)
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	if active || responds(m.handshake(ctx, s)) {
		return fmt.Errorf("%w: member %s is still running at %s", ErrRejected, nodeOf(s.ID), s.Address)
	}
	return nil
}

// promote records new addresses and promotes the non-voters that have caught up. The leader calls it at every tick, so
// a failed step is only logged.
//
// The placeholder of a replaced instance is removed before the new instance is promoted. In the other order, a cluster
// of three would have four voters, one of them the placeholder, and its quorum of three would immediately depend on the
// new instance. If the leader fails between the two steps, the next leader completes them.
func (m *membership) promote(ctx context.Context) {
	if err := m.recordAddresses(ctx); err != nil {
		m.log.Warn("cannot record the new address of a member", "err", err)
	}
	servers := m.quorum.servers()
	for _, s := range servers {
		if ctx.Err() != nil {
			return
		}
		if isVacated(s) {
			continue // a placeholder is removed in the iteration for its replacement
		}
		isNonvoter := s.Suffrage == raft.Nonvoter
		if isNonvoter && !(m.caughtUp(s) && m.canApply(s)) {
			// s lags, does not respond, or is not known to support the voters' command set. As a voter, it would
			// count towards the quorum size without being able to help.
			continue
		}
		// A voter can have a placeholder too, in a stored configuration.
		if err := m.removePlaceholders(ctx, s, servers); err != nil {
			m.log.Warn("cannot remove the old instance of a replaced member", "member", nodeOf(s.ID), "err", err)
			continue
		}
		if !isNonvoter {
			continue
		}
		if err := await(ctx, m.configuration.AddVoter(s.ID, s.Address, 0, dutyTimeout)); err != nil {
			m.log.Warn("cannot promote a member to voter", "member", nodeOf(s.ID), "err", err)
			continue
		}
		m.log.Info("member has caught up and is now a voter", "member", nodeOf(s.ID))
	}
}

// caughtUp reports whether s has responded to this leader recently and lags by at most promoteLag
// entries.
func (m *membership) caughtUp(s raft.Server) bool {
	contact, ok := m.quorum.contact(s)
	return ok && contact.Within(recentContact) && contact.LastLog+promoteLag >= m.quorum.raft.LastIndex()
}

// canApply reports whether s supports all commands that the voters may have written. Otherwise s
// would exit at the first unknown command, and the cluster would lack its vote.
func (m *membership) canApply(s raft.Server) bool {
	its, needed := m.commandSets(s.ID)
	if its > 0 && its < needed && m.tooOld != s.ID {
		m.tooOld = s.ID
		m.log.Warn("cannot promote a member to voter: it runs an older version than all voters; upgrade or remove it",
			"member", nodeOf(s.ID))
	}
	return its >= needed
}

// removePlaceholders removes the placeholders that have the same node ID as s.
func (m *membership) removePlaceholders(ctx context.Context, s raft.Server, servers []raft.Server) error {
	for _, lost := range servers {
		if isVacated(lost) && nodeOf(lost.ID) == nodeOf(s.ID) {
			if err := await(ctx, m.configuration.RemoveServer(lost.ID, 0, dutyTimeout)); err != nil {
				return err
			}
		}
	}
	return nil
}

// remove has the leader remove a member from the cluster. See Member.Remove.
func (m *membership) remove(ctx context.Context, id string) error {
	return m.quorum.atLeader(ctx,
		func(ctx context.Context) error { return m.removeLocally(ctx, id) },
		func(ctx context.Context, leader peerpb.PeerClient) error {
			_, err := leader.Remove(ctx, &peerpb.RemoveRequest{Node: id})
			return err
		})
}

// removeLocally removes all instances of a member, including a placeholder. It must run on the
// leader. To remove itself, the leader transfers leadership and asks the new leader, so that the
// followers need not wait for an election timeout.
func (m *membership) removeLocally(ctx context.Context, id string) error {
	// voters is the number of voters that would remain, and live is how many of those this leader can reach.
	instances, voters, live := m.planRemoval(id)

	// A new leader has had no contact with its followers yet. If too few voters are live, they therefore get
	// recentContact to respond before their silence prevents the removal. The wait ends early if this member loses its
	// leadership, because it then hears from no follower.
	for begun := time.Now(); live < voters/2+1 && m.quorum.leads(); {
		if time.Since(begun) >= recentContact || ctx.Err() != nil {
			break
		}
		sleep(ctx, retryPause)
		instances, voters, live = m.planRemoval(id)
	}
	if err := m.quorum.beginChange(ctx); err != nil {
		return err
	}

	// Only a leader knows which voters are live and can transfer leadership, so two of the cases require leadership. A
	// member that has lost it gets ErrNotLeader from RemoveServer below.
	switch {
	case len(instances) == 0:
		return fmt.Errorf("%w: %s is not a member of this cluster", ErrRejected, id)
	case m.quorum.leads() && live < voters/2+1:
		// A quorum of the remaining voters must commit the removal. Without one, the cluster would have no leader
		// until enough of them return. This case also refuses to remove the only voter, for which both counts are 0.
		return Conflict(fmt.Sprintf("NO_QUORUM_LEFT: removing %s would cause quorum loss: %d voters would remain, with only %d reachable",
			id, voters, live))
	case id == m.quorum.node && m.quorum.leads():
		// This case follows the quorum check, so that a refused removal does not change the leader.
		next, err := m.succession.transferAndWait(ctx, "")
		if err != nil {
			return err
		}
		return m.removeAt(ctx, next, id)
	}

	for _, s := range instances {
		m.log.Warn("removing a member on request", "member", id, "instance", instanceOf(s.ID))
		err := await(ctx, m.configuration.RemoveServer(s.ID, 0, changeTimeout))
		if errors.Is(err, raft.ErrNotLeader) {
			return ErrNotLeader
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// planRemoval returns the servers of member id, the number of voters that would remain without them, and how
// many of those voters are reachable from this leader.
func (m *membership) planRemoval(id string) (instances []raft.Server, voters, live int) {
	for _, s := range m.quorum.servers() {
		switch {
		case nodeOf(s.ID) == id:
			instances = append(instances, s)
		case s.Suffrage == raft.Voter:
			voters++
			if m.quorum.live(s) {
				live++
			}
		}
	}
	return instances, voters, live
}

// removeAt asks leader to remove member id, which is this member.
func (m *membership) removeAt(ctx context.Context, leader raft.Server, id string) error {
	client, err := m.peers.Client(leader.ID, leader.Address)
	if err != nil {
		return err
	}
	return fromStatus(sendFenced(ctx, func(ctx context.Context) error {
		_, err := client.Remove(ctx, &peerpb.RemoveRequest{Node: id})
		return err
	}))
}
