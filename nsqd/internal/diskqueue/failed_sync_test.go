package diskqueue

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A syncOnceDisk fails the first fsync of one file, and fails the test if that file is written afterwards.
type syncOnceDisk struct {
	datadir.FS
	t      *testing.T
	name   string
	during func() // called in that fsync, if not nil
	failed bool
}

func (d *syncOnceDisk) OpenFile(name string, flag int) (file, error) {
	f, err := d.FS.OpenFile(name, flag)
	if err != nil || filepath.Base(name) != d.name {
		return f, err
	}
	return syncOnceFile{f, d}, nil
}

type syncOnceFile struct {
	file
	d *syncOnceDisk
}

func (f syncOnceFile) Sync() error {
	if f.d.failed {
		return nil
	}
	if f.d.during != nil {
		f.d.during()
	}
	f.d.failed = true
	return syscall.EIO
}

func (f syncOnceFile) WriteAt(b []byte, at int64) (int, error) {
	if f.d.failed {
		f.d.t.Errorf("%s was written after its fsync had failed", f.d.name)
	}
	return f.file.WriteAt(b, at)
}

func TestFileIsNotExtendedAfterAFailedFsync(t *testing.T) {
	for _, name := range []string{segmentName(0), checksumName(0)} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/%t", name, restart), func(t *testing.T) {
				d, dir, all := &syncOnceDisk{FS: simdisk.Unsynced, t: t, name: name}, t.TempDir(), nsqMessages(0, 4)
				o := checksumOptions(new(reports))
				o.FS = d
				q := mustOpen(t, dir, o)
				mustPut(t, q, all[:2]...)
				if err := q.SyncPositions(); !d.failed {
					t.Fatalf("the file was not synced: %v", err)
				}
				if restart {
					must(t, q.Close())
					q = mustOpen(t, dir, o)
				}

				mustPut(t, q, all[2:]...)
				want(t, drain(t, q), all)
			})
		}
	}
}

func TestPutDuringAFailedFsyncIsNotReportedAsSynced(t *testing.T) {
	d := &syncOnceDisk{FS: simdisk.Unsynced, t: t, name: segmentName(0)}
	q := mustOpen(t, t.TempDir(), Options{FS: d})
	d.during = func() { mustPut(t, q, "second") }
	mustPut(t, q, "first")
	for _, message := range []string{"first", "second"} {
		if err := q.Sync(); !errors.Is(err, syscall.EIO) {
			t.Errorf("the sync of the %s message returned %v, want EIO", message, err)
		}
	}
}

// A syncCountingDisk records the names of the synced files and directories, and fails one of these fsyncs.
type syncCountingDisk struct {
	datadir.FS
	failAt int // an index of synced
	synced []string
}

func (d *syncCountingDisk) SyncDir(path string) error {
	d.synced = append(d.synced, filepath.Base(path))
	if len(d.synced)-1 == d.failAt {
		return syscall.EIO
	}
	return nil
}

func (d *syncCountingDisk) OpenFile(name string, flag int) (file, error) {
	f, err := d.FS.OpenFile(name, flag)
	if err != nil {
		return nil, err
	}
	return syncCountingFile{f, d}, nil
}

type syncCountingFile struct {
	file
	d *syncCountingDisk
}

func (f syncCountingFile) Sync() error { return f.d.SyncDir(f.Name()) }

func TestEachFailedFsyncOfARoundIsReported(t *testing.T) {
	// The round syncs two full segments, the last segment and the directory, and then the positions and the directory.
	const forMessages, total = 4, 6
	for failAt := range total + 1 {
		d := &syncCountingDisk{FS: simdisk.Unsynced, failAt: failAt}
		q := mustOpen(t, t.TempDir(), Options{FS: d, MaxBytesPerFile: 10, SyncTimeout: time.Hour})
		for range 3 {
			mustPut(t, q, "message")
		}

		if err := q.SyncPositions(); errors.Is(err, syscall.EIO) != (failAt < total) {
			t.Errorf("fsync %d of %v failed, and SyncPositions returned %v", failAt, d.synced, err)
		}
		if err := q.Durable(); errors.Is(err, syscall.EIO) != (failAt < forMessages) {
			t.Errorf("fsync %d of %v failed, and Durable returned %v", failAt, d.synced, err)
		}
	}
}
