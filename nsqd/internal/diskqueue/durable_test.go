package diskqueue

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestDurableReportsAFailedSyncUntilItsMessagesAreConsumed(t *testing.T) {
	for name, damaged := range map[string]bool{"intact": false, "damaged": true} {
		t.Run(name, func(t *testing.T) {
			q, d, dir := openFaulty(t, Options{})
			mustPut(t, q, "a", "b")
			d.set("sync", syscall.EIO)
			q.Sync()
			d.set("sync", nil)
			mustPut(t, q, "c")
			if err := q.Durable(); !errors.Is(err, syscall.EIO) {
				t.Fatalf("after a later successful fsync: got %v, want EIO", err)
			}
			if damaged {
				os.Truncate(filepath.Join(dir, segmentName(0)), 0)
			}
			consume(t, q)
			if err := q.Durable(); (err != nil) != damaged {
				t.Fatalf("after consuming the queue: got %v, want an error: %t", err, damaged)
			}
			if err := errors.Join(q.Empty(), q.Durable()); err != nil {
				t.Fatalf("after Empty: %v", err)
			}
		})
	}
}

func TestConsumedMessagesStayWhileMayLetGoFails(t *testing.T) {
	var refusal error = syscall.EIO
	dir := t.TempDir()
	q := mustOpen(t, dir, Options{MaxBytesPerFile: 16, SyncEvery: -1, SyncTimeout: 1 << 50, MayLetGo: func() error { return refusal }})
	mustPut(t, q, "a", "b", "c", "d", "e")
	consume(t, q)
	q.GiveBack()
	if err := q.flush(false); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	want(t, consume(t, mustOpen(t, crash(t, dir), Options{})), []string{"a", "b", "c", "d", "e"})

	q.mu.Lock()
	round := q.beginUnlocking() // excludes a background round
	refusal = nil
	q.endLocked(round, nil)
	q.mu.Unlock()
	if err := q.flush(false); err != nil {
		t.Fatal(err)
	}
	want(t, consume(t, mustOpen(t, crash(t, dir), Options{})), nil)
}

func TestFailedFsyncOfARewriteKeepsTheEarlierRecord(t *testing.T) {
	q, d, dir := openFaulty(t, Options{SyncEvery: -1, SyncTimeout: 1 << 50})
	mustPut(t, q, "a")
	_, err := q.Next(1, 1<<20)
	if err := errors.Join(err, q.SyncPositions()); err != nil {
		t.Fatal(err)
	}
	end := q.BeginRewrite()
	mustPut(t, q, "a")
	end()
	q.Release(1)
	d.set("sync", syscall.EIO)
	q.Sync()
	d.set("sync", nil)
	if err := q.SyncPositions(); !errors.Is(err, syscall.EIO) {
		t.Errorf("SyncPositions returned %v, want EIO", err)
	}
	afterPowerFailure := crash(t, dir)
	if err := os.Truncate(filepath.Join(afterPowerFailure, segmentName(0)), prefix+1); err != nil {
		t.Fatal(err)
	}
	want(t, drain(t, mustOpen(t, afterPowerFailure, Options{})), []string{"a"})

	drain(t, q)
	q.Release(1)
	if err := q.SyncPositions(); err != nil {
		t.Fatal(err)
	}
	want(t, drain(t, mustOpen(t, crash(t, dir), Options{})), nil)
}
