package redo

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A nearlyFullLog has no space for large writes, so that a disk queue repeats them in parts.
type nearlyFullLog struct{ *Log }

func (l nearlyFullLog) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := l.Log.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return nearlyFullFile{f}, nil
}

type nearlyFullFile struct{ datadir.File }

func (f nearlyFullFile) WriteAt(b []byte, offset int64) (int, error) {
	if len(b) > 100_000 {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(b, offset)
}

// commitAll commits until each file has reported its failed writeback.
func (r *rig) commitAll() {
	r.Helper()
	var err error
	for range 5 {
		r.log.mu.Lock()
		r.log.requireFullLocked()
		r.log.mu.Unlock()
		err = r.log.Commit(r.log.Mark())
	}
	r.must(err)
}

func TestMessageThatIsWrittenInPartsArrivesIntactOrNotAtAll(t *testing.T) {
	const header = "a header of 26 bytes......"
	large, small := []byte(header+strings.Repeat("x", 200_000)), []byte(header+"acknowledged")

	for name, lastPart := range map[string]error{"all parts fit": nil, "the last part does not fit": syscall.ENOSPC} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(40) {
				r, rng := newRig(t, seed, 1<<20), seeded.Rand(t, seed, 2)
				writePart := func(size int64, write func() error) error {
					if size < 1000 { // not a part of the large message
						return write()
					}
					if rng.IntN(2) == 0 {
						r.disk.FailWritebackPartly()
						r.disk.Evict()
					}
					if rng.IntN(2) == 0 {
						r.commitAll() // as other publishers do
					}
					if size < pageSize && lastPart != nil {
						return lastPart
					}
					return write()
				}
				q, err := diskqueue.Open(simdisk.Root, "q", diskqueue.Options{
					FS: nearlyFullLog{r.log}, Logged: true, Checksums: true, RetryWrite: writePart,
					MinMessage: len(header), MaxMessage: 1 << 20, MaxBytesPerFile: 1 << 20, SyncEvery: -1, SyncTimeout: time.Hour,
					Plausible: func(b []byte) bool { return bytes.HasPrefix(b, []byte(header)) },
				})
				r.must(err)

				if err := q.Put(large); !errors.Is(err, lastPart) {
					t.Fatalf("seed %d: Put = %v, want %v", seed, err, lastPart)
				}
				r.commitAll()
				mark := r.log.Mark()
				r.must(errors.Join(q.Put(small), r.log.Commit(mark)))

				var got [][]byte
				_, err = q.Peek(diskqueue.Position{}, func(_ diskqueue.Position, m []byte) bool {
					if !bytes.Equal(m, large) {
						got = append(got, bytes.Clone(m))
					}
					return true
				})
				if err != nil || !slices.EqualFunc(got, [][]byte{small}, bytes.Equal) {
					t.Errorf("seed %d: apart from the intact large message, read %.40q with error %v; want only %q", seed, got, err, small)
				}
				r.must(q.Delete())
				r.crash(false)
			}
		})
	}
}

func TestCrashDuringAWriteInPartsLeavesNoDamage(t *testing.T) {
	const header = "a header of 26 bytes......"
	large, small := []byte(header+strings.Repeat("x", 200_000)), []byte(header+"acknowledged")

	for name, tt := range map[string]struct {
		lastPart error
		proceed  bool // another message follows, and is committed
		want     [][]byte
	}{
		"the last part is not committed":  {want: [][]byte{small}},
		"the last part is committed":      {proceed: true, want: [][]byte{small, large, small}},
		"the truncation is not committed": {lastPart: syscall.ENOSPC, want: [][]byte{small}},
		"the truncation is committed":     {lastPart: syscall.ENOSPC, proceed: true, want: [][]byte{small, small}},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(20) {
				r, rng := newRig(t, seed, 1<<20), seeded.Rand(t, seed, 2)
				writePart := func(size int64, write func() error) error {
					if size < 1000 { // not a part of the large message
						return write()
					}
					r.must(r.log.Commit(r.log.Mark())) // as other publishers do
					if rng.IntN(3) == 0 {
						r.commitAll()
					}
					if size < pageSize && tt.lastPart != nil {
						return tt.lastPart
					}
					return write()
				}
				o := diskqueue.Options{
					FS: nearlyFullLog{r.log}, Logged: true, Checksums: true, RetryWrite: writePart,
					MinMessage: len(header), MaxMessage: 1 << 20, MaxBytesPerFile: 1 << 20, SyncEvery: -1, SyncTimeout: time.Hour,
				}
				q, err := diskqueue.Open(simdisk.Root, "q", o)
				r.must(err)
				r.must(q.Put(small))
				if err := q.Put(large); !errors.Is(err, tt.lastPart) {
					t.Fatalf("seed %d: Put = %v, want %v", seed, err, tt.lastPart)
				}
				if tt.proceed {
					r.must(r.log.Commit(r.log.Mark()))
					r.must(errors.Join(q.Put(small), r.log.Commit(r.log.Mark())))
				}

				r.crash(rng.IntN(2) == 0)
				q.Close() // fails, because its process is dead
				r.must(r.open())
				o.FS, o.Restored = r.log, true
				o.Failed = func(err error) { t.Errorf("seed %d: %v", seed, err) }
				q, err = diskqueue.Open(simdisk.Root, "q", o)
				r.must(err)

				var got [][]byte
				_, err = q.Peek(diskqueue.Position{}, func(_ diskqueue.Position, m []byte) bool {
					got = append(got, bytes.Clone(m))
					return true
				})
				if err != nil || !slices.EqualFunc(got, tt.want, bytes.Equal) {
					t.Errorf("seed %d: read %.40q with error %v; want %.40q", seed, got, err, tt.want)
				}
				r.must(q.Delete())
				r.crash(false)
			}
		})
	}
}
