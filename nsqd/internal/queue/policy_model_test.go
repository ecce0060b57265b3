package queue

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// Every acknowledged message is finished, queued, in the dead-letter topic, or counted as dropped or
// expired, whatever the policies, consumers, redrives, drains, restarts and kills do. Only a kill causes
// duplicates. No message is delivered beyond its attempts or its age, the limits are exact, and a
// channel without a policy receives exactly the acknowledged messages.
func TestPoliciesAccountForEveryMessage(t *testing.T) { checkPolicies(t, false) }

// After a kill, a limit acts only if the unfinished messages exceed it, and it still bounds the new ones.
func TestLimitsIgnoreMessagesThatAKillBringsBack(t *testing.T) { checkPolicies(t, true) }

func checkPolicies(t *testing.T, crashing bool) {
	t.Parallel()
	seeded.Check(t, func(rt *rapid.T) {
		var thrown any
		synctest.Test(t, func(t *testing.T) {
			defer func() { thrown = recover() }() // rapid catches its panics only on its own goroutine
			runPolicyModel(t, rt, crashing)
		})
		if thrown != nil {
			panic(thrown)
		}
	})
}

// A policyModel drives channel t/c and keeps its ledger. Messages are identified by their numbers.
type policyModel struct {
	t  *testing.T
	rt *rapid.T

	opts           *options.Options
	server         *testServer
	source, dead   Ref
	consumer       *Consumer
	policy, target policy.Policy

	crashing     bool // the run has one policy, with a size limit, and many kills
	acknowledged int
	flying       map[int]MessageID
	settled      map[int]int // finished, or consumed from the dead-letter topic
	discarded    int         // according to the counters of earlier processes
	killed       bool
	gone         map[int]bool // have left the source; a kill or a redrive can bring them back
	fresh        map[int]bool // were published after the last kill
}

func runPolicyModel(t *testing.T, rt *rapid.T, crashing bool) {
	m := &policyModel{t: t, rt: rt, opts: options.Default(), settled: make(map[int]int), gone: make(map[int]bool), fresh: make(map[int]bool)}
	m.opts.DataPath = t.TempDir()
	m.opts.MemQueueSize = rapid.SampledFrom([]int64{0, 3, 1000}).Draw(rt, "mem-queue-size")
	m.opts.SyncEvery = rapid.SampledFrom([]int64{1, 2500, 2500, 2500}).Draw(rt, "sync-every")
	m.opts.MaxBytesPerFile = rapid.SampledFrom([]int64{500, 1 << 20}).Draw(rt, "max-bytes-per-file")
	m.crashing = crashing
	if crashing {
		m.opts.SyncEvery, m.opts.MemQueueSize = 2500, 0
	}
	m.start()
	defer func() { m.stop() }()
	steps := []func(){m.publish, m.publish, m.publish, m.take, m.take, m.answer, m.answer, m.wait, m.wait, m.changePolicy, m.redrive, m.consumeDeadLetters, m.inspectDeadLetters, m.passOversized, m.restart}
	m.changePolicy()
	if m.crashing {
		steps = []func(){m.publish, m.publish, m.take, m.take, m.answer, m.answer, m.wait, m.restart}
	}
	for range rapid.IntRange(5, 50).Draw(rt, "steps") {
		steps[rapid.IntRange(0, len(steps)-1).Draw(rt, "step")]()
		synctest.Wait()
		m.check()
	}
	if other, _ := unfinished(queueOf(t, m.server.Broker, "t", "other")); len(other) != m.acknowledged {
		rt.Fatalf("the channel without a policy has %d messages, want %d", len(other), m.acknowledged)
	}
}

func (m *policyModel) must(err error) {
	if err != nil {
		m.rt.Fatal(err)
	}
}

func (m *policyModel) start() {
	m.server = newServer(m.opts, testkit.Log(m.rt))
	m.apply()
	m.must(m.server.topics.load())
	m.source, m.dead = queueOf(m.t, m.server.Broker, "t", "c"), queueOf(m.t, m.server.Broker, "dead", "")
	queueOf(m.t, m.server.Broker, "t", "other")
	m.must(m.server.metadata.Persist())
	parkFrom := rapid.SampledFrom([]int{0, 2, parkThreshold}).Draw(m.rt, "park from") // may panic, so not under mu
	m.source.mu.Lock()
	m.source.compactThreshold, m.source.parkThreshold = 3, parkFrom
	m.source.mu.Unlock()
	m.consumer, m.flying = &Consumer{timeout: int64(modelTimeout), wake: make(chan struct{}, 1), evict: func() {}}, make(map[int]MessageID)
	m.must(m.source.channel.subscribe(m.consumer, 0))
	time.Sleep(readRetry)
}

