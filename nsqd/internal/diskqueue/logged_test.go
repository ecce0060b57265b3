//go:build invariants

package diskqueue

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskwork"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

var loggedSeeds = flag.Uint64("logged-seeds", 100, "number of random histories of queues with a message log")

// A loggedRig is one process after another, each with a message log and three queues on a simulated disk.
type loggedRig struct {
	*testing.T
	disk    *simdisk.Disk
	mount   *simdisk.Mount
	kill    func()
	logSize int64
	options Options
	log     *msglog.Log
	queues  [3]*Queue // the last one releases in rounds, as a topic does
	damage  atomic.Pointer[Damage]

	errRecorded error // is added to the result of RecordSegment
}

func newLoggedRig(t *testing.T, rng *rand.Rand, logSize, maxBytesPerFile int64) *loggedRig {
	journal := simdisk.Journal(rng.IntN(2))
	r := &loggedRig{T: t, logSize: logSize, disk: simdisk.New(simdisk.Config{
		Size: 64 << 20, BlockSize: 512, Journal: journal, ReportsLostBlocks: rng.IntN(2) == 0,
		Rand: seeded.Rand(t, rng.Uint64(), 0),
	})}
	r.options = Options{
		MaxBytesPerFile: maxBytesPerFile, MinMessage: headerSize, SyncEvery: -1, Checksums: true, Restored: true,
		Plausible: func(head []byte) bool { return head[0] == '0' },
		Failed: func(err error) {
			if d, ok := errors.AsType[*Damage](err); ok {
				r.damage.Store(d)
			}
		},
	}
	r.start()
	return r
}

func (r *loggedRig) start() {
	alive, kill := context.WithCancel(context.Background())
	mount := r.disk.Mount(alive)
	r.mount, r.kill = mount, kill
	recovery, err := msglog.Recover(mount, simdisk.Root)
	if err != nil || recovery.Damaged {
		r.Fatalf("the recovery returned %v, and damage %v", err, recovery.Damaged)
	}
	r.log = msglog.New(msglog.Config{
		FS: mount, Dir: simdisk.Root, Size: r.logSize, MaxAge: 2 * time.Second, Linger: time.Millisecond, Work: diskwork.New(),
		Claim: func() error { return nil }, CheckDir: func() error { return nil }, Failed: func(error) {}, IsShared: IsMeta,
		Created: func(log *msglog.Log, name string) error {
			return errors.Join(RecordSegment(log, simdisk.Root, name), r.errRecorded)
		},
		Store: func(name string, at msglog.Position, parts [][]byte) error {
			return Spill(simdisk.Root, strings.TrimSuffix(name, StreamSuffix), Options{FS: mount}, at, parts)
		},
	}, recovery)
	for i := range r.queues {
		r.queues[i], err = r.open(i, r.log)
		must(r.T, err)
	}
}

func (r *loggedRig) open(i int, fsys datadir.FS) (*Queue, error) {
	o, name := r.options, fmt.Sprint("q", i)
	o.FS, o.Listed = fsys, []int64{}
	for file := range r.disk.Files() {
		digits := strings.TrimSuffix(strings.TrimPrefix(file, name+".diskqueue."), ".dat")
		if n, err := strconv.ParseInt(digits, 10, 64); err == nil {
			o.Listed = append(o.Listed, n)
		}
	}
	if i == len(r.queues)-1 {
		o.MayLetGo = func() error { return nil }
	}
	return Open(simdisk.Root, name, o)
}

func (r *loggedRig) stop() (err error) {
	for _, q := range r.queues {
		err = errors.Join(err, q.Close())
	}
	return errors.Join(err, r.log.Close())
}

func (r *loggedRig) crash(losePower bool) {
	r.kill()
	r.stop() // waits for the background work, and has no effect on the disk
	r.mount.CloseFiles()
	r.disk.SetCondition(simdisk.Working)
	r.disk.Unfill()
	if losePower {
		r.disk.LosePower()
	}
}

// serialMessage returns a message that starts with n, and whose length and content follow from n.
func serialMessage(n int) []byte {
	return fmt.Appendf(nil, "%026d%s", n, strings.Repeat(string(rune('a'+n%26)), n*37%1500))
}

func numberOf(t *testing.T, message []byte) int {
	t.Helper()
	n, _ := strconv.Atoi(string(message[:headerSize]))
	if string(message) != string(serialMessage(n)) {
		t.Fatalf("read the corrupt message %.60q", message)
	}
	return n
}

func unreadNumbers(t *testing.T, q *Queue) (numbers []int) {
	t.Helper()
	damaged, err := q.Peek(Position{}, func(_ Position, message []byte) bool {
		numbers = append(numbers, numberOf(t, message))
		return true
	})
	if damaged || err != nil || q.Depth() != int64(len(numbers)) {
		t.Fatalf("%s lists %d messages at depth %d, with damage %v and error %v", q.name, len(numbers), q.Depth(), damaged, err)
	}
	return numbers
}

