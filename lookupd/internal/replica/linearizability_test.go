package replica

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// This file runs a cluster with clients under testing/synctest. It injects crashes of one or all members,
// partitions, leadership transfers and disk loss, also while a member lags. The test checks these invariants:
//
//   - Each topic and each registration is linearizable (Porcupine). An unfinished search is a failure.
//   - Consistent reads never lose, invent or delay an nsqd.
//   - Committed reads are monotonic across restarts, and X-Nsq-Stale-Ms never understates staleness.
//   - Members at the same index have the same hash.
//   - A command with an unknown outcome may apply at any later time. A rejected command never applies.
//
// lookupd/internal/overlay/linearizability_test.go adds sessions and the overlay: registrations that receive
// PENDING, disconnects and deletions. Its model also forbids a pending command to take effect after a later
// deletion.
//
// These commands run more histories, more overlay scenarios, and every pattern of broken links among three members
// together with random ones among five:
//
//	go test -run Histories -drill.seeds=100 ./lookupd/internal/replica
//	go test -tags system -run CatchUpBySnapshot -snapshot.seeds=100 ./lookupd/internal/replica
//	go test ./lookupd/internal/overlay -run NamesAreLinearizable -name-seeds=100
//	go test ./lookupd/internal/overlay -run OverlayInvariants -overlay-seeds=200
//	go test -tags system ./lookupd/internal/replica -run ConnectedMajority -links.all -links.seeds=100

// A drill runs a cluster under load and faults, and records its history.
type drill struct {
	*testCluster
	record
	seed   uint64
	length time.Duration
	faults []fault
	// defect, if set, returns a faulty Registry that the clients use in place of the member.
	defect func(*process) Registry
	// slowStepDown gives n1 long timeouts, so that it steps down long after it was deposed.
	slowStepDown bool
	// reuseInstance makes a wiped member return with its previous instance ID.
	reuseInstance bool
	// fsync is the approximate maximum duration of a log append.
	fsync time.Duration
	// members is the size of the cluster; 0 means three.
	members int
	// files, if set, stores the state in real files and prepares the cluster for snapshotFault.
	files storage.LogStore
	// think is added to the maximum pause between a client's operations.
	think time.Duration
	// oneRound ends the drill when each fault has occurred once.
	oneRound bool

	tap         *snapshotTap
	processesMu sync.Mutex
	processes   map[string]*process // the running processes, by node ID
	started     time.Time
	serial      atomic.Int64 // the last session number
	over        context.Context
	counts      struct{ writes, unknown, refused, consistent, local, unread, faults atomic.Int64 }
}

// A process is one incarnation of a member, as its clients see it.
type process struct {
	id    string
	node  *Member
	held  *heldSessions
	reg   Registry
	drill *drill
}

const (
	// generation is how long the clients use one set of topics. Porcupine's run time grows much
	// faster than the length of a topic's history.
	generation = 4 * time.Second
	// settle is the time without faults before the final reads.
	settle = 5 * time.Second
)

// slowStore delays each append as a disk does. Otherwise an entry would be replicated at the
// instant at which it is proposed.
type slowStore struct {
	*raft.InmemStore
	most time.Duration
	rng  *rand.Rand // used only by Raft's main goroutine
}

func (s slowStore) StoreLogs(logs []*raft.Log) error {
	time.Sleep(s.most/10 + time.Duration(s.rng.Int64N(int64(s.most))))
	return s.InmemStore.StoreLogs(logs)
}

// newDisk returns an empty disk for the member id.
func (d *drill) newDisk(id string) *storage.Store {
	s := storage.Memory(id)
	rng := seeded.Rand(d.t, d.seed, uint64(400+slices.Index(d.ids, id)))
	s.Log = raftguard.NewStore(slowStore{raft.NewInmemStore(), d.fsync, rng}, "memory of "+id, func(error) {})
	return s
}