func (m *policyModel) stop() {
	m.server.Stop()
	m.must(m.server.topics.close())
	m.server.background.Wait()
}

func (m *policyModel) apply() {
	setPolicies(m.t, m.server.Broker, slices.DeleteFunc([]policy.Policy{m.policy, m.target}, func(p policy.Policy) bool { return p.Validate() != nil })...)
}

func (m *policyModel) changePolicy() {
	oneOf := func(label string, values ...int) int { return rapid.SampledFrom(values).Draw(m.rt, label) }
	p := policy.Policy{
		Selector: testkit.On("t", "c"), MaxAttempts: oneOf("max-attempts", 0, 1, 2), MaxAge: policy.Duration(oneOf("max-age", 0, 5, 30)) * policy.Duration(time.Second),
		MaxDepth: int64(oneOf("max-depth", 0, 4, 20)), MaxBytes: int64(oneOf("max-bytes", 0, 0, 700)),
	}
	if p.MaxAttempts > 0 || (p.MaxAge > 0 && rapid.Bool().Draw(m.rt, "dead letters")) {
		p.DeadLetterTopic = "dead"
	}
	if m.crashing && !p.Limited() {
		p.MaxDepth = 9
	}
	if p.Limited() {
		p.Overflow = rapid.SampledFrom([]policy.Overflow{policy.Reject, policy.DropOldest}).Draw(m.rt, "overflow")
	}
	m.policy, m.target = p, policy.Policy{Selector: testkit.On("dead", ""), MaxDepth: int64(oneOf("target depth", 0, 2))}
	m.apply()
}

func numberOf(body []byte) int {
	n, _ := strconv.Atoi(strings.TrimSpace(string(body)))
	return n
}

func (m *policyModel) publish() {
	var bodies [][]byte
	for i := range rapid.IntRange(1, 8).Draw(m.rt, "messages") {
		bodies = append(bodies, fmt.Appendf(nil, "%*d", 3+(m.acknowledged+i)%7*9, m.acknowledged+i))
	}
	_, before := unfinished(m.source)
	after := before.plus(sizeOfBodies(bodies))
	full := m.policy.Overflow == policy.Reject && m.policy.Exceeds(after.messages, after.bytes)
	live, dropped := m.sizeOf(func(n int) bool { return !m.gone[n] }, true).plus(sizeOfBodies(bodies)), statusOf(m.source).Dropped.Total
	err := m.source.topic.Publish(bodies, rapid.SampledFrom([]time.Duration{0, 0, 7 * time.Second}).Draw(m.rt, "delay"))
	if err == nil {
		for _, body := range bodies {
			m.fresh[numberOf(body)] = true
		}
		m.acknowledged += len(bodies)
	}
	if acted := err != nil || statusOf(m.source).Dropped.Total > dropped; acted && m.crashing && !m.policy.Exceeds(live.messages, live.bytes) {
		m.rt.Fatalf("the limit of %+v acted on %+v of unfinished messages; error %v", m.policy, live, err)
	}
	if fresh := m.boundedSize(); err == nil && m.crashing && m.policy.Overflow == policy.Reject && m.policy.Exceeds(fresh.messages, fresh.bytes) {
		m.rt.Fatalf("a publish was accepted, and the channel has %+v of new messages under %+v", fresh, m.policy)
	}
	refusal := ErrQueueFull
	if size := sizeOfBodies(bodies); m.policy.Exceeds(size.messages, size.bytes) {
		refusal = ErrExceedsLimit
	}
	if !errors.Is(err, refusal) {
		m.must(err)
	}
	if m.exact() && full != (err != nil) {
		m.rt.Fatalf("a publish that leads to %+v under %+v returned %v", after, m.policy, err)
	}
	time.Sleep(time.Millisecond)
}

