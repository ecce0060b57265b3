package clusterinfo

import (
	"context"
	"net"
	"net/url"
	"slices"
	"strconv"
)

// A client outside the daemons' network, such as the host of containers with published ports, cannot
// resolve the names that the daemons advertise. It may reach them on Options.Hosts at their advertised
// ports. Another process may listen on such a port, so a daemon is accepted only if it reports the
// expected address as its own.

// findOnHosts looks for the daemon at address on Options.Hosts and returns its URL there, or nil. base is
// the URL of address.
func (c *Client) findOnHosts(ctx context.Context, address string, base *url.URL) *url.URL {
	if slices.Contains(c.opts.Hosts, base.Hostname()) {
		return nil // the unresolvable name is itself one of Options.Hosts
	}
	announces := c.nsqdAnnounces
	if c.isLookupd(address, "") {
		announces = c.memberAnnounces
	}
	for _, host := range c.opts.Hosts {
		at := *base
		at.Host = net.JoinHostPort(host, strconv.Itoa(portOf(base)))
		if announces(ctx, at.String(), base.Host) {
			return &at
		}
	}
	return nil
}

func (c *Client) nsqdAnnounces(ctx context.Context, at, address string) bool {
	nsqd, err := c.infoOf(ctx, at)
	return err == nil && nsqd.HTTPAddress() == address
}

func (c *Client) memberAnnounces(ctx context.Context, at, address string) bool {
	cluster, err := c.Cluster(ctx, at)
	return err == nil && slices.ContainsFunc(cluster.Members, func(m *Member) bool {
		return m.ID == cluster.NodeID && m.HTTPAddress == address
	})
}

// Asked returns the address that requests to the daemon use: the cached alternative URL if there is
// one, and address otherwise.
func (c *Client) Asked(address string) string {
	if base, known, _ := c.base(address); known {
		return base.String()
	}
	return address
}

// Dialled returns the TCP address at which a consumer on this host can reach p. That is p's advertised
// address or, if its name does not resolve, the same port on the host where p was found.
func (c *Client) Dialled(ctx context.Context, p *Producer) string {
	if len(c.opts.Hosts) == 0 {
		return p.TCPAddress()
	}
	if _, err := net.DefaultResolver.LookupHost(ctx, p.BroadcastAddress); err == nil {
		return p.TCPAddress()
	}
	if _, err := c.infoOf(ctx, p.HTTPAddress()); err != nil {
		return p.TCPAddress()
	}
	base, _, err := c.base(p.HTTPAddress())
	if err != nil {
		return p.TCPAddress()
	}
	return joinPort(base.Hostname(), p.TCPPort)
}
