package deferral

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/protocol"
)

const future = 3e18

func open(t *testing.T, path string) *Table {
	t.Helper()
	table, err := Open(datadir.OS, path, func(_ int64, write func() error) error { return write() })
	check(t, err)
	return table
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func succeed() error { return nil }
func fail() error    { return syscall.ENOSPC }

func deadlines(table *Table) map[uint64]int64 {
	all := make(map[uint64]int64)
	for key, e := range table.entries.all() {
		all[key] = e.until
	}
	return all
}

// The model is a queue of records with few IDs, so most messages have several.
func TestDeadlineExistsWhileItsMessageHasARecord(t *testing.T) {
	for seed := range uint64(10) {
		rng, path := seeded.Rand(t, seed, 0), filepath.Join(t.TempDir(), "t"+Suffix)
		table, until := open(t, path), make(map[uint64]int64)
		var unread, held []uint64
		for step := range 300 {
			switch n, key := rng.IntN(100), rng.Uint64N(6); {
			case n < 30:
				until[key] = future + rng.Int64N(future) // some do not fit in a packed entry
				check(t, table.Append([]Deadline{{idset.ID(key), until[key]}}, succeed))
				unread = append(unread, key)
			case n < 40:
				table.Append([]Deadline{{idset.ID(key), until[key]}}, fail)
			case n < 65 && len(unread) > 0:
				if got := table.Read(idset.ID(unread[0])); got != until[unread[0]] {
					t.Fatalf("seed %d, step %d: read the deadline %d, want %d", seed, step, got, until[unread[0]])
				}
				held, unread = append(held, unread[0]), unread[1:]
			case n < 94 && len(held) > 0:
				i := rng.IntN(len(held))
				table.Release(idset.ID(held[i]))
				held = slices.Delete(held, i, i+1)
			case n == 94:
				check(t, table.Empty(succeed))
				unread, held = nil, nil
			case n == 95:
				table.ForgetSkipped(func() int64 { return 0 })
				unread = nil
			case n > 95: // a crash, after which a consumer overtakes the recount
				table.file.close()
				table, unread, held = open(t, path), append(held, unread...), nil
				for ; len(unread) > 0 && rng.IntN(2) == 0; unread = unread[1:] {
					table.Read(idset.ID(unread[0]))
					table.Release(idset.ID(unread[0]))
				}
				for _, key := range unread {
					table.Found(idset.ID(key))
				}
				table.EndRecount()
			}

			want := make(map[uint64]int64)
			for _, key := range slices.Concat(unread, held) {
				want[key] = until[key]
			}
			if got := deadlines(table); !maps.Equal(got, want) || table.UnreadAfter(0) != int64(len(unread)) {
				t.Fatalf("seed %d, step %d: deadlines %v with %d unread records, want %v and %d", seed, step, got, table.UnreadAfter(0), want, len(unread))
			}
		}
		check(t, table.Close(nil))
	}
}

func TestFailedWriteOfADuplicateKeepsTheParkedDeadline(t *testing.T) {
	table, id := open(t, filepath.Join(t.TempDir(), "t"+Suffix)), idset.ID(1)
	defer table.Close(nil)
	table.Park(id, future, false)
	table.Append([]Deadline{{id, future}}, fail)
	if !table.IsParked(id) || table.Of(id) != future {
		t.Error("the parked message has lost its deadline")
	}
}

func TestRenamedMessageKeepsTheDeadlineOfItsRecord(t *testing.T) {
	table, stored, renamed := open(t, filepath.Join(t.TempDir(), "t"+Suffix)), idset.ID(1), idset.ID(2)
	defer table.Close(nil)
	check(t, table.Append([]Deadline{{stored, future}}, succeed))
	table.Read(stored)
	table.Rename(stored, renamed)
	if table.Of(stored) != future || table.Of(renamed) != future {
		t.Errorf("the deadlines are %v, want one for each ID", deadlines(table))
	}
	table.Release(renamed)
	if table.Len() != 0 {
		t.Errorf("the deadlines %v outlive their record", deadlines(table))
	}
}

// A partly written deadline does not corrupt later ones, and the deadline of a refused message is not stored.
func TestPartlyWrittenDeadlineCorruptsNoOthers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "t"+Suffix)
	table := open(t, path)
	check(t, table.Append([]Deadline{{idset.ID(1), 7}}, succeed))
	_, err := table.file.handle.Write([]byte("half"))
	check(t, errors.Join(err, table.file.handle.Close()))
	if table.Append([]Deadline{{idset.ID(2), 7}}, succeed) == nil {
		t.Fatal("a write to a closed file succeeded")
	}
	check(t, table.Append([]Deadline{{idset.ID(3), 7}}, succeed))
	if got, want := deadlines(open(t, path)), (map[uint64]int64{1: 7, 3: 7}); !maps.Equal(got, want) {
		t.Errorf("the file has %v, want %v", got, want)
	}
	check(t, table.Close(nil))
}

