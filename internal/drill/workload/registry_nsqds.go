package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
)

const (
	// nsqraft's nsqd reconnects with a backoff that grows from minBackoff to maxBackoff.
	minBackoff = 50 * time.Millisecond
	maxBackoff = 5 * time.Second

	// perTopic is the number of long-lived nsqds that share a topic.
	perTopic = 4
	// topicsPerNSQD is the number of topics per long-lived nsqd.
	topicsPerNSQD = 2
)

// A simulated is a long-lived nsqd with fixed registrations. It implements only the protocol
// between nsqd and nsqlookupd.
type simulated struct {
	w     *Workload
	host  string
	nodes []*daemon
	names []registration
	rng   *rand.Rand

	// ready is called when all names are first registered with a member. tried is called after
	// the first attempt, successful or not. Both may be nil.
	ready, tried func()
	// here is done when the nsqd must disconnect, at the latest when Run ends.
	here context.Context
	// reconnect makes an nsqd with upstream behaviour reconnect without waiting. It may be nil.
	reconnect <-chan struct{}
}

type registration struct{ topic, channel string }

// startNSQDs starts the long-lived simulated nsqds. They cycle through four variants: upstream
// or nsqraft behaviour, connected to all members or to one.
func (w *Workload) startNSQDs() {
	for i := range w.opts.Sessions {
		n := &simulated{
			w: w, here: w.run, host: w.names.producer("s", i), nodes: w.membersOf(i),
			rng: w.rng(kindNSQD, i), reconnect: w.reconnect[i],
		}
		for _, topic := range w.topicsOf(i) {
			n.names = append(n.names, registration{topic: topic})
		}
		n.names[0].channel = "c"
		w.goRun(func() {
			if ctxtime.Sleep(w.run, time.Duration(n.rng.Int64N(int64(time.Second)))) {
				n.start(i%2 == 0)
			}
		})
	}
}