// run runs the drill and returns the violations in its history.
func (d *drill) run(t *testing.T) []string {
	t.Helper()
	c := newTestCluster(t, cmp.Or(d.members, 3))
	if d.fsync == 0 {
		d.fsync = 2 * time.Millisecond
	}
	c.disk = d.newDisk
	if d.files != "" {
		c.useFiles(d.files)
		d.tap = c.tapSnapshots()
	}
	c.tweak = func(o *Options) {
		o.SessionGrace = time.Hour // no session expires
		if d.slowStepDown && o.NodeID == "n1" {
			o.HeartbeatTimeout, o.ElectionTimeout, o.LeaderLeaseTimeout = 3*time.Second, 3*time.Second, 3*time.Second
		}
	}
	if d.reuseInstance {
		c.allowedFatal = oldCopyCause
	}
	d.testCluster, d.processes = c, make(map[string]*process)
	c.inBubble(func() {
		for _, id := range c.ids {
			d.start(id)
		}
		c.leader()
		if d.files != "" {
			c.net.Slow(time.Millisecond, 0) // a loop of requests must not stop the simulated clock
			c.addBallast(ballastBytes)
		}
		d.started = time.Now()
		over, end := context.WithTimeout(c.t.Context(), d.length)
		var clients sync.WaitGroup
		defer clients.Wait()
		defer end()
		d.over = over
		for i := range 6 {
			clients.Go(func() { d.toggle(seeded.Rand(c.t, d.seed, uint64(i)), i) })
		}
		for i := range 3 {
			clients.Go(func() { d.addElements(seeded.Rand(c.t, d.seed, uint64(100+i)), c.ids[i]) })
			clients.Go(func() { d.readElements(seeded.Rand(c.t, d.seed, uint64(200+i))) })
		}
		d.injectFaults(seeded.Rand(c.t, d.seed, 300))
		end()
		clients.Wait()
		d.finalReads()
	})
	n := &d.counts
	t.Logf("seed %d: %d faults, %d writes (%d unknown, %d rejected), %d consistent reads, %d local reads, %d failed reads, %d sessions", d.seed,
		n.faults.Load(), n.writes.Load(), n.unknown.Load(), n.refused.Load(), n.consistent.Load(), n.local.Load(), n.unread.Load(), d.serial.Load())
	problems := d.check(c.ids)
	d.past.Ops, d.past.Samples = nil, nil // frees the memory for later drills
	return problems
}

// start starts a member and makes it available to the clients.
func (d *drill) start(id string) {
	d.t.Helper()
	n := d.testCluster.start(id)
	p := &process{id: id, node: n.Member, held: n.sessions, drill: d}
	p.reg = p.node
	if d.defect != nil {
		p.reg = d.defect(p)
	}
	d.processesMu.Lock()
	defer d.processesMu.Unlock()
	d.processes[id] = p
}

func (d *drill) kill(id string) {
	d.t.Helper()
	d.processesMu.Lock()
	delete(d.processes, id)
	d.processesMu.Unlock()
	d.testCluster.kill(id)
}

// at returns the running process of the member id, or nil.
func (d *drill) at(id string) *process {
	d.processesMu.Lock()
	defer d.processesMu.Unlock()
	return d.processes[id]
}

func (p *process) alive() bool { return p.drill.at(p.id) == p }

// write submits m, and returns the result and the outcome that a client would observe.
func (p *process) write(m *fsmpb.Mutation) (fsm.Result, history.Outcome) {
	ctx, cancel := context.WithTimeout(p.drill.t.Context(), RegisterTimeout)
	defer cancel()
	result, err := p.reg.Submit(ctx, m).Wait()
	d := p.drill
	d.counts.writes.Add(1)
	switch {
	case err == nil:
		return result, history.Done
	case errors.Is(err, ErrUnavailable) && p.alive():
		d.counts.refused.Add(1)
		return 0, history.Refused
	default: // includes a killed process, whose clients would see a reset connection
		d.counts.unknown.Add(1)
		return 0, history.Unknown
	}
}

// lookup reads a topic as GET /lookup does, and records the response. It returns false if the read
// fails or the process was killed meanwhile.
func (p *process) lookup(topic string, consistent bool) (ok bool) {
	d := p.drill
	o := history.Op{Kind: history.Lookup, Node: p.id, Topic: topic, Consistent: consistent, Outcome: history.Done, Call: d.now()}
	v, fresh, err := p.read(consistent)
	o.Return = d.now()
	if err != nil || !p.alive() {
		d.counts.unread.Add(1)
		return false
	}
	if consistent {
		d.counts.consistent.Add(1)
	} else {
		d.counts.local.Add(1)
	}
	o.Answer = &history.Answer{Index: v.Index(), StaleMS: int64((fresh.Stale + time.Millisecond - 1) / time.Millisecond), ContactMS: -1}
	if fresh.Stale < 0 {
		o.Answer.StaleMS = -1
	}
	if t := v.Topic(topic); t != nil {
		o.Answer.Known = true
		o.Answer.Channels = slices.Sorted(slices.Values(t.Channels()))
		for _, producer := range t.Producers() {
			o.Answer.Producers = append(o.Answer.Producers, producer.Info.BroadcastAddress)
		}
		slices.Sort(o.Answer.Producers)
	}
	d.op(o)
	d.sample(history.Sample{At: o.Return, Node: p.id, Answered: true, Ready: true, Applied: v.Index(), Committed: v.Index(), Hash: hashText(v.Hash())})
	return true
}

