package origin

import (
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskwork"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// withoutUndo is a file system on which a failed Append cannot be undone.
type withoutUndo struct{ datadir.FS }

func (withoutUndo) Truncate(string, int64) error { return syscall.EIO }
func (withoutUndo) Remove(string) error          { return syscall.EIO }

func TestAppendAfterAFailedFsyncIsDurable(t *testing.T) {
	for name, tt := range map[string]struct {
		earlier  uint64
		restarts bool
	}{
		"new file":      {0, false},
		"existing file": {5, false},
		"next process":  {5, true},
	} {
		t.Run(name, func(t *testing.T) {
			disk := simdisk.New(simdisk.Config{Size: 1 << 20, BlockSize: 512, Rand: seeded.Rand(t, 1, 0)})
			start := func() *Log {
				l, err := Open(withoutUndo{disk.Mount(t.Context())}, simdisk.Root+"/t"+Suffix)
				must(t, err)
				return l
			}
			l := start()
			add(t, l, 0, tt.earlier)
			disk.SetCondition(simdisk.LosingWrites)
			if l.Append(entriesOf(100, 200), func() bool { return true }) == nil {
				t.Fatal("Append has succeeded without an fsync")
			}
			disk.SetCondition(simdisk.Working)

			if tt.restarts {
				l = start()
			}
			add(t, l, tt.earlier, 50)
			disk.Remount()
			if got := start().Len(); got != 50 {
				t.Errorf("the log has %d entries, want 50", got)
			}
		})
	}
}

func TestUncommittedOriginsSurviveAFailedWriteback(t *testing.T) {
	for seed := range uint64(10) {
		disk := simdisk.New(simdisk.Config{Size: 1 << 24, BlockSize: 4096, ReportsLostBlocks: seed%2 == 0, Rand: seeded.Rand(t, seed, 0)})
		mount := disk.Mount(t.Context())
		journal := msglog.New(msglog.Config{
			FS: mount, Dir: simdisk.Root, Size: 1 << 20, MaxAge: time.Hour, Work: diskwork.New(),
			Claim: func() error { return nil }, CheckDir: func() error { return nil }, Failed: func(error) {},
			Store: func(name string, at msglog.Position, parts [][]byte) error {
				return msglog.StoreFile(mount, simdisk.Root+"/"+name, at.Offset, parts)
			},
		}, msglog.Recovery{})
		l, err := Open(journal, simdisk.Root+"/t"+Suffix)
		must(t, err)

		entries := entriesOf(0, 200)
		must(t, l.Append(entries, func() bool { return true }))
		disk.FailWritebackPartly()
		disk.SetCondition(simdisk.LosingWrites)
		if journal.Commit() == nil {
			t.Fatal("Commit has succeeded without an fsync")
		}
		disk.SetCondition(simdisk.Working)
		disk.Evict()
		for range 3 { // each file reports its failed writeback to one commit
			journal.Commit()
		}

		if found, err := l.Reader().Find(entries[0].Key); found == nil {
			t.Errorf("seed %d: the origin is lost: %v", seed, err)
		}
		must(t, journal.Close())
		disk.Remount()
		l, err = Open(mount, simdisk.Root+"/t"+Suffix)
		if err != nil || l.Len() != 200 {
			t.Errorf("seed %d: the file has %d origins, error %v; want 200", seed, l.Len(), err)
		}
	}
}
