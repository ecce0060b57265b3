package queue

import (
	"bytes"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/options"
)

// manyDeferred is a number of deferred messages that takes many reads, and that a closing channel does not skip.
const manyDeferred = compactThreshold + 8*readMessages

func (r *deliveryRig) bookmarksPath() string {
	return filepath.Join(r.opts.DataPath, "t:c"+bookmarksSuffix)
}

// reopened returns a rig on the files of r, whose server has shut down.
func (r *deliveryRig) reopened() *deliveryRig {
	r.sleep(time.Second) // otherwise the next server would assign the same IDs
	return newDeliveryRig(newLab(r.T, func(o *options.Options) { *o = *r.opts }), 100)
}

// takeAhead returns the next n deliveries, and checks that they did not wait for the deferred messages.
func (r *deliveryRig) takeAhead(n int) []Delivery {
	r.T.Helper()
	batch := r.c.take(r.co, nil)
	if unread := r.c.backlog.onDisk(); len(batch) != n || unread < manyDeferred-4*readMessages {
		r.T.Fatalf("%d deliveries with %d unread records, want %d before most of %d deferred messages are read", len(batch), unread, n, manyDeferred)
	}
	return batch
}

// wantKinds finishes all ready messages, and compares their number by the first byte of the body.
func (r *deliveryRig) wantKinds(want map[byte]int) {
	r.T.Helper()
	got := make(map[byte]int)
	r.consume(math.MaxInt, func(d Delivery) {
		if got[d.Body[0]]++; len(bytes.Trim(d.Body, string(d.Body[:1]))) > 0 {
			r.T.Errorf("message %s has the body %q", d.ID, d.Body)
		}
		r.fin(d)
	})
	if !maps.Equal(got, want) {
		r.T.Errorf("delivered %v, want %v", got, want)
	}
}

func TestReadyMessagesDoNotWaitForDeferredOnes(t *testing.T) {
	for _, published := range []string{"without a restart", "before a restart", "after a restart"} {
		t.Run(published, func(t *testing.T) {
			inLab(t, withoutMemoryQueue, func(l *lab) {
				r := newDeliveryRig(l, 100)
				r.put(manyDeferred, 'd', 100, time.Hour)
				if published == "after a restart" {
					r.Shutdown()
					r = r.reopened()
				}
				r.put(2, 'r', 10, 0)
				r.put(1, 'd', 100, time.Hour)
				r.put(1, 'r', 10, 0)
				if published == "before a restart" {
					r.Shutdown()
					r = r.reopened()
				}
				for _, d := range r.takeAhead(3) {
					r.fin(d)
				}
				if s := r.counts(); s.Depth+int64(s.DeferredCount) != manyDeferred+1 {
					l.T.Errorf("depth %d and %d deferred, want %d in total", s.Depth, s.DeferredCount, manyDeferred+1)
				}
				r.wantKinds(nil)
				r.sleep(time.Hour + time.Second)
				r.wantKinds(map[byte]int{'d': manyDeferred + 1})
			})
		})
	}
}

func TestShutdownKeepsTheStateOfMessagesThatWereReadAhead(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newDeliveryRig(l, 100)
		r.put(manyDeferred, 'd', 1, time.Hour)
		r.put(3, 'r', 1, 0)
		batch := r.takeAhead(3)
		r.fin(batch[0])
		r.req(batch[1], 0)
		r.req(batch[2], time.Minute)
		for range 2 { // the second process uses no bookmark
			r.Shutdown()
			r = r.reopened()
		}
		again := r.takeAhead(1)
		r.fin(again[0])
		r.wantKinds(nil)
		r.sleep(time.Minute + time.Second)
		again = r.c.take(r.co, again)
		for i, d := range again {
			if len(again) != 2 || d.ID != batch[i+1].ID || d.Attempts != 2 {
				l.T.Errorf("delivery %d of %d is attempt %d of %s, want attempt 2 of %s", i, len(again), d.Attempts, d.ID, batch[i+1].ID)
			}
		}
		if len(again) != 2 {
			l.T.Errorf("%d messages were delivered again, want 2", len(again))
		}
	})
}

func TestKillKeepsMessagesThatWereReadAhead(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newDeliveryRig(l, 100)
		r.put(manyDeferred, 'd', 1, time.Hour)
		r.put(3, 'r', 1, 0)
		r.takeAhead(3)
		r = newDeliveryRig(l.killed(), 100)
		r.wantKinds(map[byte]int{'r': 3})
		r.sleep(time.Hour + time.Second)
		r.wantKinds(map[byte]int{'d': manyDeferred})
	})
}

