package replica

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestLeaderReplacesADamagedSnapshotFromMemory(t *testing.T) {
	t.Parallel()
	flipBit := func(path string) error {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		b[len(b)/2] ^= 1
		return os.WriteFile(path, b, 0o600)
	}
	for _, tt := range []struct {
		name, file string
		damage     func(path string) error
	}{
		{"flipped bit in the state", "state.bin", flipBit},
		{"flipped bit in the metadata", "meta.json", flipBit},
		{"deleted state", "state.bin", os.Remove},
		{"deleted snapshot", ".", os.RemoveAll},
		{"deleted snapshot directory", "..", os.RemoveAll},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newTestCluster(t, 3)
			dirs := c.onFiles()
			c.inBubble(func() {
				for _, id := range c.ids {
					c.start(id)
				}
				c.pollMembers(10*time.Second, "the cluster is healthy", func() bool { return c.leader().whole(3) })
				leader, behind := c.leader(), c.followers()[0]
				c.kill(behind.id)
				c.wipe(behind.id) // the next start opens the directory again
				for range 2 {
					for range 5 {
						c.writable(leader)
					}
					leader.compactLog(c.t)
				}
				snapshots, err := leader.store.Snapshots.List()
				if err != nil {
					c.t.Fatal(err)
				}
				if err := tt.damage(filepath.Join(dirs[leader.id], "snapshots", snapshots[0].ID, tt.file)); err != nil {
					c.t.Fatal(err)
				}
				c.start(behind.id)
				c.awaitEqualRegistries(3 * time.Second)

				c.kill(leader.id)
				c.wipe(leader.id)
				c.start(leader.id) // it loads the new snapshot
				c.awaitEqualRegistries(3 * time.Second)
			})
		})
	}
}
