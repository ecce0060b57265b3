package queue

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"nsqraft/nsqd/internal/options"
)

// A script that waits for an empty channel must not see one while its last messages are being read.
func TestDepthIncludesMessagesThatAreBeingRead(t *testing.T) {
	inLab(t, func(*options.Options) {}, func(l *lab) {
		const total = 2000
		r := newDeliveryRig(l, 0)
		r.put(total, 'm', 10, 0)

		var done atomic.Bool
		var reader sync.WaitGroup
		defer reader.Wait()
		reader.Go(func() {
			defer done.Store(true)
			c, b := r.c, &r.c.backlog
			for range total {
				c.mu.Lock()
				b.acquireDiskUnlocking()
				ready, _, err := c.readBatchUnlocking(1, nil)
				c.scheduleLocked(ready, b.memory.len())
				b.releaseDiskLocked()
				c.mu.Unlock()
				r.check(err)
			}
		})
		for ; !done.Load(); runtime.Gosched() {
			if depth := r.counts().Depth; depth < total {
				l.T.Fatalf("the depth is %d, want %d", depth, total)
			}
		}
	})
}
