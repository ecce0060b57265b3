package queue

import (
	"bytes"
	"math"
	"runtime"
	"testing"

	"nsqraft/nsqd/internal/options"
)

func TestReusedBuffersDoNotOverwriteQueuedMessages(t *testing.T) {
	t.Run("the first channel is fast", func(t *testing.T) { testReusedBuffers(t, false) })
	t.Run("the second channel is fast", func(t *testing.T) { testReusedBuffers(t, true) })
}

func testReusedBuffers(t *testing.T, swapped bool) {
	const batches, perBatch, size = 8, 50, 200
	inLab(t, func(o *options.Options) { o.MemQueueSize = 2*perBatch + 1 }, func(l *lab) {
		fast := newDeliveryRig(l, 100)
		slow := &deliveryRig{lab: l, co: &Consumer{timeout: int64(rigTimeout), wake: make(chan struct{}, 1)}}
		var err error
		slow.c, err = fast.c.topic.Channel("second")
		slow.check(err)
		slow.check(slow.c.subscribe(slow.co, 0))
		slow.c.setReady(slow.co, 100)
		if swapped {
			fast, slow = slow, fast
		}

		got := make(map[string]int)
		consume := func(r *deliveryRig) {
			r.consume(math.MaxInt, func(d Delivery) {
				if d.Attempts != 1 {
					l.T.Fatalf("a new message has attempts=%d, want 1", d.Attempts)
				}
				got[string(d.Body)]++
				r.fin(d)
			})
		}
		for i := range batches { // in memory, split, on disk, and in the memory of one channel only
			if i == batches-3 {
				consume(fast)
			}
			fast.put(perBatch, 'a'+byte(i), size+i%2, 0)
		}
		consume(fast)
		consume(slow)
		for i := range batches {
			if n := got[string(bytes.Repeat([]byte{'a' + byte(i)}, size+i%2))]; n != 2*perBatch {
				l.T.Errorf("%d messages of batch %d were delivered intact, want %d", n, i, 2*perBatch)
			}
		}
	})
}

func TestFlushDoesNotCopyLargeMessages(t *testing.T) {
	const messages, size = 16, 1 << 20
	inLab(t, nil, func(l *lab) {
		r := newDeliveryRig(l, 0)
		r.put(messages, 'b', size, 0)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r.check(r.c.flush())
		runtime.ReadMemStats(&after)
		if allocated, depth := after.TotalAlloc-before.TotalAlloc, r.counts().BackendDepth; allocated > 2*size || depth != messages {
			l.T.Errorf("writing %d of %d messages allocated %d bytes, want all messages and at most 2 MiB", depth, messages, allocated)
		}
	})
}
