package simdisk

import "nsqraft/nsqd/internal/datadir"

// Unsynced is datadir.OS without its fsyncs. It is for the tests that need real files. They see the same data, because
// only a power failure loses the page cache, and they do not wait for the device.
var Unsynced datadir.FS = unsyncedFS{datadir.OS}

type unsyncedFS struct{ datadir.FS }

func (u unsyncedFS) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := u.FS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

// SyncDir fails if the directory is missing.
func (u unsyncedFS) SyncDir(path string) error {
	_, err := u.Stat(path)
	return err
}

type unsyncedFile struct{ datadir.File }

// Sync fails if the file is closed.
func (u unsyncedFile) Sync() error {
	_, err := u.Stat()
	return err
}

func (u unsyncedFile) SyncData() error { return u.Sync() }

// Evict does nothing, because it would make the kernel write the file.
func (unsyncedFile) Evict() error { return nil }
