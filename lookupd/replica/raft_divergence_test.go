package replica

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/lookupd/replica/internal/storage"
)

// onFiles gives each node of the cluster a data folder of its own, by node.
func (c *testCluster) onFiles() (folders map[string]string) {
	folders = make(map[string]string)
	for _, id := range c.ids {
		folders[id] = c.t.TempDir()
	}
	c.disk = func(id string) *storage.Store { return mustOpenStorage(c.t, folders[id], id) }
	return folders
}

// Each node's data is copied while writes go on, the leader's last. Put back, the cluster goes
// on from the older two, and the newest has applied what they then replace.
func TestOldCopiesMakeNoOtherTruth(t *testing.T) {
	t.Parallel()
	t.Run("with older terms", func(t *testing.T) { oldCopies(t, false, true) })
	t.Run("with the terms that come again", func(t *testing.T) { oldCopies(t, true, true) })
	t.Run("with the terms that come again, and nothing new", func(t *testing.T) { oldCopies(t, false, false) })
}

// oldCopies tells that story. If the leader hands on before it is copied, it has entries of
// the term that the others come to later; once they are beyond that, Raft sees no difference.
// Unless they go on, the newest has more entries of that term than they.
func oldCopies(t *testing.T, handsOn, goOn bool) {
	c := newTestCluster(t, 3)
	folders, copies, empty := c.onFiles(), make(map[string]string), t.TempDir()
	for _, id := range c.ids {
		copies[id] = filepath.Join(t.TempDir(), "copy")
	}
	c.inBubble(func() {
		for _, id := range c.ids {
			c.start(id)
		}
		leader := c.leader()
		for _, n := range append(c.followersOf(leader), leader) {
			if n == leader && !goOn {
				if err := leader.Transfer(c.t.Context(), c.followersOf(leader)[0].id); err != nil {
					c.t.Fatal(err)
				}
			}
			for range 5 {
				c.writable(c.leader())
			}
			c.same(5 * time.Second)
			if handsOn {
				c.stop(n.id)
			} else {
				c.kill(n.id)
			}
			c.wipe(n.id) // it is opened again
			if err := os.CopyFS(copies[n.id], os.DirFS(folders[n.id])); err != nil {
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
			folders[id] = copies[id]
			if id != leader.id {
				c.start(id)
			}
		}
		for range 30 { // more than the newest has
			if goOn {
				c.writable(c.leader())
			}
		}
		if next := c.followers()[0]; handsOn && goOn {
			if err := c.leader().Transfer(c.t.Context(), next.id); err != nil {
				c.t.Fatal(err)
			}
			c.writable(next)
			time.Sleep(5 * time.Second)
		}
		c.bears = oldCopyCause // it says so more than once
		c.start(leader.id)
		c.gaveUp(leader, 10*time.Second, oldCopyCause)

		// And then it does what it said.
		c.kill(leader.id)
		c.wipe(leader.id)
		folders[leader.id], c.bears = empty, ""
		c.start(leader.id)
		c.eventually(20*time.Second, "it is back", func() bool { return leader.reads.ready.Load() && c.leader().whole(3) })
		c.same(5 * time.Second)
	})
}

// snapshotAlone makes n write a snapshot and drop all of its log but the last entry, as
// after a day's worth of entries.
func (n *testNode) snapshotAlone(t *testing.T) {
	t.Helper()
	n.logs.trailing.Store(0)
	if err := n.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
}

// A node that was restarted and lags behind gets a snapshot. What its log had is gone then:
// should it lead one day, it must not send others what the cluster never committed.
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
		leader.snapshotAlone(t)
		c.start(old.id)
		c.eventually(20*time.Second, "%s is back", func() bool { return old.reads.ready.Load() && old.View().Hash() == leader.View().Hash() }, old.id)
		snapshots, err := old.store.Snapshots.List()
		if err != nil || len(snapshots) == 0 {
			t.Fatalf("the test is void: %s got no snapshot: %v", old.id, err)
		}
		if first, err := old.store.Log.FirstIndex(); err != nil || first != 0 && first <= snapshots[0].Index {
			t.Errorf("the log still has entry %d, and the snapshot that replaced it is of %d: %v", first, snapshots[0].Index, err)
		}
	})
}
