package diskqueue

import (
	"os"
	"path/filepath"
	"testing"
)

func peekAll(t *testing.T, q *Queue, from Position) (messages []string, at []Position, damaged bool) {
	t.Helper()
	damaged, err := q.Peek(from, func(p Position, m []byte) bool {
		messages, at = append(messages, string(m)), append(at, p)
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return messages, at, damaged
}

func TestPeekResumesAtEveryPosition(t *testing.T) {
	q := mustOpen(t, t.TempDir(), Options{MaxBytesPerFile: 100})
	all := numbered(0, 30)
	mustPut(t, q, all...)
	got, at, _ := peekAll(t, q, Position{})
	want(t, got, all)
	for read := range all {
		for i := range all {
			got, _, damaged := peekAll(t, q, at[i])
			want(t, got, all[max(i, read):])
			if damaged || q.IsUnread(at[i]) != (i >= read) {
				t.Fatalf("message %d after %d reads: damaged %v, unread %v", i, read, damaged, q.IsUnread(at[i]))
			}
		}
		if _, err := nextReleased(q, 1, 1); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPeekReportsDamage(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"missing":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, 3) },
		"corrupt":   func(path string) error { return os.WriteFile(path, []byte("\xff\xff\xff\xffb"), 0o600) },
	} {
		dir := t.TempDir()
		q := mustOpen(t, dir, Options{MaxBytesPerFile: 5})
		mustPut(t, q, "a", "b", "c")
		if err := damage(filepath.Join(dir, segmentName(1))); err != nil {
			t.Fatal(err)
		}
		got, _, damaged := peekAll(t, q, Position{})
		want(t, got, []string{"a", "c"})
		if !damaged {
			t.Errorf("a %s segment is not reported", name)
		}
	}
}
