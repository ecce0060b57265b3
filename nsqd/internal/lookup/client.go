package lookup

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/server/dial"
	"nsqraft/nsqd/internal/datadir"
)

// A Registration names a channel of this nsqd, or a topic if Channel is empty.
type Registration struct{ Topic, Channel string }

// Config configures a Client. The Client holds no lock while it calls the functions, except for
// one that orders the calls of Policies.
type Config struct {
	Addresses []string           // TCP addresses of the nsqlookupds
	Follow    bool               // also connect to the other members of their cluster
	Fallback  bool               // connect to the other members while the configured ones fail; ignored with Follow or Token
	Channels  ChannelMode        // which of the registry's channels are copied
	DataPath  string             // directory in which Follow and Fallback store the members
	FS        datadir.FS         // holds DataPath
	Token     string             // presented with HTTP requests and BYE
	TLS       func() *tls.Config // called for each connection; nil: no TLS

	ConnectTimeout, RequestTimeout time.Duration // of HTTP requests; 0: none

	Identity      func() wire.Identity  // called for each connection
	Registrations func() []Registration // in any order; a topic with channels may be omitted
	State         func() string         // "", cluster.Draining or cluster.Failing
	Unfinished    func() int            // the number of messages that this nsqd holds

	Policies PolicyStore // nil: policies are not requested
	// Guarded restricts policies, pauses and Call to the nsqlookupds that authenticate changes.
	Guarded bool
}

// A Client keeps an nsqd registered with its nsqlookupds and follows the settings of its
// topics. Each nsqlookupd has its own link, so a slow one delays no other. A Client is safe
// for concurrent use.
type Client struct {
	answered atomic.Pointer[link] // where Call begins

	// Dial connects to an nsqlookupd, and HTTP sends requests. They may be replaced before use.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	HTTP *http.Client

	// Read-only after New.
	config   Config
	log      hclog.Logger
	topics   *topics
	policies *policyFeed
	trust    *trust
	fallback *fallback
	secured  *securedConns
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc

	mu         sync.Mutex
	configured []string       // by SetAddresses
	lastHurry  time.Time      // see hurry
	links      []*link        // the given ones in order, then the members that follow found
	fallbacks  []*link        // see fallback
	hints      *hintStore     // nil before Open, and without a fallback
	closed     bool           // no link is added
	wg         sync.WaitGroup // Add only under mu while !closed
}

// keepAlive detects within about a second that an nsqlookupd's host has rebooted without
// closing the connection. A silent host is left to the PING timeout.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 60}

// New returns a Client that starts no goroutine before Open. The caller closes dialer
// after Close and Farewell.
func New(config Config, dialer *dial.Dialer, log hclog.Logger) *Client {
	c := &Client{config: config, log: log, topics: newTopics(config, log), secured: newSecuredConns()}
	c.policies = &policyFeed{store: config.Policies, links: c.list, log: log}
	c.trust = &trust{client: c, ignored: make(map[ignoredSetting]bool)}
	c.fallback = newFallback(c)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if tcp, ok := conn.(*net.TCPConn); ok {
			tcp.SetKeepAliveConfig(keepAlive) // without it, PING detects the reboot
		}
		return conn, err
	}
	c.HTTP = c.newHTTPClient()
	return c
}

// Open starts connecting to the nsqlookupds. It does not block.
func (c *Client) Open() {
	self := c.config.Identity()
	if len(c.config.Addresses) > 0 && (self.HTTPPort == 0 || self.TCPPort == 0) {
		c.log.Warn("upstream nsqlookupd rejects an nsqd that does not advertise both a TCP and an HTTP port; "+
			"set --broadcast-tcp-port and --broadcast-http-port",
			"tcp_port", self.TCPPort, "http_port", self.HTTPPort)
	}
	c.SetAddresses(c.config.Addresses)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.wg.Go(c.watch)
		c.wg.Go(func() { c.topics.run(c.ctx) })
		if c.config.TLS != nil {
			c.wg.Go(c.renew)
		}
		if c.config.Follow {
			c.wg.Go(c.follow)
		}
		if c.config.fallsBack() {
			c.wg.Go(c.fallback.run)
			c.hints = newHintStore(c, hintOwner{
				Hostname: self.Hostname, BroadcastAddress: self.BroadcastAddress,
				TCPPort: self.TCPPort, HTTPPort: self.HTTPPort, TLS: c.config.TLS != nil,
			})
			go c.hints.run() // Release waits for it
		}
	}
}

// watch logs when this nsqd is no longer registered with any nsqlookupd, and when it is registered
// again.
func (c *Client) watch() {
	wasListed := true
	for ctxtime.Sleep(c.ctx, pingInterval) {
		listed := c.Listed()
		switch {
		case wasListed && !listed:
			c.log.Warn("LOOKUP " + Unlisted)
		case !wasListed && listed:
			c.log.Info("LOOKUP this nsqd is registered with an nsqlookupd again")
		}
		wasListed = listed
	}
}

// Unlisted describes the problem while Listed is false.
const Unlisted = "this nsqd is not registered with any nsqlookupd, so consumers cannot discover it"

// SetAddresses replaces the list of nsqlookupds. Those that remain keep their connections. Removed
// ones are disconnected, which unregisters this nsqd immediately. Duplicate addresses are ignored.
// A changed list also ends a fallback. It does nothing after Close.
func (c *Client) SetAddresses(addrs []string) {
	c.mu.Lock()
	c.configured = addrs
	c.mu.Unlock()
	if c.connectTo(addrs) {
		c.fallback.forget()
	}
	c.reconsiderTrust() // a discovered member may now be configured
}

