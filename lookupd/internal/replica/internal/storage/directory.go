package storage

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/fsutil"
	"nsqraft/lookupd/internal/wal"
)

// A Directory is the data directory of a running member.
type Directory interface {
	// SaveIdentity durably replaces the identity file. Use Store.ChangeIdentity instead.
	SaveIdentity(Identity) error
	// CheckSpace returns ErrNoSpace unless a snapshot of size bytes fits on the disk. It may
	// delete all snapshots except the newest.
	CheckSpace(size int64) error
	// Full reports whether the last CheckSpace returned ErrNoSpace.
	Full() bool
	// Usage measures the directory, and updates the result of Lost. It can block on a stalled disk.
	Usage() (Usage, error)
	// Lost reports whether the directory was deleted or replaced since it was opened.
	Lost() bool
}

// noDirectory is the Directory of a Store in memory.
type noDirectory struct{}

func (noDirectory) SaveIdentity(Identity) error { return nil }
func (noDirectory) CheckSpace(int64) error      { return nil }
func (noDirectory) Full() bool                  { return false }
func (noDirectory) Usage() (Usage, error)       { return Usage{}, nil }
func (noDirectory) Lost() bool                  { return false }

// A Usage holds the size of a data directory and the free space of its file system.
type Usage struct {
	Data int64 // bytes of log and snapshots
	Free int64 // bytes; 0 if unknown
}

// A diskDirectory is a Directory on disk. After it was deleted or replaced, no file is written by
// path, because the file would go into the replacement, which may be a backup.
type diskDirectory struct {
	files     *fsutil.WatchedDir
	dir       string
	snapshots *snapshotStore
	log       hclog.Logger
	lost      atomic.Bool
	full      atomic.Bool
}

// watchDirectory records the files of dir, to detect later that they were deleted or replaced.
func watchDirectory(dir string, store LogStore, snapshots *snapshotStore, log hclog.Logger) (*diskDirectory, error) {
	names := []string{logFile, markFile}
	if store == LogStoreWAL {
		names = append(names, logDir, filepath.Join(logDir, wal.MarkFile))
	}
	files, err := fsutil.WatchDir(dir, names...)
	if err != nil {
		return nil, err
	}
	return &diskDirectory{files: files, dir: dir, snapshots: snapshots, log: log}, nil
}

func (d *diskDirectory) Full() bool { return d.full.Load() }
func (d *diskDirectory) Lost() bool { return d.lost.Load() }

func (d *diskDirectory) SaveIdentity(id Identity) error {
	if err := d.files.Check(); err != nil {
		return err
	}
	return writeIdentity(d.dir, id)
}

func (d *diskDirectory) CheckSpace(size int64) error {
	err := d.files.Check()
	if err == nil {
		err = d.snapshots.checkSpace(size)
	}
	d.full.Store(errors.Is(err, ErrNoSpace))
	return err
}

// Usage also logs each change of d.lost.
func (d *diskDirectory) Usage() (Usage, error) {
	err := d.files.Check()
	lost := errors.Is(err, fsutil.ErrLost)
	if was := d.lost.Swap(lost); lost && !was {
		d.log.Error("this member keeps running without its data directory and will lose its data when it exits; "+
			"restart it with an empty --data-path while the other members are running, so that it catches up from them; "+
			"without other members, only the registrations that nsqds send again are recovered", "err", err)
	} else if was && !lost && err == nil {
		d.log.Info("the data directory is available again", "path", d.dir)
	}
	if err != nil {
		return Usage{}, err
	}
	return usageOf(d.dir)
}

// usageOf measures the data directory dir.
func usageOf(dir string) (u Usage, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = entry.Info(); err == nil {
				u.Data += info.Size()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // an old snapshot that was removed meanwhile
		}
		return err
	})
	if err != nil {
		return u, err
	}
	free, err := fsutil.FreeSpace(dir)
	if errors.Is(err, fsutil.ErrSpaceUnknown) {
		return u, nil
	}
	u.Free = max(free, 1) // 0 means unknown
	return u, err
}
