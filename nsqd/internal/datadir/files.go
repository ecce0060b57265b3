package datadir

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"nsqraft/internal/fsutil"
)

// This file has the operations that consist of several calls of an FS.

// ReadFile returns the content of a file, with zeros in its lost blocks; see fsutil.ZeroLost.
func ReadFile(fsys FS, path string) ([]byte, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content := new(bytes.Buffer)
	if info, err := f.Stat(); err == nil { // Grow would write zeros to the whole buffer, which delays the start
		content = bytes.NewBuffer(make([]byte, 0, info.Size()+bytes.MinRead))
	}
	if _, err = content.ReadFrom(f); errors.Is(err, syscall.EIO) {
		return fsutil.ReadAllZeroLost(f)
	}
	return content.Bytes(), err
}

// salvage is ReadFile for content whose format detects zeros. It also returns zeros for each page with a bad sector,
// and reports whether there is one. For probe, see IsBadSector.
func salvage(fsys FS, path, probe string) (content []byte, bad bool, err error) {
	content, err = ReadFile(fsys, path)
	if !errors.Is(err, syscall.EIO) {
		return content, false, err
	}
	f, err := fsys.OpenFile(path, os.O_RDONLY)
	if err != nil {
		return nil, false, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, false, err
	}

	const pageSize, maxStrikes = 4 << 10, 3 // a transient error must not lose a page
	content = make([]byte, info.Size())
	for offset, strikes := 0, 0; offset < len(content); {
		page := content[offset:min(offset+pageSize, len(content))]
		if _, err := fsutil.ZeroLost(f).ReadAt(page, int64(offset)); err != nil {
			if !IsBadSector(fsys, err, probe) {
				return nil, false, err
			}
			strikes++
			if strikes < maxStrikes {
				continue
			}
			clear(page)
			bad = true
		}
		offset, strikes = offset+pageSize, 0
	}
	return content, bad, nil
}

// WriteFile creates or overwrites a file without syncing it.
func WriteFile(fsys FS, path string, content []byte) error {
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}

// ReplaceFile replaces a file atomically and durably, as fsutil.WriteFile does.
func ReplaceFile(fsys FS, path string, content []byte) error {
	f, err := CreateTemp(fsys, filepath.Dir(path), filepath.Base(path)+".*.tmp")
	if err != nil {
		return err
	}
	if _, err = f.Write(content); err == nil {
		err = f.Sync()
	}
	if err = Install(fsys, f, path, err); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// Install closes a temporary file and renames it to path. written is the result of writing that file. After an error,
// including that one, the file is removed instead.
func Install(fsys FS, temporary File, path string, written error) error {
	err := errors.Join(written, temporary.Close())
	if err == nil {
		err = fsys.Rename(temporary.Name(), path)
	}
	if err != nil {
		fsys.Remove(temporary.Name()) // the first error is reported
	}
	return err
}

// IsBadSector reports whether err, the result of a read, is an I/O error of that file alone. While the whole
// device is unreachable, every read fails, although no data is lost. The test is a synced write to a temporary file at
// the path probe, because the page cache may answer a read.
func IsBadSector(fsys FS, err error, probe string) bool {
	if !errors.Is(err, syscall.EIO) {
		return false
	}
	f, err := fsys.OpenFile(probe, os.O_RDWR|os.O_CREATE)
	if err == nil {
		_, err = f.WriteAt([]byte{0}, 0)
		err = errors.Join(err, f.Sync(), f.Close(), fsys.Remove(probe))
	}
	return !errors.Is(err, syscall.EIO)
}

// SyncAndEvict prepares a file whose fsync may have failed, such as one of an earlier process. Reads then return
// only durable bytes, and writes are safe. It evicts the file also if this fsync fails.
func SyncAndEvict(fsys FS, path string) error {
	f, err := fsys.OpenFile(path, os.O_WRONLY)
	if err != nil {
		return err
	}
	return errors.Join(f.SyncData(), f.Evict(), f.Close())
}

// CreateTemp creates a file in dir. Its name is pattern, with a random number in place of the "*".
func CreateTemp(fsys FS, dir, pattern string) (File, error) {
	for {
		name := strings.Replace(pattern, "*", strconv.FormatUint(uint64(rand.Uint32()), 10), 1)
		if f, err := fsys.OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE|os.O_EXCL); !errors.Is(err, fs.ErrExist) {
			return f, err
		}
	}
}

// Same reports whether both paths exist and refer to the same file.
func Same(fsys FS, a, b string) bool {
	one, err := fsys.Stat(a)
	if err != nil {
		return false
	}
	other, err := fsys.Stat(b)
	return err == nil && fsys.SameFile(one, other)
}

// Names returns the names in a directory, in no particular order.
func Names(fsys FS, dir string) ([]string, error) {
	entries, err := fsys.ReadDir(dir)
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}
