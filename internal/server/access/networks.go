package access

import (
	"errors"
	"net/netip"
	"slices"

	"nsqraft/internal/cli/typed"
)

// Networks is the value of --allow-config-from-cidr.
type Networks []netip.Prefix

// ParseNetworks parses a comma-separated list of networks in CIDR notation. It returns nil for the
// empty string.
func ParseNetworks(list string) (Networks, error) {
	var networks Networks
	for _, text := range typed.List(list) {
		network, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, err
		}
		if ip := network.Addr(); ip.Is4In6() && network.Bits() >= 96 {
			network = netip.PrefixFrom(ip.Unmap(), network.Bits()-96)
		}
		networks = append(networks, network)
	}
	if list != "" && networks == nil { // nsqadmin would allow every address
		return nil, errors.New("the list has no networks")
	}
	return networks, nil
}

// Contains reports whether ip is in one of the networks. ::1 also counts as 127.0.0.1.
func (n Networks) Contains(ip netip.Addr) bool {
	ip = ip.Unmap().WithZone("")
	return slices.ContainsFunc(n, func(network netip.Prefix) bool {
		return network.Contains(ip) || (ip == netip.IPv6Loopback() && network.Contains(Loopback))
	})
}

// Loopback is 127.0.0.1.
var Loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})
