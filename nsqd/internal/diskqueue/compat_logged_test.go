//go:build invariants

package diskqueue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	upstream "github.com/nsqio/go-diskqueue"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/msglog"
)

// crashAndRunUpstream crashes r, and puts one message with upstream's queue into a copy of its files. It returns the
// numbers of the messages in that copy. Upstream cannot repair a torn meta file from the log, so it depends on atomic
// sectors, as docs/reference/storage.md states.
func crashAndRunUpstream(t *testing.T, r *loggedRig, losePower bool) (got []int) {
	r.disk.MakeOverwritesAtomic()
	r.crash(losePower)
	dir, maxBytes := t.TempDir(), r.options.MaxBytesPerFile
	for name, content := range r.disk.Contents() {
		if filepath.Ext(name) == ".dat" { // nsqd removes the checksums that upstream has ignored
			must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
		}
	}
	u := upstream.New("q0", dir, maxBytes, 1, 1<<20, 2500, time.Hour, func(upstream.LogLevel, string, ...any) {})
	must(t, errors.Join(u.Put(serialMessage(2)), u.Close()))

	q, err := Open(dir, "q0", Options{MaxBytesPerFile: maxBytes, MinMessage: headerSize})
	must(t, err)
	defer q.Close()
	for q.Depth() > 0 { // upstream's depth omits the messages after the recorded tail
		messages, err := q.Next(1, 1)
		must(t, err)
		for _, message := range messages {
			got = append(got, numberOf(t, message))
		}
	}
	return got
}

// The log forgets spilled messages, and upstream's queue overwrites a segment to which the meta file does not refer.
func TestUpstreamOverwritesNoSpilledSegmentAfterACrash(t *testing.T) {
	for name, tt := range map[string]struct {
		finished, recorded, spilled int
		restart                     bool // the meta file is not padded
	}{
		"first segment": {spilled: 1}, "same segment": {recorded: 1, spilled: 1}, "next segment": {recorded: 1, spilled: 2},
		"several segments": {spilled: 5}, "after finished segments": {finished: 3, spilled: 1},
		"after a restart": {recorded: 1, spilled: 1, restart: true},
	} {
		for _, moment := range []string{"at once", "after a round", "after an outdated round"} {
			for seed := range uint64(8) {
				t.Run(fmt.Sprint(name, "/", moment, "/", seed), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						r := newLoggedRig(t, seeded.Rand(t, seed, 0), 1<<20, int64(len(serialMessage(1))+prefix)*2)
						q := r.queues[0]
						spill := func(messages int) {
							for range messages {
								must(t, q.Put(serialMessage(1)))
							}
							must(t, q.stream.Spill())
						}
						for range tt.finished {
							must(t, q.Put(serialMessage(1)))
							_, err := q.Next(1, 1)
							must(t, err)
							q.Release(1)
						}
						spill(tt.recorded)
						time.Sleep(time.Minute)
						if tt.restart {
							must(t, r.stop())
							r.start()
							q = r.queues[0]
						}

						q.mu.Lock()
						round, outdated := q.beginUnlocking(), q.stateLocked() // holds back the round that follows a spill
						q.mu.Unlock()
						spill(tt.spilled)
						if moment == "after an outdated round" {
							must(t, q.writeMeta(outdated, datadir.Now))
						}
						if moment != "after a round" {
							r.kill()
						}
						q.mu.Lock()
						q.endLocked(round, nil)
						q.mu.Unlock()
						synctest.Wait()

						want := append(slices.Repeat([]int{1}, tt.recorded+tt.spilled), 2)
						if got := crashAndRunUpstream(t, r, seed > 0); !slices.Equal(got, want) {
							t.Errorf("the queue has %v, want %v", got, want)
						}
					})
				})
			}
		}
	}
}

// The first positions after a graceful stop have another size, so they replace the meta file.
func TestUpstreamFindsTheReplacedPositionsAfterAPowerFailure(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			r := newLoggedRig(t, seeded.Rand(t, seed, 0), 1<<20, 1<<20)
			must(t, r.queues[0].Put(serialMessage(3), serialMessage(1)))
			must(t, r.stop())
			r.start()
			q := r.queues[0]
			_, err := q.Next(1, 1)
			must(t, err)
			q.Release(1)
			must(t, errors.Join(q.SyncPositions(), q.dir.Sync()))
			if got := crashAndRunUpstream(t, r, true); !slices.Equal(got, []int{1, 2}) {
				t.Errorf("seed %d: the queue has %v, want [1 2]", seed, got)
			}
		})
	}
}