// read performs the steps of the HTTP handler for a lookup.
func (p *process) read(consistent bool) (*fsm.View, Freshness, error) {
	ctx, cancel := context.WithTimeout(p.drill.t.Context(), time.Second)
	defer cancel()
	start := time.Now()
	ask := p.reg.Readable
	if consistent {
		ask = p.reg.Consistent
	}
	if _, err := ask(ctx); err != nil {
		return nil, Freshness{}, err
	}
	fresh := p.reg.Freshness()
	view := p.reg.View()
	if since := time.Since(start); consistent && (fresh.Stale < 0 || since < fresh.Stale) {
		fresh.Stale = since
	}
	return view, fresh, nil
}

// toggle runs a client that registers, unregisters, creates, deletes and looks up a few names,
// which it shares with five other clients. Each of its sessions has a new producer.
func (d *drill) toggle(rng *rand.Rand, i int) {
	var s *toggler
	for d.over.Err() == nil {
		sleep(d.over, time.Duration(rng.Int64N(int64(20*time.Millisecond+d.think))))
		now := int(time.Since(d.started) / generation)
		if s != nil && (s.generation != now || !s.p.alive() || rng.IntN(100) == 0) {
			s.leave()
			s = nil
		}
		if s == nil {
			s = d.newToggler(now, d.ids[(i+rng.IntN(2))%len(d.ids)])
			if s == nil {
				continue
			}
		}
		s.act(rng)
	}
	if s != nil {
		s.leave()
	}
}

// A toggler is a session of a client that toggle runs.
type toggler struct {
	d          *drill
	p          *process
	generation int
	serial     int64
	session    fsm.SessionID
	topics     []string
}

// topicChannels are the channels that the clients use.
var topicChannels = [...]string{"c0", "c1", "c2#ephemeral"}

// newToggler opens a session with the member id. It returns nil if that fails.
func (d *drill) newToggler(now int, id string) *toggler {
	p := d.at(id)
	if p == nil {
		return nil
	}
	s := &toggler{d: d, p: p, generation: now, serial: d.serial.Add(1), session: p.reg.NewSession()}
	for _, name := range []string{"a", "b", "c#ephemeral"} {
		s.topics = append(s.topics, fmt.Sprintf("g%d%s", now, name))
	}
	p.held.hold(s.session, true)
	if _, out := p.write(fsm.OpenSession(s.session.Serial, nsqdNamed(producerName(s.serial)))); out != history.Done {
		p.held.hold(s.session, false)
		return nil
	}
	return s
}

// producerName returns the name of a session's producer. Each session has its own.
func producerName(serial int64) string { return fmt.Sprintf("p%d", serial) }

// leave ends the session if its member still runs. The sessions of a killed member outlast the
// drill.
func (s *toggler) leave() {
	if s.p.alive() {
		s.p.held.hold(s.session, false)
		s.d.disconnect(s.p, s.session, s.serial)
	}
}

// disconnect ends a session and records the operation.
func (d *drill) disconnect(p *process, session fsm.SessionID, serial int64) {
	o := history.Op{Kind: history.Disconnect, Node: p.id, Session: serial, Producer: producerName(serial), Call: d.now()}
	_, o.Outcome = p.write(fsm.EndSession(session.Serial))
	if o.Outcome != history.Done {
		o.Kind, o.Outcome = history.Vanish, history.Unknown // a running member ends the session later
	}
	o.Return = d.now()
	d.op(o)
}

