package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/internal/typed"
	"nsqraft/lookupd/peerpb"
)

const (
	// joinTimeout bounds what a join may take on the leader: two changes of
	// the configuration.
	joinTimeout = 5 * time.Second
	// promoteLag is how many entries a non-voter may lack to be made a voter.
	promoteLag = 100
)

// A membership decides who belongs to the cluster. As the leader it takes members in, gives
// them a vote when they have caught up, and removes them; for itself this member forms or
// joins a cluster (membership_enter.go, membership_invite.go), and finds out when it is no
// member any more (membership_departure.go).
type membership struct {
	// Read-only.
	quorum        *quorum
	configuration configuration
	succession    *succession
	reads         *reads
	sessions      Sessions
	applyNothing  func(context.Context) error // has an entry of this leader's committed
	peers         *peers
	greet         func(context.Context, raft.Server) error // returns nil if that very instance answers
	store         *Storage
	lineage       *lineage
	opts          *Options
	initial       map[string]string // addresses by id, of --initial-cluster
	fatal         func(error)
	log           hclog.Logger
	// The command set of a member, 0 before it has told, and the one that it needs: see commandSets.
	commandSets func(raft.ServerID) (its, needed uint32)

	tooOld raft.ServerID // which promote has warned of last
	claim  claim         // to go on alone, see recover

	out    atomic.Pointer[string] // why this is no member any more; see departed
	lacks  atomic.Pointer[string] // why it is none yet; see enter
	moving atomic.Pointer[string] // why its new address is not recorded yet; see relocate
	// Who has gone on alone without this member, see Recover; nil: not heard of. And who was left
	// behind when this one did.
	recoveredBy atomic.Pointer[successor]
	left        leftMembers
}

// configuration is the members as the leader's *raft.Raft can change them.
type configuration interface {
	BootstrapCluster(raft.Configuration) raft.Future
	AddNonvoter(id raft.ServerID, address raft.ServerAddress, previous uint64, timeout time.Duration) raft.IndexFuture
	AddVoter(id raft.ServerID, address raft.ServerAddress, previous uint64, timeout time.Duration) raft.IndexFuture
	RemoveServer(id raft.ServerID, previous uint64, timeout time.Duration) raft.IndexFuture
}

// vacated is the address that a voter gets whose member has lost its disk and comes
// back as another instance. Nobody answers there, but its vote still counts for
// what a majority is: the cluster does not become a smaller one, which might
// lose its majority for good by the next loss, before the new instance votes.
func vacated(id raft.ServerID) raft.ServerAddress { return raft.ServerAddress(vacatedPrefix + id) }

const vacatedPrefix = "lost/" // no host has a slash in its name

// errVacated is what dialling a vacated address gives. Raft asks there for votes, and
// sends heartbeats, several times a second; that nobody answers is no news.
var errVacated = errors.New("the member lost its data, and its new instance is not a voter yet")

// isVacated reports whether the place of s is kept for another instance.
func isVacated(s raft.Server) bool { return s.Address == vacated(s.ID) }

// successorOf reports whether another instance is to take the place of s, and keptFor
// whether a vote is kept for s.
func successorOf(s raft.Server, servers []raft.Server) bool {
	return slices.ContainsFunc(servers, func(o raft.Server) bool { return o.ID != s.ID && nodeOf(o.ID) == nodeOf(s.ID) && !isVacated(o) })
}

func keptFor(s raft.Server, servers []raft.Server) bool {
	return slices.ContainsFunc(servers, func(o raft.Server) bool { return o.ID != s.ID && nodeOf(o.ID) == nodeOf(s.ID) && isVacated(o) })
}

