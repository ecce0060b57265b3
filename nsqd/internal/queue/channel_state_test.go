package queue

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/chanstate"
	"nsqraft/nsqd/internal/testkit"
)

// A crashCase changes the messages of t/c, and states what a crash must leave.
type crashCase struct {
	change          func(t *testing.T, b *Broker, r *deliveryRig)
	ready, deferred int
	attempts        uint16 // of each remaining message
}

var crashCases = map[string]crashCase{
	"finishes behind a requeued message": {deferred: 1, attempts: 1, change: func(_ *testing.T, _ *Broker, r *deliveryRig) {
		r.put(1, 'a', 10, 0)
		r.consume(1, func(d Delivery) { r.req(d, 10*time.Minute) })
		r.put(8000, 'b', 10, 0)
		r.consume(8000, r.fin)
	}},
	"deletions by ID": {ready: 200, change: func(t *testing.T, _ *Broker, r *deliveryRig) {
		r.put(300, 'a', 10, 0)
		_, err := r.c.DeleteByID(t.Context(), queuedIDs(t, r.c)[100:200])
		r.check(err)
	}},
	"dead letters behind a deferred publish": {deferred: 1, change: func(t *testing.T, b *Broker, r *deliveryRig) {
		setPolicies(t, b, policy.Policy{Selector: testkit.On("t", "c"), MaxAttempts: 1, DeadLetterTopic: "dead"})
		r.put(1, 'a', 10, 10*time.Minute)
		r.put(200, 'b', 10, 0)
		testkit.Eventually(t, "the dead letters have moved", func() bool {
			r.consume(200, func(d Delivery) { r.req(d, 0) })
			return statusOf(r.c.Ref()).DeadLettered.Total == 200
		})
	}},
	"attempts and delays": {deferred: 100, attempts: 4, change: func(_ *testing.T, _ *Broker, r *deliveryRig) {
		r.put(100, 'a', 10, 0)
		r.consume(400, func(d Delivery) { r.req(d, time.Duration(d.Attempts/4)*10*time.Minute) })
	}},
}

func (tt crashCase) check(t *testing.T, r *deliveryRig) {
	t.Helper()
	if s := r.counts(); s.Depth != int64(tt.ready) || s.DeferredCount != tt.deferred {
		t.Fatalf("depth %d and %d deferred, want %d and %d", s.Depth, s.DeferredCount, tt.ready, tt.deferred)
	}
	messages, err := r.c.Messages(maxListed)
	r.check(err)
	if len(messages) != tt.ready+tt.deferred {
		t.Fatalf("%d messages are listed, want %d", len(messages), tt.ready+tt.deferred)
	}
	for _, m := range messages {
		if m.Attempts != tt.attempts || m.Body[0] != 'a' || (tt.deferred > 0) != (time.Until(m.Due) > 5*time.Minute) {
			t.Fatalf("found %+v, want %d attempts and the earlier deadline", m, tt.attempts)
		}
	}
}

func TestCrashKeepsChangesOlderThanTheSyncTimeout(t *testing.T) {
	for name, tt := range crashCases {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(o *options.Options) { o.MemQueueSize, o.SyncEvery = 0, 1 }, func(l *lab) {
				tt.change(l.T.(*testing.T), l.Broker, newDeliveryRig(l, 100))
				time.Sleep(l.opts.SyncTimeout)
				for how := range strings.FieldsSeq("kill kill stop kill") {
					l = l.restarted(how)
					tt.check(l.T.(*testing.T), newDeliveryRig(l, 0))
				}
			})
		})
	}
}

func TestCrashKeepsChangesOfAReplicatedChannel(t *testing.T) {
	simulateEach(t, crashCases, func(t *testing.T, tt crashCase) {
		pair := newReplicatedPair(t)
		rig := func() *deliveryRig { return newDeliveryRig(&lab{&testkit.Lab{T: t}, pair.primary.Broker}, 100) }
		r := rig()
		tt.change(t, r.Broker, r)
		awaitSavedState(t, r.c)
		pair.primary = pair.start(withReplica, inDir(pair.crash()))
		pair.awaitSync()
		tt.check(t, rig())
	})
}

