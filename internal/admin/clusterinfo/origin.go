package clusterinfo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// An nsqd in a container often advertises a loopback address, for the applications on the container's host.
// Other containers reach it only at its origin, the host that it registered from. Only the destination of a
// connection changes, so TLS still verifies the advertised name. Containers reuse IP addresses and ports, so the
// nsqd must identify itself before each new connection.

// defaultHTTPPort is where an nsqd usually listens if it advertises the port that its container publishes.
const defaultHTTPPort = 4151

// A LoopbackError reports that an nsqd is neither at its advertised loopback address nor at its origin.
type LoopbackError struct {
	Origins []string // the hosts that it registered from
	Err     error    // the error at the advertised address
}

func (e *LoopbackError) Error() string {
	return fmt.Sprintf("it advertises a loopback address (%v), and was not found at %s, from which it registered",
		e.Err, strings.Join(e.Origins, " or "))
}

// Unwrap returns the error at the advertised address.
func (e *LoopbackError) Unwrap() error { return e.Err }

var errOtherDaemon = errors.New("another process responds there")

// Loopback reports whether host is localhost or a loopback IP address.
func Loopback(host string) bool {
	ip, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return strings.EqualFold(host, "localhost") || (err == nil && ip.IsLoopback())
}

// An origin opens the connections to one nsqd that advertises a loopback address. It is safe for concurrent use.
type origin struct {
	// Read-only.
	nsqd        Producer
	connections *connections

	trusted atomic.Bool // an nsqlookupd that authenticates nsqds has listed it

	mu    sync.Mutex
	hosts map[string]string // by the address of the nsqlookupd that reported it

	// Several nsqds may have the same HTTPS address, so each needs its own connection pool.
	pool, clonedFrom *http.Transport
}

// originKey is the context key of the *origin of a request.
type originKey struct{}

// originIn returns the origin of the request with that context, or nil.
func originIn(ctx context.Context) *origin {
	o, _ := ctx.Value(originKey{}).(*origin)
	return o
}

