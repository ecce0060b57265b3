package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/internal/cli/typed"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/peernet"
)

// A member may restart with its data at a new address. It could also be a copy of a member that
// still runs, and two processes must never share a vote. So it starts in quarantine: it serves
// stale reads and can be recovered, but exchanges Raft RPCs only with peers that have accepted
// the address. A leader accepts it for the whole cluster. Without a leader each peer decides
// for itself (acceptMove), and the next leader records the result (recordAddresses).

// duplicateTimeout is how long the original may keep running before the copy exits.
const duplicateTimeout = 10 * time.Second

func findServer(servers []raft.Server, id raft.ServerID) (raft.Server, bool) {
	if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == id }); i >= 0 {
		return servers[i], true
	}
	return raft.Server{}, false
}

// detectMove imposes the quarantine if the stored configuration has another address for this
// member. It must be called before Raft starts.
func (m *Member) detectMove(machine raft.FSM) error {
	if exists, err := raft.HasExistingState(m.store.Log, m.store.Log, m.store.Snapshots); !exists || err != nil {
		return err
	}
	configuration, err := raft.GetConfiguration(
		m.raftConfig(), machine, m.logs, m.store.Log.Stable(m.ctx.Done(), m.log), m.store.Snapshots, m.transport,
	)
	if err != nil {
		return fmt.Errorf("read the Raft configuration: %w", err)
	}
	m.solitude.atStart = isSoleMember(configuration.Servers, m.quorum.self)
	self, ok := findServer(m.quorum.addresses.LocateAll(configuration.Servers), m.quorum.self)
	if ok && len(configuration.Servers) > 1 && string(self.Address) != m.opts.address() {
		m.movedFrom = string(self.Address)
		m.quorum.quarantine.Impose()
	}
	return nil
}

// relocate announces this member's address until a leader has recorded it.
func (m *membership) relocate(ctx context.Context, from string) {
	defer m.relocateProblem.Store(nil)
	summary := fmt.Sprintf("member %s moved from %s to %s, and the cluster has not recorded the new address",
		m.quorum.node, from, m.opts.address())
	m.relocateProblem.Store(&summary)
	m.log.Info("announcing this member's new address", "before", from, "now", m.opts.address())

	log := newRateLimitedLogger(m.log)
	for began := time.Now(); ctx.Err() == nil && m.departed() == ""; sleep(ctx, joinRetryInterval) {
		self, _ := findServer(m.quorum.servers(), m.quorum.self)
		if known, _ := m.quorum.knownLeader(); known && string(self.Address) == m.opts.address() {
			m.quorum.quarantine.Lift()
			m.log.Info("the cluster has recorded this member's new address")
			return
		}

		found := m.findMembers(ctx)
		var err error
		if original := found[m.quorum.self]; original == nil {
			err = m.announce(ctx, found)
		} else {
			err = fmt.Errorf("%s is a copy of the data of member %s, which is still running at %s; "+
				"stop that process first, or use an empty --data-path and another --node-id",
				m.opts.DataPath, m.quorum.node, original.Address)
			if time.Since(began) >= duplicateTimeout {
				m.fatal(err)
				return
			}
		}

		if err != nil && ctx.Err() == nil {
			m.relocateProblem.Store(new(summary + ": " + err.Error()))
			log.Warn("the cluster has not recorded this member's new address", "err", err)
		}
	}
}

// knownAddresses returns the Raft addresses in the configuration and in the flags.
func (m *membership) knownAddresses() []string {
	named, _ := m.seedAddresses()
	addresses := slices.Collect(maps.Keys(named))
	for _, s := range m.quorum.servers() {
		addresses = append(addresses, string(s.Address))
	}
	return addresses
}

// survey sends req to all addresses concurrently, and returns the responses of other processes.
func (m *membership) survey(ctx context.Context, addresses []string, req *peerpb.StatusRequest) []*peerpb.StatusResponse {
	ctx, cancel := context.WithTimeout(ctx, 2*introTimeout)
	defer cancel()
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	responses := make([]*peerpb.StatusResponse, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		if address != m.opts.address() {
			wg.Go(func() { responses[i], _ = m.peers.StatusWith(ctx, address, req) }) // nil if unreachable
		}
	}
	wg.Wait()
	return slices.DeleteFunc(responses, func(st *peerpb.StatusResponse) bool { return st == nil || st.Address == m.opts.address() })
}

// findMembers returns the status of the other reachable processes of this cluster.
func (m *membership) findMembers(ctx context.Context) map[raft.ServerID]*peerpb.StatusResponse {
	found := make(map[raft.ServerID]*peerpb.StatusResponse)
	for _, st := range m.survey(ctx, m.knownAddresses(), &peerpb.StatusRequest{}) {
		if st.Cluster == m.store.ClusterID() && st.Out == "" {
			found[serverID(st.Node, st.Instance)] = st
		}
	}
	return found
}

