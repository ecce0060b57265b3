package queue

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// Every published message is delivered, to one consumer at a time, until it is finished, and never afterwards.
// That holds across timeouts, requeues, pauses, disconnects and restarts, with a small memory queue or none.
//
// A kill loses only memory-only messages. There are none without a memory queue, with --sync-every=1, and once a
// drain has begun. A message published before a kill may be delivered again after it was finished, but still
// to one consumer at a time.
//
// Liveness: every due message is delivered within a bounded number of deliveries, however many others are
// requeued, deferred or time out. For the resource bounds see checkResources.
func TestNothingIsLostOrDeliveredTwiceAtATime(t *testing.T) {
	t.Parallel()
	seeded.Check(t, func(rt *rapid.T) {
		var err error
		var thrown any
		synctest.Test(t, func(t *testing.T) {
			// rapid ends a run with a panic, which it catches only on its own goroutine.
			defer func() { thrown = recover() }()
			err = runModel(t, rt)
		})
		if thrown != nil {
			panic(thrown)
		}
		if err != nil {
			rt.Fatal(err)
		}
	})
}

// A model drives one channel and tracks the expected state of each message.
type model struct {
	t         *testing.T
	rt        *rapid.T
	opts      *options.Options
	pins      int // the backlog's compactThreshold
	parkFrom  int // its parkThreshold
	server    *testServer
	channel   *Channel
	consumers []*modelConsumer
	published int

	waiting  map[int]time.Time      // queued or deferred, with the earliest delivery time
	flying   map[int]*modelConsumer // in flight
	finished map[int]bool
	requeued map[int]bool
	killed   int          // messages up to this number may be delivered again
	lossy    map[int]bool // may have been lost in a kill
}

type modelConsumer struct {
	*Consumer
	allowed int // its RDY count
	has     map[int]modelFlight
}

type modelFlight struct {
	id        MessageID
	sent, due time.Time
}

const (
	modelTimeout    = 10 * time.Second
	modelMaxTimeout = 25 * time.Second
)

func runModel(t *testing.T, rt *rapid.T) error {
	m := &model{t: t, rt: rt, waiting: make(map[int]time.Time), flying: make(map[int]*modelConsumer), finished: make(map[int]bool), lossy: make(map[int]bool), requeued: make(map[int]bool)}
	m.opts = options.Default()
	m.opts.DataPath = t.TempDir()
	m.opts.MemQueueSize = rapid.SampledFrom([]int64{0, 3, 1000}).Draw(rt, "mem-queue-size")
	m.opts.MemQueueBytes = rapid.SampledFrom([]options.Size{0, 0, 1000, 100_000}).Draw(rt, "mem-queue-bytes")
	m.opts.MaxBytesPerFile = rapid.SampledFrom([]int64{200, 1 << 20}).Draw(rt, "max-bytes-per-file")
	m.opts.SyncEvery = rapid.SampledFrom([]int64{1, 5, 2500}).Draw(rt, "sync-every")
	m.pins = rapid.SampledFrom([]int{3, compactThreshold}).Draw(rt, "pins")
	m.parkFrom = rapid.SampledFrom([]int{0, 2, parkThreshold}).Draw(rt, "park from")
	if err := m.start(); err != nil {
		return err
	}
	for range rapid.IntRange(1, 60).Draw(rt, "steps") {
		if err := m.step(); err != nil {
			return err
		}
		if err := m.checkResources(); err != nil {
			return err
		}
	}
	if m.server.Draining() { // a draining server accepts no new consumers
		if err := m.restart(); err != nil {
			return err
		}
	}
	if err := m.channel.SetPaused(false); err != nil {
		return err
	}
	if err := m.channel.topic.SetPaused(false); err != nil {
		return err
	}
	for _, phase := range []func() error{m.failingConsumer, m.checkResources, m.drain, m.checkResources, m.checkReleased} {
		if err := phase(); err != nil {
			return err
		}
	}
	return m.stop()
}

// start opens a server on the existing data directory.
func (m *model) start() error {
	m.server = newServer(m.opts, testkit.Log(m.rt))
	if err := m.server.topics.load(); err != nil {
		return err
	}
	topic, _, err := m.server.topics.open("t", initialPauses{}, false)
	if err != nil {
		return err
	}
	if m.channel, err = topic.Channel("c"); err != nil {
		return err
	}
	m.channel.mu.Lock()
	defer m.channel.mu.Unlock()
	m.channel.backlog.compactThreshold, m.channel.backlog.parkThreshold = m.pins, m.parkFrom
	return nil
}

func (m *model) stop() error {
	for len(m.consumers) > 0 {
		m.leave(0)
	}
	err := errors.Join(m.server.metadata.Save(), m.server.topics.close())
	m.server.Stop()
	m.server.background.Wait() // background writes must end before the directory is removed
	return err
}

