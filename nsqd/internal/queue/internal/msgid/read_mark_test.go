package msgid

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskwork"
	"nsqraft/nsqd/internal/msglog"
)

// The stored text of format 1 is a fixture: later versions must read it.
func TestReadMarkFormat(t *testing.T) {
	const number = 123456789
	for stored, readable := range map[string]bool{
		`{"format":1,"number":123456789}`: true,
		`{"format":2,"number":123456789}`: false,
		`{"format":1,"num`:                false,
	} {
		mark := ReadMark{fs: datadir.OS, path: filepath.Join(t.TempDir(), "t:c.read.dat"), ids: new(Generator)}
		if err := os.WriteFile(mark.path, []byte(stored), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := mark.Load(); (readable && got != number) || (!readable && got <= number) {
			t.Errorf("%s: got %d, want %d if it is readable, and otherwise a current number", stored, got, number)
		}
	}
}

func TestReadMarkIsExactAgainAfterAFailedCommit(t *testing.T) {
	dir, failure := t.TempDir(), error(syscall.EIO)
	log := msglog.New(msglog.Config{
		FS: datadir.OS, Dir: dir, Size: 1 << 20, CheckDir: func() error { return nil }, Claim: func() error { return failure },
		Work: diskwork.New(), Failed: func(err error) { t.Error(err) },
	}, msglog.Recovery{})
	defer log.Close()
	open := func() *ReadMark { return NewReadMark(log, filepath.Join(dir, "t"+ReadMarkSuffix), new(Generator)) }
	mark := open()
	mark.Enable()

	const number = 10 * secondOfIDs
	mark.Cover(number)
	if got := open().Load(); got <= 2*number {
		t.Errorf("after a failed commit, the mark is %d, want at least the highest message number", got)
	}
	failure = nil
	mark.Cover(2 * number)
	if got := open().Load(); got != 2*number {
		t.Errorf("the mark is %d, want %d", got, 2*number)
	}
}