// announce asks the leader to record this member's address. If that fails, it asks each of the
// found members to accept the address, and returns why the leader has not recorded it.
func (m *membership) announce(ctx context.Context, found map[raft.ServerID]*peerpb.StatusResponse) error {
	err := errors.New("no leader is known; start a quorum of the members with the new addresses in --initial-cluster, " +
		"or run `nsqctl cluster recover` if the quorum is permanently lost")
	for _, st := range found {
		if st.LeaderAddress == "" || st.LeaderAddress == m.opts.address() {
			continue
		}
		if err = m.announceToLeader(ctx, st.LeaderAddress); err == nil {
			m.quorum.quarantine.Lift()
			return nil
		}
		break
	}
	var wg sync.WaitGroup
	for id, st := range found {
		wg.Go(func() {
			if err := m.exchangeAddresses(ctx, id, st.Address); err != nil {
				m.log.Debug("cannot exchange addresses with a member", "member", st.Node, "err", err)
				return
			}
			m.quorum.quarantine.Admit(id)
		})
	}
	wg.Wait()
	return err
}

func (m *membership) announceToLeader(ctx context.Context, leader string) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	return m.peers.Introduce(ctx, leader, func(c peerpb.IntroductionClient) error {
		// Join would add a removed member again.
		belongs, err := c.Belongs(ctx, &peerpb.BelongsRequest{Cluster: m.store.ClusterID(), Server: string(m.quorum.self)})
		if err != nil {
			return fromStatus(err)
		}
		if belongs.Out != "" {
			return Conflict("NO_MEMBER: " + belongs.Out)
		}
		_, err = m.requestJoin(ctx, c)
		return fromStatus(err)
	})
}

// exchangeAddresses returns nil if this member and the peer accept each other's address.
func (m *membership) exchangeAddresses(ctx context.Context, peer raft.ServerID, address string) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if err := m.acceptMove(ctx, peer, address); err != nil {
		return err
	}
	return m.peers.Introduce(ctx, address, func(c peerpb.IntroductionClient) error {
		_, err := c.Relocate(ctx, &peerpb.RelocateRequest{
			Cluster: m.store.ClusterID(),
			Server:  string(m.quorum.self),
			Address: m.opts.address(),
		})
		return fromStatus(err)
	})
}

// acceptMove makes this member dial the server id at address, or returns ErrRejected. Silence at
// the old address is not enough, because the original may be partitioned. The operator must
// also have named the address in this member's --initial-cluster, or have moved this member too.
func (m *membership) acceptMove(ctx context.Context, id raft.ServerID, address string) error {
	s, ok := findServer(m.quorum.configured(), id)
	if !ok || isVacated(s) {
		return fmt.Errorf("%w: %q is not a member of this cluster", ErrRejected, id)
	}
	if err := typed.Reachable(address); err != nil {
		return fmt.Errorf("%w: address %q: %w", ErrRejected, address, err)
	}
	if old := m.quorum.addresses.Locate(s); string(old) != address {
		if m.initial[nodeOf(id)] != address && m.relocateProblem.Load() == nil {
			return fmt.Errorf("%w: the --initial-cluster of %s does not contain %s=%s", ErrRejected, m.quorum.node, nodeOf(id), address)
		}
		if err := m.checkOldAddress(ctx, raft.Server{ID: id, Address: old}); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err // the check of the old address was cut short
		}
		m.store.Log.SealVote()
		m.log.Info("accepted the new address of a member", "member", nodeOf(id), "before", string(old), "now", address)
	}
	m.quorum.addresses.Record(s, raft.ServerAddress(address))
	return nil
}

// recordAddresses writes this leader's address and the accepted ones into the configuration.
func (m *membership) recordAddresses(ctx context.Context) error {
	for {
		s, ok := m.nextAddressChange()
		if !ok {
			return nil
		}
		add := m.configuration.AddNonvoter
		if s.Suffrage == raft.Voter {
			add = m.configuration.AddVoter
		}
		if err := await(ctx, add(s.ID, s.Address, 0, dutyTimeout)); err != nil {
			return fmt.Errorf("member %s at %s: %w", nodeOf(s.ID), s.Address, err)
		}
	}
}

// nextAddressChange returns a server with the address that its configuration entry should get.
func (m *membership) nextAddressChange() (raft.Server, bool) {
	configured := m.quorum.configured()
	for _, s := range configured {
		address := m.quorum.addresses.Locate(s)
		if s.ID == m.quorum.self {
			address = raft.ServerAddress(m.opts.address())
		}
		if slices.ContainsFunc(configured, func(o raft.Server) bool { return o.ID != s.ID && o.Address == address }) {
			address = peernet.Moved(address)
		}
		if address != s.Address {
			s.Address = address
			return s, true
		}
	}
	return raft.Server{}, false
}
