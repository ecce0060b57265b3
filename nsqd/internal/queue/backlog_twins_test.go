package queue

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/options"
)

// tear zeroes a file from an offset on, as a power failure does with unsynced blocks.
func tear(t testing.TB, path string, from int) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err == nil {
		clear(content[from:])
		err = os.WriteFile(path, content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestTornRecordDoesNotSuppressTheMessageThatItsTopicPassesAgain(t *testing.T) {
	for name, delay := range map[string]time.Duration{"ready": 0, "parked": time.Minute} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(o *options.Options) { o.SyncEvery, o.MemQueueSize, o.SyncTimeout = 2500, 0, time.Hour }, func(l *lab) {
				r := newDeliveryRig(l, 0)
				r.check(r.c.topic.SetPaused(true))
				for _, kind := range []byte("abc") {
					r.put(1, kind, 3000, delay)
				}
				r.put(300, 'd', 3000, delay)
				r.check(r.c.topic.SetPaused(false))
				synctest.Wait()
				path := filepath.Join(l.opts.DataPath, "t:c.diskqueue.000000.dat")
				content, err := os.ReadFile(path)
				r.check(err)
				clear(content[4096:4608]) // within b
				r.check(os.WriteFile(path, content, 0o600))

				r = newDeliveryRig(l.killed(), 1000)
				synctest.Wait()
				r.c.backlog.parkThreshold = 1
				got, ids := make(map[string]int), make(map[MessageID]bool)
				count := func(d Delivery) {
					got[string(d.Body)]++
					ids[d.ID] = true
				}
				r.consume(1000, count)
				r.sleep(delay + time.Second)
				r.consume(1000, count)
				for kind, want := range map[string]int{"a": 1, "b": 1, "c": 1, "d": 300} {
					if n := got[strings.Repeat(kind, 3000)]; n != want {
						t.Errorf("body %s was delivered intact %d times, want %d", kind, n, want)
					}
				}
				if len(ids) != 304 {
					t.Errorf("%d IDs are in flight, want 304 with the torn message", len(ids))
				}
			})
		})
	}
}

// putDuplicate appends a second record of a message, as a topic or replication does.
func (r *deliveryRig) putDuplicate(d Delivery) {
	r.check(r.c.put(singles([]*Message{{ID: d.ID, Timestamp: d.Timestamp, Body: bytes.Clone(d.Body)}}), true))
}

func TestDuplicateReplacesARecordUnlessAnEarlierProcessWroteIt(t *testing.T) {
	for name, c := range map[string]struct{ earlierProcess, unreadable, wantReplaced bool }{
		"this process":                       {wantReplaced: true},
		"earlier process":                    {earlierProcess: true},
		"earlier process, unreadable record": {earlierProcess: true, unreadable: true, wantReplaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, withoutMemoryQueue, func(l *lab) {
				r := newDeliveryRig(l, 10)
				b := &r.c.backlog
				r.put(1, 'a', 100, 0)
				d := r.c.take(r.co, nil)[0]
				r.putDuplicate(d)

				r.c.mu.Lock()
				m := b.known[d.ID]
				m.unreadable = c.unreadable
				if c.earlierProcess {
					b.store.tailAtOpen = b.store.Tail()
				}
				before := m.ticket
				r.c.mu.Unlock()

				r.consume(1, r.unexpected)
				r.c.mu.Lock()
				defer r.c.mu.Unlock()
				if replaced := !b.held.has(before); replaced != c.wantReplaced || b.onDisk() != 0 {
					t.Errorf("the first record is released: %v, want %v; %d records are unread", replaced, c.wantReplaced, b.onDisk())
				}
			})
		})
	}
}

