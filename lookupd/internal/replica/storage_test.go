package replica

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// The names in a data directory, which are part of the stored format.
const (
	identityFile     = "identity.json"
	logFile          = "raft.db"
	logDir           = "log"
	markFile         = "commit.mark"
	snapshotsDir     = "snapshots"
	snapshotMetaFile = "meta.json"
	snapshotSumFile  = "meta.crc"
)

func openStore(dir, node string, fail func(error)) (*storage.Store, error) {
	return storage.Open(storage.LogStoreWAL, dir, node, fail, NewMetrics().Fsync, hclog.NewNullLogger())
}

func mustOpenStorage(t *testing.T, dir, node string) *storage.Store {
	t.Helper()
	s, err := openStore(dir, node, func(err error) { t.Errorf("log failed: %v", err) })
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// setIdentity changes the identity of a Store in memory, which cannot fail.
func setIdentity(s *storage.Store, change func(*storage.Identity)) {
	if err := s.ChangeIdentity(change); err != nil {
		panic(err)
	}
}

// A hookedDirectory lets a test replace the writing methods of a Directory.
type hookedDirectory struct {
	storage.Directory
	saveIdentity func(storage.Identity) error
	checkSpace   func(int64) error
}

func (d *hookedDirectory) SaveIdentity(id storage.Identity) error { return d.saveIdentity(id) }
func (d *hookedDirectory) CheckSpace(size int64) error            { return d.checkSpace(size) }

// hooks returns the hookedDirectory of s. The first call installs it, and must precede Open.
func hooks(s *storage.Store) *hookedDirectory {
	d, ok := s.Dir.(*hookedDirectory)
	if !ok {
		d = &hookedDirectory{s.Dir, s.Dir.SaveIdentity, s.Dir.CheckSpace}
		s.Dir = d
	}
	return d
}

// formatOf returns the format of dir according to its identity, and according to the location of
// its entries.
func formatOf(t *testing.T, dir string) (declared, actual int) {
	t.Helper()
	id, err := storage.ReadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	actual = 1
	inBolt(t, dir, func(tx *bbolt.Tx) error {
		if bytes.HasPrefix(tx.Bucket([]byte("conf")).Get([]byte("NsqraftEntries")), []byte(logDir)) {
			actual = 2
		}
		return nil
	})
	return max(id.Format, 1), actual
}

// A first start may be killed after Raft has stored a term but before it has stored the
// configuration. The same command must then still form the cluster.
func TestClusterFormsAfterAKillDuringBootstrap(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		c := newTestCluster(t, nodes)
		c.disk = func(id string) *storage.Store {
			s := storage.Memory(id)
			setIdentity(s, func(id *storage.Identity) { id.Cluster = "begun" })
			if id == "n1" {
				if err := s.Log.SetUint64([]byte("CurrentTerm"), 1); err != nil {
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

// The test copies the data directory after each write of a first start, and starts from each copy.
func TestFirstStartCanBeRepeatedAfterAKillAtAnyWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := memoryDir(t)
		var killed []string
		var writing sync.Mutex // prevents a copy of a partial write
		wrap := func(write func() error) error {
			writing.Lock()
			defer writing.Unlock()
			err := write()
			killed = append(killed, copyDirectory(t, dir))
			return err
		}
		s := mustOpenStorage(t, dir, "n1")
		wrap(func() error { return nil })
		save := hooks(s).saveIdentity
		hooks(s).saveIdentity = func(id storage.Identity) error { return wrap(func() error { return save(id) }) }
		s.Log = raftguard.NewStore(wrappedBackend{s.Log, wrap}, dir, func(err error) { t.Error(err) })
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
			t.Fatalf("test setup: %d writes, want at least 5", len(killed))
		}
		for i, dir := range killed {
			if _, err := loadDirectory(dir); err != nil {
				t.Errorf("killed after write %d of %d: %v", i, len(killed), err)
			}
		}
	})
}

// A wrappedBackend performs each write through wrap.
type wrappedBackend struct {
	*raftguard.Store
	wrap func(write func() error) error
}

func (b wrappedBackend) Set(key, value []byte) error {
	return b.wrap(func() error { return b.Store.Set(key, value) })
}

func (b wrappedBackend) SetUint64(key []byte, value uint64) error {
	return b.wrap(func() error { return b.Store.SetUint64(key, value) })
}

func (b wrappedBackend) StoreLogs(logs []*raft.Log) error {
	return b.wrap(func() error { return b.Store.StoreLogs(logs) })
}

func TestFormat1IsMigratedAtTheFirstStart(t *testing.T) {
	t.Parallel()
	intact := intactDirectory(t)
	state, err := loadDirectory(copyDirectory(t, intact))
	if err != nil {
		t.Fatal(err)
	}
	dir := format1Directory(t, intact)
	if declared, actual := formatOf(t, dir); declared != 1 || actual != 1 {
		t.Errorf("before the start: the entries have format %d and the identity has %d, want 1", actual, declared)
	}
	if got, err := loadDirectory(dir); err != nil || got != state {
		t.Errorf("the state is %s, %v; want %s", got, err, state)
	}
	if declared, actual := formatOf(t, dir); declared != 2 || actual != 2 {
		t.Errorf("after the start: the entries have format %d and the identity has %d, want 2", actual, declared)
	}
}

// The snapshot is not started, the log is not compacted, and writes continue.
func TestMemberContinuesWithoutDiskSpaceForASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := memoryDir(t)
		s := mustOpenStorage(t, dir, "n1")
		var freed atomic.Bool
		hooks(s).checkSpace = func(int64) error {
			if freed.Load() {
				return nil
			}
			return storage.ErrNoSpace
		}
		n, err := openAlone(s, dir, printFailure)
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		first := func() uint64 {
			index, err := n.store.Log.FirstIndex()
			if err != nil {
				t.Fatal(err)
			}
			return index
		}
		before := first()
		for i := range 3 {
			if _, err := n.Submit(t.Context(), fsm.CreateTopic(fmt.Sprint("t", i))).Wait(); err != nil {
				t.Fatal(err)
			}
			if err := n.raft.Snapshot().Error(); err == nil || !strings.Contains(err.Error(), storage.ErrNoSpace.Error()) {
				t.Errorf("got %v, want %v", err, storage.ErrNoSpace)
			}
			if names, err := os.ReadDir(filepath.Join(dir, snapshotsDir)); err != nil || len(names) != 0 || first() != before {
				t.Errorf("the snapshots are %v and the log begins at %d, want none and %d", names, first(), before)
			}
		}
		freed.Store(true)
		if err := n.raft.Snapshot().Error(); err != nil {
			t.Errorf("snapshot after space was freed: %v", err)
		}
	})
}

func overwrite(t *testing.T, dir, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}