func (m *model) step() error {
	switch rapid.SampledFrom([]string{"publish", "publish", "take", "take", "finish", "finish", "requeue", "touch", "wait", "pause", "join", "leave", "restart", "kill", "drain"}).Draw(m.rt, "step") {
	case "publish":
		return m.publish()
	case "take":
		return m.take()
	case "finish":
		return m.finish()
	case "requeue":
		return m.requeue()
	case "touch":
		return m.touch()
	case "wait":
		m.wait(time.Duration(rapid.IntRange(1, 30_000).Draw(m.rt, "ms")) * time.Millisecond)
	case "pause":
		pause := rapid.Bool().Draw(m.rt, "pause")
		if rapid.Bool().Draw(m.rt, "topic") {
			return m.channel.topic.SetPaused(pause)
		}
		return m.channel.SetPaused(pause)
	case "join":
		if len(m.consumers) < 4 {
			m.join()
		}
	case "leave":
		if len(m.consumers) > 0 {
			m.leave(rapid.IntRange(0, len(m.consumers)-1).Draw(m.rt, "consumer"))
		}
	case "restart":
		return m.restart()
	case "kill":
		return m.kill()
	case "drain":
		if rapid.IntRange(0, 2).Draw(m.rt, "rarely") == 0 {
			m.server.env.draining.Store(true)
			return m.server.topics.flush()
		}
	}
	return nil
}

func (m *model) publish() error {
	if m.server.Draining() {
		return nil
	}
	var bodies [][]byte
	delay := time.Duration(rapid.SampledFrom([]int{0, 0, 0, 700, 40_000}).Draw(m.rt, "delay")) * time.Millisecond
	for range rapid.IntRange(1, 8).Draw(m.rt, "messages") {
		m.published++
		bodies = append(bodies, []byte(strconv.Itoa(m.published)))
		m.waiting[m.published] = time.Now().Add(delay)
	}
	return m.channel.topic.Publish(bodies, delay)
}

func (m *model) join() {
	co := &modelConsumer{
		Consumer: &Consumer{timeout: int64(modelTimeout), wake: make(chan struct{}, 1), evict: func() {}},
		has:      make(map[int]modelFlight),
	}
	if err := m.channel.subscribe(co.Consumer, 0); err != nil {
		panic(err)
	}
	m.allow(co, rapid.IntRange(0, 10).Draw(m.rt, "ready"))
	m.consumers = append(m.consumers, co)
}

func (m *model) allow(co *modelConsumer, n int) {
	co.allowed = n
	m.channel.setReady(co.Consumer, int64(n))
}

// leave ends a subscription. Its messages stay in flight until they time out.
func (m *model) leave(i int) {
	m.channel.unsubscribe(m.consumers[i].Consumer)
	m.consumers = slices.Delete(m.consumers, i, i+1)
}

func (m *model) take() error {
	if len(m.consumers) == 0 {
		return nil
	}
	co := rapid.SampledFrom(m.consumers).Draw(m.rt, "consumer")
	_, err := m.takeFor(co)
	return err
}

func (m *model) takeFor(co *modelConsumer) (int, error) {
	m.wait(0) // lets due timers fire
	batch := m.channel.take(co.Consumer, nil)
	stopTaking(co.Consumer) // it takes again at a random step, not when it is woken
	for _, d := range batch {
		body, err := strconv.Atoi(string(d.Body))
		if err != nil {
			return 0, fmt.Errorf("message %q was not published", d.Body)
		}
		if m.finished[body] && body <= m.killed {
			delete(m.finished, body)
			m.waiting[body] = time.Now()
		}
		if m.finished[body] {
			return 0, fmt.Errorf("message %d is delivered after it was finished", body)
		}
		if m.flying[body] != nil {
			return 0, fmt.Errorf("message %d is delivered while it is in flight", body)
		}
		until, ok := m.waiting[body]
		if !ok || time.Now().Before(until) {
			return 0, fmt.Errorf("message %d is delivered %v before it is due", body, time.Until(until))
		}
		delete(m.waiting, body)
		m.flying[body] = co
		co.has[body] = modelFlight{d.ID, time.Now(), time.Now().Add(modelTimeout)}
	}
	if len(co.has) > co.allowed {
		return 0, fmt.Errorf("%d messages in flight, with a ready count of %d", len(co.has), co.allowed)
	}
	return len(batch), nil
}

// pick returns a message that is in flight to a subscribed consumer, or 0 if there is none.
func (m *model) pick() (int, *modelConsumer) {
	bodies := slices.Sorted(maps.Keys(m.flying))
	bodies = slices.DeleteFunc(bodies, func(b int) bool { return !slices.Contains(m.consumers, m.flying[b]) })
	if len(bodies) == 0 {
		return 0, nil
	}
	body := rapid.SampledFrom(bodies).Draw(m.rt, "message")
	return body, m.flying[body]
}

func (m *model) finish() error {
	body, co := m.pick()
	if co == nil {
		return nil
	}
	return m.finishMessage(co, body)
}

func (m *model) finishMessage(co *modelConsumer, body int) (err error) {
	m.channel.finish(co.Consumer, []MessageID{co.has[body].id}, func(_ MessageID, e error) { err = e })
	if err != nil {
		return fmt.Errorf("finish %d: %w", body, err)
	}
	m.endFlight(body)
	m.finished[body] = true
	return nil
}