// noteOrigins records the origins in a listing of lookupd. complete tells whether it lists all nsqds.
func (c *Client) noteOrigins(lookupd string, listing []*Producer, complete bool) {
	if !c.opts.UseOrigins {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	hostnames := make(map[string]string) // the first at each address
	for _, p := range listing {
		if !Loopback(p.BroadcastAddress) {
			continue
		}
		address := p.HTTPAddress()
		if first, shared := hostnames[address]; shared {
			if first != p.Hostname {
				c.origins[address] = nil
			}
			continue
		}
		o, known := c.origins[address]
		stillShared := known && o == nil && !complete // a partial listing may omit the other nsqd at the address
		overLimit := !known && len(c.origins) >= maxAlternativeURLs
		if stillShared || overLimit {
			continue
		}
		hostnames[address] = p.Hostname

		same := o != nil && o.nsqd.Hostname == p.Hostname && o.nsqd.TCPPort == p.TCPPort
		remote, err := netip.ParseAddrPort(strings.TrimPrefix(p.RemoteAddresses[0], lookupd+"/"))
		if err != nil || remote.Addr().IsLoopback() {
			if !same {
				delete(c.origins, address)
			}
			continue
		}
		if !same {
			o = &origin{nsqd: *p, connections: c.connections, hosts: make(map[string]string)}
			c.origins[address] = o
		}
		o.mu.Lock()
		o.hosts[lookupd] = remote.Addr().String()
		o.mu.Unlock()
	}
}

// originOf returns the origin of the nsqd with that HTTP address, or nil.
func (c *Client) originOf(address string) *origin {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.origins[address]
}

// Transport returns the transport for requests to Asked(address).
func (c *Client) Transport(address string) http.RoundTripper {
	if o := c.originOf(address); o != nil {
		return o.transport()
	}
	return c.connections
}

// transport returns the nsqd's connection pool, with the current TLS configuration.
func (o *origin) transport() *http.Transport {
	o.mu.Lock()
	defer o.mu.Unlock()
	if current := o.connections.current.Load(); current != o.clonedFrom {
		o.pool, o.clonedFrom = current.Clone(), current // the connections of the previous pool expire
		o.pool.DialContext = o.dial
	}
	return o.pool
}

// dial connects to the nsqd. address is its advertised host with one of its ports.
func (o *origin) dial(ctx context.Context, network, address string) (net.Conn, error) {
	at, err := o.locate(ctx)
	if err != nil {
		return nil, err
	}
	return o.connections.opts.dial(ctx, network, o.destination(at, address))
}

// A location is where an nsqd listens. The zero value stands for its advertised address.
type location struct {
	host              string
	httpPort, tcpPort int
}

// destination translates address, which has the advertised host, to the location at.
func (o *origin) destination(at location, address string) string {
	host, port, _ := net.SplitHostPort(address)
	switch {
	case at.host == "" || !Loopback(host):
		return address
	case port == strconv.Itoa(o.nsqd.HTTPPort):
		return joinPort(at.host, at.httpPort)
	case port == strconv.Itoa(o.nsqd.TCPPort) && at.tcpPort != 0:
		return joinPort(at.host, at.tcpPort)
	}
	return net.JoinHostPort(at.host, port)
}

// locate returns where the nsqd responds. It prefers the advertised address.
func (o *origin) locate(ctx context.Context) (location, error) {
	_, advertised := o.probe(ctx, location{})
	if !notThere(advertised) {
		return location{}, advertised
	}

	o.mu.Lock()
	hosts := slices.Compact(slices.Sorted(maps.Values(o.hosts)))
	o.mu.Unlock()
	for _, host := range hosts {
		for _, port := range slices.Compact([]int{o.nsqd.HTTPPort, defaultHTTPPort}) {
			if at, err := o.probe(ctx, location{host: host, httpPort: port}); !notThere(err) {
				return at, err
			}
		}
	}
	return location{}, &LoopbackError{hosts, advertised}
}

// notThere reports whether the error of a probe rules out its location.
func notThere(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return (ok && op.Op == "dial") || errors.Is(err, errOtherDaemon)
}

// probe checks that the daemon at a location is the registered nsqd. It returns at with the TCP port.
func (o *origin) probe(caller context.Context, at location) (location, error) {
	// The values of the caller's context would attribute these requests to its own.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(caller, cancel)()

	opts := o.connections.opts
	opts.TLS = o.connections.current.Load().TLSClientConfig
	opts.Hosts = nil
	opts.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, opts.ConnectTimeout/3) // the locations share the timeout
		defer cancel()
		return o.connections.opts.dial(ctx, "tcp", o.destination(at, address))
	}
	c := NewClient(opts)
	c.probed = o
	defer c.connections.current.Load().CloseIdleConnections()

	address := o.nsqd.HTTPAddress()
	info, err := c.infoOf(ctx, address)
	port := o.nsqd.HTTPPort
	if err == nil && at.host != "" && at.httpPort != port { // the host may run several nsqds
		_, err = c.getJSON(ctx, address, "/config/broadcast_http_port", nil, 0, &port)
	}
	switch {
	case hasStatus(err, http.StatusNotFound), errors.Is(err, errInvalid):
		return at, errOtherDaemon
	case err != nil:
		return at, err
	case info.Hostname != o.nsqd.Hostname || info.BroadcastAddress != o.nsqd.BroadcastAddress || port != o.nsqd.HTTPPort:
		return at, errOtherDaemon
	}
	return location{at.host, at.httpPort, info.TCPPort}, nil
}

// Origin returns the host at which c reaches the nsqd with that HTTP address, if that is not its advertised
// loopback address. Otherwise it returns "".
func (c *Client) Origin(ctx context.Context, nsqd string) string {
	if o := c.originOf(nsqd); o != nil {
		if at, err := o.locate(ctx); err == nil {
			return at.host
		}
	}
	return ""
}
