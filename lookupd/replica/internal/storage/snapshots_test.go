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

// beginSnapshot writes a snapshot of index as far as Close.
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

// newestState returns the index of the snapshot that a node would begin with, 0 if none
// counts, and fails if it is not whole.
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
		t.Errorf("snapshot of %d bytes, index %d, members %v has %q, %v", meta.Size, meta.Index, meta.Configuration.Servers, state, err)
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

// The process may end after any step of two snapshots in a row, and after any step of the
// one that follows such an end. What counted goes on counting until a newer one does.
func TestSnapshotsInterruptedInARow(t *testing.T) {
	intact := t.TempDir()
	if err := beginSnapshot(t, mustOpenSnapshots(t, intact), 10).Close(); err != nil {
		t.Fatal(err)
	}
	folders := []string{intact}
	for _, index := range []uint64{20, 30, 40} {
		var cut []string
		for _, dir := range folders {
			before := newestState(t, mustOpenSnapshots(t, dir))
			for ends := 0; ; ends++ {
				here := copyFolder(t, dir)
				steps := beginSnapshot(t, mustOpenSnapshots(t, here), index).steps()
				if ends > len(steps) {
					break
				}
				for i, step := range steps[:ends] {
					if err := step(); err != nil {
						t.Fatalf("step %d: %v", i, err)
					}
				}
				after := copyFolder(t, here)
				got := newestState(t, mustOpenSnapshots(t, after))
				if got != before && got != index || ends == len(steps) && got != index {
					t.Errorf("after %d of %d steps of snapshot %d, the one that counts is %d; before it was %d", ends, len(steps), index, got, before)
				}
				for _, name := range snapshotNames(t, after) {
					if strings.HasSuffix(name, unfinishedSuffix) {
						t.Errorf("after %d steps of snapshot %d and a new start, %s is still there", ends, index, name)
					}
				}
				if ends%3 == 1 { // of each kind of end one goes on to the next
					cut = append(cut, here)
				}
			}
		}
		folders = cut
	}
}

// Earlier versions sealed a snapshot after they had removed older ones: two interruptions
// left two whole ones without a seal, and no other.
func TestSnapshotsThatWereNeverSealedAreFound(t *testing.T) {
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
		t.Fatalf("the test is void: snapshot %d counts", got)
	}
	if got := newestState(t, mustOpenSnapshots(t, dir)); got != 30 {
		t.Errorf("after a new start snapshot %d counts, want 30", got)
	}

	// But not one that was damaged as well.
	for _, name := range snapshotNames(t, dir) {
		os.Remove(filepath.Join(dir, snapshotsDir, name, snapshotSumFile))
		overwrite(t, filepath.Join(dir, snapshotsDir, name), snapshotStateFile, "state at 99")
	}
	if got := newestState(t, mustOpenSnapshots(t, dir)); got != 0 {
		t.Errorf("snapshot %d counts, though its content is another", got)
	}
}

func TestSnapshotThatFailsLeavesNothing(t *testing.T) {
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
	failing.state.Close() // no more can be written
	if err := failing.Close(); err == nil {
		t.Error("a snapshot that could not be synced was closed without an error")
	}
	if _, err := state.Stat(); !errors.Is(err, os.ErrClosed) {
		t.Errorf("the file of a cancelled snapshot is still open: %v", err)
	}
	if names := snapshotNames(t, dir); len(names) != 1 || newestState(t, s) != 10 {
		t.Errorf("the folder has %v, want the first snapshot alone", names)
	}
}

// A snapshot takes the place of the older of two rather than not be written, but never
// of the last one, nor of what the log needs.
func TestRoomForASnapshot(t *testing.T) {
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
		if fits := err == nil; fits != tt.fits || !fits && !errors.Is(err, ErrNoSpace) {
			t.Errorf("%d bytes: %v, want them to fit: %v", tt.size, err, tt.fits)
		}
		if names := snapshotNames(t, dir); len(names) != tt.stays || newestState(t, s) != 20 {
			t.Errorf("%d bytes: left are %v, want %d with the newest", tt.size, names, tt.stays)
		}
	}
	s.free = func(string) (int64, error) { return 0, syscall.EIO }
	if err := s.checkSpace(1); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want what the disk said", err)
	}
}

// A snapshot whose description has changed is passed over: Raft would believe it.
func TestSnapshotWithAnotherDescriptionIsNotListed(t *testing.T) {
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
			t.Fatalf("the test is void: no index in %s", b)
		}
		return []byte(changed)
	})
	if list, err := store.List(); len(list) != 0 || err != nil {
		t.Errorf("%d snapshots are listed, %v, want none", len(list), err)
	}
}
