package replication

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/testing/seeded"
)

var (
	simSeeds = flag.Int("seeds", 120, "the number of seeds that TestSimulation runs")
	simSeed  = flag.Int("seed", -1, "run only this seed of TestSimulation, and print its events")
	simHash  = flag.Int("trace-hash", 0, "print one hash over the events of this many seeds in TestSimulationReplaysExactly")
)

// firstSeed returns the start of the range of seeds that the seed of the run selects. A seed of the simulation
// names the same history in every run.
func firstSeed(t *testing.T) uint64 { return seeded.Seed(t) * 100_000 }

// A profile is a family of runs. The milder the faults, the fewer duplicates are allowed.
type profile struct {
	name     string
	faults   []func(*simulation)
	single   bool          // one fault at a time
	takeover time.Duration // --takeover-after
	// window is how long before a fault a message must have been finished to be delivered only once.
	// If it is negative, each fault may cause one more delivery.
	window time.Duration
}

var profiles = []profile{
	{name: "graceful", takeover: time.Minute, faults: []func(*simulation){
		(*simulation).restart, (*simulation).swapAddresses, (*simulation).loseQuorum, (*simulation).restoreRegistry,
		(*simulation).resetConnection,
	}},
	{name: "crashes", takeover: time.Minute, window: 3 * time.Second, faults: []func(*simulation){
		(*simulation).crash, (*simulation).cutPower, (*simulation).cutAllPower, (*simulation).restart, (*simulation).resetConnection,
	}},
	{name: "single failures", single: true, takeover: 2 * time.Second, window: time.Second, faults: []func(*simulation){
		(*simulation).crashForLong, (*simulation).loseHost, (*simulation).damage, (*simulation).handOver,
		(*simulation).freezeHost, (*simulation).unplugHost,
	}},
	everything, everything, everything,
}

var everything = profile{name: "everything", takeover: 3 * time.Second, window: -1, faults: []func(*simulation){
	(*simulation).restart, (*simulation).swapAddresses, (*simulation).loseQuorum, (*simulation).restoreRegistry,
	(*simulation).resetConnection, (*simulation).crash, (*simulation).crashForLong, (*simulation).partition,
	(*simulation).cutPower, (*simulation).cutAllPower, (*simulation).freezeHost, (*simulation).unplugHost,
	(*simulation).loseHost, (*simulation).damage, (*simulation).restoreDisk, (*simulation).handOver,
}}

// TestSimulation runs the state machines, the transitions of package replicaset and the registry's
// compare-and-set under random faults. It checks for loss, duplicates and progress.
func TestSimulation(t *testing.T) {
	if *simSeed >= 0 {
		if _, err := simulate(uint64(*simSeed), true); err != nil {
			t.Fatal(err)
		}
		return
	}
	var total tally
	failed := 0
	first := firstSeed(t)
	for seed := first; seed < first+uint64(*simSeeds) && failed < 10; seed++ {
		s, err := simulate(seed, false)
		if err != nil {
			failed++
			t.Errorf("-seed=%d (%s): %v", seed, s.name, err)
		}
		total = tally{total.faults + s.tally.faults, total.destructive + s.tally.destructive, total.deliveries + s.tally.deliveries, total.duplicates + s.tally.duplicates}
	}
	t.Logf("%+v", total)
	if total.destructive < *simSeeds/2 {
		t.Errorf("only %d faults destroyed data", total.destructive)
	}
}

// With -trace-hash, the test also prints a hash over the events of the first seeds. A refactoring must not change it.
func TestSimulationReplaysExactly(t *testing.T) {
	for i := range uint64(len(profiles)) {
		seed := firstSeed(t) + i
		first, _ := simulate(seed, false)
		second, _ := simulate(seed, false)
		if first.trace.Sum64() != second.trace.Sum64() {
			t.Errorf("two runs of seed %d differ", seed)
		}
	}

	if *simHash > 0 {
		all := fnv.New64a()
		for seed := range uint64(*simHash) {
			s, err := simulate(seed, false)
			if err != nil {
				t.Errorf("-seed=%d (%s): %v", seed, s.name, err)
			}
			fmt.Fprintln(all, s.trace.Sum64())
		}
		fmt.Printf("trace hash of %d seeds: %016x\n", *simHash, all.Sum64())
	}
}

