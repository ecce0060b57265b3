package clusterinfo

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cli/mask"
)

const (
	// downAfter is how long a daemon may fail to respond before its state is Down.
	downAfter = 15 * time.Second

	// goneFor is how long an nsqd that is neither listed nor responding stays in the View.
	goneFor = 5 * time.Minute
	// goneWithMessagesFor replaces goneFor for an nsqd that still held messages.
	goneWithMessagesFor = 30 * 24 * time.Hour

	// maxNodes limits the number of polled nsqds, however many the nsqlookupds list.
	maxNodes = 10_000

	// maxPollDelay limits the cost-based delay between polls, before jitter is added. The limit is
	// needed because measured costs are inflated on a busy machine.
	maxPollDelay = time.Minute

	// These factors limit the CPU time spent on decoding one daemon's responses, on decoding those of
	// all responding daemons, and on building Views. The cost of a failed poll does not delay other
	// daemons. With 10,000 topics on each of 100 nsqds, they keep a Poller at a third of a core.
	daemonShare = 10 // the delay between polls is at least this multiple of the daemon's last cost
	totalShare  = 4  // and at least this multiple of all daemons' total cost
	buildShare  = 9  // the delay between Views is at least this multiple of the last build time

	// lateAfter is the number of intervals, each at least one second, after which a responding nsqd's
	// stats are shown with their age.
	lateAfter = 5
)

// PollerOptions configures a Poller.
type PollerOptions struct {
	Lookupds []string      // nsqlookupd addresses; set either Lookupds or NSQDs
	NSQDs    []string      // nsqd addresses
	Interval time.Duration // time between polls of one daemon; default 1 s. A daemon with expensive responses is polled less often.
	// Timeout applies to a completely unresponsive daemon; the default is 2 s.
	// A daemon that responds to /ping gets the Client's RequestTimeout.
	Timeout time.Duration
}

// A Poller polls all nsqlookupds, and the nsqds that they list, every Interval. It publishes a new
// View as results arrive. A hung daemon does not delay the others; the View keeps its last values with
// their timestamp.
//
// An nsqd that no running nsqlookupd lists stays in the View while it responds and for five more
// minutes, or 30 days if it held messages. It also stays while the cluster reports it as missing (see
// Cluster.Absent and Cluster.Strays). If it has never responded, and a cluster with a leader does not
// report it as missing, it stays for only ten seconds. While all nsqlookupds are down, the last known
// nsqds are still polled.
type Poller struct {
	// Read-only after NewPoller.
	client *Client
	opts   PollerOptions
	log    hclog.Logger
	dirty  chan struct{} // signals that a new View is needed
	urgent chan struct{} // signals that a caller is waiting for the next View

	published atomic.Pointer[published]

	wg sync.WaitGroup // tracks the per-daemon goroutines

	mu         sync.Mutex
	running    context.Context // context of Run; nil before and after Run
	lookupds   []*lookupdPoll  // in the configured order
	nodes      map[string]*nodePoll
	generation uint64               // counts the calls of Refresh
	refreshing int                  // number of Refresh calls that are waiting
	total      time.Duration        // total cost of the last poll of each daemon, if that poll succeeded
	changed    map[string]time.Time // by topic: when Refresh was told that its channels changed

	members membership // owned by Run
}

// A published holds a View and a channel that is closed when a newer View replaces it.
type published struct {
	view       *View
	generation uint64 // every reachable daemon was polled after the Refresh call with this generation
	superseded chan struct{}
}

// A pollState is the polling state of one daemon.
type pollState struct {
	// Read-only.
	address string
	wake    chan struct{} // a signal triggers the next poll immediately
	stop    context.CancelFunc

	// Guarded by Poller.mu.
	state      State
	err        error
	since      time.Time // when polling began
	answeredAt time.Time
	roundTrip  time.Duration
	cost       time.Duration // cost of the last round, included in Poller.total; 0 if the round failed
	generation uint64        // Poller.generation at the start of the last completed round
}

