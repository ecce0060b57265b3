package storage

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/wal"
)

// formatOf returns the format of dir according to its identity, and according to the location of
// its entries.
func formatOf(t *testing.T, dir string) (declared, actual int) {
	t.Helper()
	id, err := ReadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	bolt, err := raftguard.OpenBolt(filepath.Join(dir, logFile))
	if err != nil {
		t.Fatal(err)
	}
	defer bolt.Close()
	actual = 1
	if where, _ := (checksummedValues{bolt}).Get(entriesKey); string(where) == inLogDir {
		actual = 2
	}
	return max(id.Format, 1), actual
}

// wantState checks that a copy of dir loads with the given state.
func wantState(t *testing.T, when, dir, state string) {
	t.Helper()
	if got, err := loadDirectory(copyDirectory(t, dir)); got != state || err != nil {
		t.Errorf("%s: %s, %v; want %s", when, got, err, state)
	}
}

// The migration may be killed after any step, or during the first. No entry may be lost, and an
// older version must not mistake the directory for one with an empty log.
func TestMigrationToWALSurvivesAKillAtAnyStep(t *testing.T) {
	older := format1Directory(t, intactDirectory(t))
	state, err := loadDirectory(copyDirectory(t, older))
	if err != nil {
		t.Fatal(err)
	}
	for done := range 5 {
		dir := copyDirectory(t, older)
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
		steps := (&walMigration{dir: dir, id: &id, bolt: checksummedValues{bolt}, from: from}).steps()
		for _, step := range steps[:done] {
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
		entries, err := bolt.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		if err := bolt.Close(); err != nil {
			t.Fatal(err)
		}
		if declared, actual := formatOf(t, dir); declared == 1 && (actual == 2 || entries == 0) {
			t.Errorf("after %d steps an older version would start without the log", done)
		}
		wantState(t, "killed after a step", dir, state)
	}
	half := copyDirectory(t, older)
	id, err := ReadIdentity(half)
	if err != nil {
		t.Fatal(err)
	}
	if err := wal.Create(filepath.Join(half, logDir), id.Instance); err != nil {
		t.Fatal(err)
	}
	wantState(t, "killed before the first entry was copied", half, state)
	if err := os.WriteFile(filepath.Join(half, logDir, "00000000000000000001.entries"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantState(t, "killed during the copy", half, state)
}

// The migration to raft-boltdb may also be killed after any step, and the next start then completes it.
func TestMigrationToBoltDBSurvivesAKillAtAnyStep(t *testing.T) {
	intact := intactDirectory(t)
	state, err := loadDirectory(copyDirectory(t, intact))
	if err != nil {
		t.Fatal(err)
	}
	for done := range 4 {
		dir := copyDirectory(t, intact)
		id, err := ReadIdentity(dir)
		if err != nil {
			t.Fatal(err)
		}
		bolt, err := raftguard.OpenBolt(filepath.Join(dir, logFile))
		if err != nil {
			t.Fatal(err)
		}
		log, err := wal.Open(filepath.Join(dir, logDir), id.Instance, raftguard.Verify)
		if err != nil {
			t.Fatal(err)
		}
		first, err := log.FirstIndex()
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range boltMigrationSteps(dir, &id, checksummedValues{bolt}, log, first)[:done] {
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
		log.Close()
		bolt.Close()
		wantState(t, "killed after a step", dir, state)
		for range 2 { // the first start completes the migration, and the second has no effect
			openWithStore(t, LogStoreBoltDB, dir).Close()
		}
		if declared, actual := formatOf(t, dir); declared != 1 || actual != 1 {
			t.Errorf("the entries have format %d and the identity has %d, want 1", actual, declared)
		}
		if _, err := os.Stat(filepath.Join(dir, logDir)); !os.IsNotExist(err) {
			t.Errorf("stat %s: %v, want it removed", logDir, err)
		}
		wantState(t, "migrated", dir, state)
	}
}