func (s *toggler) act(rng *rand.Rand) {
	topic := s.topics[rng.IntN(len(s.topics))]
	name := topicChannels[rng.IntN(len(topicChannels))]
	switch dice := rng.IntN(100); {
	case dice < 45:
		if p := s.d.at(s.d.ids[rng.IntN(len(s.d.ids))]); p != nil {
			p.lookup(topic, true)
		}
	case dice < 60:
		s.change(history.Register, topic, "", fsm.Register(s.session.Serial, topic, ""))
	case dice < 70:
		s.change(history.Register, topic, name, fsm.Register(s.session.Serial, topic, name))
	case dice < 80:
		s.change(history.Unregister, topic, "", fsm.Unregister(s.session.Serial, topic, ""))
	case dice < 85:
		s.change(history.Unregister, topic, name, fsm.Unregister(s.session.Serial, topic, name))
	case dice < 88:
		s.change(history.CreateTopic, topic, "", fsm.CreateTopic(topic))
	case dice < 92:
		s.change(history.CreateChannel, topic, name, fsm.CreateChannel(topic, name))
	case dice < 97:
		s.change(history.DeleteChannel, topic, name, fsm.DeleteChannel(topic, name))
	default:
		s.change(history.DeleteTopic, topic, "", fsm.DeleteTopic(topic))
	}
}

func (s *toggler) change(kind history.Kind, topic, channel string, m *fsmpb.Mutation) {
	s.d.change(s.p, s.serial, kind, topic, channel, m)
}

// change submits a mutation of a session and records the operation.
func (d *drill) change(p *process, serial int64, kind history.Kind, topic, channel string, m *fsmpb.Mutation) history.Outcome {
	o := history.Op{Kind: kind, Node: p.id, Topic: topic, Channel: channel, Session: serial, Producer: producerName(serial), Call: d.now()}
	result, out := p.write(m)
	o.Return, o.Outcome = d.now(), out
	if out == history.Done {
		o.Status = httpStatus(result)
		if result == fsm.ResultNoSession {
			d.problem("%s responded no-session for its open session %d", p.id, serial)
		}
	}
	d.op(o)
	return out
}

// An element is a producer that registers one topic once, and leaves it at most once. Both its
// presence and its absence in a lookup can therefore be checked.
type element struct {
	serial  int64
	topic   string
	session fsm.SessionID
	added   history.Outcome
}

// addElements runs a client that repeatedly connects as a new nsqd and registers. Each nsqd then
// stays, unregisters or disconnects.
func (d *drill) addElements(rng *rand.Rand, id string) {
	var leaving sync.WaitGroup
	defer leaving.Wait()
	for d.over.Err() == nil {
		sleep(d.over, time.Duration(rng.Int64N(int64(100*time.Millisecond+d.think))))
		p := d.at(id)
		if p == nil {
			continue
		}
		e := d.register(p)
		if e == nil {
			continue
		}
		after := time.Duration(rng.Int64N(int64(3 * time.Second)))
		switch rng.IntN(4) {
		case 0:
			leaving.Go(func() { sleep(d.over, after); d.leave(e, p, false) })
		case 1:
			leaving.Go(func() { sleep(d.over, after); d.leave(e, p, true) })
		}
	}
}

// register connects a new element to p and registers it. It returns nil if the session cannot be
// opened.
func (d *drill) register(p *process) *element {
	e := &element{serial: d.serial.Add(1), topic: d.elementTopic(time.Now()), session: p.reg.NewSession()}
	p.held.hold(e.session, true)
	if _, out := p.write(fsm.OpenSession(e.session.Serial, nsqdNamed(producerName(e.serial)))); out != history.Done {
		p.held.hold(e.session, false)
		return nil
	}
	e.added = d.change(p, e.serial, history.Register, e.topic, "", fsm.Register(e.session.Serial, e.topic, ""))
	return e
}

// elementTopic returns the topic that elements register at the given time. It changes every 3 s,
// because Porcupine's run time grows much faster than a topic's history.
func (d *drill) elementTopic(at time.Time) string {
	return fmt.Sprintf("elements%d", at.Sub(d.started)/(3*time.Second))
}

func (d *drill) leave(e *element, p *process, closes bool) {
	switch {
	case !p.alive():
	case closes:
		p.held.hold(e.session, false)
		d.disconnect(p, e.session, e.serial)
	default:
		d.change(p, e.serial, history.Unregister, e.topic, "", fsm.Unregister(e.session.Serial, e.topic, ""))
	}
}