// NewPoller returns a Poller. It sends no requests until Run is called.
func NewPoller(c *Client, o PollerOptions, log hclog.Logger) *Poller {
	if o.Interval == 0 {
		o.Interval = time.Second
	}
	if o.Timeout == 0 {
		o.Timeout = 2 * time.Second
	}

	p := &Poller{
		client:  c.forPolling(o.Timeout),
		opts:    o,
		log:     log,
		dirty:   make(chan struct{}, 1),
		urgent:  make(chan struct{}, 1),
		nodes:   make(map[string]*nodePoll),
		changed: make(map[string]time.Time),
	}
	p.published.Store(&published{view: &View{}, superseded: make(chan struct{})})

	for _, address := range distinct(o.Lookupds) {
		p.lookupds = append(p.lookupds, newLookupdPoll(address))
	}
	c.TrustNSQDs(o.NSQDs...)
	for _, address := range distinct(o.NSQDs) {
		p.nodes[address] = &nodePoll{pollState: newPollState(address), static: true, gauges: unknownGauges}
	}
	return p
}

func newPollState(address string) pollState {
	return pollState{address: address, wake: make(chan struct{}, 1), state: Unknown}
}

// Run polls until ctx is done. It must be called only once.
func (p *Poller) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer p.wg.Wait()
	defer func() {
		p.mu.Lock()
		p.running = nil // keeps SetLookupds from starting goroutines
		p.mu.Unlock()
		cancel()
	}()

	p.mu.Lock()
	p.running = ctx
	for _, l := range p.lookupds {
		p.startLookupd(l)
	}
	for _, n := range p.nodes {
		p.startNode(n)
	}
	p.mu.Unlock()

	for {
		select {
		case <-ctx.Done():
			return
		case <-p.dirty:
		}

		start := time.Now()
		p.update(start)
		select {
		case <-ctx.Done():
			return
		case <-p.urgent:
		case <-time.After(max(p.opts.Interval/4, buildShare*time.Since(start))):
		}
	}
}

// update adjusts the set of polled nsqds to the nsqlookupds' responses, and publishes a View.
func (p *Poller) update(now time.Time) {
	p.reconcile(now)
	s := p.snapshot(now)
	next := &published{view: NewView(s.at, s.lookupds, s.nodes), generation: s.generation, superseded: make(chan struct{})}
	p.rememberFailovers(next.view)
	close(p.published.Swap(next).superseded)
}

// View returns the latest View. Before the first response, the View is empty.
func (p *Poller) View() *View { return p.published.Load().view }

// Changed returns a channel that is closed when the current View is replaced. To avoid missing an
// update, call Changed before View.
func (p *Poller) Changed() <-chan struct{} { return p.published.Load().superseded }

