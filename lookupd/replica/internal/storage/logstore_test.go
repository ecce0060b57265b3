package storage

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/lookupd/raftguard"
	"nsqraft/lookupd/wal"
)

// change changes the identity in dir.
func change(t *testing.T, dir string, change func(*Identity)) {
	t.Helper()
	id, err := ReadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	change(&id)
	if err := writeIdentity(dir, id); err != nil {
		t.Fatal(err)
	}
}

// formatOf returns in which format dir is, by its identity and by where its entries are.
func formatOf(t *testing.T, dir string) (said, is int) {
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
	is = 1
	if where, _ := (checksummedValues{bolt}).Get(entriesKey); string(where) == inLogDir {
		is = 2
	}
	return max(id.Format, 1), is
}

// wantState opens a copy of dir and wants it to hold what state says.
func wantState(t *testing.T, when, dir, state string) {
	t.Helper()
	if got, err := openFolder(copyFolder(t, dir)); got != state || err != nil {
		t.Errorf("%s: %s, %v; want %s", when, got, err, state)
	}
}

// The move may end after each of its steps, and within the first. Nothing is missing then, and no
// older version takes the folder for one without entries.
func TestMoveOfTheLogKilledAtAnyStep(t *testing.T) {
	older := olderFolder(t, intactFolder(t))
	change(t, older, func(id *Identity) { id.MayMove = true })
	state, err := openFolder(copyFolder(t, older))
	if err != nil {
		t.Fatal(err)
	}
	for done := range 5 {
		dir := copyFolder(t, older)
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
		if said, is := formatOf(t, dir); said == 1 && (is == 2 || entries == 0) {
			t.Errorf("after %d steps an older version would start without the log", done)
		}
		wantState(t, "killed after a step", dir, state)
	}
	half := copyFolder(t, older)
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
	wantState(t, "killed within the copy", half, state)
}

// So may the way back.
func TestWayBackKilledAtAnyStep(t *testing.T) {
	intact := intactFolder(t)
	state, err := openFolder(copyFolder(t, intact))
	if err != nil {
		t.Fatal(err)
	}
	for done := range 4 {
		dir := copyFolder(t, intact)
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
		for _, step := range revertSteps(dir, &id, checksummedValues{bolt}, log, first)[:done] {
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
		log.Close()
		bolt.Close()
		wantState(t, "killed after a step", dir, state)
		for range 2 { // done again it ends well, and then has nothing to do
			if err := Revert(dir); err != nil {
				t.Errorf("after %d steps: %v", done, err)
			}
		}
		if said, is := formatOf(t, dir); said != 1 || is != 1 {
			t.Errorf("it is of format %d and says %d, want 1", is, said)
		}
		if _, err := os.Stat(filepath.Join(dir, logDir)); !os.IsNotExist(err) {
			t.Errorf("%s is still there: %v", logDir, err)
		}
		wantState(t, "back", dir, state)
	}
}

func TestRevertOfNoFolder(t *testing.T) {
	dir := t.TempDir()
	if err := Revert(dir); err == nil {
		t.Error("an empty folder was reverted")
	}
	if files, err := os.ReadDir(dir); len(files) > 0 || err != nil {
		t.Errorf("it has %v now, %v", files, err)
	}
	dir = intactFolder(t)
	defer mustOpenStorage(t, dir, "n1").Close()
	if err := Revert(dir); err == nil {
		t.Error("the folder of a running member was reverted")
	}
}