type tally struct{ faults, destructive, deliveries, duplicates int }

// A fate is the clients' record of one message.
type fate struct {
	published time.Time
	moved     time.Time // when it last left a topic
	moves     int       // how often it has left a topic
	receipt   Receipt
	origin    *process
	protected bool // it has had two copies
	excused   bool // it had one copy when data was destroyed
	channels  [2]struct {
		finished   time.Time // when it was last finished or emptied; zero if never
		deliveries int
		attempts   uint16
		requeued   time.Time
	}
}

// A simulation adds clients, faults and an operator to a world.
//
// Faults that destroy data follow the guarantee: there is one at a time, and the next waits until
// the nsqds themselves report that they are in sync. All other faults overlap freely with them.
type simulation struct {
	*world
	profile
	messages   []*fate
	faultTimes []time.Time
	wounded    time.Time // the latest time at which the last destructive fault is noticed; zero once it is repaired
	pending    int       // faults that have yet to end
	backups    map[*host]*host
	records    []replicaset.Config // a backup of the registry
	publishing bool
	undone     map[*host]bool // the host's backup is a state that a restore has replaced
	forked     bool           // such a backup was restored
	tally      tally
	err        error
}

func newSimulation(seed uint64, p profile, hosts int) *simulation {
	s := &simulation{world: newWorld(seed), profile: p, backups: make(map[*host]*host), undone: make(map[*host]bool)}
	s.world.takeover = p.takeover
	for i := range hosts {
		s.addHost(fmt.Sprint("a", i))
	}
	return s
}

func simulate(seed uint64, verbose bool) (*simulation, error) {
	s := newSimulation(seed, profiles[seed%uint64(len(profiles))], 2+int(seed/7%3))
	s.verbose = verbose
	s.required = s.rng.IntN(3) == 0
	s.lossy = s.window < 0 && s.rng.IntN(2) == 0
	s.publishing = true
	s.syncWrites = seed%5 < 2
	s.sparseIDs = seed%13 < 6
	s.slowProbes = true
	for i, h := range s.hosts {
		if seed%11 < 5 { // the replicas then move during the faults
			h.zone = fmt.Sprint("zone", i/2)
		}
		s.boot(h)
	}
	s.every(60*time.Millisecond, s.act)
	s.every(time.Second, s.operate)
	for range 12 {
		s.advance(s.upTo(2*time.Second) << s.rng.IntN(3))
		if s.single && !s.await(s.settled) {
			return s, errors.New("the nsqds did not get in sync after a single fault")
		}
		s.faultTimes = append(s.faultTimes, s.now)
		s.tally.faults++
		s.faults[s.rng.IntN(len(s.faults))](s)
	}
	s.publishing, s.lossy = false, false
	if !s.await(s.settled) {
		return s, fmt.Errorf("the nsqds did not get in sync: %s", s.describe())
	}
	s.await(func() bool { return s.missing() == nil })
	if s.disputes > 0 && !s.forked { // a new holder takes an undone restore for a copy; see "Copied data paths" in nsqd/DESIGN.md
		s.fail("a holder took its primary for a copy, although no two processes have run on one data directory at once")
	}
	return s, errors.Join(s.err, s.missing(), s.leftovers())
}

func (s *simulation) every(d time.Duration, f func()) {
	s.after(s.upTo(2*d), func() {
		s.every(d, f)
		f()
	})
}

func (s *simulation) await(done func() bool) bool {
	for range 400 {
		if done() {
			return true
		}
		s.advance(300 * time.Millisecond)
	}
	return false
}