// The seeds mix finishes, requeues and deletions with compaction, parking and spilling.
func TestCrashKeepsTheStateOfRandomOperations(t *testing.T) {
	type expected struct {
		attempts uint16
		due      time.Time
	}
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inLab(t, func(o *options.Options) { o.SyncEvery, o.MemQueueSize, o.MaxBytesPerFile = 2500, 0, 4<<10 }, func(l *lab) {
				t, rng, want := l.T.(*testing.T), seeded.Rand(t, seed, 0), make(map[MessageID]expected)
				var r *deliveryRig
				finishes := 60
				answer := func(d Delivery) {
					w, ok := want[d.ID]
					if !ok || d.Attempts != w.attempts+1 || time.Now().Before(w.due) {
						t.Fatalf("received %s with attempt %d at %v; unfinished: %t, expected: %v", d.ID, d.Attempts, time.Now(), ok, w)
					}
					if rng.IntN(100) < finishes {
						delete(want, d.ID)
						r.fin(d)
						return
					}
					delay := time.Duration(rng.IntN(3)) * 7 * time.Second
					want[d.ID] = expected{d.Attempts, time.Now().Add(delay)}
					r.req(d, delay)
				}
				for round := range 6 {
					r = newDeliveryRig(l, 10)
					r.c.mu.Lock()
					r.c.backlog.compactThreshold, r.c.backlog.parkThreshold = 4<<rng.IntN(6), 1<<rng.IntN(6)
					r.c.mu.Unlock()
					r.put(50, 'a', 500, 0)
					ids := queuedIDs(t, r.c)
					slices.SortFunc(ids, func(a, b MessageID) int { return bytes.Compare(b[:], a[:]) })
					for _, id := range ids[:50] {
						want[id] = expected{}
					}
					r.consume(rng.IntN(120), answer)
					for range 3 {
						id := ids[rng.IntN(len(ids))]
						_, err := r.c.DeleteByID(t.Context(), []MessageID{id})
						r.check(err)
						delete(want, id)
					}
					r.c.mu.Lock() // a rewrite just before the crash would be a duplicate
					r.c.rewriteAfter = math.MaxInt64
					r.c.mu.Unlock()
					r.sleep(2 * l.opts.SyncTimeout)
					l = l.restarted([]string{"kill", "kill", "stop"}[rng.IntN(3)])
					synctest.Wait()
					if s := newDeliveryRig(l, 0).counts(); int(s.Depth)+s.DeferredCount != len(want) {
						t.Fatalf("round %d: depth %d and %d deferred, want %d in total", round, s.Depth, s.DeferredCount, len(want))
					}
				}
				r, finishes = newDeliveryRig(l, 10), 100
				r.sleep(time.Minute)
				r.consume(math.MaxInt, answer)
				r.sleep(2 * l.opts.SyncTimeout)
				if size := dataPathBytes(t, l.opts.DataPath, "*.state.dat"); len(want) > 0 || size > 0 {
					t.Errorf("%d messages were lost, and %d bytes of state remain", len(want), size)
				}
			})
		})
	}
}

func TestBriefGapsNeedNoStateFile(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newDeliveryRig(l, 10)
		for range 150 {
			r.put(2, 'a', 10, 0)
			batch := r.c.take(r.co, nil)
			r.fin(batch[1])
			r.sleep(47 * time.Millisecond)
			if dataPathBytes(t, l.opts.DataPath, "*.state.dat") > 0 {
				l.T.Fatal("a gap of 47 ms was stored")
			}
			r.fin(batch[0])
		}
	})
}