// A loggedModel has the messages of one queue. Its other fields are indexes of them.
type loggedModel struct {
	put                 []int
	forgotten, released int // a crash must not bring back the earlier ones, and may do so
	read, committed     int
}

// step runs a random operation or fault.
func (r *loggedRig) step(rng *rand.Rand, models *[3]loggedModel, serial *int) {
	i := rng.IntN(len(r.queues))
	q, m := r.queues[i], &models[i]
	switch action := rng.IntN(40); {
	case action < 14:
		var batch [][]byte
		var numbers []int
		for range 1 + rng.IntN(4) {
			*serial++
			batch, numbers = append(batch, serialMessage(*serial)), append(numbers, *serial)
		}
		for j := i; j < len(r.queues); j++ {
			if r.queues[j].Put(batch...) == nil {
				models[j].put = append(models[j].put, numbers...)
			}
		}
	case action < 24:
		messages, _ := q.Next(1+rng.IntN(12), 8000) // an error consumes nothing
		for _, message := range messages {
			if n := numberOf(r.T, message); n != m.put[m.read] {
				r.Fatalf("%s returned message %d, want %d", q.name, n, m.put[m.read])
			}
			m.read++
		}
	case action < 31:
		n := []int{m.read - m.released, rng.IntN(m.read - m.released + 1)}[rng.IntN(2)]
		q.Release(int64(n))
		m.released += n
	case action < 35 && r.log.Commit() == nil:
		for j := range models {
			models[j].committed = len(models[j].put)
		}
	case action == 35 && q.SyncPositions() == nil:
		m.forgotten = m.released
	case action == 36:
		time.Sleep(time.Duration(rng.IntN(4000)) * time.Millisecond)
	case action == 37 && rng.IntN(3) == 0:
		err := q.Empty()
		m.read, m.released = len(m.put), len(m.put)
		if err == nil {
			m.forgotten = len(m.put)
		}
	case action == 38 && rng.IntN(3) == 0:
		[]func(){r.disk.FailWriteback, r.disk.FailWritebackPartly, r.disk.Evict, r.disk.KeepFull,
			func() { r.disk.SetCondition(simdisk.LosingWrites) }}[rng.IntN(5)]()
	case action == 39:
		r.disk.SetCondition(simdisk.Working)
		r.disk.Unfill()
	}
}

// resume checks the messages of a queue after a restart, and makes them the model's.
func (m *loggedModel) resume(t *testing.T, got []int) {
	t.Helper()
	first := m.released
	if len(got) > 0 {
		first = slices.Index(m.put, got[0])
	}
	end := first + len(got)
	lost := m.committed > m.released && (first > m.released || end < m.committed)
	if lost || (len(got) > 0 && first < m.forgotten) || end > len(m.put) || !slices.Equal(got, m.put[first:end]) {
		t.Fatalf("the queue has %v, but its history is %+v", got, *m)
	}
	*m = loggedModel{put: got, committed: len(got)}
}

func TestLoggedQueuesKeepCommittedMessagesInOrder(t *testing.T) {
	for seed := range *loggedSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := seeded.Rand(t, seed, 7)
				r := newLoggedRig(t, rng, []int64{2000, 20_000, 1 << 20}[rng.IntN(3)], []int64{3000, 1 << 20}[rng.IntN(2)])
				defer r.crash(false)
				var models [3]loggedModel
				serial := 0
				for range 4 {
					var left atomic.Int64
					left.Store(rng.Int64N(800))
					kill := r.kill
					r.mount.Before = func() {
						if left.Add(-1) < 0 {
							kill()
						}
					}
					for n := 0; n < 300 && left.Load() >= 0; n++ {
						r.step(rng, &models, &serial)
					}
					r.crash(rng.IntN(4) > 0)
					r.start()
					must(t, r.log.Commit())
					for i := range models {
						models[i].resume(t, unreadNumbers(t, r.queues[i]))
					}
				}

				// After a graceful stop, the files are complete without the log.
				must(t, r.stop())
				r.mount.CloseFiles()
				r.disk.LosePower()
				for i := range models {
					q, err := r.open(i, r.mount)
					must(t, err)
					if got := unreadNumbers(t, q); !slices.Equal(got, models[i].put) {
						t.Errorf("without the log, %s has %v, want %v", q.name, got, models[i].put)
					}
					must(t, q.Close())
				}
				if d := r.damage.Load(); d != nil {
					t.Errorf("a queue has reported %v", d)
				}
			})
		})
	}
}

func TestLoggedQueueThatKeepsUpHasNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLoggedRig(t, seeded.Rand(t, 1, 0), 64<<10, 1<<20)
		q := r.queues[0]
		for n := range 2000 { // five messages are always in flight
			must(t, q.Put(serialMessage(n)))
			must(t, r.log.Commit())
			if messages, err := q.Next(1, 1); err != nil || numberOf(t, messages[0]) != n {
				t.Fatalf("Next returned %.30q, %v; want message %d", messages, err, n)
			}
			if n >= 5 {
				q.Release(1)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if files := r.disk.Files(); len(files) != len(msglog.FileNames) {
			t.Errorf("the directory has %v, want only the log", files)
		}
		r.crash(true)
		r.start()
		if got := unreadNumbers(t, r.queues[0]); len(got) < 5 || len(got) > 6 {
			t.Errorf("a power failure has left %v, want the messages in flight at the last commit", got)
		}
		r.crash(false)
	})
}

// A shutdown reopens each queue that has failed to close, whose stream may be ahead of the last commit.
func TestReopenedLoggedQueueKeepsTheFilesOfTheLastCommit(t *testing.T) {
	for _, rewrites := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newLoggedRig(t, seeded.Rand(t, 1, 0), 1<<20, 1<<20)
			defer r.crash(false)
			must(t, errors.Join(r.queues[0].Put(serialMessage(1)), r.stop()))
			r.crash(false)
			r.start()
			q := r.queues[0]
			must(t, errors.Join(q.Put(serialMessage(2)), r.log.Commit())) // in a second segment
			_, err := q.Next(1, 1)
			must(t, err)

			r.disk.SetCondition(simdisk.LosingWrites)
			if rewrites {
				end := q.BeginRewrite()
				must(t, q.Put(serialMessage(1)))
				end()
			}
			q.Release(1)
			if q.Close() == nil {
				t.Fatal("the queue has closed without an error")
			}
			q, err = r.open(0, r.log)
			if err == nil {
				q.Close() // it fails again
			}
			if (err != nil) != rewrites { // a new queue would not know which puts are rewrites
				t.Errorf("with rewrites %t, Open returned %v", rewrites, err)
			}

			r.crash(true)
			r.start()
			if got, d := unreadNumbers(t, r.queues[0]), r.damage.Load(); !slices.Equal(got, []int{1, 2}) || d != nil {
				t.Errorf("with rewrites %t, the queue has %v and the damage %v, want both messages", rewrites, got, d)
			}
		})
	}
}

func TestDeletedLoggedQueueLeavesNothingToItsSuccessor(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			r := newLoggedRig(t, seeded.Rand(t, seed, 0), 1<<20, 1<<20)
			must(t, r.queues[0].Put(serialMessage(1)))
			time.Sleep(5 * time.Second) // it is spilled
			must(t, r.queues[0].Put(serialMessage(2)))
			must(t, errors.Join(r.log.Commit(), r.queues[0].Delete()))

			var want []int
			if seed%2 == 0 {
				q, err := r.open(0, r.log)
				must(t, err)
				must(t, errors.Join(q.Put(serialMessage(3)), r.log.Commit()))
				r.queues[0], want = q, []int{3}
			}
			r.crash(true)
			r.start()
			if got := unreadNumbers(t, r.queues[0]); !slices.Equal(got, want) {
				t.Errorf("the new queue has %v, want %v", got, want)
			}
			r.crash(false)
		})
	}
}

func TestDamagedFileOfALoggedQueueHidesNoLaterMessage(t *testing.T) {
	const segment, checksums = "q0.diskqueue.000000.dat", "q0.diskqueue.000000.crc"
	for name, tt := range map[string]struct {
		damage func(*loggedRig)
		want   []int
	}{
		"deleted":   {func(r *loggedRig) { r.disk.RemoveFiles(func(name string) bool { return name == segment }) }, []int{32}},
		"truncated": {func(r *loggedRig) { r.disk.Overwrite(segment, r.disk.Contents()[segment][:1500]) }, []int{30, 32}},
		"intact, without checksums": {func(r *loggedRig) {
			r.disk.Overwrite(checksums, nil)
			r.queues[0].Distrust(func([]byte) bool { return true })
		}, []int{30, 31, 32}},
	} {
		for _, wait := range []time.Duration{0, 5 * time.Second} { // the later message is in the log, or spilled too
			synctest.Test(t, func(t *testing.T) {
				r := newLoggedRig(t, seeded.Rand(t, 1, 0), 1<<20, 1<<20)
				defer r.crash(false)
				q := r.queues[0]
				must(t, q.Put(serialMessage(30), serialMessage(31)))
				time.Sleep(5 * time.Second)
				tt.damage(r)
				must(t, q.Put(serialMessage(32)))
				time.Sleep(wait)

				var got []int
				for q.Depth() > 0 {
					messages, err := q.Next(10, 1<<20)
					must(t, err)
					for _, message := range messages {
						got = append(got, numberOf(t, message))
					}
				}
				if reported := r.damage.Load() != nil; !slices.Equal(got, tt.want) || reported != (len(got) < 3) {
					t.Errorf("%s, after %v: read %v with damage %v, want %v", name, wait, got, r.damage.Load(), tt.want)
				}
			})
		}
	}
}