// passOversized gives the channel a message above its max-bytes through the topic's backlog. The message must
// evict no other.
func (m *policyModel) passOversized() {
	if m.policy.MaxBytes == 0 || m.policy.Overflow != policy.DropOldest {
		return
	}
	topic, limited := m.source.topic, m.policy
	before := statusOf(m.source).Dropped.Total
	m.must(topic.SetPaused(true))
	m.policy.MaxBytes *= 2
	m.apply()
	m.must(topic.Publish([][]byte{fmt.Appendf(nil, "%*d", limited.MaxBytes, m.acknowledged)}, 0))
	m.policy, m.acknowledged = limited, m.acknowledged+1
	m.apply()
	m.must(topic.SetPaused(false))
	synctest.Wait()
	if dropped := statusOf(m.source).Dropped.Total - before; dropped != 1 {
		m.rt.Fatalf("an oversized message caused %d drops under %+v, want 1", dropped, m.policy)
	}
}

// boundedSize returns the size of the ready and deferred messages that were published since the last kill.
func (m *policyModel) boundedSize() queueSize {
	return m.sizeOf(func(n int) bool { return m.fresh[n] }, false)
}

// sizeOf returns the size of the source's distinct messages that keep selects.
func (m *policyModel) sizeOf(keep func(int) bool, inFlight bool) (size queueSize) {
	visitUnfinished(m.source, func(w *WaitingMessage, pending bool) {
		if keep(numberOf(w.Body)) && (inFlight || (!pending && w.State != stateInFlight)) {
			size = size.plus(sizeOfBodies([][]byte{w.Body}))
		}
	})
	return size
}

// exact reports whether the source knows its size. A kill leaves duplicate records, and a restart
// forgets the sizes of obsolete ones.
func (m *policyModel) exact() bool {
	m.source.mu.Lock()
	defer m.source.mu.Unlock()
	return !m.killed && m.source.rewrites.obsolete == 0
}

// take is the only step in which the consumer is ready, so the limits apply without its capacity.
func (m *policyModel) take() {
	m.consumer.SetReady(6)
	defer m.consumer.SetReady(0)
	for _, d := range m.source.channel.take(m.consumer, nil) {
		if m.policy.Exhausted(d.Attempts-1) || m.policy.Expired(d.Timestamp, time.Now().UnixNano()) {
			m.rt.Fatalf("message %d was delivered at attempt %d under %+v", numberOf(d.Body), d.Attempts, m.policy)
		}
		m.flying[numberOf(d.Body)] = d.ID
	}
}

// answer finishes or requeues the messages that were delivered. Some have timed out.
func (m *policyModel) answer() {
	for _, n := range slices.Sorted(maps.Keys(m.flying)) {
		switch c := m.source.channel; rapid.IntRange(0, 3).Draw(m.rt, "answer") {
		case 0:
			m.settled[n]++
			c.finish(m.consumer, []MessageID{m.flying[n]}, func(MessageID, error) { m.settled[n]-- })
		case 1:
			c.requeue(m.consumer, m.flying[n], 0)
		case 2:
			c.requeue(m.consumer, m.flying[n], 3*time.Second)
		default:
			continue
		}
		delete(m.flying, n)
	}
}

func (m *policyModel) wait() {
	time.Sleep(rapid.SampledFrom([]time.Duration{time.Second, 6 * time.Second, 31 * time.Second}).Draw(m.rt, "wait"))
}

func (m *policyModel) redrive() {
	m.dead.redrive(m.t.Context(), destination{topic: m.source.topic, channel: m.source.channel}, rapid.IntRange(1, 10).Draw(m.rt, "limit"))
}

func (m *policyModel) consumeDeadLetters() {
	m.dead.mu.Lock()
	defer m.dead.mu.Unlock()
	for _, message := range m.dead.takeOldestUnlocking(3, time.Now().UnixNano()) {
		m.settled[numberOf(message.Body)]++
		m.dead.discardLocked(message)
	}
}

// inspectDeadLetters finishes some dead letters in an ephemeral channel, which must remove none.
func (m *policyModel) inspectDeadLetters() {
	co, err := m.server.Subscribe("dead", "tail#ephemeral", ConsumerConfig{Timeout: time.Hour, Evict: func() {}})
	m.must(err)
	defer co.Unsubscribe(true)
	synctest.Wait()
	dead, _ := unfinished(m.dead)
	co.SetReady(2)
	synctest.Wait()
	shown := co.Take(nil)
	for _, d := range shown {
		co.Finish([]MessageID{d.ID}, func(_ MessageID, err error) { m.t.Error(err) })
	}
	if len(shown) != min(2, len(dead)) {
		m.rt.Fatalf("an ephemeral channel that is ready for 2 messages received %d of %d dead letters", len(shown), len(dead))
	}
}

