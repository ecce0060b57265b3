package diskqueue

import (
	"bytes"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

func openWithBudget(t *testing.T, segmentSize int64) (*Queue, *simdisk.Mount) {
	mount := simdisk.New(simdisk.Config{Size: 1 << 30, BlockSize: 4096, Rand: seeded.Rand(t, 1, 1)}).Mount(t.Context())
	q, err := Open(simdisk.Root, "q", Options{FS: mount, Budget: new(Budget), MaxBytesPerFile: segmentSize, SyncEvery: -1, SyncTimeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		q.Close()
		if n := q.o.Budget.recent.Load(); n != 0 {
			t.Errorf("a closed queue keeps %d bytes of the shared memory", n)
		}
	})
	return q, mount
}

func TestReaderThatKeepsUpReadsNoFile(t *testing.T) {
	q, mount := openWithBudget(t, 0)
	operations := 0
	mount.Before = func() { operations++ }
	for i := range 10 {
		q.Put([]byte("one"), []byte("two"))
		operations = 0
		if got, err := q.Next(10, 100); len(got) != 2 || (i > 0 && operations > 0) {
			t.Fatalf("read %d returned %q, %v after %d disk operations", i, got, err, operations)
		}
	}
	for range 200 {
		q.Put(make([]byte, 100<<10))
	}
	if n := q.o.Budget.recent.Load(); n > maxRecent {
		t.Errorf("a stalled reader keeps %d bytes", n)
	}
}

func TestCopiesOfRecentPutsKeepOrderAndLimits(t *testing.T) {
	rng := seeded.Rand(t, 1, 2)
	q, _ := openWithBudget(t, 2000)
	var want [][]byte
	for i := range 20_000 {
		if rng.IntN(3) == 0 {
			batch := make([][]byte, 1+rng.IntN(4))
			for j := range batch {
				batch[j] = bytes.Repeat([]byte{byte(i + j)}, rng.IntN(100))
			}
			q.Put(batch...)
			want = append(want, batch...)
			continue
		}
		messages, size := 1+rng.IntN(5), rng.IntN(300)
		got, err := q.Next(messages, size)
		if err != nil || len(got) > messages || (len(got) > 1 && len(bytes.Join(got, nil)) > size) || (len(got) == 0) != (len(want) == 0) {
			t.Fatalf("step %d: Next(%d, %d) = %v, %v", i, messages, size, got, err)
		}
		for _, m := range got {
			if !bytes.Equal(m, want[0]) {
				t.Fatalf("step %d: got %v, want %v", i, m, want[0])
			}
			want = want[1:]
		}
		q.Release(int64(len(got)))
		if q.Depth() != int64(len(want)) {
			t.Fatalf("step %d: depth %d, want %d", i, q.Depth(), len(want))
		}
	}
}
