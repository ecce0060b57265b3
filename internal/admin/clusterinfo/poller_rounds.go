package clusterinfo

import (
	"bufio"
	"context"
	"errors"
	"hash/maphash"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"nsqraft/internal/api/cluster"
)

const (
	// recheck is the polling interval for data that changes only when a daemon restarts.
	recheck = time.Minute

	// channelsEvery is the polling interval for the channels of a topic that no nsqd has.
	// channelsAtOnce is the maximum number of such topics per round.
	channelsEvery  = 10 * time.Second
	channelsAtOnce = 200

	// gaugesEvery is the polling interval for /metrics, which is more expensive for an nsqd than
	// /stats.
	gaugesEvery = 10 * time.Second
)

func refusesConnections(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// forPolling returns a Client like c that gives up on an unresponsive daemon after timeout. It reads
// large responses one at a time, so that the cost of each can be measured.
func (c *Client) forPolling(timeout time.Duration) *Client {
	return &Client{
		http: c.http, connections: c.connections, opts: c.opts,
		turns: make(chan struct{}, 1), unresponsiveAfter: timeout, discoveryCache: c.discoveryCache,
	}
}

// A lookupdPoll is the polling state of an nsqlookupd.
type lookupdPoll struct {
	pollState

	// Owned by the polling goroutine.
	nodes      responseCache[[]*Producer]
	topics     responseCache[[]string]
	policies   responseCache[*RegistryPolicies]
	inactive   []string // the topics that have no producer in nodes
	channels   map[string]channelsResponse
	search     channelSearch
	versionAt  time.Time // zero: due now
	upstreamAt time.Time // when /cluster was last found missing; zero if it exists or was not requested

	unregistered     responseCache[[]cluster.UnregisteredChannel]
	noUnregisteredAt time.Time // like upstreamAt, for /unregistered

	// Guarded by Poller.mu.
	answer lookupdResponse
}

// A lookupdResponse holds an nsqlookupd's responses from one round. It is immutable.
type lookupdResponse struct {
	version   string
	staleMS   int64
	index     uint64
	cluster   *Cluster
	producers []*Producer // the same slice as in the round before if nothing changed
	topics    []string
	channels  map[string][]string
	unread    []string // see Lookupd.ChannelsUnread
	paused    []string
	policies  *RegistryPolicies

	unregistered  []cluster.UnregisteredChannel
	channelCounts map[string]int
	registryOnly  map[string][]string
}

type channelsResponse struct {
	names []string
	read  bool      // names holds a response, possibly an old one
	at    time.Time // zero: due before all others
}

func newLookupdPoll(address string) *lookupdPoll {
	return &lookupdPoll{pollState: newPollState(address), answer: lookupdResponse{staleMS: -1}}
}

// startLookupd starts polling l. p.mu must be held.
func (p *Poller) startLookupd(l *lookupdPoll) {
	p.start(&l.pollState, func(ctx context.Context) (func(), time.Duration, error) {
		var cost time.Duration
		answer, roundTrip, err := p.pollLookupd(ctx, l, &cost)
		if err != nil {
			l.versionAt, l.upstreamAt, l.noUnregisteredAt = time.Time{}, time.Time{}, time.Time{} // it may return as a different version
		}
		return func() {
			l.answer = answer
			l.roundTrip = roundTrip
		}, cost, err
	})
}

// A responseCache caches a decoded response, so that an identical response is not decoded again. A
// registry can have a million rows and rarely changes.
type responseCache[T any] struct {
	seed  maphash.Seed
	sum   uint64
	size  int
	value T
	valid bool
}

// read decodes body into c.value, unless body is identical to the previous response. In that case
// changed is false.
func (c *responseCache[T]) read(body io.Reader, decode func(text []byte) (T, error)) (changed bool, err error) {
	text, err := io.ReadAll(body)
	if err != nil {
		return false, err
	}
	if !c.valid {
		c.seed = maphash.MakeSeed()
	}
	sum := maphash.Bytes(c.seed, text)
	if c.valid && sum == c.sum && len(text) == c.size {
		return false, nil
	}
	if c.value, err = decode(text); err != nil {
		c.valid = false
		return false, err
	}
	c.sum = sum
	c.size = len(text)
	c.valid = true
	return true, nil
}

// pollLookupd sends an nsqlookupd all requests that a View needs.
func (p *Poller) pollLookupd(
	ctx context.Context, l *lookupdPoll, cost *time.Duration,
) (a lookupdResponse, roundTrip time.Duration, err error) {
	start := time.Now()
	newTopics, _, err := fetchCached(ctx, p.client, l.address, "/topics", &l.topics, cost,
		func(text []byte, h http.Header) ([]string, error) {
			var answer cluster.Topics
			err := decodeText(text, h, &answer)
			topics := slices.DeleteFunc(answer.Topics, invalidName)
			slices.Sort(topics)
			return slices.Compact(topics), err
		})
	if e, ok := errors.AsType[*StatusError](err); ok && e.Status == http.StatusServiceUnavailable {
		switch c, _ := p.client.Cluster(ctx, l.address); {
		case c == nil:
		case c.Role == "removed":
			return a, 0, ErrRemoved
		case c.Voters == 0:
			return a, 0, &WaitingError{NodeID: c.NodeID, Why: c.Waits}
		default:
			return a, 0, &NotReadyError{c, err}
		}
	}
	if err != nil {
		return a, 0, err
	}
	roundTrip = time.Since(start)

	newNodes, header, err := fetchCached(ctx, p.client, l.address, "/nodes", &l.nodes, cost,
		func(text []byte, h http.Header) ([]*Producer, error) {
			var answer cluster.Nodes
			err := decodeText(text, h, &answer)
			return producersOf(l.address, answer.Producers), err
		})
	if err != nil {
		return a, 0, err
	}
	p.client.noteListing(ctx, l.address, l.nodes.value, true)

	if newTopics || newNodes {
		start := time.Now()
		l.inactive = inactiveTopics(l.topics.value, l.nodes.value)
		*cost += time.Since(start)
	}

	a = lookupdResponse{producers: l.nodes.value, topics: l.topics.value, index: indexOf(header), staleMS: -1}
	if stale, err := strconv.ParseInt(header.Get("X-Nsq-Stale-Ms"), 10, 64); err == nil {
		a.staleMS = stale
	}

	if a.cluster, err = p.pollCluster(ctx, l); err != nil {
		return a, 0, err
	}
	if a.cluster != nil {
		a.paused, a.cluster.Paused = a.cluster.Paused, nil
		a.policies = p.pollPolicies(ctx, l, cost)
	}

	if a.version, err = p.pollVersion(ctx, l); err != nil {
		return a, 0, err
	}
	a.channels, a.unread = p.pollChannels(ctx, l)
	p.pollRegistryOnly(ctx, l, &a, cost)
	return a, roundTrip, nil
}

// fetchCached requests path and updates last if the response differs from the previous one.
func fetchCached[T any](
	ctx context.Context, c *Client, address, path string, last *responseCache[T], cost *time.Duration,
	decode func([]byte, http.Header) (T, error),
) (changed bool, header http.Header, err error) {
	err = c.do(ctx, address, &request{path: path, limit: listLimit, cost: cost, read: func(body io.Reader, h http.Header) (err error) {
		header = h
		changed, err = last.read(body, func(text []byte) (T, error) { return decode(text, h) })
		return err
	}})
	return changed, header, err
}

// inactiveTopics returns the topics that no producer has.
func inactiveTopics(topics []string, producers []*Producer) []string {
	produced := make(map[string]bool, len(topics))
	for _, p := range producers {
		for _, t := range p.Topics {
			produced[t.Topic] = true
		}
	}
	var inactive []string
	for _, t := range topics {
		if !produced[t] {
			inactive = append(inactive, t)
		}
	}
	return inactive
}

func (p *Poller) pollCluster(ctx context.Context, l *lookupdPoll) (*Cluster, error) {
	if time.Since(l.upstreamAt) < recheck {
		return nil, nil
	}
	cluster, err := p.client.clusterOf(ctx, l.address, url.Values{"paused": {"true"}}, listLimit)
	if e, ok := errors.AsType[*StatusError](err); (ok && e.Status < 500) || errors.Is(err, ErrNotClustered) {
		l.upstreamAt = time.Now()
		return nil, nil
	}
	if err != nil {
		return nil, errors.Unwrap(err) // omit the address; callers add it
	}
	return cluster, nil
}

func (p *Poller) pollVersion(ctx context.Context, l *lookupdPoll) (string, error) {
	if time.Since(l.versionAt) < recheck {
		return l.answer.version, nil // written by this goroutine alone
	}
	version, err := p.client.Version(ctx, l.address)
	if err == nil {
		l.versionAt = time.Now()
	}
	return version, err
}

// pollChannels returns the channels of the topics that no nsqd has, and the topics whose
// channels it has not read yet. NSQ needs one request per topic, so each round has a budget
// and starts with the oldest answers. These channels are optional detail: a slow or failed
// request does not fail the round.
func (p *Poller) pollChannels(ctx context.Context, l *lookupdPoll) (channels map[string][]string, unread []string) {
	if len(l.inactive) == 0 {
		l.channels = nil
		return nil, nil
	}

	now := time.Now()
	changed := p.changedTopics(now)
	known := make(map[string]channelsResponse, len(l.inactive))
	var due []string
	for _, topic := range l.inactive {
		known[topic] = l.channels[topic]
		if !changed[topic].Before(known[topic].at) {
			known[topic] = channelsResponse{names: known[topic].names, read: known[topic].read}
		}
		if now.Sub(known[topic].at) >= channelsEvery {
			due = append(due, topic)
		}
	}
	slices.SortStableFunc(due, func(a, b string) int { return known[a].at.Compare(known[b].at) })

	ctx, cancel := context.WithTimeout(ctx, p.opts.Timeout*3/4)
	defer cancel()
	until := now.Add(min(p.opts.Interval, p.opts.Timeout) / 2)
	answers, err := p.client.channelsOfAll(ctx, l.address, due[:min(len(due), channelsAtOnce)], until)
	if err != nil {
		p.log.Debug("failed to read the channels of inactive topics", "err", err)
	}
	for topic, names := range answers {
		known[topic] = channelsResponse{names: names, read: true, at: now}
	}
	l.channels = known

	channels = make(map[string][]string, len(known))
	for _, topic := range l.inactive {
		channels[topic] = known[topic].names
		if !known[topic].read {
			unread = append(unread, topic)
		}
	}
	return channels, unread
}

// changedTopics returns the topics passed to Refresh, with the time of the call. It first removes
// entries older than channelsEvery, which are due for a regular poll anyway.
func (p *Poller) changedTopics(now time.Time) map[string]time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.changed, func(_ string, at time.Time) bool { return now.Sub(at) > channelsEvery })
	return maps.Clone(p.changed)
}