func (m *policyModel) restart() {
	how := rapid.SampledFrom([]string{"stop", "drain", "kill", "kill"}).Draw(m.rt, "exit")
	if how == "drain" {
		m.server.env.draining.Store(true)
		m.must(m.server.topics.flush())
		m.wait()
	}
	synctest.Wait()
	m.discarded = m.counted()
	opts := *m.opts
	kill := how == "kill" && m.opts.MemQueueSize == 0
	if kill {
		opts.DataPath, m.killed = m.t.TempDir(), true
		clear(m.fresh)
		m.must(os.CopyFS(opts.DataPath, os.DirFS(m.opts.DataPath)))
	}
	m.stop()
	m.opts = &opts
	time.Sleep(5 * time.Millisecond) // so that message IDs differ
	m.start()
	if dropped := statusOf(m.source).Dropped.Total; kill && m.crashing && dropped > 0 {
		m.rt.Fatalf("%d messages were dropped after a kill under %+v", dropped, m.policy)
	}
}

// counted returns the number of messages that policies have discarded.
func (m *policyModel) counted() int {
	s := statusOf(m.source)
	return m.discarded + int(s.Dropped.Total+s.Expired.Total-s.ExpiredMoved)
}

// unfinished returns the numbers of all messages in a queue, and the size of the ready and deferred ones.
func unfinished(q Ref) (numbers []int, size queueSize) {
	visitUnfinished(q, func(w *WaitingMessage, pending bool) {
		numbers = append(numbers, numberOf(w.Body))
		if !pending && w.State != stateInFlight {
			size = size.plus(sizeOfBodies([][]byte{w.Body}))
		}
	})
	return numbers, size
}

// visitUnfinished calls visit once for each message in a queue. pending marks a waiting dead letter.
func visitUnfinished(q Ref, visit func(w *WaitingMessage, pending bool)) {
	br, seen := q.browser(), make(map[MessageID]bool)
	add := func(w *WaitingMessage) {
		if !seen[w.ID] {
			seen[w.ID] = true
			visit(w, false)
		}
	}
	q.mu.Lock()
	if e := q.enforcer.Load(); e != nil {
		for _, p := range e.pending.all() {
			seen[p.single.ID] = true
			visit(new(viewOf(p.single, stateWaiting)), true)
		}
	}
	q.mu.Unlock()
	br.eachInMemory(add)
	br.eachParked(diskqueue.Position{}, func(_ diskqueue.Position, w *WaitingMessage) bool {
		add(w)
		return true
	})
	br.eachOnDisk(diskqueue.Position{}, func(_ diskqueue.Position, w *WaitingMessage) bool {
		if !br.superseded(w.ID) {
			add(w)
		}
		return true
	})
}

func (m *policyModel) check() {
	queued, size := unfinished(m.source)
	dead, _ := unfinished(m.dead)
	places := maps.Clone(m.settled)
	for _, n := range slices.Concat(queued, dead) {
		places[n]++
	}
	missing := 0
	for n := range m.acknowledged {
		m.gone[n] = m.gone[n] || !slices.Contains(queued, n)
		if places[n] == 0 {
			missing++
		} else if places[n] > 1 && !m.killed {
			m.rt.Fatalf("message %d is in %d places", n, places[n])
		}
	}
	if counted := m.counted(); missing > counted || (missing < counted && !m.killed) {
		m.rt.Fatalf("%d messages are missing, and %d were counted as discarded", missing, counted)
	}
	if s := statusOf(m.source); s.Applied != nil && m.exact() && (queueSize{s.Depth, s.Bytes}) != size {
		m.rt.Fatalf("the channel reports %d messages and %d bytes, want %+v", s.Depth, s.Bytes, size)
	}
	if m.killed { // a limit does not count the messages that a kill may have brought back
		size = m.boundedSize()
	}
	if m.policy.Overflow == policy.DropOldest && m.policy.Exceeds(size.messages, size.bytes) {
		m.rt.Fatalf("the channel has %+v under %+v", size, m.policy)
	}
}

