package msglog

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"nsqraft/nsqd/internal/datadir"
)

// This file makes the Log a file system. A read of an append-only file includes its run. Any other change of such a
// file, or of a small file, first ends the log's state of it, which a recovery would otherwise apply to the result.

// OpenEnd implements datadir.Journal for a file in Config.Dir.
func (l *Log) OpenEnd(path string, size int64) datadir.Appender {
	s := l.Stream(filepath.Base(path))
	if released, _ := s.Adopt(nil); released.Segment > 0 { // a crash has interrupted Remove
		s.Close()
		s = l.Stream(s.name)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if s.file == nil {
		s.file = s.NewRun(0, size)
		if size > 0 { // the file may be the result of a rename
			l.dirChanged.Store(true)
		}
	}
	return appender{s.file}
}

type appender struct{ run *Run }

func (a appender) Write(b []byte) (int, error) {
	writes := []Write{{Data: bytes.Clone(b), Run: a.run}}
	if err := a.run.stream.Admit(writes); err != nil {
		return 0, err
	}
	a.run.stream.Append(writes)
	return len(b), nil
}

func (a appender) Sync() error { return a.run.stream.Sync(false, datadir.Now) }
func (appender) Close() error  { return nil }

// streamAt returns the stream of an append-only file, or nil, and its view. The view is empty if the file is complete.
func (l *Log) streamAt(path string) (s *Stream, v View) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s = l.streams[filepath.Base(path)]
	if s == nil || filepath.Dir(path) != l.config.Dir {
		return nil, v
	}
	if len(s.runs) > 0 {
		v = s.runs[0].view
	}
	return s, v
}

// OpenFile implements datadir.FS. A file with a run supports only ReadAt if it is opened for reading.
func (l *Log) OpenFile(path string, flag int) (datadir.File, error) {
	if flag&(os.O_WRONLY|os.O_RDWR) != 0 {
		if err := l.bypass(path); err != nil {
			return nil, err
		}
	} else if _, v := l.streamAt(path); len(v.Extents) > 0 {
		return v.Open(l.FS, path)
	}
	return l.FS.OpenFile(path, flag)
}

// Stat implements datadir.FS. For a file with a run, only the size is meaningful.
func (l *Log) Stat(path string) (fs.FileInfo, error) {
	if _, v := l.streamAt(path); len(v.Extents) > 0 {
		return runInfo{size: v.Size()}, nil
	}
	return l.FS.Stat(path)
}

type runInfo struct {
	fs.FileInfo // nil
	size        int64
}

func (i runInfo) Size() int64 { return i.size }

// Rename implements datadir.FS. A file that replaces one of the log's must be synced.
func (l *Log) Rename(from, to string) error {
	if err := l.bypass(to); err != nil {
		return err
	}
	return l.FS.Rename(from, to)
}

// Remove implements datadir.FS. It also works while commits fail, because it may free a full disk.
func (l *Log) Remove(path string) error {
	s, _ := l.streamAt(path)
	if s != nil {
		s.Release(Position{Segment: 1})
		s.AwaitSpill()
		l.endFile(s) // if a crash brings the run back, it describes messages that no longer exist
	}
	_, recorded := l.Recorded(path)
	if recorded {
		l.Record(path, nil) // so that the bypass removes the file
	}
	l.bypassSmall(path)

	err := l.FS.Remove(path)
	if (s != nil || recorded) && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// SyncDir implements datadir.FS. After a failure, the next commit syncs Config.Dir first. A power failure could
// otherwise bring back the positions of a deleted queue, which would hide the messages of its successor.
func (l *Log) SyncDir(dir string) error {
	err := l.FS.SyncDir(dir)
	if err != nil {
		l.dirChanged.Store(true)
	}
	return err
}

// bypass precedes a change of a file that the log does not see. A run is spilled first, because the change may still
// fail or be undone by a crash.
func (l *Log) bypass(path string) error {
	l.bypassSmall(path)
	s, _ := l.streamAt(path)
	if s == nil {
		return nil
	}
	if err := s.Spill(); err != nil {
		return err
	}
	if err := s.Sync(true, datadir.Now); err != nil { // recovery then leaves the file alone, even if the end is lost
		return err
	}
	l.endFile(s)
	return nil
}

// endFile closes the stream of an append-only file. The next bypassSmall commits that.
func (l *Log) endFile(s *Stream) {
	s.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastEnd = l.changes
}

// StoreFile is Config.Store for an append-only file.
func StoreFile(fsys datadir.FS, path string, offset int64, parts [][]byte) error {
	return datadir.StoreEnd(fsys, path, offset, func(f datadir.File) error {
		_, err := f.WriteAt(bytes.Join(parts, nil), offset)
		return err
	})
}