// Refresh polls all daemons immediately. It returns when the View contains, for every reachable
// daemon, the response to a request sent after the call, or with ctx's error when ctx is done. For the
// given topics, it also rereads the channels that exist only in the registry, which are otherwise
// polled rarely.
func (p *Poller) Refresh(ctx context.Context, topics ...string) error {
	p.mu.Lock()
	for _, topic := range topics {
		p.changed[topic] = time.Now()
	}
	p.generation++
	generation := p.generation
	p.refreshing++
	for s := range p.pollStatesLocked() {
		signal(s.wake)
	}
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		p.refreshing--
		p.mu.Unlock()
	}()

	signal(p.dirty) // needed if no daemon is reachable
	for {
		newest := p.published.Load()
		if newest.generation >= generation {
			return nil
		}
		select {
		case <-newest.superseded:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// refreshedLocked returns the highest generation that all reachable or not yet polled daemons have
// completed.
func (p *Poller) refreshedLocked() uint64 {
	least := p.generation
	for s := range p.pollStatesLocked() {
		if s.state == Up || s.state == Draining || s.state == Unknown {
			least = min(least, s.generation)
		}
	}
	return least
}

// unknownLocked reports whether any daemon has not completed its first poll.
func (p *Poller) unknownLocked() bool {
	for s := range p.pollStatesLocked() {
		if s.state == Unknown {
			return true
		}
	}
	return false
}

func (p *Poller) pollStatesLocked() iter.Seq[*pollState] {
	return func(yield func(*pollState) bool) {
		for _, l := range p.lookupds {
			if !yield(&l.pollState) {
				return
			}
		}
		for _, n := range p.nodes {
			if !yield(&n.pollState) {
				return
			}
		}
	}
}

// SetLookupds replaces the set of polled nsqlookupds.
func (p *Poller) SetLookupds(addresses []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.lookupds
	p.lookupds = nil
	for _, address := range distinct(addresses) {
		i := slices.IndexFunc(before, func(l *lookupdPoll) bool { return l.address == address })
		if i >= 0 {
			p.lookupds = append(p.lookupds, before[i])
			continue
		}
		l := newLookupdPoll(address)
		p.lookupds = append(p.lookupds, l)
		if p.running != nil {
			p.startLookupd(l)
		}
	}
	for _, l := range before {
		if !slices.Contains(p.lookupds, l) {
			p.dropLocked(&l.pollState)
		}
	}
	signal(p.dirty)
}

// dropLocked stops polling s.
func (p *Poller) dropLocked(s *pollState) {
	if s.stop != nil {
		s.stop()
	}
	p.total -= s.cost
	s.cost = 0
}

// A round polls one daemon once. apply stores the results and must be called with Poller.mu held. cost
// is the local processing time, excluding network waits.
type round func(ctx context.Context) (apply func(), cost time.Duration, err error)

// start polls s in a new goroutine until s is dropped.
func (p *Poller) start(s *pollState, ask round) {
	ctx, cancel := context.WithCancel(p.running)
	s.stop = cancel
	s.since = time.Now()
	p.wg.Go(func() {
		defer cancel()
		for {
			p.mu.Lock()
			generation := p.generation
			p.mu.Unlock()
			apply, cost, err := ask(ctx)
			pause, ok := p.finish(ctx, s, generation, apply, cost, err)
			if !ok {
				return
			}
			select {
			case <-ctx.Done():
				return
			case <-s.wake:
			case <-time.After(pause):
			}
		}
	})
}

// finish records the result of a round that began in generation, and returns the delay until the next
// round. ok is false if the daemon is no longer polled.
func (p *Poller) finish(
	ctx context.Context, s *pollState, generation uint64, apply func(), cost time.Duration, err error,
) (pause time.Duration, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() != nil {
		return 0, false
	}

	before := s.state
	now := time.Now()
	s.err = err
	if err == nil {
		s.state, s.answeredAt = Up, now
		apply()
	} else {
		s.state = s.failing(now)
	}
	if s.state != before && (before != Unknown || s.state != Up) {
		p.log.Info("daemon is "+string(s.state), "address", mask.Text(s.address), "before", string(before), "err", err)
	}

	s.generation = generation
	p.total -= s.cost
	s.cost = 0
	if err == nil {
		s.cost = cost
		p.total += cost
	}

	signal(p.dirty)
	completesRefresh := p.refreshing > 0 && p.refreshedLocked() == p.generation
	completesFirstPolls := before == Unknown && !p.unknownLocked()
	if completesRefresh || completesFirstPolls {
		signal(p.urgent)
	}

	if err != nil {
		return p.pause(cost, 0), true // ignore the total cost, to detect recovery quickly
	}
	return p.pause(cost, p.total), true
}

// failing returns the state of a daemon whose last poll failed.
func (s *pollState) failing(now time.Time) State {
	last := s.answeredAt
	if last.IsZero() {
		last = s.since
	}
	if refusesConnections(s.err) || now.Sub(last) >= downAfter {
		return Down
	}
	return Suspect
}

// pause returns the delay until the next poll, given the daemon's cost and the total cost of all
// daemons.
func (p *Poller) pause(cost, total time.Duration) time.Duration {
	pause := min(max(daemonShare*cost, totalShare*total), maxPollDelay)
	if pause <= p.opts.Interval {
		return p.opts.Interval
	}
	// Jitter keeps expensive responses from arriving at the same time.
	return max(p.opts.Interval, pause/2+rand.N(pause))
}

// signal sends to ch without blocking.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
