package msglog

import (
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
)

// The log has the whole content of each small file that was replaced recently, and repeats it in each snapshot. Neither
// a new generation nor a recovery therefore has to write or sync such a file. To retire a small file is to sync it and
// to drop it from the log.

const (
	// alwaysSmall is the size in bytes up to which the log accepts any number of files. Each queue has only two.
	alwaysSmall = 256

	// maxSmall is the size in bytes above which a file is synced by itself.
	maxSmall = 32 << 10

	// maxSmallTotal bounds the bytes of all small files, apart from those within alwaysSmall.
	maxSmallTotal = 2 << 20

	// retireAfter is how long a small file must be unchanged before it is retired.
	retireAfter = time.Minute
)

// A smallFile is the state of a file whose content is in the log.
type smallFile struct {
	name    string
	writing iolock.Mutex // held while the file itself changes; never held during a commit
	written uint64       // the change that the file itself has; guarded by writing

	awaitsOverwrite, awaitsReplacement, awaitsRetirement atomic.Bool

	// Guarded by Log.mu.
	content []byte // nil if the file is removed
	last    uint64 // the last change
	changed time.Time
	pending bool // it is in Log.pending
	ended   bool // it is no longer in Log.small
}

// recordSize bounds the size of the file's record without its content, in bytes.
func (s *smallFile) recordSize() int64 { return int64(len(s.name)) + 8 }

// setSmallLocked records the content of a file.
func (l *Log) setSmallLocked(name string, content []byte) *smallFile {
	s := l.small[name]
	if s == nil {
		s = &smallFile{name: name}
		l.small[name] = s
		l.tableBytes += s.recordSize()
	}
	l.smallBytes += int64(len(content) - len(s.content))
	l.changes++
	s.content = content
	s.last = l.changes
	s.changed = time.Now()
	if !s.pending {
		s.pending = true
		l.pending.small = append(l.pending.small, s)
	}
	return s
}

// endSmallLocked records that recovery must leave the file as it is.
func (l *Log) endSmallLocked(s *smallFile) {
	s.ended = true
	delete(l.small, s.name)
	l.tableBytes -= s.recordSize()
	l.smallBytes -= int64(len(s.content))

	l.dirChanged.Store(true)
	l.endLocked(s.name)
	l.lastEnd = l.changes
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

// Replace implements datadir.Journal for a file in Config.Dir. It also updates the file itself, but not durably,
// for programs that ignore the log. With datadir.Soon, that update may follow later.
func (l *Log) Replace(path string, content []byte) (await func(datadir.Urgency) error) {
	if !l.isSmall(len(content)) {
		return func(datadir.Urgency) error { return datadir.ReplaceFile(l, path, content) }
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.setSmallLocked(filepath.Base(path), content)
	change := s.last
	return func(u datadir.Urgency) error {
		// The commit comes first, because a power failure could otherwise tear a file of which the log has no copy.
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
}

// isSmall reports whether the log has space for a file of n bytes.
func (l *Log) isSmall(n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return n <= alwaysSmall || (n <= maxSmall && l.smallBytes+int64(n) <= min(maxSmallTotal, l.config.Size))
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
		datadir.StoreOrEmpty(l.FS, path, content) // the caller's own change reports a failing disk
		l.mu.Lock()
		if !s.ended {
			l.endSmallLocked(s)
		}
		s.writing.Unlock()
	}
	l.awaitUnlocking(l.lastEnd) // also for a retired file, whose end may not be committed
}

// mayRetireLocked reports whether the last change of a file is committed, and either removed it or is old.
func (l *Log) mayRetireLocked(s *smallFile) bool {
	if l.closed || s.ended || s.last > l.committed {
		return false
	}
	return s.content == nil || time.Since(s.changed) >= retireAfter
}

// retireSmallLocked asks for the retirement of the files that have not changed for a while.
func (l *Log) retireSmallLocked() {
	for _, name := range slices.Sorted(maps.Keys(l.small)) {
		if s := l.small[name]; l.mayRetireLocked(s) {
			l.config.Work.Replacements.GoOnce(&s.awaitsRetirement, func() {
				l.retireSmall(s)
				l.config.Work.Yield()
			})
		}
	}
}

// retireSmall stores a file and drops it from the log. A file that has changed or cannot be stored stays.
func (l *Log) retireSmall(s *smallFile) {
	if l.config.CheckDir() != nil {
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
	err := datadir.Store(l.FS, filepath.Join(l.config.Dir, s.name), content)
	l.mu.Lock()
	if err == nil && s.last == last {
		l.endSmallLocked(s)
	}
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
