package replica

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/peerpb"
)

// Every host can call the Introduction service. A request that changes anything must therefore come from a member or a
// trusted host (membership.checkCaller), or be confirmed by the node at an address that the operator has named. The
// confirmation needs no source address, and so works behind NAT.

// memberKeyKey is the stable store key of the member key; see peernet.Port.Key.
var memberKeyKey = []byte("NsqraftMemberKey")

// addressOf returns the Raft address at which this member expects server, or "" if it knows none.
func (m *membership) addressOf(server string) string {
	id := raft.ServerID(server)
	if s, ok := findServer(m.quorum.servers(), id); ok && !isVacated(s) {
		return string(s.Address)
	}
	if st := m.referral.Load(); st != nil && st.Leader == server {
		return st.LeaderAddress
	}
	return m.initial[nodeOf(id)]
}

// admitAddress returns nil if the caller may have the server id recorded at address, and otherwise ErrRejected.
func (m *membership) admitAddress(ctx context.Context, id raft.ServerID, address string) error {
	// The members that a recovery has left behind are named too, because they are expected to rejoin.
	_, beingAdded := m.adding.Load(address)
	named := beingAdded || slices.Contains(m.knownAddresses(), address) || slices.Contains(m.lineage.current.Load().Addresses, address)
	if named {
		// A removed instance may still run there. It is neither empty nor configured, and cannot be added again.
		st, err := m.askWithin(ctx, address)
		_, configured := findServer(m.quorum.configured(), id)
		if err == nil && serverID(st.Node, st.Instance) == id && st.Address == address && (st.Empty || configured) {
			return nil
		}
	}
	denial := m.checkCaller(ctx)
	switch {
	case denial == nil:
		return nil
	case named:
		return fmt.Errorf("%w: %s does not respond at %s, and %w", ErrRejected, nodeOf(id), address, denial)
	}
	return fmt.Errorf("%w: %w; list it there on the members, or add a new member with `nsqctl cluster add %s`", ErrRejected, denial, address)
}

// admitBootstrap returns nil if the caller may make this node a member of the cluster that is being formed, and
// otherwise ErrRejected. The member that forms the cluster has stored its ID before it calls.
func (m *membership) admitBootstrap(ctx context.Context, req *peerpb.FormRequest) error {
	if len(m.initial) == 0 {
		return nil // acceptBootstrap rejects the request
	}
	first := sortedIDs(m.initial)[0]
	if st, err := m.askWithin(ctx, m.initial[first]); err == nil && st.Cluster == req.Cluster {
		return nil
	}
	if denial := m.checkCaller(ctx); denial != nil {
		return fmt.Errorf("%w: %s does not confirm the request at %s, and %w", ErrRejected, first, m.initial[first], denial)
	}
	return nil
}
