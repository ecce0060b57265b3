package queue

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
)

// A deliveryRig drives one consumer of channel t:c without a connection.
type deliveryRig struct {
	*lab
	c  *Channel
	co *Consumer
}

const rigTimeout = 3 * time.Second

func newDeliveryRig(l *lab, ready int64) *deliveryRig { return newDeliveryRigOf(l, "t", "c", ready) }

func newDeliveryRigOf(l *lab, topicName, channel string, ready int64) *deliveryRig {
	r := &deliveryRig{lab: l, co: &Consumer{timeout: int64(rigTimeout), wake: make(chan struct{}, 1)}}
	topic, err := l.Topic(topicName)
	r.check(err)
	r.c, err = topic.Channel(channel)
	r.check(err)
	r.check(r.c.subscribe(r.co, 0))
	r.c.setReady(r.co, ready)
	return r
}

func (r *deliveryRig) check(err error) {
	r.T.Helper()
	if err != nil {
		r.T.Fatal(err)
	}
}

// put publishes n messages whose bodies repeat the byte kind.
func (r *deliveryRig) put(n int, kind byte, size int, delay time.Duration) {
	r.T.Helper()
	r.check(r.c.topic.Publish(slices.Repeat([][]byte{bytes.Repeat([]byte{kind}, size)}, n), delay))
}

func (r *deliveryRig) fin(d Delivery) {
	r.c.finish(r.co, []MessageID{d.ID}, func(_ MessageID, err error) { r.T.Error(err) })
}

func (r *deliveryRig) req(d Delivery, delay time.Duration) { r.check(r.c.requeue(r.co, d.ID, delay)) }

// consume handles deliveries until it has seen at least limit or none is available.
func (r *deliveryRig) consume(limit int, handle func(Delivery)) {
	for limit > 0 {
		batch := r.c.take(r.co, nil)
		if len(batch) == 0 {
			return
		}
		for _, d := range batch {
			handle(d)
		}
		limit -= len(batch)
	}
}

func (r *deliveryRig) sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *deliveryRig) counts() stats.Channel { return r.c.stats(stats.Filter{}, newStream(r.opts)) }

func dataPathBytes(t testing.TB, dir, pattern string) (total int64) {
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil {
		t.Error(err)
	}
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			total += info.Size()
		}
	}
	return total
}

func liveHeapBytes() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func withoutMemoryQueue(o *options.Options) {
	o.SyncEvery, o.MemQueueSize, o.MaxBytesPerFile = 2500, 0, 1<<20
}

func TestFailingMessagesDoNotStarveTheDisk(t *testing.T) {
	for mode, change := range map[string]func(*options.Options){
		"no memory queue": withoutMemoryQueue,
		"overflow":        unsyncedWith(100),
		"synced":          func(o *options.Options) { o.SyncEvery = 1 },
	} {
		for _, tt := range []struct {
			name string
			bad  int
			fail func(*deliveryRig, Delivery)
		}{
			{"requeue", 1, func(r *deliveryRig, d Delivery) { r.req(d, 0) }},
			{"requeue ten", 10, func(r *deliveryRig, d Delivery) { r.req(d, 0) }},
			{"delay", 8, func(r *deliveryRig, d Delivery) { r.req(d, time.Millisecond); r.sleep(time.Millisecond) }},
			{"timeout", 1, func(r *deliveryRig, _ Delivery) { r.sleep(rigTimeout) }},
		} {
			t.Run(mode+"/"+tt.name, func(t *testing.T) {
				inLab(t, change, func(l *lab) {
					r := newDeliveryRig(l, int64(tt.bad))
					r.put(tt.bad, 'b', 1, 0)
					r.put(1000, 'g', 1, 0)
					good, attempts := 0, make(map[MessageID]uint16)
					r.consume(1000+6*tt.bad, func(d Delivery) {
						attempts[d.ID]++
						if d.Attempts != attempts[d.ID] {
							l.T.Fatalf("delivery %d has attempts=%d, want the same number", attempts[d.ID], d.Attempts)
						}
						if d.Body[0] == 'b' {
							tt.fail(r, d)
							return
						}
						good++
						r.fin(d)
					})
					if depth := r.counts().Depth; good != 1000 || depth != int64(tt.bad) {
						l.T.Errorf("%d good messages delivered and %d queued, want 1000 and %d", good, depth, tt.bad)
					}
				})
			})
		}
	}
}

func TestDiskAndMemoryShareDeliveries(t *testing.T) {
	for _, queued := range []int{5, 5000} {
		t.Run(fmt.Sprint(queued, " in memory"), func(t *testing.T) {
			inLab(t, unsynced, func(l *lab) {
				newDeliveryRig(l, 0).put(3000, 'd', 1, 0)
				l.Shutdown()
				time.Sleep(time.Second) // message IDs derive from the clock
				r := newDeliveryRig(newLab(l.T, func(o *options.Options) { o.SyncEvery, o.DataPath = 2500, l.opts.DataPath }), 1)
				r.put(queued, 'm', 1, 0)
				got := make(map[byte]int)
				r.consume(2048, func(d Delivery) {
					got[d.Body[0]]++
					r.fin(d)
					r.put(1, 'm', 1, 0)
				})
				if got['d'] < 1024 || got['m'] < 768 {
					l.T.Errorf("%d deliveries from disk and %d from memory, want about half each", got['d'], got['m'])
				}
			})
		})
	}
}