// fullFS has no space for a new file.
type fullFS struct{ datadir.FS }

func (f fullFS) OpenFile(path string, flag int) (datadir.File, error) {
	if flag&os.O_EXCL != 0 {
		return nil, syscall.ENOSPC
	}
	return f.FS.OpenFile(path, flag)
}

func TestCloseOnAFullDiskKeepsADeadlineUntilItsFinishIsStored(t *testing.T) {
	for name, c := range map[string]struct {
		sync func(*Table)
		want int64
	}{
		"no sync":       {func(*Table) {}, future},
		"a failed sync": {func(table *Table) { table.BeginSync() }, future},
		"a sync":        {func(table *Table) { table.BeginSync()() }, 0},
	} {
		path, id := filepath.Join(t.TempDir(), "t"+Suffix), idset.ID(1)
		table := open(t, path)
		check(t, table.Append([]Deadline{{id, future}}, succeed))
		table.Read(id)
		table.Release(id)
		c.sync(table)

		table.file.fs = fullFS{datadir.OS}
		check(t, table.Close(nil))
		if got := open(t, path).Of(id); got != c.want {
			t.Errorf("after %s, the stored deadline is %d, want %d", name, got, c.want)
		}
	}
}

// Any file can be read, and is written back with the same deadlines.
func FuzzDeadlines(f *testing.F) {
	entry := appendEntry(nil, protocol.MessageID([]byte("0123456789abcdef")), 1<<60)
	f.Add(entry)
	f.Add(append(bytes.Repeat(entry, 3), "half a record"...))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, content []byte) {
		path := filepath.Join(t.TempDir(), "t"+Suffix)
		check(t, os.WriteFile(path, content, 0o600))
		table := open(t, path)
		if table.Len() > len(content)/EntrySize {
			t.Errorf("%d deadlines in %d bytes, want at most one per entry", table.Len(), len(content))
		}
		read := deadlines(table)
		check(t, table.Close(nil))

		table = open(t, path)
		if again := deadlines(table); !maps.Equal(again, read) {
			t.Errorf("read %v, and after a rewrite %v", read, again)
		}
		for key, until := range read {
			if got := table.Read(idset.ID(key)); got != until {
				t.Errorf("the deadline is %d, want %d", got, until)
			}
			table.Release(idset.ID(key))
		}
		table.EndRecount()
		if table.Len() > 0 {
			t.Errorf("%d deadlines remain after all records were finished, want 0", table.Len())
		}
	})
}

func BenchmarkOpenDeadlines(b *testing.B) {
	var records []byte
	for i := range int64(1_000_000) {
		records = appendEntry(records, idset.ID(uint64(i)), i*int64(10*time.Microsecond)+1)
	}
	path := filepath.Join(b.TempDir(), "t.deferred.dat")
	if err := os.WriteFile(path, records, 0o600); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if _, err := Open(datadir.OS, path, nil); err != nil {
			b.Fatal(err)
		}
	}
}