// A nodePoll is the polling state of an nsqd.
type nodePoll struct {
	pollState
	static bool // configured explicitly, not discovered

	// Owned by the polling goroutine.
	upstreamAt time.Time // when it was last identified as upstream nsqd; zero if it is nsqraft or not yet known
	infoAt     time.Time // time of the last /info request; zero: due now; static nsqds only
	gaugesAt   time.Time
	probed     string // the TCP address that was checked at gaugesAt
	synced     syncedPolicies
	holding    bool // it stored copies at its last response to /copies

	// Guarded by Poller.mu.
	self        *Producer       // from its /info; static nsqds only
	topics      []ProducerTopic // static nsqds only
	stats       *NodeStats
	sums        sums
	gauges      gauges
	enforcement Enforcement
	goneSince   time.Time
	failover    *cluster.Copy // see rememberFailovers
	listed      *listed       // nil if no nsqlookupd has ever listed it
}

// A nodeResponse holds an nsqd's responses from one round.
type nodeResponse struct {
	self        *Producer // nil if not requested in this round
	topics      []ProducerTopic
	stats       *NodeStats
	sums        sums
	roundTrip   time.Duration
	draining    bool
	enforcement Enforcement
	gauges      *gauges         // nil if not requested in this round
	copies      *cluster.Copies // nil unless requested without the gauges
}

