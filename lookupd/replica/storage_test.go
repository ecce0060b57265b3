package replica

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/lookupd/raftguard"
	"nsqraft/lookupd/wal"
)

func mustOpenStorage(t *testing.T, dir, node string) *Storage {
	t.Helper()
	s, err := OpenStorage(dir, node, func(err error) { t.Errorf("log failed: %v", err) }, NewMetrics().Fsync, hclog.NewNullLogger())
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
	if err := s.saveIdentity(first); err != nil {
		t.Fatal(err)
	}
	if err := s.log.StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	if err := s.mark.Store(7); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = mustOpenStorage(t, dir, "n1")
	defer s.Close()
	if s.identity != first {
		t.Errorf("identity %+v, want %+v", s.identity, first)
	}
	if last, err := s.log.LastIndex(); last != 1 || err != nil {
		t.Errorf("last index %d, %v, want 1", last, err)
	}
	if mark, err := s.mark.Load(); mark != 7 || err != nil {
		t.Errorf("mark %d, %v, want 7", mark, err)
	}
}

// Each is a folder that must not be opened, and the sentence that says why.
func TestStorageRefusesWhatIsNotItsOwn(t *testing.T) {
	tests := []struct {
		name   string
		damage func(t *testing.T, dir string)
		node   string
		want   string
	}{
		{"another node's folder", func(*testing.T, string) {}, "n2", "belongs to member n1"},
		{"identity gone", func(t *testing.T, dir string) { remove(t, dir, identityFile) }, "n1", "contains a raft log but no identity.json"},
		{"identity damaged", func(t *testing.T, dir string) { overwrite(t, dir, identityFile, "{") }, "n1", "damaged"},
		{"log deleted", func(t *testing.T, dir string) { remove(t, dir, logFile) }, "n1", "do not belong together"},
		{"its entries deleted", func(t *testing.T, dir string) { remove(t, dir, logDir) }, "n1", "do not belong together"},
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
			if err := s.saveIdentity(id); err != nil {
				t.Fatal(err)
			}
			s.Close()
			tt.damage(t, dir)
			s, err := OpenStorage(dir, tt.node, func(error) {}, NewMetrics().Fsync, hclog.NewNullLogger())
			if err == nil {
				s.Close()
				t.Fatalf("opened, want %q", tt.want)
			}
			if !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q in it", err, tt.want)
			}
		})
	}
}

func TestStorageOfTwoProcessesIsRefused(t *testing.T) {
	dir := t.TempDir()
	s := mustOpenStorage(t, dir, "n1")
	defer s.Close()
	if other, err := OpenStorage(dir, "n1", func(error) {}, NewMetrics().Fsync, hclog.NewNullLogger()); err == nil {
		other.Close()
		t.Fatal("a second process opened the same folder")
	} else if !strings.Contains(err.Error(), dir) {
		t.Errorf("got %v, want the folder named", err)
	}
}

// A first start may be killed when Raft has written a term and not yet who the members
// are. The same command then begins the cluster, alone or with others.
func TestFirstStartKilledWhileItBeginsTheCluster(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		c := newTestCluster(t, nodes)
		c.disk = func(id string) *Storage {
			s := MemoryStorage(id)
			s.identity.Cluster = "begun"
			if id == "n1" {
				if err := s.log.SetUint64(currentTermKey, 1); err != nil {
					t.Fatal(err)
				}
			}
			return s
		}
		c.inBubble(func() {
			for _, id := range c.ids {
				c.start(id)
			}
			for _, id := range c.ids {
				c.eventually(10*time.Second, "%s is ready", c.nodes[id].reads.ready.Load, id)
			}
		})
	}
}

// Any first start can be repeated, whichever write it was killed after.
func TestFirstStartKilledAfterAnyWrite(t *testing.T) {
	dir := t.TempDir()
	var killed []string
	var writing sync.Mutex // no copy is made during a write: it would have half of it
	cut := func(write func() error) error {
		writing.Lock()
		defer writing.Unlock()
		err := write()
		killed = append(killed, copyFolder(t, dir))
		return err
	}
	s := mustOpenStorage(t, dir, "n1")
	cut(func() error { return nil })
	save := s.saveIdentity
	s.saveIdentity = func(id identity) error { return cut(func() error { return save(id) }) }
	s.log = raftguard.NewStore(cutBackend{s.log, cut}, dir, func(err error) { t.Error(err) })
	n, err := openAlone(s, dir, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Submit(t.Context(), fsm.CreateTopic("t")).Wait(); err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if len(killed) < 5 {
		t.Fatalf("the test is void: %d writes", len(killed))
	}
	for i, dir := range killed {
		if _, err := openFolder(dir); err != nil {
			t.Errorf("killed after write %d of %d: %v", i, len(killed), err)
		}
	}
}

// A cutBackend has cut make each write.
type cutBackend struct {
	*raftguard.Store
	cut func(write func() error) error
}

func (b cutBackend) Set(key, value []byte) error {
	return b.cut(func() error { return b.Store.Set(key, value) })
}

func (b cutBackend) SetUint64(key []byte, value uint64) error {
	return b.cut(func() error { return b.Store.SetUint64(key, value) })
}

func (b cutBackend) StoreLogs(logs []*raft.Log) error {
	return b.cut(func() error { return b.Store.StoreLogs(logs) })
}

func TestTornCommitMarkCountsAsNone(t *testing.T) {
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
