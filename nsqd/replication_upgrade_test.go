package nsqd

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/testkit"
)

// addOldCopies unpacks the replica store of version 0.4.0 into dir. The tests of package oldcopies describe it.
func addOldCopies(t *testing.T, dir string) {
	f, err := os.Open("internal/oldcopies/testdata/99b70b3-closed.tar")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for files := tar.NewReader(f); ; {
		h, err := files.Next()
		if err == io.EOF {
			return
		} else if err != nil {
			t.Fatal(err)
		}
		if h.Typeflag == tar.TypeReg {
			b, err := io.ReadAll(files)
			path := filepath.Join(dir, h.Name)
			if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, b, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestOldCopiesAreQueuedAtTheFirstStart(t *testing.T) {
	dir := t.TempDir()
	addOldCopies(t, dir)
	for start := range 2 {
		testkit.InLab(t, func(o *Options) { o.DataPath = dir }, func(l *testkit.Lab) {
			r := l.API.(*Server).replication
			if r.settled() != (start > 0) {
				l.T.Errorf("start %d: a hand-over may end: %t, want that only after the migration", start, r.settled())
			}
			r.Run()
			for channel, want := range map[string]int64{"a": 16, "b": 21} {
				if c := l.Channel("orders", channel); c.Depth+int64(c.DeferredCount) != want {
					l.T.Errorf("start %d: channel %s has %+v, want %d messages", start, channel, c, want)
				}
			}
			if held := l.Stats(StatsFilter{Topic: "held"}).Topics[0]; held.Depth != 10 {
				l.T.Errorf("start %d: topic held has %d messages, want 10", start, held.Depth)
			}
			if _, err := os.Stat(filepath.Join(dir, "copies")); !errors.Is(err, fs.ErrNotExist) || !r.settled() {
				l.T.Errorf("start %d: the old copies remain: %v", start, err)
			}
		})
	}
}

func TestOldPrimaryIsAskedToUpgrade(t *testing.T) {
	const hello = "\x01\x00\x00\x00\x00\x00\x00\x00\x01" + `{"primary":"A","key":"k","address":"peer:4151","revision":1}`
	for command, name := range map[string]string{
		"KEEP A\n" + testkit.Sized("records"): "peer (copies.id A)",
		"LINEAGE A\n":                         "peer (copies.id A)",
		"TAKE\n":                              "peer",
		"TAKEN ../x\n":                        "peer",
		"REPLICATE\n" + testkit.Sized(hello):  "peer:4151",
	} {
		synctest.Test(t, func(t *testing.T) {
			var log testkit.LogBuffer
			l := testkit.NewLabLogging(t, hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn}), nil)
			l.Replication.Run()
			_, response, err := l.Dial(command).Frame()
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			for _, text := range []string{string(response), log.String()} {
				for _, want := range []string{"E_REPLICATE_FAILED", "the nsqd at " + name + " uses", "upgrade it to version " + Version, "0.12.0"} {
					if !strings.Contains(text, want) {
						t.Errorf("after %q, the response or log is %q, want it to contain %q", command, text, want)
					}
				}
			}
		})
	}
}