// startNode starts polling n. p.mu must be held.
func (p *Poller) startNode(n *nodePoll) {
	p.start(&n.pollState, func(ctx context.Context) (func(), time.Duration, error) {
		var cost time.Duration
		p.mu.Lock()
		consumers := n.tcpAddress()
		policies := p.policiesForLocked(n)
		p.mu.Unlock()
		a, err := p.pollNode(ctx, n, consumers, &cost)
		if err != nil {
			n.upstreamAt, n.infoAt, n.gaugesAt = time.Time{}, time.Time{}, time.Time{}
		} else {
			a.enforcement = p.pollEnforcement(ctx, n, policies, a.stats, &cost)
		}
		return func() { n.apply(a) }, cost, err
	})
}

// tcpAddress returns the TCP address that the nsqd currently advertises to consumers, or "" if it is
// unknown. Poller.mu must be held.
func (n *nodePoll) tcpAddress() string {
	if n.listed == nil || n.listed.producer.TCPPort == 0 {
		return ""
	}
	return n.listed.producer.TCPAddress()
}

// apply stores the stats of a round in n. It keeps the previous self and gauges if the round has
// none, and sets the state to Draining if the nsqd is draining. Poller.mu must be held.
func (n *nodePoll) apply(a nodeResponse) {
	n.stats = a.stats
	n.sums = a.sums
	n.topics = a.topics
	n.roundTrip = a.roundTrip
	n.enforcement = a.enforcement
	n.failover = nil
	if a.self != nil {
		n.self = a.self
	}
	if a.gauges != nil {
		n.gauges = *a.gauges
	}
	if a.copies != nil {
		n.gauges.copies = a.copies
	}
	if a.draining {
		n.state = Draining
	}
}

