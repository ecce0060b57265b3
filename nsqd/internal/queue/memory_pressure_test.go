package queue

import (
	"bytes"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// The memory use of a fixedGauge, in percent.
const (
	plentifulUse = 10
	shortUse     = 55
	fullUse      = 90
)

// A fixedGauge reports the memory use that a test sets.
type fixedGauge struct{ percent atomic.Int64 }

func (*fixedGauge) Limit() int64  { return 64 << 20 }
func (g *fixedGauge) Used() int64 { return g.Limit() * g.percent.Load() / 100 }
func (*fixedGauge) Add(int64)     {}
func (*fixedGauge) Refresh()      {}

// useMemory installs a fixedGauge in a lab that has no topic yet.
func (l *lab) useMemory(percent int64) *fixedGauge {
	g := new(fixedGauge)
	g.percent.Store(percent)
	l.env.pressure.watch(g)
	return g
}

func TestMemoryUseDecidesOverflowAndDrops(t *testing.T) {
	for _, tt := range []struct {
		channel          string
		use              int64
		budget           options.Size
		delay            time.Duration
		inMemory, onDisk int64
	}{
		{channel: "c", use: plentifulUse, inMemory: 10},
		{channel: "c", use: shortUse, inMemory: 2, onDisk: 8},
		{channel: "c", use: shortUse, delay: time.Minute, inMemory: 2, onDisk: 8},
		{channel: "c", use: fullUse, onDisk: 10},
		{channel: "c", use: fullUse, budget: 1 << 30, inMemory: 10},
		{channel: "c#ephemeral", use: shortUse, inMemory: 10},
		{channel: "c#ephemeral", use: fullUse, inMemory: 3},
		{channel: "c#ephemeral", use: fullUse, budget: 1 << 30, inMemory: 3},
		{channel: "c#ephemeral", use: fullUse, delay: time.Minute, inMemory: 3},
	} {
		inLab(t, func(o *options.Options) { o.SyncEvery, o.MemQueueBytes = 2500, tt.budget }, func(l *lab) {
			l.useMemory(tt.use)
			r := newDeliveryRigOf(l, "t", tt.channel, 0)
			for range 10 {
				r.put(1, 'x', 100_000, tt.delay)
			}

			s, onDisk := r.counts(), r.c.backlog.onDisk()
			inMemory := s.Depth + int64(s.DeferredCount) - onDisk
			if dropped := int64(r.c.dropped); inMemory != tt.inMemory || onDisk != tt.onDisk || inMemory+onDisk+dropped != 10 {
				t.Errorf("%+v: %d messages are in memory, %d on disk and %d dropped", tt, inMemory, onDisk, dropped)
			}
		})
	}
}

// The batch of takeFullBatch.
const (
	batchMessages = 40
	batchBodySize = 300_000
)

// takeFullBatch publishes distinct messages, and returns their IDs once all are in flight.
func (r *deliveryRig) takeFullBatch() (ids []MessageID) {
	r.T.Helper()
	for i := range batchMessages {
		r.put(1, byte(i), batchBodySize, 0)
	}
	r.consume(batchMessages+1, func(d Delivery) { ids = append(ids, d.ID) })
	if len(ids) != batchMessages {
		r.T.Fatalf("%d messages are in flight, want %d", len(ids), batchMessages)
	}
	return ids
}

// wantFullBatch checks that bodies has each body of takeFullBatch once.
func (l *lab) wantFullBatch(source string, bodies [][]byte) {
	l.T.Helper()
	intact := make(map[byte]bool)
	for _, b := range bodies {
		if len(b) == batchBodySize && bytes.Count(b, b[:1]) == len(b) {
			intact[b[0]] = true
		}
	}
	if len(bodies) != batchMessages || len(intact) != batchMessages {
		l.T.Errorf("%s: %d bodies, of which %d are intact and distinct; want %d", source, len(bodies), len(intact), batchMessages)
	}
}

// finishFullBatch expects the messages of takeFullBatch with the given attempts.
func (r *deliveryRig) finishFullBatch(attempts uint16) {
	r.T.Helper()
	var bodies [][]byte
	r.consume(2*batchMessages, func(d Delivery) {
		if d.Attempts != attempts {
			r.T.Errorf("message %s has attempt %d, want %d", d.ID, d.Attempts, attempts)
		}
		bodies = append(bodies, d.Body)
		r.fin(d)
	})
	r.wantFullBatch("deliveries", bodies)
}

func TestInFlightMessagesOnDiskTakeNoMemoryAndReturnIntact(t *testing.T) {
	requeue := func(r *deliveryRig, ids []MessageID, delay time.Duration) {
		for _, id := range ids {
			r.req(Delivery{ID: id}, delay)
		}
		r.sleep(time.Second)
	}

	// Each case ends the flights, and returns the consumer and the attempt of the next deliveries.
	for name, end := range map[string]func(*deliveryRig, []MessageID) (*deliveryRig, uint16){
		"requeue": func(r *deliveryRig, ids []MessageID) (*deliveryRig, uint16) {
			requeue(r, ids, 0)
			return r, 2
		},
		"deferral": func(r *deliveryRig, ids []MessageID) (*deliveryRig, uint16) {
			requeue(r, ids, time.Minute)
			r.consume(1, r.unexpected)
			r.sleep(time.Minute)
			return r, 2
		},
		"timeout": func(r *deliveryRig, _ []MessageID) (*deliveryRig, uint16) {
			r.sleep(rigTimeout + time.Second)
			return r, 2
		},
		"graceful stop": func(r *deliveryRig, _ []MessageID) (*deliveryRig, uint16) {
			return newDeliveryRig(r.restarted("stop"), 1), 2
		},
		"dead letters": func(r *deliveryRig, ids []MessageID) (*deliveryRig, uint16) {
			r.setPolicies(policy.Policy{Selector: testkit.On("t", "c"), MaxAttempts: 1, DeadLetterTopic: "dead"})
			dead := newDeliveryRigOf(r.lab, "dead", "c", 1)
			requeue(r, ids, time.Minute)
			return dead, 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, withoutMemoryQueue, func(l *lab) {
				l.useMemory(fullUse)
				r, before := newDeliveryRig(l, batchMessages), liveHeapBytes()
				checkHeap := func(when string) {
					if grown := liveHeapBytes() - before; grown > 3<<20 {
						t.Errorf("12 MB of messages take %d KiB of the heap %s", grown>>10, when)
					}
				}

				ids := r.takeFullBatch()
				checkHeap("in flight")
				next, attempts := end(r, ids)
				checkHeap("after their flights")
				next.finishFullBatch(attempts)
			})
		})
	}
}

