package nsqd

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/wire"
)

// A registration is what nsqlookupd is told that this nsqd has: a channel, or a
// topic if channel is empty.
type registration struct{ topic, channel string }

// links keep this nsqd registered with every nsqlookupd. Each has a link with a
// goroutine of its own, so that none waits for another, and nobody here for any.
type links struct {
	// Read-only after newLinks.
	initial  []string
	self     func() wire.Identity
	current  func() []registration
	state    func() string // what this nsqd says of itself: "" or one of cluster's words
	log      hclog.Logger
	dial     func(ctx context.Context, addr string) (net.Conn, error)
	client   *http.Client
	scheme   string // of questions to nsqlookupds
	token    string // shown to them
	follows  bool   // --lookupd-follow
	dataPath string
	ctx      context.Context // ends with close
	cancel   context.CancelFunc

	mu      sync.Mutex
	given   []string       // to set
	hurried time.Time      // see hurry
	all     []*link        // in the order of set, and behind them what follow found
	closed  bool           // no link is added
	wg      sync.WaitGroup // of links and their queries; Add only under mu while !closed
}

// newLinks returns links to the nsqlookupds of o, which open connects. self is asked
// with each connection. current returns what is to be registered now, in any order;
// a topic with channels need not be listed itself. certs are asked with --lookupd-tls. Both are called from the
// goroutines of links, which hold no lock then.
func newLinks(o *Options, self func() wire.Identity, current func() []registration, certs *certificates, log hclog.Logger) *links {
	ctx, cancel := context.WithCancel(context.Background())
	l := &links{
		initial: o.LookupdTCPAddresses,
		self:    self,
		current: current,
		state:   func() string { return "" },
		log:     log,
		dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr) // asks DNS every time
		},
		client:   newQueryClient(o),
		scheme:   "http",
		follows:  o.LookupdFollow,
		dataPath: o.DataPath,
		token:    o.LookupdToken,
		ctx:      ctx,
		cancel:   cancel,
	}
	if o.LookupdTLS {
		l.scheme = "https"
		l.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return (&tls.Dialer{Config: certs.lookupd()}).DialContext(ctx, "tcp", addr)
		}
		l.client.Transport.(*http.Transport).DialTLSContext = func(ctx context.Context, _, addr string) (net.Conn, error) { return l.dial(ctx, addr) }
	}
	return l
}

// open begins to connect. It waits for nothing.
func (l *links) open() {
	if self := l.self(); len(l.initial) > 0 && (self.HTTPPort == 0 || self.TCPPort == 0) {
		l.log.Warn("stock nsqlookupds refuse an nsqd without a TCP and an HTTP port; --broadcast-tcp-port and --broadcast-http-port can name others",
			"tcp_port", self.TCPPort, "http_port", self.HTTPPort)
	}
	l.set(l.initial)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.wg.Go(l.watch)
		if l.follows {
			l.wg.Go(l.follow)
		}
	}
}

// watch says when no nsqlookupd lists this nsqd any more, and when one does again.
func (l *links) watch() {
	was := true
	for {
		select {
		case <-time.After(pingInterval):
		case <-l.ctx.Done():
			return
		}
		is := l.listed()
		switch {
		case was && !is:
			l.log.Warn("LOOKUP " + unlisted)
		case !was && is:
			l.log.Info("LOOKUP this nsqd is listed again")
		}
		was = is
	}
}

// unlisted is what is wrong while listed is false.
const unlisted = "no nsqlookupd lists this nsqd: consumers do not find it"

// set replaces the nsqlookupds to be registered with. Those that stay keep their
// connection; from the others this nsqd vanishes at once. One that is given twice
// counts once. It does nothing after close.
func (l *links) set(addrs []string) {
	l.mu.Lock()
	l.given = addrs
	l.mu.Unlock()
	l.connectTo(addrs)
}

// connectTo is set for what may hold only until the next look at the cluster.
func (l *links) connectTo(addrs []string) {
	added, removed := l.replace(addrs)
	for _, addr := range added {
		l.log.Info("LOOKUP(" + addr + "): adding peer")
	}
	for _, addr := range removed {
		l.log.Info("LOOKUP(" + addr + "): removing peer")
	}
}

func (l *links) replace(addrs []string) (added, removed []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, nil
	}
	old := l.all
	l.all = nil
	for _, addr := range addrs {
		if find(l.all, addr) != nil {
			continue
		}
		k := find(old, addr)
		if k == nil {
			k = newLink(l, addr)
			l.wg.Go(k.run)
			added = append(added, addr)
		}
		l.all = append(l.all, k)
	}
	for _, k := range old {
		if find(l.all, k.addr) == nil {
			k.cancel()
			removed = append(removed, k.addr)
		}
	}
	return added, removed
}

// find returns the link to addr, nil if there is none.
func find(all []*link, addr string) *link {
	if i := slices.IndexFunc(all, func(k *link) bool { return k.addr == addr }); i >= 0 {
		return all[i]
	}
	return nil
}

// addresses returns the nsqlookupds in the order of set.
func (l *links) addresses() []string {
	addrs := []string{}
	for _, k := range l.list() {
		addrs = append(addrs, k.addr)
	}
	return addrs
}

// listed reports whether some nsqlookupd lists this nsqd. One that is to be registered with
// none needs no list.
func (l *links) listed() bool {
	all := l.list()
	return len(all) == 0 || slices.ContainsFunc(all, (*link).listed)
}

// committed reports whether an nsqlookupd has committed this nsqd's registration. Unlike
// listed, it does not count a pending one. It is true if no nsqlookupd is configured.
func (l *links) committed() bool {
	all := l.list()
	return len(all) == 0 || slices.ContainsFunc(all, (*link).committed)
}

func (l *links) list() []*link {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.all)
}

// notify tells every nsqlookupd that the channel of topic, or topic itself if
// channel is empty, exists now or does not any more. It never blocks. Each is told
// in the order of the calls; one that is too far behind is told, instead, how what
// is there differs from what it knows. The change must be visible to current before
// the call.
func (l *links) notify(topic, channel string, exists bool) {
	for _, k := range l.list() {
		k.notify(notice{registration{topic, channel}, exists})
	}
}

// stateChanged has every nsqlookupd hear what state returns, soon. It never blocks.
func (l *links) stateChanged() {
	for _, k := range l.list() {
		k.stir()
	}
}

// beginAnew ends all connections, by which every nsqlookupd forgets at once what this nsqd
// has registered, and makes new ones for what there is now.
func (l *links) beginAnew() {
	for _, k := range l.list() {
		k.hangUp()
	}
}

// connected reports whether some nsqlookupd has a connection of this nsqd.
func (l *links) connected() bool {
	return slices.ContainsFunc(l.list(), func(k *link) bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.live
	})
}

// hurry is called when a connection of k has ended. If it was the last, every other link that
// waits to connect again does so now: nobody lists this nsqd any more.
func (l *links) hurry(k *link) {
	k.mu.Lock()
	was := k.live
	k.live = false
	k.mu.Unlock()
	if !was || l.connected() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.hurried) < hurryInterval {
		return
	}
	l.hurried = time.Now()
	for _, other := range l.all {
		select {
		case other.hurry <- struct{}{}: // k does not wait
		default:
		}
	}
}

// close ends all connections at once, by which every nsqlookupd forgets this nsqd,
// and waits for the goroutines. It may be called twice.
func (l *links) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.cancel()
	l.wg.Wait()
	l.client.CloseIdleConnections()
}

// start runs f on a goroutine that close waits for. It returns false, and does
// nothing, after close.
func (l *links) start(f func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.wg.Go(f)
	return true
}
