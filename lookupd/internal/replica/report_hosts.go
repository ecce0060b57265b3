package replica

import "net"

// Hosts returns the hosts of the members' Raft addresses and of the addresses that they advertise to nsqds. It
// does no I/O.
func (m *Member) Hosts() (hosts []string) {
	addresses := []string{m.report.tcp}
	if m.opts.Clustered() {
		addresses = append(addresses, m.opts.address())
		for _, s := range m.quorum.linkPeers() {
			addresses = append(addresses, string(s.Address), m.quorum.links.tcpAddress(s.ID))
		}
	}
	for _, address := range addresses {
		if host, _, err := net.SplitHostPort(address); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
