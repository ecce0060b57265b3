package replica

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/diskspace"
	"nsqraft/internal/durable"
)

// A diskUsage holds the size of a data directory and the free space of its file system.
type diskUsage struct {
	data int64 // bytes of log and snapshots
	free int64 // bytes; 0 if unknown
}

// A dataFolder is the data directory of a running member, which checks it once a second.
type dataFolder struct {
	*durable.Folder
	dir  string
	log  hclog.Logger
	lost atomic.Bool // it was deleted or replaced
	full atomic.Bool // the last snapshot did not fit
}

// usage measures the directory. It also updates f.lost and logs each change of it.
func (f *dataFolder) usage() (diskUsage, error) {
	err := f.Check()
	lost := errors.Is(err, durable.ErrLost)
	if was := f.lost.Swap(lost); lost && !was {
		f.log.Error("this member keeps running without its data directory and will lose its data when it exits; restart it with an empty --data-path while the other members are running, so that it catches up from them; without other members, only the registrations that nsqds send again are recovered", "err", err)
	} else if was && !lost && err == nil {
		f.log.Info("the data directory is available again", "path", f.dir)
	}
	if err != nil {
		return diskUsage{}, err
	}
	return usageOf(f.dir)
}

// usageOf measures the data directory dir.
func usageOf(dir string) (u diskUsage, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = entry.Info(); err == nil {
				u.data += info.Size()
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
	free, err := diskspace.Free(dir)
	if errors.Is(err, diskspace.ErrUnknown) {
		return u, nil
	}
	u.free = max(free, 1) // 0 means unknown
	return u, err
}