func (m *model) endFlight(body int) {
	delete(m.flying[body].has, body)
	delete(m.flying, body)
}

func (m *model) requeue() error {
	body, co := m.pick()
	if co == nil {
		return nil
	}
	delay := time.Duration(rapid.SampledFrom([]int{0, 500, 20_000}).Draw(m.rt, "delay")) * time.Millisecond
	return m.requeueMessage(co, body, delay)
}

func (m *model) requeueMessage(co *modelConsumer, body int, delay time.Duration) error {
	if err := m.channel.requeue(co.Consumer, co.has[body].id, delay); err != nil {
		return fmt.Errorf("requeue %d: %w", body, err)
	}
	m.endFlight(body)
	m.waiting[body] = time.Now().Add(delay)
	m.requeued[body] = true
	return nil
}

func (m *model) touch() error {
	body, co := m.pick()
	if co == nil {
		return nil
	}
	if err := m.channel.touch(co.Consumer, co.has[body].id, modelMaxTimeout); err != nil {
		return fmt.Errorf("touch %d: %w", body, err)
	}
	f := co.has[body]
	f.due = time.Now().Add(modelTimeout)
	if last := f.sent.Add(modelMaxTimeout); last.Before(f.due) {
		f.due = last
	}
	co.has[body] = f
	return nil
}

// wait lets time pass, and requeues the messages that time out.
func (m *model) wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	for body, co := range m.flying {
		if due := co.has[body].due; !due.After(time.Now()) {
			m.endFlight(body)
			m.waiting[body] = due
		}
	}
}

func (m *model) restart() error {
	if err := m.stop(); err != nil {
		return err
	}
	for body := range m.flying {
		m.endFlight(body)
		m.waiting[body] = time.Now()
	}
	return m.startLater()
}

// startLater starts the server after some downtime.
func (m *model) startLater() error {
	// Message IDs derive from the clock, so it must advance.
	time.Sleep(time.Duration(rapid.IntRange(2, 5000).Draw(m.rt, "down")) * time.Millisecond)
	return m.start()
}

// kill restarts the server on a copy of its current files.
func (m *model) kill() error {
	synctest.Wait() // lets writes in progress finish
	inMemory, err := m.inMemory()
	if err != nil {
		return err
	}
	dir := m.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(m.opts.DataPath)); err != nil {
		return err
	}
	if err := m.stop(); err != nil {
		return err
	}
	opts := *m.opts
	opts.DataPath = dir
	m.opts = &opts
	m.killed = m.published
	for body := range m.flying {
		m.endFlight(body)
		m.waiting[body] = time.Now()
	}
	for body := range m.waiting {
		if m.requeued[body] { // its delay is not on disk
			m.waiting[body] = time.Now()
		}
	}
	for _, body := range inMemory {
		m.lossy[body] = true
	}
	return m.startLater()
}

// inMemory returns the memory-only messages. It fails if the storage mode allows none.
func (m *model) inMemory() (bodies []int, err error) {
	topic := m.channel.topic
	topic.mu.Lock()
	defer topic.mu.Unlock()
	m.channel.mu.Lock()
	defer m.channel.mu.Unlock()
	waiting := slices.Concat(topic.backlog.memory.first(math.MaxInt), m.channel.backlog.memory.first(math.MaxInt))
	for _, msg := range slices.Concat(waiting, m.channel.flights.all(), m.channel.deferred.heap) {
		if !msg.stored() {
			body, err := strconv.Atoi(string(msg.Body))
			if err != nil {
				return nil, err
			}
			bodies = append(bodies, body)
		}
	}
	if len(bodies) > 0 && (m.opts.MemQueueSize == 0 || m.opts.SyncEvery == 1 || m.server.Draining()) {
		return nil, fmt.Errorf("messages %v are in memory only", bodies)
	}
	return bodies, nil
}

// drain takes and finishes all remaining messages.
func (m *model) drain() error {
	m.join()
	co := m.consumers[len(m.consumers)-1]
	m.allow(co, 5)
	for idle := 0; idle < 3; {
		n, err := m.takeFor(co)
		if err != nil {
			return err
		}
		var ids []MessageID
		for _, body := range slices.SortedFunc(maps.Keys(co.has), cmp.Compare[int]) {
			ids = append(ids, co.has[body].id)
			m.endFlight(body)
			m.finished[body] = true
		}
		m.channel.finish(co.Consumer, ids, func(id MessageID, e error) { err = fmt.Errorf("finish %s: %w", id, e) })
		if err != nil {
			return err
		}
		if n == 0 {
			idle++
			m.wait(time.Minute)
		}
	}
	for body := 1; body <= m.published; body++ {
		if !m.finished[body] && !m.lossy[body] {
			return fmt.Errorf("message %d is lost", body)
		}
	}
	if s := m.channel.stats(stats.Filter{}, newStream(m.opts)); s.Depth != 0 || s.InFlightCount != 0 || s.DeferredCount != 0 {
		return fmt.Errorf("with all messages finished: depth %d, %d in flight, %d deferred; want 0, 0, 0", s.Depth, s.InFlightCount, s.DeferredCount)
	}
	return nil
}