// readElements runs a client that looks up the elements on random members, with default and
// consistent reads.
func (d *drill) readElements(rng *rand.Rand) {
	for d.over.Err() == nil {
		sleep(d.over, time.Duration(rng.Int64N(int64(25*time.Millisecond+d.think))))
		if p := d.at(d.ids[rng.IntN(len(d.ids))]); p != nil {
			// Also read the previous topic, whose elements are still leaving.
			at := time.Now().Add(-time.Duration(rng.IntN(2)) * 3 * time.Second)
			if at.Before(d.started) {
				at = d.started
			}
			p.lookup(d.elementTopic(at), rng.IntN(3) == 0)
		}
	}
}

// finalReads reads all topics on every member after the cluster has recovered.
func (d *drill) finalReads() {
	time.Sleep(settle)
	d.leader()
	topics := make(map[string]bool)
	for _, o := range d.past.Ops {
		topics[o.Topic] = true
	}
	d.past.Header.Quiet = d.now()
	delete(topics, "")
	for topic := range topics {
		for _, id := range d.ids {
			if p := d.at(id); p == nil || !p.lookup(topic, true) {
				d.problem("inconclusive: a final read on %s failed", id)
			}
		}
	}
}

// A fault disrupts the cluster. do returns after it has repaired the fault.
type fault struct {
	name string
	do   func(d *drill, rng *rand.Rand)
}

var (
	leaderKilled = fault{"leader killed", func(d *drill, rng *rand.Rand) { d.restart(rng, d.leader().id) }}
	// At that moment, only the leader knows that the entry is committed.
	leaderKilledAtOK = fault{"leader killed after an acknowledgement", func(d *drill, rng *rand.Rand) {
		leader := d.leader().id
		p := d.at(d.other(rng, leader))
		if e := d.register(p); e != nil && e.added == history.Done {
			d.kill(leader)
			p.lookup(e.topic, true)
			d.pause(rng, time.Second)
			d.start(leader)
		}
	}}
	anyKilled = fault{"a member killed", func(d *drill, rng *rand.Rand) { d.restart(rng, d.any(rng)) }}
	twoKilled = fault{"two killed, one after the other", func(d *drill, rng *rand.Rand) {
		first := d.leader().id
		d.kill(first)
		d.pause(rng, 500*time.Millisecond)
		d.restart(rng, d.other(rng, first))
		d.start(first)
	}}
	allKilled = fault{"all killed", func(d *drill, rng *rand.Rand) {
		for _, id := range d.ids {
			d.kill(id)
		}
		d.pause(rng, time.Second)
		for _, id := range d.ids {
			d.start(id)
			d.pause(rng, 100*time.Millisecond)
		}
	}}
	leaderIsolated = fault{"leader isolated", func(d *drill, rng *rand.Rand) { d.isolate(rng, d.leader().id) }}
	anyIsolated    = fault{"a member isolated", func(d *drill, rng *rand.Rand) { d.isolate(rng, d.any(rng)) }}
	linkCut        = fault{"one link cut", func(d *drill, rng *rand.Rand) {
		id := d.any(rng)
		d.net.Cut(id, d.other(rng, id))
		d.pause(rng, 3*time.Second)
		d.net.Heal()
	}}
	allIsolated = fault{"all isolated", func(d *drill, rng *rand.Rand) {
		for _, id := range d.ids {
			d.net.Isolate(id)
		}
		d.pause(rng, 2*time.Second)
		d.net.Heal()
	}}
	leadershipTransferred = fault{"leadership transferred", func(d *drill, rng *rand.Rand) {
		l := d.leader()
		l.Transfer(d.t.Context(), d.other(rng, l.id)) // a failed transfer is also a disruption
	}}
	slowLeaderIsolated = fault{"a leader with long timeouts isolated", func(d *drill, rng *rand.Rand) {
		if l := d.leader(); l.id != "n1" {
			l.Transfer(d.t.Context(), "n1")
			d.eventually(5*time.Second, "n1 leads", func() bool { return d.leader().id == "n1" })
		}
		d.isolate(rng, "n1")
	}}
	nodeWiped = fault{"a member's disk lost", func(d *drill, rng *rand.Rand) {
		// The other members must have every entry before this disk is lost.
		d.leader()
		d.eventually(20*time.Second, "all members have the leader's log", d.upToDate)
		id := d.any(rng)
		d.kill(id)
		d.wipe(id)
		d.pause(rng, 500*time.Millisecond)
		d.start(id)
		d.votesAgain(id)
	}}
	wipedBesideLaggard = fault{"a member's disk lost while another is behind", func(d *drill, rng *rand.Rand) {
		leader := d.leader().id
		lost := d.other(rng, leader)
		for _, behind := range d.ids {
			if behind != leader && behind != lost {
				d.net.Isolate(behind)
			}
		}
		time.Sleep(time.Second) // two members acknowledge entries that the third lacks
		d.kill(leader)
		d.kill(lost)
		d.wipe(lost)
		d.net.Heal()
		d.start(lost)
		time.Sleep(3 * time.Second)
		d.start(leader)
		d.votesAgain(lost)
	}}
)

