package backend

import (
	"context"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

const (
	// maxClientsWait limits the total time that a request waits for client lists, so that a hung
	// nsqd does not delay it for the whole request timeout. A later response is cached.
	maxClientsWait = time.Second
	// clientsFresh is how long a response is cached.
	clientsFresh = time.Second
	// maxRateSpan is the age up to which a response is the base of the publishers' rates.
	maxRateSpan = time.Minute
	// maxClientLists limits the number of cached and pending responses.
	maxClientLists = 512
)

// clientLists fetches the clients of channels from nsqds on demand, and caches them.
type clientLists struct {
	// Read-only after newClientLists.
	client     *clusterinfo.Client
	newestView func() *clusterinfo.View
	timeout    time.Duration // for one request
	ctx        context.Context
	cancel     context.CancelFunc

	mu     sync.Mutex
	lists  map[clientListKey]*clientList
	closed bool
	wg     sync.WaitGroup
}

// clientListKey identifies a client list. An empty topic or channel means all.
type clientListKey struct{ node, topic, channel string }

// A clientList is a pending or completed request for a client list.
type clientList struct {
	asked time.Time
	done  chan struct{}

	// Valid only after done is closed.
	answered   time.Time
	stats      *clusterinfo.NodeStats
	err        error
	publishers []clusterinfo.Publisher // only in the list of a whole topic
}

func newClientLists(client *clusterinfo.Client, view func() *clusterinfo.View, timeout time.Duration) *clientLists {
	l := &clientLists{client: client, newestView: view, timeout: timeout, lists: make(map[clientListKey]*clientList)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// get returns the cached or pending request for of, and starts one if necessary. It returns nil
// if the cache is full or closed.
func (l *clientLists) get(of clientListKey) *clientList {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := time.Now()
	previous := l.lists[of]
	if previous != nil && !previous.expired(now) {
		return previous
	}

	if len(l.lists) >= maxClientLists {
		for of, list := range l.lists {
			if list.expired(now) {
				delete(l.lists, of)
			}
		}
	}
	if l.closed || len(l.lists) >= maxClientLists {
		return nil
	}

	list := &clientList{asked: now, done: make(chan struct{})}
	l.lists[of] = list
	l.wg.Go(func() {
		ctx, cancel := context.WithTimeout(l.ctx, l.timeout)
		defer cancel()
		list.stats, list.err = l.client.Stats(ctx, of.node, clusterinfo.StatsFilter{Topic: of.topic, Channel: of.channel, Clients: true})
		list.answered = time.Now()
		if list.err == nil && of.topic != "" && of.channel == "" {
			list.measurePublishers(of, previous)
		}
		close(list.done)
	})
	return list
}

// measurePublishers sets l.publishers, with the rates since previous, which is complete or nil.
func (l *clientList) measurePublishers(of clientListKey, previous *clientList) {
	if previous == nil || l.answered.Sub(previous.answered) > maxRateSpan {
		previous = new(clientList)
	}
	l.publishers = clusterinfo.Publishers(of.node, of.topic, previous.stats, l.stats, l.answered.Sub(previous.answered))
}

// expired reports whether the response has arrived and expired. The cache time is extended by the
// duration of the request, or a slow response would never be shown.
func (l *clientList) expired(now time.Time) bool {
	select {
	case <-l.done:
		return now.Sub(l.answered) > clientsFresh+l.answered.Sub(l.asked)
	default:
		return false
	}
}

// close cancels all requests and waits for them.
func (l *clientLists) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.cancel()
	l.wg.Wait()
}

// Clients returns statistics with client lists, keyed by nsqd address. It covers one channel if
// topic and channel are given, one nsqd if node is given, and everything if none is given. It
// queries only nsqds that are up, waits until ctx is done or for maxClientsWait, and reuses responses from
// the last second. missing lists the nsqds that are absent from the result.
func (l *clientLists) Clients(
	ctx context.Context, topic, channel, node string,
) (stats map[string]*clusterinfo.NodeStats, missing []string) {
	answered, missing := l.await(ctx, topic, channel, node)
	stats = make(map[string]*clusterinfo.NodeStats)
	for address, list := range answered {
		stats[address] = list.stats
	}
	return stats, missing
}

// Publishers is like Clients, but returns the sorted publishers of a topic. Their rates are unknown unless
// the topic's clients were also requested within the last maxRateSpan.
func (l *clientLists) Publishers(ctx context.Context, topic string) (publishers []clusterinfo.Publisher, missing []string) {
	answered, missing := l.await(ctx, topic, "", "")
	for _, list := range answered {
		publishers = append(publishers, list.publishers...)
	}
	clusterinfo.SortPublishers(publishers)
	return publishers, missing
}

// await returns the successful requests for Clients, keyed by nsqd address.
func (l *clientLists) await(ctx context.Context, topic, channel, node string) (answered map[string]*clientList, missing []string) {
	v := l.newestView()
	var nodes []*clusterinfo.Node
	if node != "" {
		if n := v.Node(node); n != nil {
			nodes = append(nodes, n)
		}
	} else if topic == "" {
		nodes = v.Nodes
	} else if t := v.Topic(topic); t != nil {
		for _, on := range t.Nodes {
			nodes = append(nodes, on.Node)
		}
	}

	lists := make(map[string]*clientList)
	for _, n := range nodes {
		if !n.Stale() {
			if list := l.get(clientListKey{n.Address, topic, channel}); list != nil {
				lists[n.Address] = list
			}
		}
	}

	ctx, cancel := context.WithTimeout(ctx, maxClientsWait)
	defer cancel()
	answered = make(map[string]*clientList)
	for _, n := range nodes {
		list := lists[n.Address]
		if list != nil {
			select {
			case <-list.done:
			case <-ctx.Done():
			}
		}
		if list.response() == nil {
			missing = append(missing, n.Address)
			continue
		}
		answered[n.Address] = list
	}

	slices.Sort(missing)
	return answered, missing
}

// response returns the nsqd's response, or nil if the request is pending or failed. l may be nil.
func (l *clientList) response() *clusterinfo.NodeStats {
	if l == nil {
		return nil
	}
	select {
	case <-l.done:
		if l.err == nil {
			return l.stats
		}
	default:
	}
	return nil
}