// Reconnect makes the long-lived simulated nsqds replace their lost connections now. Those with
// upstream behaviour would otherwise take up to two PING intervals. It does not wait for them.
func (w *Workload) Reconnect() {
	for _, wake := range w.reconnect {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}

// topicsOf returns the topics of long-lived simulated nsqd i.
func (w *Workload) topicsOf(i int) (names []string) {
	topics := max(1, w.opts.Sessions*topicsPerNSQD/perTopic)
	for k := range topicsPerNSQD {
		names = append(names, w.names.stay((i+k*(topics/2))%topics))
	}
	return names
}

// membersOf returns the members to which simulated nsqd i connects: all of them, or one.
func (w *Workload) membersOf(i int) []*daemon {
	if i%4 < 2 {
		return w.nodes
	}
	at := i / 4 % len(w.nodes)
	return w.nodes[at : at+1]
}

// start runs n until n.here is done, with upstream behaviour if stock is true.
func (n *simulated) start(stock bool) {
	if stock {
		n.asStock()
		return
	}
	var all sync.WaitGroup
	for _, node := range n.nodes {
		rng := rand.New(rand.NewPCG(n.rng.Uint64(), n.rng.Uint64()))
		all.Go(func() { n.asOurs(node, rng) })
	}
	all.Wait()
}

// asStock behaves like an upstream nsqd. It contacts the members in turn, one command at a
// time. It detects a lost connection only at the next PING, and reconnects at the PING after
// that.
func (n *simulated) asStock() {
	client := n.w.rec.Client()
	sessions := make([]*session, len(n.nodes))
	connect := func(i int) {
		s := n.w.connect(n.here, client, n.nodes[i], n.host, stockTimeout)
		if s != nil && n.replay(s) {
			sessions[i] = s
		}
	}

	for i := range n.nodes {
		connect(i)
	}
	n.once(&n.tried)

	pingAll := func() {
		for i, s := range sessions {
			if s == nil {
				connect(i)
				if sessions[i] == nil {
					continue
				}
				s = sessions[i]
			}
			if !s.sendPing() {
				sessions[i] = nil
			}
		}
	}

	ticker := time.NewTicker(n.w.tick())
	defer ticker.Stop()
	for n.here.Err() == nil {
		select {
		case <-n.here.Done():
		case <-ticker.C:
			if n.here.Err() == nil { // select chooses randomly when both are ready
				pingAll()
			}
		case <-n.reconnect:
			pingAll() // detects the lost connections
			pingAll()
		}
	}

	for _, s := range sessions {
		if s != nil {
			s.close()
		}
	}
}

// asOurs behaves like nsqraft's nsqd toward one member. It pipelines its commands and detects
// a lost connection immediately.
func (n *simulated) asOurs(at *daemon, rng *rand.Rand) {
	var commands []command
	for _, r := range n.names {
		commands = append(commands, registers(r.topic, r.channel))
	}
	commands = append(commands, ping)
	clients := make([]int, len(commands))
	for i := range clients {
		clients[i] = n.w.rec.Client()
	}

	backoff := minBackoff
	for n.here.Err() == nil {
		if s := n.w.connect(n.here, clients[0], at, n.host, ourTimeout); s != nil {
			if s.pipeline(commands, clients) {
				n.reportReady(s)
				n.once(&n.tried)
				backoff = minBackoff
				s.keepAlive(n.here, time.Time{})
			}
			s.close()
		}
		n.once(&n.tried)
		ctxtime.Sleep(n.here, backoff/2+time.Duration(rng.Int64N(int64(backoff/2))))
		backoff = min(2*backoff, maxBackoff)
	}
}

// replay registers all of n's names on s, one at a time, and reports whether s is still open.
func (n *simulated) replay(s *session) bool {
	for _, r := range n.names {
		if !s.register(r.topic, r.channel) {
			return false
		}
	}
	n.reportReady(s)
	return !s.ended
}

// reportReady calls n.ready, if it is set, once the registrations sent on s are committed.
func (n *simulated) reportReady(s *session) {
	if n.ready != nil && (s.pending == 0 || s.confirm(n.here, n.names[len(n.names)-1])) {
		n.once(&n.ready)
	}
}

// once calls *f, unless it is nil, and sets it to nil.
func (n *simulated) once(f *func()) {
	if call := *f; call != nil {
		*f = nil
		call()
	}
}

const (
	// stormTopics is the number of topics that the nsqds of a storm share.
	stormTopics = 100
	// stormWindow is the maximum number of a storm's nsqds that connect concurrently. More
	// would measure contention in this process.
	stormWindow = 1024
)

// Storm connects n simulated nsqds, each to one member and with the given number of topics, at
// most stormWindow at a time. It returns when all are registered, ctx is done or Run ends. The
// nsqds stay connected until Run ends or leave is called; leave waits for them to disconnect.
// leave is never nil.
func (w *Workload) Storm(ctx context.Context, n, topics int) (leave func(), err error) {
	w.mu.Lock()
	run := w.run
	runs := w.state == running
	w.mu.Unlock()
	if !runs {
		return func() {}, ErrNotRunning
	}

	storm := int(w.storms.Add(1))
	var guests sync.WaitGroup
	var ends []context.CancelFunc
	leave = func() {
		for _, end := range ends {
			end()
			runtime.Gosched() // the Raft proxies must not queue behind thousands of runnable goroutines
		}
		guests.Wait()
	}

	window := make(chan struct{}, stormWindow)
	registered := make(chan struct{}, max(0, n))
	in := 0
	for i := 0; in < n; {
		let := window
		if i == n {
			let = nil // all nsqds have been started
		}
		select {
		case let <- struct{}{}:
			here, end := context.WithCancel(run)
			ends = append(ends, end)
			s := w.stormNSQD(here, storm, i, topics)
			stock := i%2 == 0
			s.tried = func() { <-window }
			s.ready = func() { registered <- struct{}{} }
			guests.Add(1)
			if !w.goRun(func() { defer guests.Done(); s.start(stock) }) {
				guests.Done()
				return leave, ErrNotRunning
			}
			i++
			runtime.Gosched() // as in leave
		case <-registered:
			in++
		case <-ctx.Done():
			return leave, fmt.Errorf("only %d of %d simulated nsqds registered: %w", in, n, ctx.Err())
		case <-run.Done():
			return leave, fmt.Errorf("only %d of %d simulated nsqds registered: %w", in, n, ErrNotRunning)
		}
	}
	return leave, nil
}

// stormNSQD returns nsqd i of a storm, which stays connected until ctx is done.
func (w *Workload) stormNSQD(ctx context.Context, storm, i, topics int) *simulated {
	// Proxying thousands of connections would delay the Raft traffic, which crosses the same process.
	member := *w.nodes[i%len(w.nodes)]
	member.TCP = cmp.Or(member.DirectTCP, member.TCP)
	s := &simulated{
		w: w, here: ctx, host: w.names.producer(fmt.Sprintf("w%d.", storm), i),
		nodes: []*daemon{&member}, rng: w.rng(kindStorm, storm<<20|i),
	}
	for k := range topics {
		topic := fmt.Sprintf("%sw%d.%d", w.names.tag, storm, (i+k)%max(topics, stormTopics))
		s.names = append(s.names, registration{topic: w.names.use(topic)})
	}
	return s
}