// A Put is repeated after a full disk, so an attempt must not change the writes that it divides among segments.
func TestRepeatedLoggedPutHasAllMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLoggedRig(t, seeded.Rand(t, 0, 0), 1<<20, 200)
		writes := make([]msglog.Write, 3, 8) // the capacity would let a cut shift them in place
		for n := range 6 {
			w, message := &writes[n/2], serialMessage(n+1)
			w.Data = append(binary.BigEndian.AppendUint32(w.Data, uint32(len(message))), message...)
			w.Messages++
		}
		must(t, r.log.Commit())
		r.disk.Fill(0)
		if err := r.queues[0].PutShared(writes); !datadir.IsFull(err) {
			t.Fatalf("a Put on a full disk returned %v", err)
		}
		r.disk.Unfill()
		must(t, r.queues[0].PutShared(writes))
		if got, want := unreadNumbers(t, r.queues[0]), []int{1, 2, 3, 4, 5, 6}; !slices.Equal(got, want) {
			t.Errorf("the queue has %v, want %v", got, want)
		}
		must(t, r.stop())
	})
}

// restartWithoutLog is a graceful stop, which removes the log, and a start.
func (r *loggedRig) restartWithoutLog() {
	must(r.T, r.stop())
	r.crash(false)
	r.disk.RemoveFiles(func(path string) bool { return slices.Contains(msglog.FileNames[:], path) })
	r.start()
	must(r.T, r.log.Commit())
}

func TestPositionsOfADeletedQueueHideNoMessageOfItsSuccessor(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			r := newLoggedRig(t, seeded.Rand(t, seed, 0), 1<<20, 1<<20)
			defer r.crash(false)
			must(t, errors.Join(r.queues[0].Put(serialMessage(1)), r.queues[0].stream.Spill(), r.queues[0].Empty()))
			r.restartWithoutLog()

			r.mount.Before = func() {
				if _, ok := r.disk.Files()["q0.diskqueue.meta.dat"]; !ok { // only the sync of the removal fails
					r.disk.SetCondition(simdisk.ReadOnly)
				}
			}
			if r.queues[0].Delete() == nil {
				t.Fatal("the deletion has succeeded")
			}
			r.mount.Before = nil
			r.disk.SetCondition(simdisk.Working)

			q, err := r.open(0, r.log)
			must(t, err)
			r.queues[0] = q
			must(t, errors.Join(q.Put(serialMessage(2)), r.log.Commit()))
			r.crash(true)
			r.start()
			if got := unreadNumbers(t, r.queues[0]); !slices.Equal(got, []int{2}) {
				t.Errorf("with seed %d, the new queue has %v, want its message", seed, got)
			}
		})
	}
}

func TestReleasedPositionInAMissingSegmentHidesNoLaterMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLoggedRig(t, seeded.Rand(t, 1, 0), 1<<20, 1<<20)
		defer r.crash(false)
		must(t, r.queues[0].Put(serialMessage(1)))
		r.restartWithoutLog()
		q := r.queues[0]
		must(t, errors.Join(q.Put(serialMessage(2)), q.Put(serialMessage(3)), q.stream.Spill(), q.SyncPositions()))

		for range 2 {
			_, err := q.Next(1, 1)
			must(t, err)
		}
		q.Release(2) // only the stream has this position, which is in the second segment
		must(t, q.stream.Sync(true, datadir.Now))
		r.crash(false)
		r.disk.RemoveFiles(func(path string) bool { return path == q.file(1) })

		r.start()
		must(t, errors.Join(r.queues[0].Put(serialMessage(4)), r.queues[0].SyncPositions()))
		r.crash(true)
		r.start()
		if got := unreadNumbers(t, r.queues[0]); !slices.Contains(got, 4) {
			t.Errorf("the queue has %v, want the last message", got)
		}
	})
}

// With the released locks, positions that lingered under one would also stop the clock of a test forever.
func TestLingeringPositionsDelayNoSpill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLoggedRig(t, seeded.Rand(t, 1, 0), 1<<20, 1<<20)
		defer r.crash(false)
		q := r.queues[0]
		must(t, errors.Join(q.Put(serialMessage(1)), r.log.Commit()))
		began, saved := time.Now(), make(chan error)
		go func() { saved <- q.replaceMeta(state{}, datadir.Soon) }()
		synctest.Wait()

		must(t, errors.Join(q.stream.Spill(), <-saved))
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the spill has waited %v for the positions", waited)
		}
	})
}