func TestUnloadedMessagesAreListedAndReplicatedButNotMoved(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		l.useMemory(fullUse)
		r := newDeliveryRig(l, batchMessages)
		ids := r.takeFullBatch()

		var paged, listed, replicated [][]byte
		for _, m := range l.listed("t", "c") {
			if m.State == stateInFlight {
				paged = append(paged, m.Body)
			}
		}
		l.wantFullBatch("pages", paged)

		messages, err := r.c.Messages(maxListed)
		r.check(err)
		for _, m := range messages {
			listed = append(listed, m.Body)
		}
		l.wantFullBatch("Messages", listed)

		snapshot := l.Broker.replication.Snapshot("t:c", false)
		defer snapshot.Close()
		for batches, err := snapshot.Next(); err != io.EOF; batches, err = snapshot.Next() {
			r.check(err)
			for _, b := range batches {
				eachMessage([]chunk{{frames: b.Frames}}, func(m *Message) { replicated = append(replicated, bytes.Clone(m.Body)) })
			}
		}
		l.wantFullBatch("snapshot", replicated)

		changed, err := r.c.MoveByID(t.Context(), ids, queueOf(t, l.Broker, "other", "").topic)
		if err != nil || changed.Done != 0 || changed.InFlight != batchMessages {
			t.Errorf("a move returned %+v and %v, want only in-flight messages", changed, err)
		}
	})
}

func TestCompactionMovesUnloadedMessages(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		l.useMemory(shortUse)
		r := newDeliveryRig(l, batchMessages+1)
		r.takeFullBatch()
		for range 50 {
			r.put(1, 'x', 1<<20, 0)
			r.consume(2, r.fin)
		}

		r.sleep(time.Second)
		if held := r.c.backlog.store.queue.Bytes(); held > 35<<20 {
			t.Errorf("12 MB of in-flight messages retain %d MiB on disk", held>>20)
		}
		newDeliveryRig(l.restarted("stop"), 1).finishFullBatch(2)
	})
}

func TestChannelsTakeTurnsToReadLargeMessages(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		gauge := l.useMemory(fullUse)
		var rigs []*deliveryRig
		for i := range 4 {
			rigs = append(rigs, newDeliveryRigOf(l, "t", fmt.Sprint("c", i), 1))
		}
		small := newDeliveryRigOf(l, "small", "c", 1)
		rigs[0].put(1, 'x', 1<<20, 0)
		small.put(1, 'x', 100, 0)
		expect := func(r *deliveryRig, want int, when string) {
			r.sleep(transferRetry)
			if got := len(r.co.Take(nil)); got != want {
				t.Errorf("%s: channel %s delivers %d messages, want %d", when, r.c.name, got, want)
			}
		}

		expect(rigs[0], 1, "at first")
		expect(rigs[1], 0, "during a write")
		expect(small, 1, "during a write")
		expect(rigs[0], 0, "after its write")
		expect(rigs[1], 1, "after a write")

		rigs[1].co.Unsubscribe(false)
		expect(rigs[2], 1, "after a disconnect")
		gauge.percent.Store(plentifulUse)
		expect(rigs[3], 1, "with free memory")
	})
}

func TestRequeuedMessageNeedsNoMoreMemoryThanItsFirstRead(t *testing.T) {
	const roomForOneCopy = 66 // percent

	inLab(t, withoutMemoryQueue, func(l *lab) {
		l.useMemory(roomForOneCopy)
		blocked, r := newDeliveryRigOf(l, "t", "blocked", 1), newDeliveryRigOf(l, "t", "c", 1)
		r.put(1, 'x', 1<<20, 0)
		if len(blocked.co.Take(nil)) != 1 {
			l.T.Fatal("no write has begun")
		}

		for attempt := 1; attempt <= 2; attempt++ {
			r.sleep(transferRetry)
			batch := r.co.Take(nil)
			if len(batch) != 1 {
				l.T.Fatalf("attempt %d waits for the write of another consumer", attempt)
			}
			r.req(batch[0], 0)
			r.co.Take(nil) // ends the write
		}
	})
}

func TestReadyMessagesThatWaitForMemoryCountAsDepth(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		l.useMemory(fullUse)
		r := newDeliveryRig(l, batchMessages)
		ids := r.takeFullBatch()

		// Another channel's transfer keeps the messages from being read again.
		l.env.pressure.count(1, 0)
		defer l.env.pressure.count(-1, 0)
		r.req(Delivery{ID: ids[0]}, time.Minute)
		for _, id := range ids[1:] {
			r.req(Delivery{ID: id}, 0)
		}
		r.sleep(time.Second)

		if s := r.counts(); s.Depth != batchMessages-1 || s.DeferredCount != 1 {
			t.Errorf("depth %d with %d deferred messages, want %d with 1", s.Depth, s.DeferredCount, batchMessages-1)
		}
	})
}
