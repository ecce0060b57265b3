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
	if len(h.Strangers(ctx, ip)) == 0 {
		return nil
	}
	return &HostDenial{fmt.Sprintf("the address %s is not in %s's --allow-config-from-cidr", plain(ip), h.Daemon)}
}

// Strangers returns those of ips that belong to no trusted host. The keys have the form of IPOf.
func (h *Hosts) Strangers(ctx context.Context, ips ...netip.Addr) map[netip.Addr]bool {
	strangers := make(map[netip.Addr]bool)
	for _, ip := range ips {
		ip = plain(ip)
		if isOwnHost := h.Cluster != nil && ip.IsLoopback(); !isOwnHost && !h.networks.Contains(ip) {
			strangers[ip] = true
		}
	}
	if len(strangers) == 0 {
		return nil
	}
	names := slices.Clone(h.names)
	for _, host := range h.clusterHosts() {
		if ip, err := netip.ParseAddr(host); err == nil {
			delete(strangers, plain(ip))
		} else if host != "" {
			names = append(names, host)
		}
	}
	h.resolver.Match(ctx, names, strangers)
	return strangers
}

func (h *Hosts) clusterHosts() []string {
	if h.Cluster == nil {
		return nil
	}
	return h.Cluster()
}

// CheckAddress is Check for the source address of r. A Unix socket counts as 127.0.0.1.
func (h *Hosts) CheckAddress(r *http.Request) *HostDenial {
	ip, local := addressesOf(r)
	if isOwnHost := h.Cluster != nil && ip.IsValid() && ip == local; isOwnHost {
		return nil
	}
	return h.Check(r.Context(), ip)
}

// CheckRequest is CheckAddress, and also refuses a request that a trusted host has sent for a web page or for
// the client of a proxy. A list with 0.0.0.0/0 or ::/0 trusts every client, and therefore accepts proxies.
func (h *Hosts) CheckRequest(r *http.Request) *HostDenial {
	if denial := h.CheckAddress(r); denial != nil {
		return denial
	}
	ip, _ := addressesOf(r)
	// A page cannot remove these headers. Other remote clients may use any alias or load balancer, and no browser
	// reaches a Unix socket.
	isBrowser := r.Header.Get("Accept-Language") != "" || r.Header.Get("Origin") != ""
	mayBeRebound := isBrowser || (ip.IsLoopback() && !onUnixSocket(r))
	var problem string
	switch header := forwardingHeader(r); {
	case isCrossOrigin(r):
		problem = "has the Origin of another site"
	case h.networks.includesAll():
		return nil
	case header != "":
		problem = "has a proxy's header " + header
	case !r.ProtoAtLeast(1, 1): // nginx adds no header by default
		problem = "uses HTTP/1.0, as a proxy does"
	case mayBeRebound && !h.isOwnName(r.Host):
		problem = fmt.Sprintf("is for the unlisted host name %.255q", r.Host)
	default:
		return nil
	}
	return &HostDenial{fmt.Sprintf("the request from %s %s, so %s's --allow-config-from-cidr does not admit it", ip, problem, h.Daemon)}
}

// isOwnName reports whether a Host header has a name that a stranger cannot point at loopback.
func (h *Hosts) isOwnName(header string) bool {
	name := canonicalName((&url.URL{Host: header}).Hostname())
	if _, err := netip.ParseAddr(name); err == nil || name == "" || name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	hostname, _ := os.Hostname() // without one, the other names remain
	isName := func(own string) bool { return canonicalName(own) == name }
	return slices.ContainsFunc(slices.Concat([]string{hostname}, h.Aliases, h.names, h.clusterHosts()), isName)
}

// addressesOf returns the source and destination address of r's connection. An unknown address is invalid.
func addressesOf(r *http.Request) (remote, local netip.Addr) {
	if onUnixSocket(r) {
		return Loopback, Loopback
	}
	if addr, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		local = IPOf(addr.String())
	}
	return IPOf(r.RemoteAddr), local
}

func onUnixSocket(r *http.Request) bool {
	addr, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return ok && addr.Network() == "unix"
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

// includesAll reports whether the list has 0.0.0.0/0 or ::/0.
func (n Networks) includesAll() bool {
	return slices.ContainsFunc(n, func(network netip.Prefix) bool { return network.Bits() == 0 })
}