// running returns the processes that serve clients.
func (s *simulation) running() (all []*process) {
	for _, h := range s.hosts {
		if p := h.process; p != nil && !p.stopping && !p.leaving && !h.deserted {
			all = append(all, p)
		}
	}
	return all
}

// pick returns one of them, or nil.
func (s *simulation) pick() *process {
	if all := s.running(); len(all) > 0 {
		return all[s.rng.IntN(len(all))]
	}
	return nil
}

// act performs one operation of a client.
func (s *simulation) act() {
	p := s.pick()
	if p == nil {
		return
	}
	q := p.queues
	q.ensureAll()
	q.pump(s.moved)
	switch n := s.rng.IntN(100); {
	case !s.publishing:
		s.setPaused(p, false)
		for range 4 {
			q.pump(s.moved)
			s.consume(p, s.rng.IntN(2), true)
		}
	case n < 40:
		s.publish(p)
	case n < 95:
		s.consume(p, n%2, n < 85)
	case n < 99:
		s.setPaused(p, n == 95)
	case s.rng.IntN(4) == 0 && q.resumed && s.wounded.IsZero(): // emptying also drops the messages that damage has hidden
		s.empty(p, s.rng.IntN(2))
	}
}

func (s *simulation) moved(m simMessage) {
	s.logf("message %d moves from the topic to its channels", m.body)
	f := s.messages[m.body]
	f.moves++
	if !s.faultWithin(3*s.window, f.moved) { // a crash may repeat the move
		f.moved = s.now
	}
}

func (s *simulation) publish(p *process) {
	if p.primary.Admit(simTopic) != nil {
		return
	}
	m := simMessage{id: p.queues.newID(), body: uint32(len(s.messages))}
	s.logf("%s gets message %d for %v", p.host.id, m.body, p.queues.destinations())
	s.messages = append(s.messages, &fate{published: s.now, origin: p, receipt: p.queues.add(m, p.queues.destinations()...)})
}

func (s *simulation) setPaused(p *process, paused bool) {
	p.host.storage[simTopic].paused = paused
	p.primary.Open(Queue{Name: simTopic, Paused: paused})
}

func (s *simulation) consume(p *process, channel int, finish bool) {
	name := simChannels[channel]
	q := p.host.storage[name]
	if !p.queues.delivers() || len(q.current) == 0 {
		return
	}
	i := s.rng.IntN(min(len(q.current), 5))
	m := q.current[i]
	c := &s.messages[m.body].channels[channel]
	s.logf("%s delivers message %d from %s; finished: %v", p.host.id, m.body, name, finish)
	failedOver := p != s.messages[m.body].origin
	hasTwin := s.messages[m.body].moves > 1 // a repeated move queues a second message, which counts its own attempts
	if s.single && m.attempts < c.attempts && failedOver && !hasTwin && !s.faultWithin(3*time.Second, c.requeued) {
		s.fail("message %d has lost its attempts in %s", m.body, name)
	}
	q.current = slices.Delete(slices.Clone(q.current), i, i+1)
	if !finish {
		m.attempts++
		c.attempts, c.requeued = m.attempts, s.now
		if failedOver {
			c.attempts = 0 // a crash of the new primary resets the attempts, as it does without replication
		}
		q.current = append(q.current, m)
		p.primary.Requeue(name, m.key(), m.attempts, 0)
		return
	}
	p.primary.Finish(name, m.keys())
	s.tally.deliveries++
	c.deliveries++
	if !c.finished.IsZero() {
		s.tally.duplicates++
		faults := len(s.faultTimes) - slices.IndexFunc(append(s.faultTimes, s.now), func(t time.Time) bool { return !t.Before(s.messages[m.body].published) })
		if (s.window >= 0 && !s.faultSoonAfter(c.finished) && !s.faultWithin(3*s.window, s.messages[m.body].moved)) || c.deliveries > 3+faults {
			s.fail("message %d was delivered %d times from %s; it was finished at %v", m.body, c.deliveries, name, c.finished.Sub(simStart))
		}
	}
	if c.finished.IsZero() {
		c.finished = s.now
	}
}