// In the fixture, m0 has two attempts and is deferred, m1 and m2 are finished, m3 was rewritten at the tail,
// and m5 was deleted while it was unread.
func TestStateFileAppliesOnlyToItsOwnRecords(t *testing.T) {
	const state, segment, meta = "t:c.state.dat", "t:c.diskqueue.000000.dat", "t:c.diskqueue.meta.dat"
	const all = "m0 m1 m2 m3 m4 m5"
	stored, err := os.ReadFile("internal/chanstate/testdata/state-1.dat")
	if err != nil {
		t.Fatal(err)
	}
	type files = map[string][]byte
	replace := func(old, with string) func(files) {
		return func(f files) { f[segment] = bytes.ReplaceAll(f[segment], []byte(old), []byte(with)) }
	}
	for name, tt := range map[string]struct {
		change func(files)
		want   string
	}{
		"intact":               {func(files) {}, "m3 m4"},
		"overwritten in place": {func(f files) { f[state] = append(f[state], "rest"...) }, "m3 m4"},
		"newer format":         {func(f files) { f[state][0]++ }, all},
		"flipped bit":          {func(f files) { f[state][20] ^= 1 }, all},
		"empty":                {func(f files) { f[state] = nil }, all},
		"queue recreated":      {replace("000000000000000", "100000000000000"), all},
		"twin of a finished":   {replace("m2", "x2"), "m0 m1 x2 m3 m4 m5"},
		"twin of a deleted":    {replace("m5", "x5"), "m3 m4 x5"},
		"rewrite truncated":    {func(f files) { f[segment] = f[segment][:6*32] }, all},
		"partly consumed":      {func(f files) { f[meta] = []byte("5\n0,64\n0,224\n") }, "m2 m3 m4"},
		"deleted one consumed": {func(f files) { f[meta] = []byte("1\n0,192\n0,224\n") }, "m3"},
	} {
		t.Run(name, func(t *testing.T) {
			f, dir := files{state: bytes.Clone(stored), segment: stateFixtureSegment(), meta: []byte("7\n0,0\n0,224\n")}, t.TempDir()
			tt.change(f)
			for name, content := range f {
				if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			inLab(t, inDir(dir), func(l *lab) {
				l.wantBodies("t", "c", strings.Fields(tt.want)...)
				if name == "intact" {
					l = l.restarted("stop")
					time.Sleep(time.Hour)
					l.Consumer("t", "c", 1).WantMessage("m0", 3)
				}
			})
		})
	}
}

func TestStateFileAppliesBehindATornWrite(t *testing.T) {
	const frame = 32
	for cause, want := range map[string][]string{"unsynced": nil, "corrupt": {"m0", "m2", "m3"}} {
		t.Run(cause, func(t *testing.T) {
			dir, segment := t.TempDir(), stateFixtureSegment()[:4*frame]
			clear(segment[frame : 2*frame])
			for name, content := range map[string][]byte{
				"000000.dat":  segment,
				"000000.gaps": fmt.Appendf(nil, `{"format":1,%q:[[32,64]]}`, cause),
				"meta.dat":    []byte("3\n0,0\n0,128\n"),
			} {
				if err := os.WriteFile(filepath.Join(dir, "t:c.diskqueue."+name), content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			inLab(t, inDir(dir), func(l *lab) {
				r := newDeliveryRig(l, 1)
				r.consume(1, func(d Delivery) { r.req(d, time.Hour) })
				r.consume(2, r.fin)
				time.Sleep(3 * l.opts.SyncTimeout)
				l.killed().wantBodies("t", "c", want...)
			})
		})
	}
}

func stateFixtureSegment() (frames []byte) {
	for _, n := range []int{0, 1, 2, 3, 4, 5, 3} {
		frames = (&Message{ID: MessageID(fmt.Appendf(nil, "%016d", n+1)), Timestamp: 1, Body: fmt.Append(nil, "m", n)}).appendFrame(frames)
	}
	return frames
}

// awaitSavedState waits until the channel's file has its current state, apart from the exact deadlines.
func awaitSavedState(t *testing.T, c *Channel) {
	testkit.Eventually(t, "the state is saved", func() bool {
		saved, err := chanstate.NewFile(datadir.OS, c.storeFile(chanstate.Suffix), nil).Read()
		c.mu.Lock()
		defer c.mu.Unlock()
		current := c.captureStateLocked()
		return err == nil && len(saved.Unread) == len(current.Unread) && slices.EqualFunc(saved.Ranges, current.Ranges, func(a, b chanstate.Range) bool {
			a.Until = b.Until
			return a == b
		})
	})
}

func TestStateIsNotStoredAfterAFailedFsync(t *testing.T) {
	inLabOn(t, unsyncableFS{datadir.OS, regexp.MustCompile(`\.diskqueue\.\d+\.`).MatchString}, withoutMemoryQueue, func(l *lab) {
		r := newDeliveryRig(l, 10)
		r.put(100, 'a', 1000, 0)
		r.consume(1, func(d Delivery) { r.req(d, time.Hour) })
		r.consume(30, func(d Delivery) { r.req(d, 0) }) // they move to the tail
		r.sleep(3 * l.opts.SyncTimeout)
		if r.c.backlog.held.finished == 0 || dataPathBytes(t, l.opts.DataPath, "*"+chanstate.Suffix) > 0 {
			l.T.Error("want replaced records, and no state that hides them")
		}
		r.check(r.c.Empty())
	})
}