func TestRequeuingEverythingLeavesTheBacklogOnDisk(t *testing.T) {
	const total, limit = 5000, 300
	inLab(t, unsyncedWith(limit), func(l *lab) {
		r := newDeliveryRig(l, 50)
		r.put(total, 'b', 1, 0)
		seen := make(map[MessageID]bool)
		r.consume(3*total, func(d Delivery) { seen[d.ID] = true; r.req(d, 0) })
		if s := r.counts(); len(seen) != total || s.Depth != total || s.Depth-s.BackendDepth > limit+readMessages {
			l.T.Errorf("%d of %d messages delivered; depth %d, %d on disk", len(seen), total, s.Depth, s.BackendDepth)
		}
		r.consume(2*total, r.fin)
		if n := r.counts().FinishCount; n != total {
			l.T.Errorf("%d messages finished, want %d", n, total)
		}
	})
}

func TestDiskUsageFollowsUnfinishedMessages(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		deferred, finished, size int
		delay                    time.Duration // of the finished messages
		duplicates, bytes        int64         // upper bounds
	}{
		"600 deferred":        {600, 40_000, 100, 0, compactThreshold, 3 << 20},
		"10000 deferred":      {10_000, 60_000, 100, 0, 10_000, 4 << 20},
		"large messages":      {1, 50, 512 << 10, 0, 32, 18 << 20},
		"finished while idle": {1, 30_000, 100, time.Second, compactThreshold, 3 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, withoutMemoryQueue, func(l *lab) {
				r := newDeliveryRig(l, 100)
				r.put(tt.deferred, 'd', 1, time.Hour)
				for range 10 {
					r.put(tt.finished/10, 'g', tt.size, tt.delay)
					r.consume(tt.finished, r.fin)
				}
				r.sleep(tt.delay)
				r.consume(tt.finished, r.fin)
				r.sleep(3 * l.opts.SyncTimeout)
				if used := dataPathBytes(l.T, l.opts.DataPath, "*"); used > tt.bytes {
					l.T.Errorf("%d bytes on disk, want at most %d", used, tt.bytes)
				}
				r = newDeliveryRig(l.killed(), 100)
				r.consume(2*tt.finished, r.fin)
				if s := r.counts(); int64(s.FinishCount) > tt.duplicates || s.DeferredCount != tt.deferred {
					l.T.Errorf("after a crash: %d duplicates and %d deferred, want at most %d and %d", s.FinishCount, s.DeferredCount, tt.duplicates, tt.deferred)
				}
			})
		})
	}
}

func TestSlowMessagesDoNotRetainSharedBuffers(t *testing.T) {
	requeue := func(r *deliveryRig, d Delivery) { r.req(d, time.Hour) }
	for name, tt := range map[string]struct {
		size  int
		delay time.Duration
		slow  func(*deliveryRig, Delivery)
	}{
		"requeued":       {1000, 0, requeue},
		"requeued 8 KiB": {8 << 10, 0, requeue},
		"deferred":       {1000, time.Hour, nil},
		"touched":        {1000, 0, func(r *deliveryRig, d Delivery) { r.check(r.c.touch(r.co, d.ID, time.Hour)) }},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, unsyncedWith(0), func(l *lab) {
				const slow = 40
				r := newDeliveryRig(l, 100)
				before := liveHeapBytes()
				for range slow {
					r.put(1, 's', tt.size, tt.delay)
					r.put(250_000/tt.size, 'g', tt.size, 0)
				}
				r.consume(20_000, func(d Delivery) {
					if d.Body[0] == 's' {
						tt.slow(r, d)
					} else {
						r.fin(d)
					}
				})
				grown := liveHeapBytes() - before
				if s := r.counts(); grown > 2<<20 || s.DeferredCount+s.InFlightCount != slow {
					l.T.Errorf("%d unfinished messages of %d bytes retain %d bytes, want 40 messages in at most 2 MiB", s.DeferredCount+s.InFlightCount, tt.size, grown)
				}
			})
		})
	}
}

func TestMemoryIsFreedAfterABurstOfDeferredMessages(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		const total = 100_000
		r := newDeliveryRig(l, 100)
		before := liveHeapBytes()
		r.put(total, 'd', 1, time.Minute)
		r.consume(total, r.fin) // loads them
		r.sleep(2 * time.Minute)
		r.consume(total, r.fin)
		if grown, n := liveHeapBytes()-before, r.counts().FinishCount; grown > 3<<20 || n != total {
			l.T.Errorf("%d bytes remain in use after %d of %d messages were finished", grown, n, total)
		}
	})
}