// allFaults are the faults that a cluster must survive without lost or phantom writes.
var allFaults = []fault{leaderKilled, leaderKilledAtOK, anyKilled, twoKilled, allKilled, leaderIsolated, anyIsolated, linkCut, allIsolated, leadershipTransferred, nodeWiped, wipedBesideLaggard}

// injectFaults injects one fault after another until the drill ends. Each round has every fault
// once, in random order.
func (d *drill) injectFaults(rng *rand.Rand) {
	d.faults = slices.Clone(d.faults) // it is shuffled
	for i := 0; d.over.Err() == nil && !(d.oneRound && i == len(d.faults)); i++ {
		sleep(d.over, 200*time.Millisecond+time.Duration(rng.Int64N(int64(time.Second))))
		if len(d.faults) == 0 || d.over.Err() != nil {
			continue
		}
		if i%len(d.faults) == 0 {
			rng.Shuffle(len(d.faults), func(a, b int) { d.faults[a], d.faults[b] = d.faults[b], d.faults[a] })
		}
		f := d.faults[i%len(d.faults)]
		begun := time.Now()
		f.do(d, rng)
		d.counts.faults.Add(1)
		if testing.Verbose() {
			d.t.Logf("%8v %v: %s", begun.Sub(d.started).Round(time.Millisecond), time.Since(begun).Round(time.Millisecond), f.name)
		}
	}
}

// pause lets a fault last for a random time. With files, a member that lags afterwards needs a snapshot.
func (d *drill) pause(rng *rand.Rand, most time.Duration) {
	time.Sleep(time.Duration(rng.Int64N(int64(most))))
	if d.files != "" {
		d.compactLogs(rng.IntN(4))
	}
}

func (d *drill) any(rng *rand.Rand) string { return d.ids[rng.IntN(len(d.ids))] }

func (d *drill) other(rng *rand.Rand, not string) string {
	for {
		if id := d.any(rng); id != not {
			return id
		}
	}
}

func (d *drill) restart(rng *rand.Rand, id string) {
	d.kill(id)
	d.pause(rng, 2*time.Second)
	d.start(id)
}

func (d *drill) isolate(rng *rand.Rand, id string) {
	d.net.Isolate(id)
	d.pause(rng, 5*time.Second) // shorter and longer than a lease
	d.net.Heal()
}

// wipe discards the disk of a stopped member.
func (d *drill) wipe(id string) {
	was := d.nodes[id].store.Identity()
	d.testCluster.wipe(id)
	if d.reuseInstance {
		s := d.newDisk(id)
		setIdentity(s, func(id *storage.Identity) { *id = was })
		d.nodes[id].store = s
	}
}

func (d *drill) votesAgain(id string) {
	d.pollMembers(30*time.Second, "%s is a voter again", func() bool {
		_, ok := d.leader().quorum.voter(id)
		return ok && d.nodes[id].reads.ready.Load()
	}, id)
}

// upToDate reports whether every member's log is as long as the leader's.
func (d *drill) upToDate() bool {
	last := d.leader().raft.LastIndex()
	for _, id := range d.ids {
		if d.nodes[id].raft.LastIndex() < last {
			return false
		}
	}
	return true
}

// drillSeeds extends the test for long runs. Each seed simulates 40 s of faults in about 3 s.
var drillSeeds = flag.Uint64("drill.seeds", 1, "number of drills with all faults in TestHistoriesAreLinearizable")

func TestHistoriesAreLinearizable(t *testing.T) {
	t.Parallel()
	tests := []namedDrill{
		{"slow disks", drill{seed: 4, length: 20 * time.Second, faults: []fault{leaderKilled, leaderIsolated, twoKilled}, fsync: 20 * time.Millisecond}},
		{"a leader that steps down late", drill{seed: 5, length: 20 * time.Second, faults: []fault{slowLeaderIsolated}, slowStepDown: true}},
	}
	for seed := range *drillSeeds {
		tests = append(tests, drillWithAllFaults(seed))
	}
	testHistories(t, tests)
}

