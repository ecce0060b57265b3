package redo

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/nsqd/internal/datadir"
)

func copyOf(t *testing.T, fixture string) (dir string) {
	dir = t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", fixture))); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Format 1 has two generations, all kinds of record, and files that a power failure has torn. Format 2 has a torn
// file, a file that is only in the log, and a file whose removal a power failure has undone.
func TestStoredLogsAreRecovered(t *testing.T) {
	for fixture, files := range map[string]map[string]string{
		"format-1": {"a.dat": "shared 0123456789", "b.dat": "shared ", "c.dat": "second file"},
		"format-2": {"a.dat": "appended", "replaced": "second", "recorded": "only logged", "removed": ""},
	} {
		dir := copyOf(t, fixture)
		for range 2 {
			if found, err := Recover(datadir.OS, dir); err != nil || !found {
				t.Fatal(fixture, found, err)
			}
			for name, want := range files {
				if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want || (err != nil) != (want == "") {
					t.Errorf("%s: %s has %q, %v; want %q", fixture, name, got, err, want)
				}
			}
		}
	}
}

func TestDamagedLogChangesNoFile(t *testing.T) {
	flip := func(index func(b, text []byte) int) func([]byte) []byte {
		return func(b []byte) []byte {
			b[firstFrame+index(b[firstFrame:], []byte(magic))+headerSize] ^= 1
			return b
		}
	}
	for name, damage := range map[string]func([]byte) []byte{
		"first frame": flip(bytes.Index),
		"last frame":  flip(bytes.LastIndex),
		"truncation":  func(b []byte) []byte { return b[:firstFrame+headerSize] },
		"lost file":   func([]byte) []byte { return nil },
	} {
		dir := copyOf(t, "format-2")
		p, errPlan := readPlan(datadir.OS, dir)
		path := filepath.Join(dir, FileNames[p.last.generation%2])
		log, errLog := os.ReadFile(path)
		before, errFile := os.ReadFile(filepath.Join(dir, "a.dat"))
		if err := errors.Join(errPlan, errLog, errFile, os.WriteFile(path, damage(log), 0o600)); err != nil {
			t.Fatal(err)
		}

		_, err := Recover(datadir.OS, dir)
		if after, _ := os.ReadFile(filepath.Join(dir, "a.dat")); !errors.Is(err, ErrDamaged) || !bytes.Equal(before, after) {
			t.Errorf("%s: Recover returned %v, and left %q", name, err, after)
		}
	}
}

func FuzzPlan(f *testing.F) {
	f.Add([]byte{byte(kindData), 1, 'a', 0, 2, 'x', 'y', byte(kindSame), 1, 'b', 5, 2, headerSize})
	f.Add([]byte{byte(kindSize), 4, '.', '.', '/', 'a', 9, byte(kindEnd), 1, 'a'})
	f.Fuzz(func(t *testing.T, records []byte) {
		frame := append(make([]byte, headerSize), records...)
		copy(frame, magic+"\x02")
		frame[23] = 1 // the generation
		binary.BigEndian.PutUint32(frame[32:], uint32(len(records)))
		binary.BigEndian.PutUint32(frame[4:], checksum(frame[8:]))
		p, _ := parsePlan([2][]byte{append([]byte{0}, records...), append(make([]byte, firstFrame), frame...)})
		for name, c := range p.files {
			end := int64(0)
			for _, e := range c.extents {
				if e.offset < end {
					t.Errorf("the extents of %q overlap", name)
				}
				end = e.end()
			}
			if end > c.size || strings.Contains(name, "/") {
				t.Errorf("%q has size %d and data up to %d", name, c.size, end)
			}
		}
	})
}
