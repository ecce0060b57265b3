package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"nsqraft/internal/dirlist"
	"nsqraft/internal/durable"
)

// ErrNotOwn is wrapped by the error of Open for the log of another owner.
var ErrNotOwn = errors.New("the log belongs to another member")

const (
	// MarkFile is in the folder of each log, for as long as the log is there.
	MarkFile = "end.mark"
	// keptBuffer is how large a buffer for frames is kept.
	keptBuffer = 1 << 20
)

// Log is a raft.LogStore whose entries have consecutive indexes. If one comes that does not
// follow the last, because a snapshot has taken the place of those between, then the ones before
// are gone.
//
// An error that wraps raftguard.ErrNoRoom has left the log as it was. After any other error of a
// write it must not be written any more.
type Log struct {
	// Read-only after Open.
	dir, owner string
	mark       *durable.Mark // the last frame that is on disk

	writing  sync.Mutex // held during a write; guards what follows
	segments []*segment // the oldest first; the last one is written
	next     uint64     // number of the next frame
	buf      []byte

	mu      sync.RWMutex // never held while a disk is waited for
	entries entries
}

var _ raft.LogStore = (*Log)(nil)

// Create makes an empty log of owner in the folder dir, in place of what is there.
func Create(dir, owner string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	s, err := newSegment(dir, owner, 1)
	if err != nil {
		return err
	}
	return errors.Join(s.file.Close(), durable.SyncDir(filepath.Dir(dir)))
}

// Open opens the log of owner in dir. It reads all of it, and returns an error if anything but the
// end of an unfinished write is not as it was written, or verify refuses an entry. No other process
// may have it open: who opens it sees to that.
func Open(dir, owner string, verify func(*raft.Log) error) (_ *Log, err error) {
	l := &Log{dir: dir, owner: owner}
	if l.mark, err = durable.OpenMark(filepath.Join(dir, MarkFile)); err != nil {
		return nil, err
	}
	mark, err := l.mark.Load()
	if err == nil {
		err = l.load(mark, verify)
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	if left, err := dirlist.Match(dir, "*.tmp"); err == nil {
		for _, path := range left { // what a crash left of newSegment
			os.Remove(path)
		}
	}
	return l, nil
}

// Close closes the files. Reads and writes return os.ErrClosed then.
func (l *Log) Close() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	errs := []error{l.mark.Close()}
	for _, s := range l.segments {
		errs = append(errs, s.file.Close())
	}
	return errors.Join(errs...)
}

// FirstIndex returns 0 for an empty log.
func (l *Log) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.entries.places) == 0 {
		return 0, nil
	}
	return l.entries.first, nil
}

// LastIndex returns 0 for an empty log.
func (l *Log) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.entries.last(), nil
}

// GetLog returns raft.ErrLogNotFound for an index that the log does not have.
func (l *Log) GetLog(index uint64, log *raft.Log) error {
	p, ok := l.find(index)
	if !ok {
		return raft.ErrLogNotFound
	}
	b := make([]byte, p.size)
	if _, err := p.segment.file.ReadAt(b, int64(p.at)); err != nil {
		if _, ok := l.find(index); !ok {
			return raft.ErrLogNotFound // its file was deleted meanwhile
		}
		return err
	}
	_, err := decodeEntry(b, log)
	return err
}

func (l *Log) find(index uint64) (place, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.entries.find(index)
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs returns when logs are on disk, all of them.
func (l *Log) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	if err := l.entries.check(logs[0].Index); err != nil { // writers alone change entries
		return err
	}
	b := l.frame()
	places := make([]place, len(logs))
	for i, log := range logs {
		if log.Index != logs[0].Index+uint64(i) {
			return fmt.Errorf("entry %d cannot follow entry %d", log.Index, logs[0].Index+uint64(i)-1)
		}
		at := len(b)
		b = appendEntry(b, log)
		places[i] = place{at: uint32(at), size: uint32(len(b) - at)}
	}
	s, at, err := l.write(b, storeEntries)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, p := range places {
		l.entries.add(logs[i].Index, place{s, uint32(at) + p.at, p.size})
	}
	return nil
}

// DeleteRange deletes the beginning of the log or its end. The end is gone for good when it
// returns; of the beginning some may be there again when the log is opened.
func (l *Log) DeleteRange(from, to uint64) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	first, last := l.entries.first, l.entries.last()
	switch {
	case last == 0 || from > last || to < first || from > to:
		return nil
	case to >= last:
		from = max(from, first)
		if _, _, err := l.write(binary.BigEndian.AppendUint64(l.frame(), from), cutFrom); err != nil {
			return err
		}
		l.mu.Lock()
		l.entries.cut(from)
		l.mu.Unlock()
	case from <= first:
		l.mu.Lock()
		l.entries.forget(to)
		l.mu.Unlock()
	default:
		return fmt.Errorf("cannot delete entries %d to %d from the middle of the log, which has entries %d to %d", from, to, first, last)
	}
	return l.removeUnused()
}

// frame returns a buffer with room for a header, to which the content is to be added.
func (l *Log) frame() []byte {
	if cap(l.buf) > keptBuffer {
		l.buf = nil
	}
	return append(l.buf[:0], make([]byte, headerSize)...)
}

// write appends a frame, and returns where it is.
func (l *Log) write(b []byte, kind uint32) (s *segment, at int64, err error) {
	s = l.segments[len(l.segments)-1]
	if s.end >= segmentSize {
		if s, err = newSegment(l.dir, l.owner, l.next); err != nil {
			return nil, 0, err
		}
		l.segments = append(l.segments, s)
	}
	l.buf = seal(b, kind, l.next, s.salt)
	if at, err = s.append(l.buf); err != nil {
		return nil, 0, err
	}
	if !unsynced(s) {
		if err := l.mark.Store(l.next); err != nil { // not wrapped: the frame is there, whatever this one lacked
			return nil, 0, fmt.Errorf("%v", err)
		}
	}
	l.next++
	return s, at, nil
}

// removeUnused deletes the oldest segments, up to the first that has an entry, but never the last.
func (l *Log) removeUnused() error {
	for len(l.segments) > 1 && (len(l.entries.places) == 0 || l.entries.places[0].segment != l.segments[0]) {
		if err := l.segments[0].remove(); err != nil {
			return err
		}
		l.segments = l.segments[1:]
	}
	return nil
}
