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
	l := &Client{config: config, log: log, topics: newTopics(config, log), secured: newSecuredConns()}
	l.policies = &policyFeed{store: config.Policies, links: l.list, log: log}
	l.trust = &trust{client: l, ignored: make(map[ignoredSetting]bool)}
	l.fallback = newFallback(l)
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if tcp, ok := conn.(*net.TCPConn); ok {
			tcp.SetKeepAliveConfig(keepAlive) // without it, PING detects the reboot
		}
		return conn, err
	}
	l.HTTP = l.newHTTPClient()
	return l
}

// Open starts connecting to the nsqlookupds. It does not block.
func (l *Client) Open() {
	self := l.config.Identity()
	if len(l.config.Addresses) > 0 && (self.HTTPPort == 0 || self.TCPPort == 0) {
		l.log.Warn("upstream nsqlookupd rejects an nsqd that does not advertise both a TCP and an HTTP port; "+
			"set --broadcast-tcp-port and --broadcast-http-port",
			"tcp_port", self.TCPPort, "http_port", self.HTTPPort)
	}
	l.SetAddresses(l.config.Addresses)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.wg.Go(l.watch)
		l.wg.Go(func() { l.topics.run(l.ctx) })
		if l.config.TLS != nil {
			l.wg.Go(l.renew)
		}
		if l.config.Follow {
			l.wg.Go(l.follow)
		}
		if l.config.fallsBack() {
			l.wg.Go(l.fallback.run)
			l.hints = newHintStore(l, hintOwner{
				Hostname: self.Hostname, BroadcastAddress: self.BroadcastAddress,
				TCPPort: self.TCPPort, HTTPPort: self.HTTPPort, TLS: l.config.TLS != nil,
			})
			go l.hints.run() // Release waits for it
		}
	}
}

// watch logs when this nsqd is no longer registered with any nsqlookupd, and when it is registered
// again.
func (l *Client) watch() {
	was := true
	for {
		select {
		case <-time.After(pingInterval):
		case <-l.ctx.Done():
			return
		}
		is := l.Listed()
		switch {
		case was && !is:
			l.log.Warn("LOOKUP " + Unlisted)
		case !was && is:
			l.log.Info("LOOKUP this nsqd is registered with an nsqlookupd again")
		}
		was = is
	}
}

// Unlisted describes the problem while Listed is false.
const Unlisted = "this nsqd is not registered with any nsqlookupd, so consumers cannot discover it"

// SetAddresses replaces the list of nsqlookupds. Those that remain keep their connections. Removed
// ones are disconnected, which unregisters this nsqd immediately. Duplicate addresses are ignored.
// A changed list also ends a fallback. It does nothing after Close.
func (l *Client) SetAddresses(addrs []string) {
	l.mu.Lock()
	l.configured = addrs
	l.mu.Unlock()
	if l.connectTo(addrs) {
		l.fallback.forget()
	}
	l.reconsiderTrust() // a discovered member may now be configured
}

// configuredAddresses returns the argument of the last SetAddresses. The caller must not modify it.
func (l *Client) configuredAddresses() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.configured
}

// connectTo replaces the links without changing the configured addresses. It reports whether it has
// added or removed a link.
func (l *Client) connectTo(addrs []string) (changed bool) {
	added, removed := l.replace(addrs)
	for _, addr := range added {
		l.log.Info("LOOKUP(" + addr + "): adding peer")
	}
	for _, addr := range removed {
		l.log.Info("LOOKUP(" + addr + "): removing peer")
	}
	if len(removed) > 0 {
		l.reconsiderTrust()
	}
	return len(added)+len(removed) > 0
}

func (l *Client) replace(addrs []string) (added, removed []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, nil
	}

	old := l.links
	l.links = nil
	for _, addr := range addrs {
		if find(l.links, addr) != nil {
			continue
		}
		k := find(old, addr)
		if k == nil {
			k = newLink(l, addr)
			l.wg.Go(k.run)
			l.wg.Go(k.subscribe)
			added = append(added, addr)
		}
		l.links = append(l.links, k)
	}

	for _, k := range old {
		if find(l.links, k.addr) == nil {
			k.cancel()
			removed = append(removed, k.addr)
		}
	}

	l.updateSources()
	return added, removed
}

