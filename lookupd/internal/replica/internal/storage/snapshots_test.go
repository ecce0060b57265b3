package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func mustOpenSnapshots(t *testing.T, dataPath string) *snapshotStore {
	t.Helper()
	s, err := openSnapshots(dataPath, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// beginSnapshot writes a snapshot at index, and leaves closing it to the caller.
func beginSnapshot(t *testing.T, s *snapshotStore, index uint64) *snapshotSink {
	t.Helper()
	sink, err := s.Create(raft.SnapshotVersionMax, index, 3, raft.Configuration{Servers: []raft.Server{{ID: "n1/x", Address: "a:1"}}}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{"state at ", fmt.Sprint(index)} {
		if _, err := io.WriteString(sink, part); err != nil {
			t.Fatal(err)
		}
	}
	return sink.(*snapshotSink)
}

// newestState returns the index of the snapshot that a member would restore, or 0 if there is none.
// It fails the test if that snapshot is incomplete.
func newestState(t *testing.T, s *snapshotStore) uint64 {
	t.Helper()
	list, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	if len(list) == 0 {
		return 0
	}
	meta, rd, err := s.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer rd.Close()
	state, err := io.ReadAll(rd)
	if err != nil || string(state) != fmt.Sprint("state at ", meta.Index) || meta.Size != int64(len(state)) || len(meta.Configuration.Servers) != 1 {
		t.Errorf("the snapshot of %d bytes at index %d with members %v contains %q, %v; want the state at that index and one member", meta.Size, meta.Index, meta.Configuration.Servers, state, err)
	}
	return meta.Index
}

// snapshotNames returns the names in the snapshots directory.
func snapshotNames(t *testing.T, dataPath string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(dataPath, snapshotsDir))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// The process may be killed after any step of several consecutive snapshots. A usable snapshot must
// remain usable until a newer one replaces it.
func TestConsecutiveInterruptedSnapshotsKeepAUsableOne(t *testing.T) {
	intact := t.TempDir()
	if err := beginSnapshot(t, mustOpenSnapshots(t, intact), 10).Close(); err != nil {
		t.Fatal(err)
	}
	dirs := []string{intact}
	for _, index := range []uint64{20, 30, 40} {
		var interrupted []string
		for _, dir := range dirs {
			before := newestState(t, mustOpenSnapshots(t, dir))
			for done := 0; ; done++ {
				here := copyDirectory(t, dir)
				steps := beginSnapshot(t, mustOpenSnapshots(t, here), index).steps()
				if done > len(steps) {
					break
				}
				for i, step := range steps[:done] {
					if err := step(); err != nil {
						t.Fatalf("step %d: %v", i, err)
					}
				}
				after := copyDirectory(t, here)
				got := newestState(t, mustOpenSnapshots(t, after))
				if (got != before && got != index) || (done == len(steps) && got != index) {
					t.Errorf("after %d of %d steps of snapshot %d, the newest usable one is %d; want that snapshot or, if it is unfinished, %d", done, len(steps), index, got, before)
				}
				for _, name := range snapshotNames(t, after) {
					if strings.HasSuffix(name, unfinishedSuffix) {
						t.Errorf("after %d steps of snapshot %d and a restart, %s was not removed", done, index, name)
					}
				}
				if done%3 == 1 { // every third interruption point is carried into the next round
					interrupted = append(interrupted, here)
				}
			}
		}
		dirs = interrupted
	}
}

// Earlier versions wrote a snapshot's checksum file after they had removed older snapshots. Two
// interruptions could leave only complete snapshots without that file.
func TestCompleteSnapshotsWithoutAChecksumFileAreRecovered(t *testing.T) {
	dir := t.TempDir()
	s := mustOpenSnapshots(t, dir)
	for _, index := range []uint64{20, 30} {
		sink := beginSnapshot(t, s, index)
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
		remove(t, filepath.Join(dir, snapshotsDir, sink.ID()), snapshotSumFile)
	}
	if got := newestState(t, s); got != 0 {
		t.Fatalf("test setup: snapshot %d is listed, want none", got)
	}
	if got := newestState(t, mustOpenSnapshots(t, dir)); got != 30 {
		t.Errorf("after a restart the newest snapshot is %d, want 30", got)
	}

	// A snapshot whose state is corrupt is not recovered.
	for _, name := range snapshotNames(t, dir) {
		os.Remove(filepath.Join(dir, snapshotsDir, name, snapshotSumFile))
		overwrite(t, filepath.Join(dir, snapshotsDir, name), snapshotStateFile, "state at 99")
	}
	if got := newestState(t, mustOpenSnapshots(t, dir)); got != 0 {
		t.Errorf("the corrupt snapshot %d is listed, want none", got)
	}
}

func TestFailedSnapshotLeavesNoFiles(t *testing.T) {
	dir := t.TempDir()
	s := mustOpenSnapshots(t, dir)
	if err := beginSnapshot(t, s, 10).Close(); err != nil {
		t.Fatal(err)
	}
	cancelled := beginSnapshot(t, s, 20)
	state := cancelled.state
	if err := cancelled.Cancel(); err != nil {
		t.Fatal(err)
	}
	failing := beginSnapshot(t, s, 30)
	failing.state.Close() // makes the sync fail
	if err := failing.Close(); err == nil {
		t.Error("a snapshot that could not be synced was closed without an error")
	}
	if _, err := state.Stat(); !errors.Is(err, os.ErrClosed) {
		t.Errorf("the file of a cancelled snapshot is still open: %v", err)
	}
	if names := snapshotNames(t, dir); len(names) != 1 || newestState(t, s) != 10 {
		t.Errorf("the directory has %v, want only the first snapshot", names)
	}
}

// To make space for a snapshot, the store deletes the older of two. It never deletes the last one,
// and never uses the space that is reserved for the log.
func TestCheckSpaceDeletesOnlyTheOlderSnapshot(t *testing.T) {
	dir := t.TempDir()
	s := mustOpenSnapshots(t, dir)
	for _, index := range []uint64{10, 20} {
		if err := beginSnapshot(t, s, index).Close(); err != nil {
			t.Fatal(err)
		}
	}
	const each = 2 << 20
	s.free = func(string) (int64, error) { return 10<<20 - each*int64(len(snapshotNames(t, dir))), nil }
	tests := []struct {
		size  int64
		fits  bool
		stays int
	}{
		{6<<20 - logReserve, true, 2},
		{6<<20 - logReserve + 1, true, 1},
		{8 << 20, false, 1},
	}
	for _, tt := range tests {
		err := s.checkSpace(tt.size)
		if fits := err == nil; fits != tt.fits || (!fits && !errors.Is(err, ErrNoSpace)) {
			t.Errorf("%d bytes: %v, want them to fit: %v", tt.size, err, tt.fits)
		}
		if names := snapshotNames(t, dir); len(names) != tt.stays || newestState(t, s) != 20 {
			t.Errorf("%d bytes: %v remain, want %d including the newest", tt.size, names, tt.stays)
		}
	}
	s.free = func(string) (int64, error) { return 0, syscall.EIO }
	if err := s.checkSpace(1); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
}

// Raft trusts a snapshot's metadata, so the store must verify it.
func TestSnapshotWithCorruptMetadataIsNotListed(t *testing.T) {
	dir := t.TempDir()
	store, err := openSnapshots(dir, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	sink, err := store.Create(raft.SnapshotVersionMax, 7, 3, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	if list, err := store.List(); len(list) != 1 || err != nil {
		t.Fatalf("%d snapshots are listed, %v, want 1", len(list), err)
	}
	rewrite(t, filepath.Join(dir, snapshotsDir, sink.ID(), snapshotMetaFile), func(b []byte) []byte {
		changed := strings.Replace(string(b), `"Index":7`, `"Index":8`, 1)
		if changed == string(b) {
			t.Fatalf("test setup: no index in %s", b)
		}
		return []byte(changed)
	})
	if list, err := store.List(); len(list) != 0 || err != nil {
		t.Errorf("%d snapshots are listed, %v, want none", len(list), err)
	}
}