// acceptJoin takes a node in as a non-voter; promote makes it a voter once it
// has caught up. A node that comes back under a known id without its disk is a
// new instance: what the old one knew of terms and votes is gone and its voice
// with it, so it is out for good, and its place is kept until then.
func (m *membership) acceptJoin(ctx context.Context, req *peerpb.JoinRequest) error {
	if !m.quorum.leads() {
		return ErrNotLeader
	}
	if !validNodeID(req.Node) || len(req.Instance) < 8 || !validNodeID(req.Instance) {
		return fmt.Errorf("%w: invalid member ID %q or instance ID %q", ErrRejected, req.Node, req.Instance)
	}
	if err := typed.Reachable(req.Address); err != nil {
		return fmt.Errorf("%w: address %q: %w", ErrRejected, req.Address, err)
	}
	id := serverID(req.Node, req.Instance)
	for _, s := range m.quorum.servers() {
		switch {
		case s.ID == id && string(s.Address) == req.Address:
			return nil // taken in by an earlier try
		case s.ID == id:
			if err := m.moved(ctx, s); err != nil {
				return err
			}
		case nodeOf(s.ID) == req.Node && s.ID != id && !isVacated(s):
			if err := m.replaceable(ctx, s, req.Address); err != nil {
				return err
			}
			if err := m.vacate(ctx, s); err != nil {
				return err
			}
		case string(s.Address) == req.Address && nodeOf(s.ID) != req.Node:
			return Conflict(fmt.Sprintf("ADDRESS_TAKEN: %s is the address of member %s", req.Address, nodeOf(s.ID)))
		}
	}
	m.log.Info("adding a member as a non-voter", "node", req.Node, "instance", req.Instance, "address", req.Address)
	if err := await(ctx, m.configuration.AddNonvoter(id, raft.ServerAddress(req.Address), 0, joinTimeout)); err != nil {
		return fmt.Errorf("add %s: %w", id, err)
	}
	return nil
}

