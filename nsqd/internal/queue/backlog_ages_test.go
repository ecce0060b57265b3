package queue

import (
	"math"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/msgid"
	"nsqraft/nsqd/internal/testkit"
)

// publishedAt returns a message whose ID and publish time have the given rank.
func publishedAt(n int) *Message {
	return &Message{ID: new(msgid.Generator).ID(uint64(n)), Timestamp: int64(n / 3), Body: []byte{1}}
}

func TestDeferredSetFindsTheOldestMessage(t *testing.T) {
	r := seeded.Rand(t, 1, 0)
	var s deferredSet
	var reference []*Message
	for step, n := range r.Perm(6000) {
		var got *Message
		switch action := r.IntN(4); {
		case len(reference) == 0 || action < 1+2*(1-step/1000%2):
			m := publishedAt(n)
			m.due = r.Int64N(500)
			s.push(m)
			reference = append(reference, m)
		case r.IntN(2) == 0:
			got = s.popDue(math.MaxInt64)
			if slices.ContainsFunc(reference, func(m *Message) bool { return m.due < got.due }) {
				t.Fatalf("step %d: the message that is due at %d is not the earliest", step, got.due)
			}
		default:
			got = s.popOldest()
			if slices.ContainsFunc(reference, func(m *Message) bool { return msgid.Number(m.ID) < msgid.Number(got.ID) }) {
				t.Fatalf("step %d: message %s is not the oldest", step, got.ID)
			}
		}
		reference = slices.DeleteFunc(reference, func(m *Message) bool { return m == got })
		if len(reference) != len(s.heap) {
			t.Fatalf("step %d: the set has %d messages, want %d", step, len(s.heap), len(reference))
		}
	}
}

func TestSortByAgeOrdersTheRingAfterEveryChange(t *testing.T) {
	r := seeded.Rand(t, 1, 0)
	var queue ring
	ages := r.Perm(100_000)
	some := func(n int) (messages []*Message) {
		for _, age := range ages[:n] {
			messages = append(messages, publishedAt(age))
		}
		ages = ages[n:]
		return messages
	}
	for step := range 5000 {
		switch n := r.IntN(6); r.IntN(6) {
		case 0:
			queue.pushAll(singles(some(n)))
		case 1:
			queue.insert(r.IntN(3), some(n))
		case 2:
			queue.popSome(n)
		case 3:
			queue.popLast(n)
		default:
			want := queue.all()
			slices.SortFunc(want, func(a, b chunk) int { return compareAge(&a, &b) })
			queue.sortByAge()
			if !slices.EqualFunc(queue.all(), want, func(a, b chunk) bool { return a.single == b.single }) {
				t.Fatalf("step %d: the ring of %d chunks is not sorted", step, len(want))
			}
			for i := queue.chunks; i < len(queue.buf); i++ {
				if queue.at(i).single != nil {
					t.Fatalf("step %d: a free slot references a message", step)
				}
			}
		}
	}
}

// BenchmarkDropOldest publishes single messages to a channel that is at its limit of a million.
func BenchmarkDropOldest(b *testing.B) {
	const depth, batch = 1_000_000, 20
	for _, tt := range []struct {
		name              string
		memory            int64
		deferred, requeue bool
	}{
		{"ready on disk", 10_000, false, false},
		{"requeued in memory", 2 * depth, false, true},
		{"deferred in memory", 10_000, true, false},
		{"parked", 0, true, false},
	} {
		b.Run(tt.name, func(b *testing.B) {
			opts := options.Default()
			opts.DataPath, opts.MemQueueSize, opts.SyncEvery = b.TempDir(), tt.memory, math.MaxInt32
			s := withBroker(testkit.New(opts, testkit.Log(b)))
			if err := s.topics.load(); err != nil {
				b.Fatal(err)
			}
			defer func() {
				s.Stop()
				if err := s.topics.close(); err != nil {
					b.Error(err)
				}
			}()
			setPolicies(b, s.Broker, policy.Policy{Selector: testkit.On("t", "c"), MaxDepth: depth, Overflow: policy.DropOldest})
			q, bodies := queueOf(b, s.Broker, "t", "c"), slices.Repeat([][]byte{make([]byte, 50)}, batch)
			random := seeded.Rand(b, 1, 0)
			publish := func(bodies [][]byte) {
				var delay time.Duration
				if tt.deferred {
					delay = time.Hour + time.Duration(random.Int64N(int64(time.Hour)))
				}
				if err := q.topic.Publish(bodies, delay); err != nil {
					b.Fatal(err)
				}
			}
			co := &Consumer{timeout: int64(time.Hour), wake: make(chan struct{}, 1), evict: func() {}}
			if err := q.channel.subscribe(co, 0); err != nil {
				b.Fatal(err)
			}
			requeue := func(n int64) {
				co.SetReady(n)
				taken := takeAll(co)
				co.SetReady(0)
				for _, d := range taken {
					if err := q.channel.requeue(co, d.ID, 0); err != nil {
						b.Fatal(err)
					}
				}
			}
			for range depth / batch {
				publish(bodies)
			}
			if tt.deferred || tt.requeue { // the consumer's reads park the deferred messages
				requeue(depth)
			}
			before, start := liveHeapBytes(), time.Now()
			publish(bodies[:1])
			first := time.Since(start)
			for b.Loop() {
				publish(bodies[:1])
				if tt.requeue {
					requeue(1)
				}
			}
			b.ReportMetric(first.Seconds()*1000, "ms/first-drop")
			b.ReportMetric(float64(before)/1e6, "MB-before")
			b.ReportMetric(float64(liveHeapBytes())/1e6, "MB-after")
		})
	}
}
