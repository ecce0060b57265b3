package replication

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

var writeFixture = flag.String("write-fixture", "", "write the data directories of a new format to this directory")

// TestFormat2FixtureIsRestored opens the files of a primary N0 and its replica N1. Ten messages were published to two
// channels, one of which has finished the first and deferred the second.
func TestFormat2FixtureIsRestored(t *testing.T) {
	if *writeFixture != "" {
		writeFormat(t, *writeFixture)
	}
	s := &scenario{simulation: newSimulation(2, profile{takeover: time.Minute}, 2), t: t}
	for _, h := range s.hosts {
		dir := os.DirFS(filepath.Join("testdata", "format2", h.id))
		err := fs.WalkDir(dir, ".", func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			data, err := fs.ReadFile(dir, name)
			if err != nil {
				return err
			}
			return openDisk(h.disk).WriteFile(name, data)
		})
		if err != nil {
			t.Fatal(err)
		}
		s.boot(h)
	}
	a := s.hosts[0]
	if p := a.process.primary; p.ledger.count() != 19 || p.ledger["t:x"].finished.Count() != 1 || p.registry.config.Replica.ID != "N1" {
		t.Fatalf("the ledger has %d unfinished messages and the record %+v, want 19 unfinished messages, 1 finished message and replica N1", p.ledger.count(), p.registry.config)
	}
	s.until("the primary has restored its queues", s.settled)
	x := a.storage["t:x"].current
	deferred := slices.IndexFunc(x, func(m simMessage) bool { return m.body == 1 && m.attempts == 3 && m.until == 42 })
	if len(x) != 9 || deferred < 0 || len(a.storage["t:y"].current) != 10 || !a.storage["t"].paused {
		t.Errorf("restored %v and %v, want the fixture's messages", x, a.storage["t:y"].current)
	}
}

func writeFormat(t *testing.T, dir string) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	p, x := s.a.process, s.a.storage["t:x"].current
	p.primary.Finish("t:x", x[0].keys())
	p.primary.Requeue("t:x", x[1].key(), 3, 42)
	s.setPaused(p, true)
	s.shutDown(s.a)
	s.shutDown(s.b)
	for _, h := range s.hosts {
		disk := Disk{FS: datadir.OS, Path: dir}
		for name, data := range h.disk.Contents() {
			if err := disk.WriteFile(h.id+"/"+name, data); err != nil {
				t.Fatal(err)
			}
		}
	}
}
