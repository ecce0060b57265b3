package msglog

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"nsqraft/nsqd/internal/datadir"
)

// This file copies the committed content of a small file to the file itself. Only the replacement of a shared file
// needs an fsync; see Config.IsShared.

var errNotInPlace = errors.New("the file cannot be updated in place")

// update calls write with the committed content of a file, unless the file already has it or another update follows.
func (l *Log) update(s *smallFile, write func(path string, content []byte) error) (written bool, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	l.mu.Lock()
	content, last := s.content, s.last
	managed := !l.closed && !s.ended // otherwise the file is stored, and may have been changed without the log
	outdated := s.written < last
	needed := managed && outdated && last <= l.committed // a crash may tear only a file whose content the log has
	l.mu.Unlock()
	if !needed {
		return false, nil
	}

	err = write(filepath.Join(l.config.Dir, s.name), content)
	if err == nil {
		s.written = last
	}
	return err == nil, err
}

// updateLater gives the file itself its latest content in the background. A failure does not matter, because the log
// keeps the content until the file is stored.
func (l *Log) updateLater(s *smallFile) {
	work := l.config.Work
	work.Overwrites.GoOnce(&s.awaitsOverwrite, func() {
		if l.config.CheckDir() != nil {
			return
		}
		if _, err := l.update(s, l.updateInPlace); !errors.Is(err, errNotInPlace) {
			return
		}

		work.Replacements.GoOnce(&s.awaitsReplacement, func() {
			written := false
			if l.config.CheckDir() == nil {
				written, _ = l.update(s, l.updateFile)
			}
			if written {
				work.Yield()
			}
		})
	})
}

// updateInPlace removes or overwrites a file. It returns errNotInPlace if a power failure could then tear the file,
// which matters if the log is damaged too. A write within one sector that keeps the size cannot tear, and an empty
// file has nothing to lose.
func (l *Log) updateInPlace(path string, content []byte) error {
	if content == nil {
		return datadir.RemoveIfExists(l.FS, path)
	}
	info, err := l.FS.Stat(path)
	if err != nil {
		return errNotInPlace
	}
	withinSector := len(content) <= alwaysSmall
	sameSizeOrEmpty := info.Size() == int64(len(content)) || info.Size() == 0
	if !withinSector || !sameSizeOrEmpty {
		return errNotInPlace
	}
	return overwrite(l.FS, path, content)
}

// updateFile is updateInPlace, but replaces the file if necessary. That is far more expensive, because ext4 then
// writes the new file at once.
func (l *Log) updateFile(path string, content []byte) error {
	if err := l.updateInPlace(path, content); !errors.Is(err, errNotInPlace) {
		return err
	}

	f, err := datadir.CreateTemp(l.FS, filepath.Dir(path), filepath.Base(path)+".*.tmp")
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if l.config.IsShared == nil || !l.config.IsShared(path) {
		return datadir.Install(l.FS, f, path, err)
	}
	if err := datadir.Install(l.FS, f, path, cmp.Or(err, f.Sync())); err != nil {
		return err
	}
	return l.SyncDir(l.config.Dir) // a later fsync of the file then suffices
}

// overwrite writes the content at the start of an existing file, without an fsync.
func overwrite(fsys datadir.FS, path string, content []byte) error {
	f, err := fsys.OpenFile(path, os.O_WRONLY)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, 0)
	return errors.Join(err, f.Close())
}