func TestSkippedDuplicateIsDeliveredAfterACrashOnlyIfItsOriginalIsTorn(t *testing.T) {
	for name, c := range map[string]struct{ parked, torn bool }{
		"intact": {}, "torn": {torn: true}, "parked": {parked: true}, "parked and torn": {parked: true, torn: true},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, withoutMemoryQueue, func(l *lab) {
				r := newDeliveryRig(l, 10)
				var delay time.Duration
				if c.parked {
					r.put(2*parkThreshold, 'f', 1, time.Hour)
					delay = time.Minute
				}
				body := strings.Repeat("a", 3000)
				r.put(1, 'a', len(body), delay)
				path := filepath.Join(l.opts.DataPath, "t:c.diskqueue.000000.dat")
				content, err := os.ReadFile(path)
				r.check(err)
				var m Message
				m.decode(content[len(content)-len(body)-headerSize:])
				r.putDuplicate(Delivery{ID: m.ID, Timestamp: m.Timestamp, Body: m.Body})
				r.c.mu.Lock()
				r.c.backlog.store.tailAtOpen = r.c.backlog.store.Tail()
				r.c.mu.Unlock()
				for range 5 { // reads all records, and saves the state
					r.c.take(r.co, nil)
					r.sleep(l.opts.SyncTimeout / 4)
				}

				if c.torn {
					original := len(content)
					content, err = os.ReadFile(path)
					r.check(err)
					clear(content[original-2000:][:512])
					r.check(os.WriteFile(path, content, 0o600))
				}
				l = l.killed()
				time.Sleep(2 * time.Minute)
				got := slices.DeleteFunc(l.bodies("t", "c"), func(got string) bool { return got != body })
				if len(got) != 1 {
					t.Errorf("the body was delivered intact %d times, want once", len(got))
				}
			})
		})
	}
}

func TestTwinIsNotTakenForTheCopyOfAFinishedMessage(t *testing.T) {
	for _, restart := range []bool{false, true} {
		inLab(t, withoutMemoryQueue, func(l *lab) {
			r := newDeliveryRig(l, 100)
			r.put(1, 0, 100, 0)
			torn := r.c.take(r.co, nil)[0]
			r.put(1, 'f', 1, 0)
			r.consume(1, r.fin)
			r.put(compactThreshold, 'f', 1, 0) // a shutdown does not read this far
			intact := bytes.Repeat([]byte("i"), 100)
			r.check(r.c.put(singles([]*Message{{ID: torn.ID, Timestamp: torn.Timestamp, Body: intact}}), true))
			r.c.mu.Lock()
			r.c.backlog.acquireDiskUnlocking()
			stuck := []*Message{r.c.backlog.known[torn.ID]}
			copies := r.c.backlog.cloneForDiskLocked(stuck, r.c.deferralDeadlineLocked)
			r.c.backlog.markRewrittenLocked(stuck, copies[:r.c.rewriteUnlocking(singles(copies))], diskqueue.Position{})
			r.c.backlog.releaseDiskLocked()
			r.c.mu.Unlock()
			r.fin(torn)
			if restart {
				l = l.restarted("stop")
			} else {
				r.c.unsubscribe(r.co)
			}
			got := slices.DeleteFunc(l.bodies("t", "c"), func(body string) bool { return body == "f" })
			if !slices.Equal(got, []string{string(intact)}) {
				t.Errorf("with restart %v, the channel delivers %.10q, want only the intact body", restart, got)
			}
		})
	}
}

func TestLedgerDoesNotDiscardTheTwinOfAFinishedTornRecord(t *testing.T) {
	simulate(t, func(t *testing.T) {
		synced := func(o *options.Options) { o.SyncEvery, o.SyncTimeout = 1, time.Hour }
		r := newReplicatedPair(t, func(o *options.Options) { o.SyncEvery, o.SyncTimeout = 2500, time.Hour }) // a log leaves no torn record
		topic, _ := r.queue(r.primary, "t", "c")
		bodies := r.publishSized(topic, 1, 3000, 0)
		dir := r.crash()
		r.must(r.replica.Close())

		r.must(os.Truncate(filepath.Join(dir, "t:c.diskqueue.000000.crc"), 0))
		tear(t, filepath.Join(dir, "t:c.diskqueue.000000.dat"), 1024)

		r.primary = r.start(withReplica, synced, inDir(dir))
		_, c := r.queue(r.primary, "t", "c")
		co := r.subscribe(c)
		var torn []Delivery
		r.await("the torn record is delivered", func() bool {
			torn = c.take(co, nil)
			return len(torn) > 0
		})
		r.must(c.put(singles([]*Message{{ID: torn[0].ID, Timestamp: torn[0].Timestamp, Body: []byte(bodies[0])}}), true))
		c.finish(co, []MessageID{torn[0].ID}, func(_ MessageID, err error) { t.Error(err) })
		r.must(r.primary.Close())

		r.primary = r.start(withReplica, synced, inDir(dir))
		r.wantDelivered(r.primary, "t", "c", bodies)
		r.replica = r.start()
		r.awaitSync()
		r.awaitHeld(0)
	})
}
