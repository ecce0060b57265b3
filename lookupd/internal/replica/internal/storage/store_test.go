package storage

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/wal"
)

func mustOpenStorage(t *testing.T, dir, node string) *Store {
	t.Helper()
	s, err := open(LogStoreWAL, dir, node, func(err error) { t.Errorf("log failed: %v", err) })
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestStorageKeepsIdentityLogAndMark(t *testing.T) {
	dir := t.TempDir()
	s := mustOpenStorage(t, dir, "n1")
	first := s.identity
	first.Cluster = "c1"
	if err := s.Dir.SaveIdentity(first); err != nil {
		t.Fatal(err)
	}
	if err := s.Log.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	if err := s.Mark.Store(7); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = mustOpenStorage(t, dir, "n1")
	defer s.Close()
	if !reflect.DeepEqual(s.identity, first) {
		t.Errorf("identity %+v, want %+v", s.identity, first)
	}
	if last, err := s.Log.LastIndex(); last != 1 || err != nil {
		t.Errorf("last index %d, %v, want 1", last, err)
	}
	if mark, err := s.Mark.Load(); mark != 7 || err != nil {
		t.Errorf("mark %d, %v, want 7", mark, err)
	}
}

// Each case is a directory that Open must reject, with the expected error.
func TestOpenRejectsForeignOrMismatchedFiles(t *testing.T) {
	tests := []struct {
		name   string
		damage func(t *testing.T, dir string)
		node   string
		want   string
	}{
		{"another member's directory", func(*testing.T, string) {}, "n2", "belongs to member n1"},
		{"identity deleted", func(t *testing.T, dir string) { remove(t, dir, identityFile) }, "n1", "contains a raft log but no identity.json"},
		{"identity damaged", func(t *testing.T, dir string) { overwrite(t, dir, identityFile, "{") }, "n1", "damaged"},
		{"log deleted", func(t *testing.T, dir string) { remove(t, dir, logFile) }, "n1", "do not belong together"},
		{"entries deleted", func(t *testing.T, dir string) { remove(t, dir, logDir) }, "n1", "do not belong together"},
		{"entries of another instance", func(t *testing.T, dir string) {
			if err := wal.Create(filepath.Join(dir, logDir), "0123456789abcdef"); err != nil {
				t.Fatal(err)
			}
		}, "n1", "do not belong together"},
		{"log of another instance", func(t *testing.T, dir string) {
			overwrite(t, dir, identityFile, `{"node_id":"n1","instance":"0123456789abcdef","cluster_id":"c1"}`)
		}, "n1", "do not belong together"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			s := mustOpenStorage(t, dir, "n1")
			id := s.identity
			id.Cluster = "c1"
			if err := s.Dir.SaveIdentity(id); err != nil {
				t.Fatal(err)
			}
			s.Close()
			tt.damage(t, dir)
			s, err := open(LogStoreWAL, dir, tt.node, func(error) {})
			if err == nil {
				s.Close()
				t.Fatalf("Open succeeded, want an error with %q", tt.want)
			}
			if !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want an error with %q", err, tt.want)
			}
		})
	}
}

func TestMemberIDCanChangeUntilTheMemberHasRaftState(t *testing.T) {
	for name, tt := range map[string]struct {
		use     func(*Store) error
		refused bool
	}{
		"never joined": {func(*Store) error { return nil }, false},
		"has voted":    {func(s *Store) error { return s.Log.SetUint64(currentTermKey, 2) }, true},
		"has entries":  {func(s *Store) error { return s.Log.StoreLog(&raft.Log{Index: 1, Term: 1}) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := mustOpenStorage(t, dir, "n1")
			if err := tt.use(s); err != nil {
				t.Fatal(err)
			}
			s.Close()
			s, err := open(LogStoreWAL, dir, "n2", func(error) {})
			if err == nil {
				s.Close()
			}
			want := "n2"
			if tt.refused {
				want = "n1"
			}
			if id, _ := ReadIdentity(dir); (err != nil) != tt.refused || id.Node != want {
				t.Errorf("got error %v and ID %s, want a refusal: %t, and ID %s", err, id.Node, tt.refused, want)
			}
		})
	}
}

func TestOpenRejectsADirectoryThatIsInUse(t *testing.T) {
	dir := t.TempDir()
	s := mustOpenStorage(t, dir, "n1")
	defer s.Close()
	if other, err := open(LogStoreWAL, dir, "n1", func(error) {}); err == nil {
		other.Close()
		t.Fatal("the second Open succeeded, want an error")
	} else if !strings.Contains(err.Error(), dir) {
		t.Errorf("got %v, want an error that names the directory", err)
	}
}

func TestTornCommitMarkLoadsAsZero(t *testing.T) {
	path := filepath.Join(t.TempDir(), markFile)
	for _, content := range []string{"", "short", strings.Repeat("\x01", 12)} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		m, err := openMark(path)
		if err != nil {
			t.Fatal(err)
		}
		if index, err := m.Load(); index != 0 || err != nil {
			t.Errorf("mark %q: got %d, %v, want 0", content, index, err)
		}
		m.Close()
	}
}

func remove(t *testing.T, dir, name string) {
	t.Helper()
	if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
		t.Fatal(err)
	}
}

func overwrite(t *testing.T, dir, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestDirectoryReportsAFullDisk(t *testing.T) {
	s := mustOpenStorage(t, memoryDir(t), "n1")
	defer s.Close()
	for _, free := range []int64{logReserve, 2 * logReserve} {
		s.Snapshots.(*snapshotStore).free = func(string) (int64, error) { return free, nil }
		if err, full := s.Dir.CheckSpace(1), free == logReserve; errors.Is(err, ErrNoSpace) != full || s.Dir.Full() != full {
			t.Errorf("%d bytes free: %v, full: %t; want full: %t", free, err, s.Dir.Full(), full)
		}
	}
}
