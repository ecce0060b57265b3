package queue

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/nsqdenv"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/deferral"
	"nsqraft/nsqd/internal/testkit"
)

func withSyncedPublishes(o *options.Options) { o.MemQueueSize, o.SyncEvery = 0, 1 }

func (r *deliveryRig) expectCounts(ready int64, deferred int) {
	r.T.Helper()
	if s := r.counts(); s.Depth != ready || s.DeferredCount != deferred {
		r.T.Fatalf("depth %d and %d deferred, want %d and %d", s.Depth, s.DeferredCount, ready, deferred)
	}
}

func TestRemovedDeferredMessagesHideNoBacklogAfterARestart(t *testing.T) {
	for name, remove := range map[string]func(*deliveryRig){
		"empty": func(r *deliveryRig) { r.check(r.c.Empty()) },
		"drop-oldest": func(r *deliveryRig) {
			r.setPolicies(policy.Policy{Selector: testkit.On("t", "c"), MaxDepth: 105, Overflow: policy.DropOldest})
		},
		"delete": func(r *deliveryRig) {
			_, err := r.c.DeleteByID(r.T.Context(), queuedIDs(r.T.(*testing.T), r.c))
			r.check(err)
		},
	} {
		for _, size := range []int{10, 40 << 10} { // the larger backlog is recounted in the background
			t.Run(fmt.Sprint(name, "/", size), func(t *testing.T) {
				inLab(t, withSyncedPublishes, func(l *lab) {
					r := newDeliveryRig(l, 0)
					r.put(100, 'd', 10, 50*time.Minute)
					remove(r)
					r.sleep(time.Second)
					r.put(100, 'r', size, 0)
					r.put(5, 'd', 10, 50*time.Minute)
					r.sleep(3 * l.opts.SyncTimeout)
					for how := range strings.FieldsSeq("kill stop") {
						l = l.restarted(how)
						newDeliveryRig(l, 0).expectCounts(100, 5)
					}
				})
			})
		}
	}
}

func TestDeadlinesOfFinishedMessagesDoNotAccumulate(t *testing.T) {
	inLab(t, withSyncedPublishes, func(l *lab) {
		for range 3 {
			r := newDeliveryRig(l, 100)
			r.put(100, 'd', 10, time.Second)
			r.sleep(time.Second)
			r.consume(100, r.fin)
			r.sleep(3 * l.opts.SyncTimeout)
			l = l.restarted("kill")
		}
		l.Shutdown()
		if size := dataPathBytes(t, l.opts.DataPath, "*.deferred.dat"); size != 0 {
			l.T.Errorf("an empty channel has %d bytes of deadlines", size)
		}
	})
}

func TestHurriedMessagesStayReadyAfterAKill(t *testing.T) {
	for _, place := range []string{"unread", "loaded", "parked"} {
		t.Run(place, func(t *testing.T) {
			inLab(t, withSyncedPublishes, func(l *lab) {
				r := newParkingRig(l, map[string]int{"loaded": 100}[place])
				r.put(10, 'd', 10, time.Hour)
				if place != "unread" {
					r.consume(1, r.unexpected)
				}
				_, err := r.c.HurryByID(l.T.Context(), queuedIDs(l.T.(*testing.T), r.c)[2:5])
				r.check(err)
				r.expectCounts(3, 7)
				r.sleep(l.opts.SyncTimeout)
				newDeliveryRig(l.restarted("kill"), 0).expectCounts(3, 7)
			})
		})
	}
}

func TestFailedWriteOfADuplicateKeepsTheDeadline(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newDeliveryRig(l, 1)
		r.put(1, 'd', 1, time.Hour)
		duplicate := &Message{ID: queuedIDs(l.T.(*testing.T), r.c)[0], Body: make([]byte, datapath.MaxStoredBody+1), notBefore: time.Now().Add(time.Hour).UnixNano()}
		if r.c.put(singles([]*Message{duplicate}), true) == nil {
			l.T.Fatal("an oversized record was written")
		}
		r.put(1, 'd', 1, time.Hour)
		r.expectCounts(0, 2)
		r.consume(1, r.unexpected)
	})
}

func TestRecountKeepsDeadlinesWhileTheDataDirectoryIsMoved(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r, dir := newDeliveryRig(l, 0), l.opts.DataPath
		r.put(30, 'd', 100<<10, time.Hour)
		l.Shutdown()

		resume := make(chan struct{})
		l.env.dir.Work().Recounts.Go(func() { <-resume }) // holds the recount after its first step
		s, err := l.env.openStore("t:c", nil)
		r.check(err)
		r.check(os.Rename(dir, dir+".moved"))
		close(resume)
		r.sleep(time.Second)
		r.check(os.Rename(dir+".moved", dir))
		r.sleep(recountRetry)

		if n := s.deadlines.UnreadAfter(time.Now().UnixNano()); n != 30 || s.deadlines.Recounting() {
			l.T.Errorf("%d messages are deferred, want 30 and a complete recount", n)
		}
		r.check(s.close())
	})
}

func TestCrashThatUndoesADeletionKeepsTheDeadline(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		newDeliveryRig(l, 0).put(3, 'd', 10, time.Hour)
		l = l.restarted("stop") // so that the next deferred publish rewrites the file
		r := newDeliveryRig(l, 1)
		r.consume(1, r.unexpected)
		r.c.DeleteMessages(queuedIDs(l.T.(*testing.T), r.c))
		r.put(1, 'd', 10, time.Hour)
		r.expectCounts(0, 1)
		newDeliveryRig(l.killed(), 0).expectCounts(0, 4)

		r.sleep(2 * l.opts.SyncTimeout)
		l.Shutdown()
		if size := dataPathBytes(t, l.opts.DataPath, "*.deferred.dat"); size != 24 {
			l.T.Errorf("the deadlines take %d bytes after a sync, want 24 for one message", size)
		}
	})
}

func TestShutdownKeepsDeadlinesWhoseFileCannotBeSynced(t *testing.T) {
	for name, earlier := range map[string]string{"no file": "", "a file with a partial entry": "half"} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			fsys := unsyncableFS{datadir.OS, func(path string) bool { return strings.Contains(path, deferral.Suffix) }}
			env := withBroker(testkit.NewOn(fsys, testkit.Options(t), testkit.Log(t), nsqdenv.Env{})).env
			must(env.dir.Prepare(0))
			if earlier != "" {
				must(os.WriteFile(env.dir.Path("t:c"+deferral.Suffix), []byte(earlier), 0o600))
			}
			s, err := env.openStore("t:c", nil)
			must(err)

			var b backlog
			b.init(new(queueMutex), s, 1)
			checkOnUnlock(b.mu, func() (int, error) { return 0, nil }) // the backlog has no owner
			deadline := time.Now().Add(time.Hour).UnixNano()
			if b.close(singles([]*Message{{ID: env.ids.ID(1), Body: []byte("m"), notBefore: deadline}})) == nil {
				t.Error("the shutdown does not report the failed fsync")
			}

			s, err = env.openStore("t:c", nil)
			must(err)
			defer s.close()
			read, err := s.next(2)
			must(err)
			if len(read) != 1 || read[0].notBefore != deadline {
				t.Errorf("read %+v, want one message with the deadline %d", read, deadline)
			}
		})
	}
}