type namedDrill struct {
	name  string
	drill drill
}

func drillWithAllFaults(seed uint64) namedDrill {
	return namedDrill{fmt.Sprint("seed ", seed), drill{seed: seed, length: 40 * time.Second, faults: allFaults}}
}

func testHistories(t *testing.T, tests []namedDrill) {
	for i := range tests {
		tt := &tests[i]
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			d := &tt.drill
			if raceDetector {
				d.length /= 4
			}
			reportProblems(t, d.run(t))
			// A history with few faults or operations proves nothing.
			n, seconds := &d.counts, int64(d.length/time.Second)
			if n.faults.Load() < seconds/8 || n.writes.Load() < 25*seconds || n.consistent.Load() < 10*seconds || n.local.Load() < 10*seconds {
				t.Errorf("inconclusive: %d faults, %d writes, %d consistent reads and %d local reads; want at least %d, %d, %d and %d", n.faults.Load(), n.writes.Load(), n.consistent.Load(), n.local.Load(), seconds/8, 25*seconds, 10*seconds, 10*seconds)
			}
		})
	}
}

// A faultyRegistry is a Member in which the non-nil functions replace the methods.
type faultyRegistry struct {
	*Member
	consistent func(ctx context.Context) (*fsm.View, error)
	submit     func(ctx context.Context, m *fsmpb.Mutation) *Proposal
	freshness  func() Freshness
	view       func() *fsm.View
}

func (w *faultyRegistry) Consistent(ctx context.Context) (*fsm.View, error) {
	if w.consistent != nil {
		return w.consistent(ctx)
	}
	return w.Member.Consistent(ctx)
}

func (w *faultyRegistry) Submit(ctx context.Context, m *fsmpb.Mutation) *Proposal {
	if w.submit != nil {
		return w.submit(ctx, m)
	}
	return w.Member.Submit(ctx, m)
}

func (w *faultyRegistry) Freshness() Freshness {
	if w.freshness != nil {
		return w.freshness()
	}
	return w.Member.Freshness()
}

func (w *faultyRegistry) View() *fsm.View {
	if w.view != nil {
		return w.view()
	}
	return w.Member.View()
}

// resolved returns a proposal that reports success although it was not committed.
func resolved(ctx context.Context, m *fsmpb.Mutation) *Proposal {
	p := NewProposal(ctx, m)
	p.Resolve(fsm.ResultOK, nil)
	return p
}

// every returns a function that returns true on every nth call.
func every(n int64) func() bool {
	var calls atomic.Int64
	return func() bool { return calls.Add(1)%n == 0 }
}

// Each case seeds one defect, to prove that the checks can detect it.
func TestChecksFindDefects(t *testing.T) { testChecksFindDefects(t, sampleCases) }

