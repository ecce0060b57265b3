package redo

import (
	"cmp"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
)

// The log has the whole content of each small file that was replaced recently, and repeats it at the start of each
// generation. Neither a checkpoint nor a recovery therefore has to write or sync such a file.

const (
	// alwaysSmall is the size in bytes up to which the log accepts any number of files. Each queue has only two.
	alwaysSmall = 256

	// maxSmall is the size in bytes above which a file is synced by itself.
	maxSmall = 32 << 10

	// retireAfter is how long a small file must be unchanged before a checkpoint syncs it and drops it from the log.
	retireAfter = time.Minute

	// maxRetired bounds the small files that one checkpoint syncs, because commits may wait for it.
	maxRetired = 128
)

// A smallFile is the state of a file whose content is in the log.
type smallFile struct {
	name    string
	writing iolock.Mutex // held while the file itself changes; never held during a commit
	written uint64       // the change that the file itself has; guarded by writing

	awaitsOverwrite, awaitsReplacement atomic.Bool // see updateLater

	// Guarded by Log.mu.
	content []byte // nil if the file is removed
	last    uint64 // the last change
	changed time.Time
	ended   bool // it is no longer in Log.small
}

func (s *smallFile) appendRecordLocked(frame []byte) []byte {
	if s.content == nil {
		return appendRecord(frame, kindRemoved, s.name)
	}
	return append(appendRecord(frame, kindContent, s.name, int64(len(s.content))), s.content...)
}

// setSmallLocked records the content of a file.
func (l *Log) setSmallLocked(name string, content []byte) *smallFile {
	s := l.small[name]
	if s == nil {
		s = &smallFile{name: name}
		l.small[name] = s
		l.tableBytes += sizeRecordBytes(name)
	}
	l.smallBytes += int64(len(content) - len(s.content))
	l.changes++
	s.content = content
	s.last = l.changes
	s.changed = time.Now()
	if l.pending.hasSpace() {
		l.pending.frame = s.appendRecordLocked(l.pending.frame)
	}
	return s
}

// endSmallLocked records that recovery must leave the file as it is.
func (l *Log) endSmallLocked(s *smallFile) {
	s.ended = true
	delete(l.small, s.name)
	l.tableBytes -= sizeRecordBytes(s.name)
	l.smallBytes -= int64(len(s.content))

	l.dirChanged.Store(true)
	l.changes++
	l.lastRetired = l.changes
	if l.pending.hasSpace() {
		l.pending.frame = appendRecord(l.pending.frame, kindEnd, s.name)
	}
}

func (l *Log) smallAtLocked(path string) *smallFile {
	if s := l.small[filepath.Base(path)]; s != nil && filepath.Dir(path) == l.config.Dir {
		return s
	}
	return nil
}

// Recorded implements datadir.Journal.
func (l *Log) Recorded(path string) (content []byte, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.smallAtLocked(path); s != nil {
		return s.content, true
	}
	return nil, false
}

// Record implements datadir.Journal for a file in Config.Dir.
func (l *Log) Record(path string, content []byte) (await func(datadir.Urgency) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change := l.setSmallLocked(filepath.Base(path), content).last
	return func(u datadir.Urgency) error { return l.await(change, u) }
}

// Replace implements datadir.Journal for a file in Config.Dir. It also updates the file itself without an fsync,
// for programs that ignore the log. With datadir.Soon, that update may follow later.
func (l *Log) Replace(path string, content []byte, u datadir.Urgency) error {
	if !l.isSmall(len(content)) {
		return datadir.ReplaceFile(l, path, content)
	}

	// The commit comes first, because a power failure could otherwise tear a file of which the log has no copy.
	l.mu.Lock()
	s := l.setSmallLocked(filepath.Base(path), content)
	change := s.last
	l.mu.Unlock()
	if err := l.await(change, u); err != nil {
		return err
	}

	if u == datadir.Soon {
		l.updateLater(s)
		return nil
	}
	_, err := l.update(s, l.updateFile)
	return err
}

// isSmall reports whether the log has space for a file of n bytes.
func (l *Log) isSmall(n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return n <= alwaysSmall || (n <= maxSmall && l.smallBytes+int64(n) <= min(maxFrame, l.config.Size))
}

// bypassSmall precedes a change of a file that the log does not see, which a recovery would otherwise undo. It
// cannot fail, because such changes free a full disk. If commits fail, the first successful one completes it.
func (l *Log) bypassSmall(path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.smallAtLocked(path); s != nil {
		content := s.content
		l.mu.Unlock()
		s.writing.Lock()
		storeOrEmpty(l.FS, path, content) // the caller's own change reports a failing disk
		l.mu.Lock()
		if !s.ended {
			l.endSmallLocked(s)
		}
		s.writing.Unlock()
	}
	l.awaitUnlocking(l.lastRetired) // also for a file that a checkpoint has retired, whose end may not be committed
}

// mayRetireLocked reports whether the last change of a file is committed, and either removed it or is old.
func (l *Log) mayRetireLocked(s *smallFile) bool {
	if s.ended || s.last > l.committed {
		return false
	}
	return s.content == nil || time.Since(s.changed) >= retireAfter
}

// retirableSmall returns the files for which one checkpoint calls retireSmall.
func (l *Log) retirableSmall() []*smallFile {
	stored := 0
	return l.selectSmall(func(s *smallFile) bool {
		if !l.mayRetireLocked(s) || (s.content != nil && stored == maxRetired) {
			return false
		}
		if s.content != nil {
			stored++
		}
		return true
	})
}

// retireSmall stores a file and drops it from the log. A file that has changed or cannot be stored stays.
func (l *Log) retireSmall(s *smallFile) {
	if l.config.Lost() {
		return
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mayRetireLocked(s) {
		return
	}

	content, last := s.content, s.last
	l.mu.Unlock()
	err := store(l.FS, filepath.Join(l.config.Dir, s.name), content)
	l.mu.Lock()
	if err == nil && s.last == last {
		l.endSmallLocked(s)
	}
}

// selectSmall returns the matching small files, by name. match is called with mu held.
func (l *Log) selectSmall(match func(*smallFile) bool) (list []*smallFile) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.small {
		if match(s) {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b *smallFile) int { return cmp.Compare(a.name, b.name) })
	return list
}

// smallContents returns the contents of all small files, by name.
func (l *Log) smallContents() map[string][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	contents := make(map[string][]byte, len(l.small))
	for name, s := range l.small {
		contents[name] = s.content
	}
	return contents
}