// configuredAddresses returns the argument of the last SetAddresses. The caller must not modify it.
func (c *Client) configuredAddresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.configured
}

// connectTo replaces the links without changing the configured addresses. It reports whether it has
// added or removed a link.
func (c *Client) connectTo(addrs []string) (changed bool) {
	added, removed := c.replace(addrs)
	for _, addr := range added {
		c.log.Info("LOOKUP(" + addr + "): adding peer")
	}
	for _, addr := range removed {
		c.log.Info("LOOKUP(" + addr + "): removing peer")
	}
	if len(removed) > 0 {
		c.reconsiderTrust()
	}
	return len(added)+len(removed) > 0
}

// replace makes addrs the addresses of c.links. It starts the missing links, cancels those that are no longer
// listed, and returns the addresses of both. It does nothing after Close.
func (c *Client) replace(addrs []string) (added, removed []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil
	}

	old := c.links
	c.links = nil
	for _, addr := range addrs {
		if find(c.links, addr) != nil {
			continue
		}
		l := find(old, addr)
		if l == nil {
			l = newLink(c, addr)
			c.wg.Go(l.run)
			c.wg.Go(l.subscribe)
			added = append(added, addr)
		}
		c.links = append(c.links, l)
	}

	for _, l := range old {
		if find(c.links, l.addr) == nil {
			l.cancel()
			removed = append(removed, l.addr)
		}
	}

	c.updateSources()
	return added, removed
}

// updateSources passes the current links to the topics. mu is held.
func (c *Client) updateSources() {
	var sources []*source
	for _, l := range slices.Concat(c.links, c.fallbacks) {
		sources = append(sources, l.source)
	}
	c.topics.setSources(sources)
}

// find returns the link to addr, or nil if there is none.
func find(all []*link, addr string) *link {
	if i := slices.IndexFunc(all, func(l *link) bool { return l.dialled() == addr }); i >= 0 {
		return all[i]
	}
	return nil
}

// Addresses returns the nsqlookupds in the order of SetAddresses. It omits the members of a fallback.
func (c *Client) Addresses() []string {
	addrs := []string{}
	regular, _ := c.linksByKind()
	for _, l := range regular {
		addrs = append(addrs, l.addr)
	}
	return addrs
}

// Listed reports whether any nsqlookupd lists this nsqd. It is true if no nsqlookupd is configured.
func (c *Client) Listed() bool {
	all := c.list()
	return len(all) == 0 || slices.ContainsFunc(all, (*link).listed)
}

// Address returns the HTTP address that this nsqd registers, or "" if no nsqlookupd is configured.
func (c *Client) Address() string {
	if len(c.list()) == 0 {
		return ""
	}
	self := c.config.Identity()
	return net.JoinHostPort(self.BroadcastAddress, strconv.Itoa(self.HTTPPort))
}

// list returns all links, including the fallback links, in a slice that the caller may modify.
func (c *Client) list() []*link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Concat(c.links, c.fallbacks)
}

// Notify reports the creation or deletion of a channel, or of the topic if channel is empty, to
// every nsqlookupd. It never blocks. Each nsqlookupd receives the changes in the order of the
// calls; one that has fallen too far behind receives only the difference from the current
// registrations. The change must be visible to Config.Registrations before the call.
func (c *Client) Notify(topic, channel string, exists bool) {
	for _, l := range c.list() {
		l.notify(notice{Registration{topic, channel}, exists})
	}
}

// StateChanged schedules the result of Config.State to be sent to every nsqlookupd. It never
// blocks.
func (c *Client) StateChanged() {
	for _, l := range c.list() {
		l.wakeWriter()
	}
}

// Reconnect closes all connections, which makes every nsqlookupd drop this nsqd's registrations
// immediately. It then connects again and registers the current topics and channels.
func (c *Client) Reconnect() {
	for _, l := range c.list() {
		l.disconnect()
	}
}

// connected reports whether this nsqd has a live connection to any nsqlookupd.
func (c *Client) connected() bool {
	return slices.ContainsFunc(c.list(), func(l *link) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.live
	})
}

// hurry is called when l's connection has closed. If that was the last one, this nsqd is no longer
// listed anywhere, so all other links skip their backoff and reconnect now.
func (c *Client) hurry(l *link) {
	l.mu.Lock()
	wasLive := l.live
	l.live = false
	l.mu.Unlock()
	if !wasLive || c.connected() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.lastHurry) < hurryInterval {
		return
	}
	c.lastHurry = time.Now()
	for _, other := range slices.Concat(c.links, c.fallbacks) {
		select {
		case other.hurry <- struct{}{}: // l itself is not waiting yet
		default:
		}
	}
}

// Close closes all connections, which unregisters this nsqd from every nsqlookupd, and waits for
// the goroutines, except the one for which Release waits. It may be called twice.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
	c.HTTP.CloseIdleConnections()
}

// Release waits until the fallback no longer uses the data directory, but not for an operation that hangs.
// It is called after Close, and before the directory is unlocked.
func (c *Client) Release() {
	c.mu.Lock()
	store := c.hints
	c.mu.Unlock()
	if store != nil {
		store.wait()
	}
}