// vacate frees the address of an instance that is lost. One that never had a vote
// leaves nothing behind.
func (m *membership) vacate(ctx context.Context, s raft.Server) error {
	m.log.Warn("member lost its data and is rejoining as a new instance", "node", nodeOf(s.ID), "old", instanceOf(s.ID), "voted", s.Suffrage == raft.Voter)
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

// replaceable returns an error while the member s lives: it is this member, or
// has just answered it, or still answers at its address. The address alone
// would not do: it may lead to another process while Raft's connections to
// this one go on.
func (m *membership) replaceable(ctx context.Context, s raft.Server, by string) error {
	contact, ok := m.quorum.transport.Contact(s.ID)
	if s.ID == m.quorum.self || ok && time.Since(contact.At) < recentContact {
		return fmt.Errorf("%w: the member ID %s is in use by a running nsqlookupd", ErrRejected, nodeOf(s.ID))
	}
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	err := m.greet(ctx, s)
	switch {
	case err == nil:
	case string(s.Address) == by, errors.Is(err, errRefused), errors.Is(err, syscall.ECONNREFUSED):
		return nil
	default:
		return fmt.Errorf("member %s at %s does not respond (%w) but may still be running; if it is permanently lost, remove it first: POST /cluster/remove?node=%s", nodeOf(s.ID), s.Address, err, nodeOf(s.ID))
	}
	return fmt.Errorf("%w: the member ID %s is in use by a running nsqlookupd at %s", ErrRejected, nodeOf(s.ID), s.Address)
}

// moved returns an error while the member s still lives at the address where it is known: who
// comes from another one has a copy of its data then.
func (m *membership) moved(ctx context.Context, s raft.Server) error {
	contact, ok := m.quorum.transport.Contact(s.ID)
	heard := s.ID == m.quorum.self || ok && time.Since(contact.At) < recentContact
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	if heard || m.greet(ctx, s) == nil {
		return fmt.Errorf("%w: member %s is still running at %s", ErrRejected, nodeOf(s.ID), s.Address)
	}
	return nil
}

// promote makes voters of the non-voters that have caught up, and records new addresses. Whose place one
// takes is removed first: with the two of them the majority would need the new
// one at once. Were this leader to end in between, the next would go on here.
func (m *membership) promote(ctx context.Context) {
	if err := m.recordAddresses(ctx); err != nil {
		m.log.Warn("cannot record the new address of a member", "err", err)
	}
	servers := m.quorum.servers()
	for _, s := range servers {
		if ctx.Err() != nil {
			return
		}
		joins := s.Suffrage == raft.Nonvoter
		if isVacated(s) || joins && !(m.caughtUp(s) && m.canApply(s)) {
			continue
		}
		if err := m.succeedLost(ctx, s, servers); err != nil {
			m.log.Warn("cannot remove the old instance of a replaced member", "node", nodeOf(s.ID), "err", err)
			continue
		}
		if !joins {
			continue
		}
		if err := await(ctx, m.configuration.AddVoter(s.ID, s.Address, 0, dutyTimeout)); err != nil {
			m.log.Warn("cannot promote a member to voter", "node", nodeOf(s.ID), "err", err)
			continue
		}
		m.log.Info("member has caught up and is now a voter", "node", nodeOf(s.ID))
	}
}

// caughtUp reports whether s has just answered this leader and lacks little of
// its log.
func (m *membership) caughtUp(s raft.Server) bool {
	contact, ok := m.quorum.transport.Contact(s.ID)
	return ok && contact.Within(recentContact) && contact.LastLog+promoteLag >= m.quorum.raft.LastIndex()
}

// canApply reports whether s knows all commands that the voters may have written. One that does
// not would end at the first of them, and the vote of it would be missing.
func (m *membership) canApply(s raft.Server) bool {
	its, needed := m.commandSets(s.ID)
	if its > 0 && its < needed && m.tooOld != s.ID {
		m.tooOld = s.ID
		m.log.Warn("cannot promote a member to voter: it runs an older version than all voters; upgrade or remove it", "node", nodeOf(s.ID))
	}
	return its >= needed
}

// succeedLost removes the lost instances of the member that s is the present one of.
func (m *membership) succeedLost(ctx context.Context, s raft.Server, servers []raft.Server) error {
	for _, lost := range servers {
		if isVacated(lost) && nodeOf(lost.ID) == nodeOf(s.ID) {
			if err := await(ctx, m.configuration.RemoveServer(lost.ID, 0, dutyTimeout)); err != nil {
				return err
			}
		}
	}
	return nil
}

// remove implements Member.Remove.
func (m *membership) remove(ctx context.Context, id string) error {
	return m.quorum.atLeader(ctx,
		func(ctx context.Context) error { return m.removeLocally(ctx, id) },
		func(ctx context.Context, leader peerpb.PeerClient) error {
			_, err := leader.Remove(ctx, &peerpb.RemoveRequest{Node: id})
			return err
		})
}

// removeLocally removes a member with all its instances, so that also one that is
// being replaced is gone, and its vote. A leader that is to go itself hands over
// first and has its successor do it: nobody has to notice that it has gone.
func (m *membership) removeLocally(ctx context.Context, id string) error {
	gone, voters, live := m.without(id)
	// Who has just begun to lead has heard nobody yet.
	for begun := time.Now(); live < voters/2+1 && m.quorum.leads() && time.Since(begun) < recentContact && ctx.Err() == nil; {
		sleep(ctx, retryPause)
		gone, voters, live = m.without(id)
	}
	switch {
	case len(gone) == 0:
		return fmt.Errorf("%w: %s is not a member of this cluster", ErrRejected, id)
	case m.quorum.leads() && live < voters/2+1:
		// They would have to commit it. Until the others are back neither they nor who
		// is to go could lead.
		return Conflict(fmt.Sprintf("NO_QUORUM_LEFT: removing %s would cause quorum loss: %d voters would remain, with only %d reachable", id, voters, live))
	case id == m.quorum.node && m.quorum.leads():
		next, err := m.succession.transferAway(ctx, "")
		if err != nil {
			return err
		}
		return m.removeAt(ctx, next, id)
	}
	for _, s := range gone {
		m.log.Warn("removing a member on request", "node", id, "instance", instanceOf(s.ID))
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

// without returns the member's servers, how many voters there are beside them, and how
// many of those this leader has just heard.
func (m *membership) without(id string) (gone []raft.Server, voters, live int) {
	for _, s := range m.quorum.servers() {
		switch {
		case nodeOf(s.ID) == id:
			gone = append(gone, s)
		case s.Suffrage == raft.Voter:
			voters++
			if m.quorum.live(s) {
				live++
			}
		}
	}
	return gone, voters, live
}

// removeAt has leader remove a member, this one.
func (m *membership) removeAt(ctx context.Context, leader raft.Server, id string) error {
	client, err := m.peers.client(leader.ID, leader.Address)
	if err != nil {
		return err
	}
	if _, err := client.Remove(ctx, &peerpb.RemoveRequest{Node: id}); err != nil {
		return fromStatus(err)
	}
	return nil
}
