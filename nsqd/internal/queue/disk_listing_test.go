package queue

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/nsqd/internal/options"
)

func TestStartRemovesOnlyItsOwnTemporaryFiles(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir, kept := t.TempDir(), map[string]bool{
			"nsqd.dat.123.tmp": false, "nsqd.policies.json.4.tmp": false, "nsqd.probe.5.tmp": false, "nsqd.members.json.2.tmp": false,
			"t:c.deferred.dat.6.tmp": false, "t:c.obsolete.dat.7.tmp": false, "t.read.dat.8.tmp": false, "t:c.bookmarks.dat.9.tmp": false,
			"t:c.bookmarks.dat": false, "browser.bookmarks.dat": true,
			"nsqd.dat.backup.tmp": true, "other.dat.9.tmp": true, "nsqd.dat.1.tmp.diskqueue.000000.dat": true,
		}
		for name := range kept {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		startServer(t, func(o *options.Options) { o.DataPath = dir })
		for name, want := range kept {
			if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
				t.Errorf("%s: %v, want it kept: %t", name, err, want)
			}
		}
	})
}