// The meta file cannot be replaced on a full disk, and upstream's queue would start at segment 0 if it were empty.
func TestUpstreamFindsThePositionsAfterARemovalOnAFullDisk(t *testing.T) {
	for steps, done := int64(0), false; !done; steps++ {
		synctest.Test(t, func(t *testing.T) {
			r := newLoggedRig(t, seeded.Rand(t, uint64(steps), 0), 1<<20, int64(len(serialMessage(1))+prefix))
			must(t, r.queues[0].Put(serialMessage(1), serialMessage(1), serialMessage(1)))
			must(t, r.stop())
			r.start()
			must(t, r.log.Commit())
			q := r.queues[0]
			_, err := q.Next(1, 1)
			must(t, err)
			q.Release(1)
			r.disk.KeepFull()

			var taken atomic.Int64
			r.mount.Before = func() {
				if taken.Add(1) > steps {
					r.kill()
				}
			}
			q.SyncPositions() // the disk is full, or the process is killed
			done = taken.Load() <= steps
			if got := crashAndRunUpstream(t, r, true); !slices.Equal(got[max(0, len(got)-3):], []int{1, 1, 2}) {
				t.Errorf("after %d steps, the queue has %v, want it to end with [1 1 2]", steps, got)
			}
		})
	}
}

func TestSpillWithoutPositionsReportsNoMissingSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLoggedRig(t, seeded.Rand(t, 1, 0), 1<<20, 1<<20)
		defer r.crash(false)
		frame := append(binary.BigEndian.AppendUint32(nil, uint32(len(serialMessage(1)))), serialMessage(1)...)
		for _, segment := range []int64{5, 6} {
			stream := r.log.Stream("q7" + StreamSuffix)
			writes := []msglog.Write{{Data: frame, Messages: 1, Run: stream.NewRun(segment, 0)}}
			must(t, stream.Admit(writes))
			stream.Append(writes)
			must(t, stream.Spill())
		}
		q, err := r.open(7, r.log)
		must(t, err)
		defer q.Close()
		if got := unreadNumbers(t, q); !slices.Equal(got, []int{1, 1}) || r.damage.Load() != nil {
			t.Errorf("the queue has %v, and reported %v", got, r.damage.Load())
		}
	})
}

func TestFailedRecordOfASegmentCausesNoDamageReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLoggedRig(t, seeded.Rand(t, 1, 0), 1<<20, int64(len(serialMessage(1))+prefix))
		defer r.crash(false)
		q := r.queues[0]
		must(t, q.Put(serialMessage(1), serialMessage(1)))
		r.errRecorded = errors.New("the fsync has failed")
		if q.stream.Spill() == nil {
			t.Fatal("the spill has succeeded")
		}
		r.errRecorded = nil
		for range 2 {
			_, err := q.Next(1, 1)
			must(t, err)
		}
		q.Release(2)
		must(t, r.stop())
		r.start()
		if d := r.damage.Load(); d != nil || r.queues[0].Depth() != 0 {
			t.Errorf("the queue has depth %d, and reported %v", r.queues[0].Depth(), d)
		}
	})
}

func TestMetaFileMayEndWithZeros(t *testing.T) {
	if s, err := parseState([]byte("3\n0,0\n2,67\n\x00\x00")); err != nil || s != (state{depth: 3, tail: Position{2, 67}}) {
		t.Errorf("got %q, %v", s, err)
	}
}

func TestStateReachesASpilledSegment(t *testing.T) {
	backlog := state{depth: 7, released: Position{2, 10}, tail: Position{3, 20}}
	for name, tt := range map[string]struct {
		segment  int64
		released Position
		want     state
	}{
		"current":         {3, Position{9, 0}, backlog},
		"nothing is read": {4, Position{}, state{unknown, Position{2, 10}, Position{4, 0}}},
		"before the tail": {4, Position{3, 5}, state{unknown, Position{2, 10}, Position{4, 0}}},
		"after the tail":  {7, Position{6, 5}, state{unknown, Position{6, 5}, Position{7, 0}}},
		"all is read":     {8, Position{8, 5}, state{0, Position{8, 0}, Position{8, 0}}},
	} {
		got := backlog.reaching(tt.segment, tt.released)
		parsed, err := parseState([]byte(got.padded()))
		if got != tt.want || parsed != got || err != nil || len(got.padded()) != paddedMeta {
			t.Errorf("%s: got %q, which parses as %q, %v; want %q", name, got.padded(), parsed, err, tt.want)
		}
	}
}
