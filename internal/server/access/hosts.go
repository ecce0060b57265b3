package access

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/dial"
	"nsqraft/internal/server/httpapi"
)

// ReasonHeader explains a response whose body clients compare as a whole.
const ReasonHeader = "X-Nsq-Reason"

// Hosts decides which clients may, without credentials, use the powers that upstream NSQ lacks. It
// enforces --allow-config-from-cidr. Set the exported fields before the first check. The checks are
// safe for concurrent use. They can wait up to 2 s for DNS, unless a listed network or address matches.
type Hosts struct {
	// Daemon is the program's name, for refusals.
	Daemon string
	// Aliases are the daemon's own names, such as its broadcast address. A request from loopback may
	// have them in its Host header.
	Aliases []string
	// Cluster, if not nil, returns the names and IP addresses of further trusted hosts, without ports.
	// The daemon's own host is then trusted too.
	Cluster func() []string

	networks Networks
	names    []string
	resolver dial.Dialer
}

// ParseHosts parses the value of --allow-config-from-cidr: a comma-separated list of networks in CIDR
// notation, IP addresses and host names. The empty list has no hosts. The error names the flag. The
// caller must close a Hosts that has checked a client.
func ParseHosts(list string) (*Hosts, error) {
	h := new(Hosts)
	for _, entry := range typed.List(list) {
		if err := h.add(entry); err != nil {
			return nil, fmt.Errorf("--allow-config-from-cidr: %q is not a network such as 10.0.0.0/24, an IP address or a host name", entry)
		}
	}
	if list != "" && h.networks == nil && h.names == nil { // nsqadmin would allow every address
		return nil, fmt.Errorf("--allow-config-from-cidr: %q has no entries", list)
	}
	return h, nil
}

func (h *Hosts) add(entry string) error {
	if network, err := netip.ParsePrefix(entry); err == nil {
		if ip := network.Addr(); ip.Is4In6() && network.Bits() >= 96 {
			network = netip.PrefixFrom(ip.Unmap(), network.Bits()-96)
		}
		h.networks = append(h.networks, network)
		return nil
	}
	host, err := typed.Host(entry)
	if err != nil {
		return err
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		h.networks = append(h.networks, netip.PrefixFrom(plain(ip), plain(ip).BitLen()))
	} else {
		h.names = append(h.names, host)
	}
	return nil
}

// Close stops the running DNS lookups. The error is always nil.
func (h *Hosts) Close() error { return h.resolver.Close() }

// A HostDenial is the refusal of a client that is not a trusted host. Its text names the client's address and
// the flag.
type HostDenial struct{ reason string }

func (d *HostDenial) Error() string { return d.reason }

// Response returns the denial as an HTTP error with that status and message.
func (d *HostDenial) Response(status int, message string) *httpapi.Error {
	return &httpapi.Error{Status: status, Text: message, Header: http.Header{ReasonHeader: {d.reason}}}
}

// Check returns nil if ip, the source address of a connection, belongs to a trusted host.
func (h *Hosts) Check(ctx context.Context, ip netip.Addr) *HostDenial {
	ip = plain(ip)
	isOwnHost := h.Cluster != nil && ip.IsLoopback()
	if isOwnHost || h.networks.Contains(ip) {
		return nil
	}
	hosts := h.names
	if h.Cluster != nil {
		hosts = slices.Concat(hosts, h.Cluster())
	}
	if h.includes(ctx, hosts, ip) {
		return nil
	}
	return &HostDenial{fmt.Sprintf("the address %s is not in %s's --allow-config-from-cidr", ip, h.Daemon)}
}