// Consumers crash at some messages, and nsqd restarts. Only those messages become dead letters, whatever the
// consumers have prefetched, and no delivery exceeds max-attempts.
func TestOnlyCrashingMessagesBecomeDeadLetters(t *testing.T) {
	t.Parallel()
	for seed := range uint64(9) {
		rng := seeded.Rand(t, seed, 0)
		inLab(t, unsyncedWith([]int64{0, 7, 1000}[seed%3]), func(l *lab) {
			p := attemptsPolicy(1 + rng.IntN(5))
			l.setPolicies(p)
			source := queueOf(t, l.Broker, "t", "c")
			l.Publish("t", numbers(0, 60)...)
			poison, restartAt := []string{strconv.Itoa(rng.IntN(30)), strconv.Itoa(30 + rng.IntN(30))}, rng.IntN(8)
			for round := 0; source.channel.unfinished() > 0; round++ {
				if round == 200 {
					t.Fatalf("seed %d: the channel is not empty after %d consumers", seed, round)
				}
				co := l.subscribe(1 + rng.Int64N(50))
				buffered := takeAll(co)
				if round == restartAt {
					l = l.restarted("stop", p)
					source = queueOf(t, l.Broker, "t", "c")
					continue
				}
				for ; len(buffered) > 0 && !slices.Contains(poison, string(buffered[0].Body)); buffered = append(buffered[1:], takeAll(co)...) {
					if d := buffered[0]; !finishOne(co, d) || int(d.Attempts) > p.MaxAttempts {
						t.Fatalf("seed %d: cannot finish attempt %d of message %s under %+v", seed, d.Attempts, d.Body, p)
					}
				}
				co.Unsubscribe(false)
				time.Sleep(2 * time.Second)
			}
			l.wantBodies("dead", "c", poison...)
		})
	}
}

// A limit holds max-depth messages in addition to the consumer's free slots. drop-oldest discards the
// messages that were published first, whether they are in memory, on disk, requeued, deferred or parked.
func TestLimitsRemoveTheOldestMessagesBeyondTheCapacity(t *testing.T) {
	t.Parallel()
	for seed := range uint64(48) {
		rng := seeded.Rand(t, seed, 1)
		inLab(t, unsyncedWith([]int64{10_000, 3, 0}[seed%3]), func(l *lab) {
			depth, overflow := 1+rng.IntN(12), []policy.Overflow{policy.Reject, policy.DropOldest, policy.DropOldest, policy.DropOldest}[seed%4]
			l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxDepth: int64(depth), Overflow: overflow})
			co, next := l.subscribe(0), 0
			parkFrom := []int{0, 2, parkThreshold}[rng.IntN(3)]
			co.channel.mu.Lock()
			co.channel.backlog.parkThreshold = parkFrom
			co.channel.mu.Unlock()
			deferring := seed/12%2 == 1
			delay := func() time.Duration { // no delay ends during the test
				if !deferring || rng.IntN(2) == 0 {
					return 0
				}
				return time.Duration(1+rng.IntN(50)) * time.Minute
			}
			var want []int
			var flying []Delivery
			for range 60 {
				switch free := rng.IntN(3); rng.IntN(3) {
				case 0:
					slots := free
					if deferring { // a free slot is no capacity for a deferred message
						free = 0
					}
					co.SetReady(int64(len(flying) + free))
					for range 1 + rng.IntN(5) {
						fits := overflow == policy.DropOldest || len(want) < depth+free
						if err := co.channel.topic.Publish([][]byte{fmt.Append(nil, next)}, delay()); (err == nil) != fits {
							t.Fatalf("seed %d: a publish at depth %d of %d with %d free slots returned %v", seed, len(want), depth, free, err)
						}
						next++
						if fits {
							want = append(want, next-1)
						}
						time.Sleep(time.Millisecond)
					}
					if overflow == policy.DropOldest {
						want = want[max(0, len(want)-depth-free):]
					}
					co.SetReady(int64(len(flying) + slots))
					for _, d := range takeAll(co) {
						flying, want = append(flying, d), slices.DeleteFunc(want, func(n int) bool { return n == numberOf(d.Body) })
					}
					co.SetReady(0)
				default:
					if len(flying) > 0 {
						want = append(want, numberOf(flying[0].Body))
						co.Requeue(flying[0].ID, delay())
						flying = flying[1:]
					}
					slices.Sort(want)
					if overflow == policy.DropOldest {
						want = want[max(0, len(want)-depth):]
					}
				}
				synctest.Wait()
				got := []int{}
				visitUnfinished(co.channel.Ref(), func(w *WaitingMessage, _ bool) {
					if w.State != stateInFlight {
						got = append(got, numberOf(w.Body))
					}
				})
				slices.Sort(got)
				if !slices.Equal(got, want) {
					t.Fatalf("seed %d: the channel has %v under %s at depth %d, want %v", seed, got, overflow, depth, want)
				}
			}
		})
	}
}
