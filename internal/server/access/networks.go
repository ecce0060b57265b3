package access

import (
	"net/netip"
	"slices"
)

// Networks is the value of --allow-config-from-cidr.
type Networks []netip.Prefix

// Contains reports whether ip is in one of the networks. ::1 also counts as 127.0.0.1.
func (n Networks) Contains(ip netip.Addr) bool {
	ip = ip.Unmap().WithZone("")
	return slices.ContainsFunc(n, func(network netip.Prefix) bool {
		return network.Contains(ip) || (ip == netip.IPv6Loopback() && network.Contains(Loopback))
	})
}

// Loopback is 127.0.0.1.
var Loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})
