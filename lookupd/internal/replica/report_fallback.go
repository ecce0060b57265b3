package replica

import (
	"net"

	"github.com/hashicorp/raft"

	"nsqraft/internal/api/wire"
)

// Membership returns the members with which nsqds can register, or nil if this nsqlookupd is
// standalone. The caller owns the result. It does no I/O.
func (m *Member) Membership() *wire.Membership {
	if !m.opts.Clustered() {
		return nil
	}
	q := m.quorum
	stale := m.reads.freshness().Stale
	if m.membership.departed() != "" || !q.isMember() {
		return &wire.Membership{Node: q.node, Isolated: true}
	}

	members := map[string][]string{q.node: nsqdAddresses(m.report.tcp, raft.ServerAddress(m.opts.address()))}
	for _, s := range q.linkPeers() {
		if node := nodeOf(s.ID); members[node] == nil && len(members) < wire.MaxMembers {
			members[node] = nsqdAddresses(q.links.tcpAddress(s.ID), s.Address)
		}
	}
	return &wire.Membership{Cluster: m.store.ClusterID(), Node: q.node, Members: members, Isolated: stale < 0 || stale > readyStale}
}

// nsqdAddresses returns the addresses at which nsqds may reach a member, or nil if advertised is empty.
// The advertised host defaults to the host name, which need not resolve or be listened on. The second
// choice is therefore the host at which the other members reach it.
func nsqdAddresses(advertised string, raftAddress raft.ServerAddress) []string {
	host, port, err := net.SplitHostPort(advertised)
	if err != nil {
		return nil
	}
	raftHost, _, err := net.SplitHostPort(string(raftAddress))
	if err != nil || raftHost == host {
		return []string{advertised}
	}
	return []string{advertised, net.JoinHostPort(raftHost, port)}
}
