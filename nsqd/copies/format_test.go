package copies

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"nsqraft/nsqd/internal/diskqueue"
)

// unpack extracts the archive into a temporary directory.
func unpack(t *testing.T, archive string) (dir string) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	dir = t.TempDir()
	for files := tar.NewReader(f); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		if err != nil {
			t.Fatal(err)
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		b, err := io.ReadAll(files)
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, b, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// Every version must deliver the files of format 1. In the fixture, the replica has three messages of primary A,
// of which one was delivered twice and one is deferred. It has taken over two messages of primary B.
func TestFormat1FixtureFailsOver(t *testing.T) {
	k, err := OpenKeeper(unpack(t, "testdata/format1.tar"), diskqueue.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	if all := k.List(); len(all) != 1 || all[0].ID != "A" || all[0].Owner != "a:4151" || all[0].TakeoverAfter != time.Minute {
		t.Errorf("the copies are %+v, want one of primary A", all)
	}
	var got strings.Builder
	if _, err := k.Take("A", func(queue string, messages []Message) error {
		for _, m := range messages {
			fmt.Fprintf(&got, "%s %s %d %d %d %s\n", queue, m.ID, m.Timestamp, m.Attempts, m.Until, m.Body)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if want := "t 0000000000000003 1003 0 0 third\nt:c 0000000000000001 1001 2 0 first\nt:c 0000000000000004 1004 0 2000000000000000000 fourth\n"; got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
	taken, err := k.Taken("B")
	if want := "t:c 2\n00000000000000050000000000000006"; err != nil || string(taken) != want {
		t.Errorf("the taken messages are %q, %v; want %q", taken, err, want)
	}
}