func testChecksFindDefects(t *testing.T, set caseSet) {
	t.Parallel()
	if raceDetector {
		t.Skip("the race detector adds nothing to this test")
	}
	tests := []struct {
		name   string
		drill  drill // the settings other than the defect
		defect func(*process) Registry
		want   []string // prefixes of the problems that must be reported
	}{
		{"a consistent read from the local registry", drill{}, func(p *process) Registry {
			return &faultyRegistry{Member: p.node, consistent: func(context.Context) (*fsm.View, error) { return p.node.View(), nil }}
		}, []string{"not linearizable: topic", "not linearizable: producer", "stale:"}},

		{"a consistent read from a deposed leader", drill{faults: []fault{slowLeaderIsolated}, slowStepDown: true}, func(p *process) Registry {
			return &faultyRegistry{Member: p.node, consistent: func(ctx context.Context) (*fsm.View, error) {
				if p.node.raft.State() == raft.Leader {
					return p.node.View(), nil
				}
				return p.node.Consistent(ctx)
			}}
		}, []string{"not linearizable: topic"}},

		{"a consistent read up to a new leader's own commit index", drill{faults: []fault{leaderKilledAtOK}, fsync: 20 * time.Millisecond}, func(p *process) Registry {
			return &faultyRegistry{Member: p.node, consistent: func(ctx context.Context) (*fsm.View, error) {
				ctx, cancel := context.WithTimeout(ctx, consistentWait)
				defer cancel()
				for ; ctx.Err() == nil; sleep(ctx, retryPause) {
					for _, id := range p.drill.ids {
						l := p.drill.at(id)
						if l == nil || l.node.raft.State() != raft.Leader {
							continue
						}
						index, term := l.node.raft.CommitIndex(), l.node.raft.CurrentTerm()
						if l.node.quorum.confirmLeadership(ctx, term, time.Now()) == nil {
							return p.node.View(), p.node.reads.awaitIndex(ctx, index)
						}
					}
				}
				return nil, ErrUnavailable
			}}
		}, []string{"stale:"}},

		{"OK before the commit", drill{faults: []fault{leaderKilled, leaderIsolated}}, func(p *process) Registry {
			return &faultyRegistry{Member: p.node, submit: func(ctx context.Context, m *fsmpb.Mutation) *Proposal {
				p.node.Submit(p.drill.t.Context(), m)
				return resolved(ctx, m)
			}}
		}, []string{"not linearizable: topic", "stale:"}},

		{"one registration in a hundred is dropped", drill{}, func(p *process) Registry {
			drop := every(100)
			return &faultyRegistry{Member: p.node, submit: func(ctx context.Context, m *fsmpb.Mutation) *Proposal {
				if m.GetRegister() != nil && drop() {
					return resolved(ctx, m)
				}
				return p.node.Submit(ctx, m)
			}}
		}, []string{"not linearizable: producer", "lost:"}},

		{"one EndSession in five is dropped", drill{}, func(p *process) Registry {
			drop := every(5)
			return &faultyRegistry{Member: p.node, submit: func(ctx context.Context, m *fsmpb.Mutation) *Proposal {
				if end := m.GetEndSession(); end != nil && drop() {
					p.held.hold(fsm.SessionID{Node: p.id, Epoch: p.node.proposer.writer.epoch.Load(), Serial: end.Session}, true)
					return resolved(ctx, m)
				}
				return p.node.Submit(ctx, m)
			}}
		}, []string{"phantom:"}},

		{"a rejected write is committed", drill{faults: []fault{leaderIsolated}}, func(p *process) Registry {
			return &faultyRegistry{Member: p.node, submit: func(ctx context.Context, m *fsmpb.Mutation) *Proposal {
				if ok, _ := p.node.quorum.knownLeader(); ok {
					return p.node.Submit(ctx, m)
				}
				p.node.Submit(p.drill.t.Context(), m) // outlives its context
				rejected := NewProposal(ctx, m)
				rejected.Resolve(0, ErrUnavailable)
				return rejected
			}}
		}, []string{"not linearizable: topic"}},

		{"a wiped member that votes", drill{faults: []fault{wipedBesideLaggard}, reuseInstance: true}, nil, []string{"lost:", "not linearizable: topic"}},

		{"a default read that always reports no staleness", drill{faults: []fault{anyIsolated}}, func(p *process) Registry {
			return &faultyRegistry{Member: p.node, freshness: func() Freshness { return Freshness{LeaderKnown: true} }}
		}, []string{"staler than reported:"}},

		{"an occasional older view", drill{}, func(p *process) Registry {
			again := every(50)
			var old atomic.Pointer[fsm.View]
			return &faultyRegistry{Member: p.node, view: func() *fsm.View {
				v := p.node.View()
				if last := old.Load(); again() && last != nil {
					return last
				}
				if last := old.Load(); last == nil || v.Index() > last.Index()+20 {
					old.Store(v)
				}
				return v
			}}
		}, []string{"index decreased:"}},
	}
	for i := range tests {
		if !set.has(i, 4) {
			continue
		}
		tt := &tests[i]
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			missing := tt.want
			for seed := uint64(0); seed < 8 && len(missing) > 0; seed++ {
				d := &drill{seed: seed, length: 8 * time.Second, faults: tt.drill.faults, defect: tt.defect,
					slowStepDown: tt.drill.slowStepDown, reuseInstance: tt.drill.reuseInstance, fsync: tt.drill.fsync}
				found := d.run(t)
				var still []string
				for _, want := range missing {
					first := firstWith(found, want)
					if first == "" {
						still = append(still, want)
					} else {
						t.Logf("found: %s", first)
					}
				}
				missing = still
			}
			if len(missing) > 0 {
				t.Errorf("the checks did not report %q", missing)
			}
		})
	}
}
