package env

import (
	"context"
	"fmt"
	"net"
	"net/url"

	"nsqraft/internal/api/cluster"
)

// describeMember returns what the nsqlookupd n reports about itself, or the zero value for upstream NSQ.
func describeMember(ctx context.Context, n Node) (cluster.Member, error) {
	var c cluster.Status
	if _, err := askJSON(ctx, n, "/cluster", &c); err != nil {
		return cluster.Member{}, fmt.Errorf("get the node ID of %s: %w", n.HTTP, err)
	}
	for _, m := range c.Members {
		if m.ID == c.NodeID {
			return *m, nil
		}
	}
	return cluster.Member{ID: c.NodeID}, nil
}

// locateMember returns n with the TCP port in self, its own description. It keeps the assumed port if
// self has none, or if the ports are forwarded, because the member then cannot know the one that clients use.
func locateMember(n Node, self cluster.Member) Node {
	_, port, err := net.SplitHostPort(self.TCPAddress)
	if err == nil && httpPortOf(n) == httpPortOf(Node{HTTP: self.HTTPAddress}) {
		n.TCP = net.JoinHostPort(hostOf(n), port)
	}
	return n
}

// httpPortOf returns the port in n's HTTP address, or "" if n has no valid address.
func httpPortOf(n Node) string {
	u, err := url.Parse(n.URL())
	if err != nil {
		return ""
	}
	return u.Port()
}
