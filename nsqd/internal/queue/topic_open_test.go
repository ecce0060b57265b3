//go:build invariants

package queue

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit"
)

// A slowSegmentFS takes longer than --sync-timeout to open one file for reading.
type slowSegmentFS struct {
	datadir.FS
	name string
}

func (s slowSegmentFS) OpenFile(path string, flag int) (datadir.File, error) {
	if filepath.Base(path) == s.name && flag == os.O_RDONLY {
		time.Sleep(3 * time.Second)
	}
	return s.FS.OpenFile(path, flag)
}

func TestTopicOpensWhileItsQueueWritesPositions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		l := newLab(t, inDir(dir))
		l.Publish("t", "m")
		l.Shutdown()
		if err := os.Remove(filepath.Join(dir, "t.diskqueue.meta.dat")); err != nil { // the queue's timer writes it again
			t.Fatal(err)
		}

		l = labWithBroker(testkit.NewLabOn(t, slowSegmentFS{diskOf(t), "t.diskqueue.000000.dat"}, testkit.Log(t), inDir(dir)))
		c := l.Consumer("t", "c", 1)
		time.Sleep(10 * time.Second) // for the slow reads
		c.WantMessage("m", 1)
	})
}
