package diskqueue

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/internal/testing/seeded"
)

func TestHeldMessagesCanBeReadAgain(t *testing.T) {
	q := mustOpen(t, t.TempDir(), Options{MaxBytesPerFile: 200, SyncEvery: -1})
	all := numbered(0, 100)
	mustPut(t, q, all...)
	r := seeded.Rand(t, 1, 0)
	for released, read := 0, 0; released < len(all); {
		messages, err := q.Next(1+r.IntN(6), 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		read += len(messages)
		n := min(r.IntN(4), read-released)
		q.Release(int64(n))
		released += n
		var got []string
		for i := range int64(read - released) {
			record := q.Held(i)
			again, err := q.Reread([]Record{record})
			if before := q.HeldBefore(record.Position); err != nil || before != i {
				t.Fatalf("held message %d has %d before it: %v", i, before, err)
			}
			got = append(got, string(again[0]))
		}
		want(t, got, all[released:read])
		got = nil
		snapshot := q.SnapshotHeld()
		damaged, err := snapshot.Read(func(frames []byte, _ int) error {
			for len(frames) > 0 {
				length, _ := q.format.length(frames)
				got, frames = append(got, string(frames[prefix:][:length])), frames[prefix+length:]
			}
			return nil
		})
		snapshot.Close()
		if damaged || err != nil {
			t.Fatalf("snapshot: damaged %v, error %v", damaged, err)
		}
		want(t, got, all[released:read])
	}
}

func TestRereadReportsDamage(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"missing":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, 3) },
		"corrupt":   func(path string) error { return os.WriteFile(path, []byte("\xff\xff\xff\xffb"), 0o600) },
	} {
		var reported reports
		dir := t.TempDir()
		q := mustOpen(t, dir, Options{MaxBytesPerFile: 5, Failed: reported.add})
		mustPut(t, q, "a", "b", "c")
		drain(t, q)
		if err := damage(filepath.Join(dir, segmentName(1))); err != nil {
			t.Fatal(err)
		}
		got, err := q.Reread([]Record{q.Held(0), q.Held(1), q.Held(2)})
		if err != nil || string(got[0]) != "a" || got[1] != nil || string(got[2]) != "c" || len(reported.all()) != 1 {
			t.Errorf("%s: read %q, error %v, reported %v; want a, nil and c, and one report", name, got, err, reported.all())
		}
	}
}