// updateSources passes the current links to the topics. mu is held.
func (l *Client) updateSources() {
	var sources []*source
	for _, k := range slices.Concat(l.links, l.fallbacks) {
		sources = append(sources, k.source)
	}
	l.topics.setSources(sources)
}

// find returns the link to addr, or nil if there is none.
func find(all []*link, addr string) *link {
	if i := slices.IndexFunc(all, func(k *link) bool { return k.dialled() == addr }); i >= 0 {
		return all[i]
	}
	return nil
}

// Addresses returns the nsqlookupds in the order of SetAddresses. It omits the members of a fallback.
func (l *Client) Addresses() []string {
	addrs := []string{}
	regular, _ := l.linksByKind()
	for _, k := range regular {
		addrs = append(addrs, k.addr)
	}
	return addrs
}

// Listed reports whether any nsqlookupd lists this nsqd. It is true if no nsqlookupd is configured.
func (l *Client) Listed() bool {
	all := l.list()
	return len(all) == 0 || slices.ContainsFunc(all, (*link).listed)
}

// Address returns the HTTP address that this nsqd registers, or "" if no nsqlookupd is configured.
func (l *Client) Address() string {
	if len(l.list()) == 0 {
		return ""
	}
	self := l.config.Identity()
	return net.JoinHostPort(self.BroadcastAddress, strconv.Itoa(self.HTTPPort))
}

// Committed reports whether an nsqlookupd has committed this nsqd's registration. Unlike
// Listed, it does not count a pending one. It is true if no nsqlookupd is configured.
func (l *Client) Committed() bool {
	all := l.list()
	return len(all) == 0 || slices.ContainsFunc(all, (*link).committed)
}

func (l *Client) list() []*link {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Concat(l.links, l.fallbacks)
}

// Notify reports the creation or deletion of a channel, or of the topic if channel is empty, to
// every nsqlookupd. It never blocks. Each nsqlookupd receives the changes in the order of the
// calls; one that has fallen too far behind receives only the difference from the current
// registrations. The change must be visible to Config.Registrations before the call.
func (l *Client) Notify(topic, channel string, exists bool) {
	for _, k := range l.list() {
		k.notify(notice{Registration{topic, channel}, exists})
	}
}

// StateChanged schedules the result of Config.State to be sent to every nsqlookupd. It never
// blocks.
func (l *Client) StateChanged() {
	for _, k := range l.list() {
		k.wakeWriter()
	}
}

// Reconnect closes all connections, which makes every nsqlookupd drop this nsqd's registrations
// immediately. It then connects again and registers the current topics and channels.
func (l *Client) Reconnect() {
	for _, k := range l.list() {
		k.disconnect()
	}
}

// connected reports whether this nsqd has a live connection to any nsqlookupd.
func (l *Client) connected() bool {
	return slices.ContainsFunc(l.list(), func(k *link) bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.live
	})
}

// hurry is called when k's connection has closed. If that was the last one, this nsqd is no longer
// listed anywhere, so all other links skip their backoff and reconnect now.
func (l *Client) hurry(k *link) {
	k.mu.Lock()
	was := k.live
	k.live = false
	k.mu.Unlock()
	if !was || l.connected() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.lastHurry) < hurryInterval {
		return
	}
	l.lastHurry = time.Now()
	for _, other := range slices.Concat(l.links, l.fallbacks) {
		select {
		case other.hurry <- struct{}{}: // k itself is not waiting yet
		default:
		}
	}
}

// Close closes all connections, which unregisters this nsqd from every nsqlookupd, and waits for
// the goroutines, except the one for which Release waits. It may be called twice.
func (l *Client) Close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.cancel()
	l.wg.Wait()
	l.HTTP.CloseIdleConnections()
}

// Release waits until the fallback no longer uses the data directory, but not for an operation that hangs.
// It is called after Close, and before the directory is unlocked.
func (l *Client) Release() {
	l.mu.Lock()
	store := l.hints
	l.mu.Unlock()
	if store != nil {
		store.wait()
	}
}