func TestWrongBookmarksChangeNoDelivery(t *testing.T) {
	for name, change := range map[string]func(k *bookmark, deferred MessageID){
		"deferred message": func(k *bookmark, id MessageID) { k.Offset, k.id = k.Offset-int64(4+k.Length), id },
		"other message":    func(k *bookmark, _ MessageID) { k.Offset -= int64(4 + k.Length) },
		"inside a message": func(k *bookmark, _ MessageID) { k.Offset-- },
		"other length":     func(k *bookmark, _ MessageID) { k.Length-- },
		"huge length":      func(k *bookmark, _ MessageID) { k.Length = math.MaxInt32 },
		"negative offset":  func(k *bookmark, _ MessageID) { k.Offset = -1 },
		"huge offset":      func(k *bookmark, _ MessageID) { k.Offset = math.MaxInt64 },
		"missing segment":  func(k *bookmark, _ MessageID) { k.Segment += 9 },
		"repeated":         func(*bookmark, MessageID) {},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, withoutMemoryQueue, func(l *lab) {
				const deferred = 4 * readMessages
				r := newDeliveryRig(l, 100)
				r.put(deferred, 'd', 10, time.Hour)
				r.put(1, 'r', 10, 0)
				s := r.c.backlog.store
				k := s.bookmarks.clear()[0]
				change(&k, idset.ID(s.deadlines.byID.lastKey()))
				s.bookmarks.restore([]bookmark{k, k})
				r.wantKinds(map[byte]int{'r': 1})
				r.sleep(time.Hour + time.Second)
				r.wantKinds(map[byte]int{'d': deferred})
				if n := dataPathBytes(l.T, l.opts.DataPath, "*.bad"); n > 0 {
					l.T.Errorf("%d bytes were preserved as damaged", n)
				}
			})
		})
	}
}

func TestDamagedBookmarksFileIsRemovedAndIgnored(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newDeliveryRig(l, 100)
		r.put(4*readMessages, 'd', 1, time.Hour)
		r.put(1, 'r', 1, 0)
		r.Shutdown()
		content, err := os.ReadFile(r.bookmarksPath())
		r.check(err)
		r.check(os.WriteFile(r.bookmarksPath(), content[:len(content)-1], 0o600))
		r = r.reopened()
		if _, err := os.Stat(r.bookmarksPath()); err == nil || r.c.backlog.store.bookmarks.pending() {
			l.T.Errorf("the file or its bookmarks remain (stat: %v)", err)
		}
		r.wantKinds(map[byte]int{'r': 1})
	})
}

func TestBookmarksFileDetectsEveryChange(t *testing.T) {
	k := bookmark{id: idset.ID(7), attempts: 2}
	k.Segment, k.Offset, k.Length = 3, 1<<33, 40
	meta := []byte("1\n0,0\n0,44\n")
	content := encodeBookmarks([]bookmark{k}, meta)
	if got, err := decodeBookmarks(content, meta); err != nil || !slices.Equal(got, []bookmark{k}) {
		t.Errorf("decoded %v, %v; want %v", got, err, k)
	}
	if _, err := decodeBookmarks(content, []byte("0\n0,44\n0,44\n")); err == nil {
		t.Error("the file is accepted for a queue that has changed")
	}
	for i := range content {
		changed := slices.Clone(content)
		changed[i] ^= 1
		for _, damaged := range [][]byte{changed, content[:i]} {
			if got, err := decodeBookmarks(damaged, meta); err == nil {
				t.Errorf("%x is accepted as %v", damaged, got)
			}
		}
	}
}

func TestReadingAheadIsBounded(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		const size, ready = 255 * weightUnit, maxBookmarked/256 + 5
		r := newDeliveryRig(l, 100)
		r.put(2*manyDeferred, 'd', 1, time.Hour)
		r.put(ready, 'r', size, 0)
		ahead := 0
		r.consume(math.MaxInt, func(d Delivery) {
			if r.fin(d); r.c.backlog.onDisk() > ready {
				ahead++
			}
		})
		if finished := r.counts().FinishCount; ahead != maxBookmarked/256 || finished != ready {
			l.T.Errorf("%d of %d messages were read ahead, want %d of %d", ahead, finished, maxBookmarked/256, ready)
		}
	})
}

func BenchmarkOpenDeadlines(b *testing.B) {
	var records []byte
	for i := range int64(1_000_000) {
		records = appendDeadline(records, idset.ID(uint64(i)), i*int64(10*time.Microsecond)+1)
	}
	path := filepath.Join(b.TempDir(), "t.deferred.dat")
	if err := os.WriteFile(path, records, 0o600); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if _, err := openDeadlines(datadir.OS, path, nil); err != nil {
			b.Fatal(err)
		}
	}
}