// faultSoonAfter reports whether a fault began within the profile's window around t.
func (s *simulation) faultSoonAfter(t time.Time) bool { return s.faultWithin(s.window, t) }

func (s *simulation) faultWithin(d time.Duration, t time.Time) bool {
	return slices.ContainsFunc(s.faultTimes, func(fault time.Time) bool { return fault.Sub(t).Abs() < d })
}

func (s *simulation) fail(format string, args ...any) {
	s.logf("FAILURE: "+format, args...)
	if s.err == nil {
		s.err = fmt.Errorf(format, args...)
	}
}

func (s *simulation) empty(p *process, channel int) {
	q := p.host.storage[simChannels[channel]]
	s.logf("%s empties %s", p.host.id, simChannels[channel])
	for _, m := range q.current {
		if c := &s.messages[m.body].channels[channel]; c.finished.IsZero() {
			c.finished = s.now
		}
	}
	p.primary.Empty(simChannels[channel])
	q.current = nil
	q.sync()
	p.primary.Save()
}

// operate follows the manual's instructions for operators: it fails over a permanently lost nsqd if that is
// reported as not automatic. It also notices when a destructive fault is repaired.
func (s *simulation) operate() {
	for _, p := range s.running() {
		for _, k := range p.replica.List() {
			manual := k.Problem == errNoRecord.Error() || k.Left || s.record(k.ID).Stopped
			if s.host(k.ID).gone && manual && s.now.Sub(k.Heard) > 10*time.Second && !p.dead {
				s.logf("the operator has %s take over %s", p.host.id, k.ID)
				p.replica.Takeover(context.Background(), k.ID)
			}
		}
	}
	if s.settled() {
		s.wounded = time.Time{}
	}
}

// settled reports whether no fault is under way, and all nsqds report that they are in sync.
func (s *simulation) settled() bool {
	if s.pending > 0 || s.now.Before(s.wounded) {
		return false
	}
	for _, h := range s.hosts {
		if h.gone {
			continue
		}
		p := h.process
		if p == nil || p.stopping || p.leaving {
			return false
		}
		status := p.primary.Status()
		recoverable := status.Missing > 0 && slices.ContainsFunc(p.primary.unmerged(), func(m replicaset.Member) bool { return !s.host(m.ID).gone })
		if !status.Complete || recoverable || !p.queues.resumed || s.record(h.id).State != replicaset.InSync || p.primary.main.heard.Before(s.wounded) {
			return false
		}
		for _, c := range p.replica.sorted() {
			if (!c.hidden && (!c.status.Connected || s.host(c.primary).gone || c.facts.Instance != s.record(c.primary).Instance)) || c.facts.Provisional {
				return false
			}
		}
	}
	return true
}

func (s *simulation) describe() (text string) {
	for _, h := range s.hosts {
		if p := h.process; p != nil {
			text += fmt.Sprintf("\n%s leaving=%v: %+v\n  %+v\n  %+v", h.id, p.leaving, *p.primary.Status(), p.replica.List(), s.record(h.id))
		}
	}
	return text
}

func (s *simulation) missing() error {
	for i, m := range s.messages {
		for channel, c := range m.channels {
			if c.finished.IsZero() && !m.excused {
				return fmt.Errorf("message %d is lost in %s", i, simChannels[channel])
			}
		}
	}
	return nil
}

// leftovers checks that the copies shrink once all messages are finished.
func (s *simulation) leftovers() error {
	stale := func() error {
		for _, p := range s.running() {
			for _, c := range p.replica.sorted() {
				if c.store != nil && (c.status.Messages > 0 || len(c.store.segments) > 6) {
					return fmt.Errorf("%s keeps %d messages of %s in %d segments", p.host.id, c.status.Messages, c.primary, len(c.store.segments))
				}
			}
		}
		return nil
	}
	s.await(func() bool { return stale() == nil })
	return stale()
}
