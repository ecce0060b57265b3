package queue

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/nsqd/internal/options"
)

const testBudget = 2 << 20

func withBudget(o *options.Options) { o.SyncEvery, o.MemQueueBytes = 2500, testBudget }

func TestMemoryBudgetBoundsABacklog(t *testing.T) {
	const n, size = 200, 100_000
	for name, tt := range map[string]struct {
		delay  time.Duration
		handle func(*deliveryRig, Delivery)
		wait   time.Duration
	}{
		"unread":                {},
		"deferred":              {delay: time.Minute},
		"deferred and read":     {delay: time.Minute, handle: func(r *deliveryRig, _ Delivery) { r.T.Error("early delivery") }},
		"requeued":              {handle: func(r *deliveryRig, d Delivery) { r.req(d, 0) }},
		"requeued with a delay": {handle: func(r *deliveryRig, d Delivery) { r.req(d, time.Minute) }},
		"due after a delay":     {handle: func(r *deliveryRig, d Delivery) { r.req(d, time.Minute) }, wait: 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, withBudget, func(l *lab) {
				r := newDeliveryRig(l, 10)
				before := liveHeapBytes()
				for i := range n {
					r.put(1, byte(i), size, tt.delay)
				}
				if tt.handle != nil {
					r.consume(3*n, func(d Delivery) { tt.handle(r, d) })
				}
				r.sleep(tt.wait)
				if grown := liveHeapBytes() - before; grown > 2*testBudget {
					t.Errorf("20 MB of messages take %d KiB of the heap, want about %d", grown>>10, testBudget>>10)
				}
				r.sleep(2 * time.Minute)
				seen, deliveries := make(map[byte]bool), 0
				r.consume(2*n, func(d Delivery) {
					seen[d.Body[0]] = true
					deliveries++
					r.fin(d)
				})
				if used := l.env.budget.used.Load(); len(seen) != n || deliveries != n || used != 0 {
					t.Errorf("%d deliveries of %d messages leave %d bytes in use; want %d of each and 0", deliveries, len(seen), used, n)
				}
			})
		})
	}
}

func TestBacklogsShareTheBudgetAndLeaveRoomForOtherQueues(t *testing.T) {
	inLab(t, withBudget, func(l *lab) {
		for i := range 10 {
			topic := fmt.Sprint("abandoned", i)
			if i%2 == 0 {
				queueOf(t, l.Broker, topic, "c")
			}
			for range 100 {
				l.Publish(topic, strings.Repeat("x", 10_000))
			}
		}
		if used := l.env.budget.used.Load(); used > testBudget || used < testBudget*3/4 {
			t.Errorf("%d bytes are in use, want most of %d", used, testBudget)
		}
		l.Consumer("t", "c", 0)
		l.Publish("t", "m")
		if s := l.Channel("t", "c"); s.Depth != 1 || s.BackendDepth != 0 {
			t.Errorf("a channel without a backlog has depth %d and %d on disk, want 1 and 0", s.Depth, s.BackendDepth)
		}
		l.Consumer("e", "c#ephemeral", 0)
		l.Publish("e", strings.Repeat("x", 1<<20))
		if s := l.Channel("e", "c#ephemeral"); s.Depth != 1 {
			t.Errorf("an ephemeral channel has depth %d, want 1", s.Depth)
		}
		for _, topic := range l.topics.sorted() {
			if err := l.DeleteTopic(topic.name); err != nil {
				t.Fatal(err)
			}
		}
		if used := l.env.budget.used.Load(); used != 0 {
			t.Errorf("%d bytes are in use without any queue", used)
		}
	})
}
