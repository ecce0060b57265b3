package fsutil

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// SyncDir flushes the entries of dir to disk. It returns nil where directories cannot be
// synced: on Windows, and on file systems that return EINVAL, such as the shared directories
// of virtual machines.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(ignoreUnsupported(d.Sync()), d.Close())
}

// SyncAndEvict prepares a file whose fsync may have failed, such as one of an earlier process.
// Reads then return only durable bytes, and writes are safe; see Evict.
func SyncAndEvict(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(SyncData(f), Evict(f), f.Close())
}

// ignoreUnsupported returns the error of a directory sync, or nil if the error means that the
// operation is unsupported.
func ignoreUnsupported(err error) error {
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// WriteFile atomically replaces the file at path with content, using mode 0600. On success the
// new file is on disk. A crash leaves either the complete old file or the complete new one,
// and possibly a temporary file named path.NUMBER.tmp.
func WriteFile(path string, content []byte) error {
	return WriteFileFunc(path, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// WriteFileFunc is like WriteFile, but calls write for the content. If write fails, path is unchanged.
func WriteFileFunc(path string, write func(io.Writer) error) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}
