package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/wal"
)

func openWithStore(t *testing.T, store LogStore, dir string) *Store {
	t.Helper()
	s, err := open(store, dir, "n1", func(err error) { t.Errorf("log failed: %v", err) })
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func wantLogStore(t *testing.T, dir string, store LogStore) {
	t.Helper()
	want := map[LogStore]int{LogStoreBoltDB: 1, LogStoreWAL: 2}[store]
	_, err := os.Stat(filepath.Join(dir, logDir))
	if declared, actual := formatOf(t, dir); declared != want || actual != want || (err == nil) != (store == LogStoreWAL) {
		t.Errorf("format %d, recorded as %d, WAL directory: %v; want %s", actual, declared, err, store)
	}
}

// Appends, truncations, compactions and gaps survive any sequence of store changes.
func TestEntriesSurviveChangesOfTheLogStore(t *testing.T) {
	stores := []LogStore{LogStoreWAL, LogStoreBoltDB}
	for seed := range uint64(4) {
		rng, dir := seeded.Rand(t, seed, 0), memoryDir(t)
		store, first := stores[seed%2], uint64(1)
		var model []string // the data of the entries, starting at first
		for round := range uint64(16) {
			s := openWithStore(t, store, dir)
			last, _ := s.Log.LastIndex()
			term, _ := s.Log.GetUint64(currentTermKey)
			if last != first+uint64(len(model))-1 || term != round || s.contiguousFrom > first {
				t.Fatalf("seed %d, round %d: entries %d to %d, term %d; want %d from %d", seed, round, s.contiguousFrom, last, term, len(model), first)
			}
			for i, want := range model {
				var e raft.Log
				if err := s.Log.GetLog(first+uint64(i), &e); err != nil || string(e.Data) != want {
					t.Fatalf("seed %d, round %d: %q, %v; want %q", seed, round, e.Data, err, want)
				}
			}
			var err error
			switch half := uint64(len(model) / 2); {
			case half == 0:
			case rng.IntN(3) == 0:
				err, model = s.Log.DeleteRange(first+half, last), model[:half]
			case rng.IntN(3) == 0:
				// Like Raft, begin at the stored first entry: a deleted prefix may have reappeared.
				stored, indexErr := s.Log.FirstIndex()
				err = errors.Join(indexErr, s.Log.DeleteRange(stored, first+half-1))
				first, model = first+half, model[half:]
			case rng.IntN(3) == 0: // a snapshot was installed
				first, model = last+10, nil
			}
			var batch []*raft.Log
			for i := range 1 + rng.IntN(400) {
				model = append(model, fmt.Sprint(round, "/", i))
				batch = append(batch, &raft.Log{Index: first + uint64(len(model)) - 1, Term: round + 1, Data: []byte(model[len(model)-1])})
			}
			if err := errors.Join(err, s.Log.SetUint64(currentTermKey, round+1), s.Log.StoreLogs(batch), s.Close()); err != nil {
				t.Fatal(err)
			}
			wantLogStore(t, dir, store)
			store = stores[rng.IntN(2)]
		}
	}
}

// withOpener calls use with a logOpener for the data directory of a stopped member.
func withOpener(t *testing.T, dir string, use func(*logOpener) error) {
	t.Helper()
	id, err := ReadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	from, err := checkLog(filepath.Join(dir, logFile))
	if err != nil {
		t.Fatal(err)
	}
	bolt, err := raftguard.OpenBolt(filepath.Join(dir, logFile))
	if err != nil {
		t.Fatal(err)
	}
	defer bolt.Close()
	if err := use(&logOpener{dir: dir, id: &id, bolt: checksummedValues{bolt}, boltFrom: from, free: fsutil.FreeSpace}); err != nil {
		t.Fatal(err)
	}
}

// failingReads fails every GetLog after the first few.
type failingReads struct {
	raftguard.Backend
	left uint64
}

func (f *failingReads) GetLog(index uint64, log *raft.Log) error {
	if f.left == 0 {
		return errors.New("injected")
	}
	f.left--
	return f.Backend.GetLog(index, log)
}

func TestPostponedOrInterruptedMigrationLosesNoEntry(t *testing.T) {
	inWAL := intactDirectory(t)
	inBolt := copyDirectory(t, inWAL)
	openWithStore(t, LogStoreBoltDB, inBolt).Close()
	state, err := loadDirectory(copyDirectory(t, inWAL))
	if err != nil {
		t.Fatal(err)
	}
	full := func(o *logOpener) { o.free = func(string) (int64, error) { return logReserve, nil } }
	for _, tt := range []struct {
		dir      string
		from, to LogStore
		fault    func(*logOpener)
		reason   string
	}{
		{inBolt, LogStoreBoltDB, LogStoreWAL, full, "not enough disk space"},
		{inWAL, LogStoreWAL, LogStoreBoltDB, full, "not enough disk space"},
		{inBolt, LogStoreBoltDB, LogStoreWAL, func(o *logOpener) {
			last, _ := o.bolt.LastIndex()
			o.bolt = &failingReads{o.bolt, last + 10} // during the copy, after the size estimate
		}, "injected"},
	} {
		dir := copyDirectory(t, tt.dir)
		withOpener(t, dir, func(o *logOpener) error {
			tt.fault(o)
			entries, _, err := o.open(tt.to, hclog.NewNullLogger())
			if o.postponed == nil || !strings.Contains(o.postponed.Error(), tt.reason) {
				t.Errorf("to %s: postponed by %v, want %q", tt.to, o.postponed, tt.reason)
			}
			if files, ok := entries.(*wal.Log); ok && err == nil {
				return files.Close()
			}
			return err
		})
		wantLogStore(t, dir, tt.from)
		wantState(t, "postponed", dir, state)
	}

	// A crash after any step in either direction, followed by a start with boltdb.
	for done := range 4 {
		forward, back := copyDirectory(t, inBolt), copyDirectory(t, inWAL)
		withOpener(t, forward, func(o *logOpener) error {
			return runSteps((&walMigration{o.dir, o.id, o.bolt, o.boltFrom}).steps()[:done+1])
		})
		withOpener(t, back, func(o *logOpener) error {
			entries, from, err := o.openWAL()
			if err != nil {
				return err
			}
			return errors.Join(runSteps(boltMigrationSteps(o.dir, o.id, o.bolt, entries, from)[:done]), entries.Close())
		})
		for _, dir := range []string{forward, back} {
			openWithStore(t, LogStoreBoltDB, dir).Close()
			wantLogStore(t, dir, LogStoreBoltDB)
			wantState(t, fmt.Sprint("crash after step ", done), dir, state)
		}
	}
}
