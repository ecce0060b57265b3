package queue

import (
	"bytes"
	"math"
	"runtime"
	"testing"
	"testing/synctest"
)

func TestReusedBuffersDoNotOverwriteQueuedMessages(t *testing.T) {
	t.Run("the first channel is fast", func(t *testing.T) { testReusedBuffers(t, 0) })
	t.Run("the second channel is fast", func(t *testing.T) { testReusedBuffers(t, 1) })
}

// publishAndOverwrite publishes n equal messages. If the publish has released its buffers, it overwrites them, because
// a sync.Pool need not return them to the next publish. No other test may be running.
func (r *deliveryRig) publishAndOverwrite(n int, body []byte) (released bool) {
	var b Batch
	for i := range n {
		copy(b.Reserve(len(body), n-i-1), body)
	}
	buffers := b.pooled
	r.check(r.c.topic.PublishBatch(&b, 0))
	if len(buffers) == 0 || b.pooled != nil {
		return false
	}
	for _, buffer := range buffers {
		for rest := (*buffer)[:n*(frameHeader+len(body))]; len(rest) > 0; rest = rest[frameSize(rest):] {
			clear(rest[frameHeader:frameSize(rest)])
		}
	}
	return true
}

// testReusedBuffers lets one of two channels keep up. fastIndex is its position in the topic's destinations, whose
// order is random.
func testReusedBuffers(t *testing.T, fastIndex int) {
	const batches, perBatch, size = 8, 50, 200
	inLab(t, unsyncedWith(2*perBatch+1), func(l *lab) {
		fast, slow := newDeliveryRigOf(l, "t", "a", 100), newDeliveryRigOf(l, "t", "b", 100)
		synctest.Wait()
		topic := fast.c.topic
		topic.mu.Lock()
		if topic.destinations[fastIndex] != fast.c {
			fast, slow = slow, fast
		}
		topic.mu.Unlock()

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
		body := func(batch int) []byte { return bytes.Repeat([]byte{'a' + byte(batch)}, size+batch%2) }
		released := 0
		for i := range batches { // in memory, split, on disk, and in the memory of one channel only
			if i == batches-3 {
				consume(fast)
			}
			if fast.publishAndOverwrite(perBatch, body(i)) {
				released++
			}
		}
		if released == 0 {
			l.T.Error("no publish has released its buffers")
		}
		consume(fast)
		consume(slow)
		for i := range batches {
			if n := got[string(body(i))]; n != 2*perBatch {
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