// pollNode sends an nsqd all requests that a View needs.
func (p *Poller) pollNode(ctx context.Context, n *nodePoll, consumers string, cost *time.Duration) (a nodeResponse, err error) {
	start := time.Now()
	if a.stats, err = p.client.statsOf(ctx, n.address, StatsFilter{Memory: true, Unready: true, Finished: true}, cost); err != nil {
		return a, err
	}
	a.roundTrip = time.Since(start)

	start = time.Now()
	a.sums = sumsOf(a.stats)
	if n.static {
		a.topics = a.stats.producerTopics()
	}
	*cost += time.Since(start)

	if n.static && time.Since(n.infoAt) >= recheck {
		if a.self, err = p.client.infoOf(ctx, n.address); err != nil {
			return a, err
		}
		n.infoAt = time.Now()
	}

	if time.Since(n.upstreamAt) < recheck {
		return a, nil
	}
	draining, supported, err := p.client.draining(ctx, n.address)
	if err != nil {
		return a, err
	}
	a.draining = draining
	if !supported {
		n.upstreamAt = time.Now()
		a.gauges = &unknownGauges
		return a, nil
	}

	if time.Since(n.gaugesAt) >= gaugesEvery || consumers != n.probed {
		n.gaugesAt = time.Now()
		n.probed = consumers
		a.gauges = p.client.gaugesOf(ctx, n.address)
		if consumers != "" && p.client.refusesTCP(ctx, consumers) {
			a.gauges.refusedAt = consumers
		}
		n.holding = a.gauges.copies != nil && len(a.gauges.copies.Kept) > 0
	} else if n.holding { // the progress of a failover must be as recent as the stats
		a.copies, _ = p.client.Copies(ctx, n.address) // after an error, the last response stays valid
	}
	return a, nil
}

// draining reports whether an nsqd is draining. supported is false if it cannot drain, which
// identifies upstream nsqd.
func (c *Client) draining(ctx context.Context, nsqd string) (yes, supported bool, err error) {
	err = c.do(ctx, nsqd, &request{path: "/config/drain", read: func(body io.Reader, _ http.Header) error {
		text, err := io.ReadAll(body)
		yes = string(text) == "true"
		return err
	}})
	if _, ok := errors.AsType[*StatusError](err); ok {
		return false, false, nil
	}
	return yes, err == nil, err
}

// metricsLimit is the maximum size of /metrics: 5,000 topics and channels with about 20 series each.
const metricsLimit = 32 << 20

// gauges holds the values read from /metrics and /copies of an nsqraft nsqd.
type gauges struct {
	diskFree int64 // bytes, of the file system of the data path; -1: unknown
	growth   int64 // of the backlog on disk, in bytes per second
	expiry   int64 // certificate expiry in Unix seconds; 0 if it has no certificate
	full     int64 // 1: the connection limit is reached
	copied   int64 // 0: replication is enabled but incomplete; -1: disabled or unknown

	refusedAt string          // the advertised TCP address, if it refused a connection
	copies    *cluster.Copies // nil if unknown, and for upstream nsqd
}

var unknownGauges = gauges{diskFree: -1, copied: -1}

// refusesTCP reports whether address refuses connections. Other errors do not count: this host may be
// unable to resolve or route to a healthy nsqd.
func (c *Client) refusesTCP(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	conn, err := c.dialTCP(ctx, address)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

func (c *Client) gaugesOf(ctx context.Context, nsqd string) *gauges {
	g := unknownGauges
	values := map[string]*int64{
		"nsqd_disk_free_bytes": &g.diskFree, "nsqd_disk_growth_bytes_per_second": &g.growth,
		"nsqd_certificate_expiry_timestamp_seconds": &g.expiry, "nsqd_connections_full": &g.full, "nsqd_copies_complete": &g.copied,
	}
	names := url.Values{"name[]": slices.Sorted(maps.Keys(values))}
	read := func(body io.Reader, _ http.Header) error {
		lines := bufio.NewScanner(body)
		for lines.Scan() {
			name, value, _ := strings.Cut(lines.Text(), " ")
			if f, err := strconv.ParseFloat(value, 64); err == nil && f >= 0 && f < 1<<62 && values[name] != nil {
				*values[name] = int64(f)
			}
		}
		return lines.Err()
	}
	q := &request{path: "/metrics", query: names, limit: metricsLimit, read: read}
	c.do(ctx, nsqd, q) // after an error, the remaining gauges stay unknown

	g.copies, _ = c.Copies(ctx, nsqd)
	return &g
}
