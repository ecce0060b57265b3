package replica

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/lookupd/internal/replica/internal/storage"
)

// onFiles gives each member a real data directory, and returns the paths by node ID.
func (c *testCluster) onFiles() (dirs map[string]string) {
	dirs = make(map[string]string)
	for _, id := range c.ids {
		dirs[id] = memoryDir(c.t)
	}
	c.disk = func(id string) *storage.Store { return mustOpenStorage(c.t, dirs[id], id) }
	return dirs
}

// The data directories are copied while writes continue, the leader's last. After the copies are
// restored, the two older ones form a quorum and overwrite entries that the newest has applied.
// That member must exit instead of serving a different registry.
func TestMemberExitsIfRestoredOldCopiesContradictItsLog(t *testing.T) {
	t.Parallel()
	t.Run("with older terms", func(t *testing.T) { oldCopies(t, false, true) })
	t.Run("with repeated terms", func(t *testing.T) { oldCopies(t, true, true) })
	t.Run("with repeated terms and no new entries", func(t *testing.T) { oldCopies(t, false, false) })
}

// oldCopies runs that scenario. If graceful is set, the leader transfers leadership before its data
// is copied. It then has entries of a term that the others reach again later, and once they are
// past that term, Raft detects no conflict. Unless keepWriting is set, the newest copy has more
// entries of that term than the others.
func oldCopies(t *testing.T, graceful, keepWriting bool) {
	c := newTestCluster(t, 3)
	dirs, copies, empty := c.onFiles(), make(map[string]string), memoryDir(t)
	for _, id := range c.ids {
		copies[id] = filepath.Join(memoryDir(t), "copy")
	}
	c.inBubble(func() {
		for _, id := range c.ids {
			c.start(id)
		}
		leader := c.leader()
		for _, n := range append(c.followersOf(leader), leader) {
			if n == leader && !keepWriting {
				if err := leader.Transfer(c.t.Context(), c.followersOf(leader)[0].id); err != nil {
					c.t.Fatal(err)
				}
			}
			for range 5 {
				c.writable(c.leader())
			}
			c.awaitEqualRegistries(5 * time.Second)
			if graceful {
				c.stop(n.id)
			} else {
				c.kill(n.id)
			}
			c.wipe(n.id) // the next start opens the directory again
			if err := os.CopyFS(copies[n.id], os.DirFS(dirs[n.id])); err != nil {
				c.t.Fatal(err)
			}
			if n != leader {
				c.start(n.id)
			}
		}
		for _, n := range c.followersOf(leader) {
			c.kill(n.id)
			c.wipe(n.id)
		}
		for _, id := range c.ids {
			dirs[id] = copies[id]
			if id != leader.id {
				c.start(id)
			}
		}
		for range 30 { // more entries than the newest copy has
			if keepWriting {
				c.writable(c.leader())
			}
		}
		if next := c.followers()[0]; graceful && keepWriting {
			if err := c.leader().Transfer(c.t.Context(), next.id); err != nil {
				c.t.Fatal(err)
			}
			c.writable(next)
			time.Sleep(5 * time.Second)
		}
		c.allowedFatal = oldCopyCause // the member reports the error repeatedly
		c.start(leader.id)
		c.awaitFatal(leader, 10*time.Second, oldCopyCause)

		// The remedy in the error, an empty data directory, works.
		c.kill(leader.id)
		c.wipe(leader.id)
		dirs[leader.id], c.allowedFatal = empty, ""
		c.start(leader.id)
		c.pollMembers(20*time.Second, "the member has rejoined", func() bool { return leader.reads.ready.Load() && c.leader().whole(3) })
		c.awaitEqualRegistries(5 * time.Second)
	})
}

// compactLog makes n write a snapshot and delete all log entries except the last.
func (n *testNode) compactLog(t *testing.T) {
	t.Helper()
	n.logs.trailing.Store(0)
	if err := n.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
}

// A restarted member that lags receives a snapshot, which must replace its log. As a later leader,
// it could otherwise replicate entries that were never committed.
func TestSnapshotReplacesTheLog(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old := c.leader()
		c.net.Isolate(old.id)
		for range 5 { // never committed
			old.raft.Apply([]byte("lost"), time.Second)
		}
		c.kill(old.id)
		c.net.Heal()
		follower := c.followersOf(old)[0]
		for range 30 {
			c.writable(follower)
		}
		leader := c.leader()
		leader.compactLog(t)
		c.start(old.id)
		c.eventually(20*time.Second, "%s has caught up", func() bool { return old.reads.ready.Load() && old.View().Hash() == leader.View().Hash() }, old.id)
		snapshots, err := old.store.Snapshots.List()
		if err != nil || len(snapshots) == 0 {
			t.Fatalf("test setup: %s received no snapshot: %v", old.id, err)
		}
		if first, err := old.store.Log.FirstIndex(); err != nil || (first != 0 && first <= snapshots[0].Index) {
			t.Errorf("the log begins at %d, %v; want it to begin after the snapshot at %d", first, err, snapshots[0].Index)
		}
	})
}