// CheckRequest returns nil if r comes from a trusted host, and that host has not sent it for a web page
// or for the client of a proxy. A Unix socket counts as 127.0.0.1.
//
// A proxy is trusted only if the flag lists its address, and never on loopback, which is listed by default.
func (h *Hosts) CheckRequest(r *http.Request) *HostDenial {
	ip, local := addressesOf(r)
	refuse := func(sender string) *HostDenial {
		return &HostDenial{fmt.Sprintf("the request from %s %s, so %s's --allow-config-from-cidr does not admit it", ip, sender, h.Daemon)}
	}
	if isCrossOrigin(r) {
		return refuse("has the Origin of another site")
	}
	if h.networks.includesAll() {
		return h.Check(r.Context(), ip)
	}

	header := forwardingHeader(r)
	listed := func() bool { return h.networks.Contains(ip) || h.includes(r.Context(), h.names, ip) }
	switch {
	case header != "" && (ip.IsLoopback() || !listed()):
		return refuse("has a proxy's header " + header)
	case ip.IsLoopback() && !h.isOwnName(r.Host):
		return refuse(fmt.Sprintf("is for the unlisted host name %.255q", r.Host))
	case h.Cluster != nil && r.Header.Get("Origin") != "" && !h.isOwnName(r.Host) && !listed():
		return refuse("comes from a web page") // DNS rebinding in a browser on a host of the cluster
	case h.Cluster != nil && ip.IsValid() && ip == local:
		return nil
	}
	return h.Check(r.Context(), ip)
}

// includes reports whether ip belongs to one of hosts, which are names and IP addresses.
func (h *Hosts) includes(ctx context.Context, hosts []string, ip netip.Addr) bool {
	var names []string
	for _, host := range hosts {
		addr, err := netip.ParseAddr(host)
		if err != nil {
			names = append(names, host)
		} else if plain(addr) == ip {
			return true
		}
	}
	return h.resolver.HasAddress(ctx, names, ip)
}

// isOwnName reports whether a Host header has a name that a stranger cannot point at loopback.
func (h *Hosts) isOwnName(header string) bool {
	name := canonicalName((&url.URL{Host: header}).Hostname())
	if _, err := netip.ParseAddr(name); err == nil || name == "" || name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	hostname, _ := os.Hostname() // without one, the other names remain
	isName := func(own string) bool { return canonicalName(own) == name }
	return isName(hostname) || slices.ContainsFunc(h.Aliases, isName) || slices.ContainsFunc(h.names, isName) ||
		(h.Cluster != nil && slices.ContainsFunc(h.Cluster(), isName))
}

// addressesOf returns the source and destination address of r's connection. An unknown address is invalid.
func addressesOf(r *http.Request) (remote, local netip.Addr) {
	addr, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if ok && addr.Network() == "unix" {
		return Loopback, Loopback
	}
	if ok {
		local = IPOf(addr.String())
	}
	return IPOf(r.RemoteAddr), local
}

// IPOf returns the IP address of an ip:port, or the invalid address, which no list contains.
func IPOf(address string) netip.Addr {
	parsed, _ := netip.ParseAddrPort(address) // the zero value has the invalid address
	return plain(parsed.Addr())
}

// plain returns the form in which IP addresses are compared.
func plain(ip netip.Addr) netip.Addr { return ip.Unmap().WithZone("") }

// forwardingHeader returns the name of a header that a proxy has added to r, or "".
func forwardingHeader(r *http.Request) string {
	for _, name := range []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"} {
		if _, ok := r.Header[name]; ok {
			return name
		}
	}
	return ""
}

// isCrossOrigin reports whether a browser has sent r for a page of another origin. A page cannot set the
// headers that this function reads without a preflight request, which no daemon allows.
func isCrossOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" || r.Header.Get("Sec-Fetch-Site") == "same-origin" {
		return false
	}
	u, err := url.Parse(origin)
	return err != nil || u.Host == "" || (u.Host != r.Host && u.Host != r.Header.Get("X-Forwarded-Host"))
}

// includesAll reports whether the list has 0.0.0.0/0 or ::/0. The operator then trusts the clients of a proxy too.
func (n Networks) includesAll() bool {
	return slices.ContainsFunc(n, func(network netip.Prefix) bool { return network.Bits() == 0 })
}
