package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"nsqraft/internal/fsutil"
)

// ErrNotOwn is wrapped by the error of Open if the log belongs to another owner.
var ErrNotOwn = errors.New("the log belongs to another member")

const (
	// MarkFile holds the number of the last synced frame. It is in the log's directory for the
	// life of the log.
	MarkFile = "end.mark"
	// maxRetainedBuffer is the capacity, in bytes, up to which the frame buffer is reused.
	maxRetainedBuffer = 1 << 20
)

// Log is a raft.LogStore whose entries have consecutive indexes. Storing an entry after a gap,
// which happens when a snapshot covers the missing entries, discards all earlier entries.
//
// An error that wraps raftguard.ErrNoRoom leaves the log unchanged. After any other write error,
// the log must not be written again.
type Log struct {
	// Read-only after Open.
	dir, owner string
	mark       *fsutil.Mark // number of the last synced frame

	writing  sync.Mutex // held during a write; guards what follows
	segments []*segment // oldest first; appends go to the last
	next     uint64     // number of the next frame
	buf      []byte

	mu      sync.RWMutex // never held during disk I/O
	entries entryIndex
}

var _ raft.LogStore = (*Log)(nil)

// Create creates an empty log for owner in the directory dir. It deletes any existing content of
// dir.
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
	return errors.Join(s.file.Close(), fsutil.SyncDir(filepath.Dir(dir)))
}

// Open opens and reads the whole log of owner in dir. It drops a torn last write, and returns an
// error for any other damage or if verify rejects an entry. The caller must ensure that no other
// process has the log open.
func Open(dir, owner string, verify func(*raft.Log) error) (_ *Log, err error) {
	l := &Log{dir: dir, owner: owner}
	if l.mark, err = fsutil.OpenMark(filepath.Join(dir, MarkFile)); err != nil {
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
	if left, err := fsutil.Match(dir, "*.tmp"); err == nil {
		for _, path := range left { // temporary files of an interrupted newSegment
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
	if len(l.entries.locations) == 0 {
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
	if _, err := p.segment.file.ReadAt(b, int64(p.offset)); err != nil {
		if _, ok := l.find(index); !ok {
			return raft.ErrLogNotFound // its file was deleted meanwhile
		}
		return err
	}
	_, err := decodeEntry(b, log)
	return err
}

func (l *Log) find(index uint64) (entryLocation, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.entries.find(index)
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends logs as one frame and returns after it is synced. The indexes must be
// consecutive.
func (l *Log) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}

	l.writing.Lock()
	defer l.writing.Unlock()
	if err := l.entries.check(logs[0].Index); err != nil { // no need for mu, because only writers change entries
		return err
	}

	b := l.frameBuffer()
	places := make([]entryLocation, len(logs))
	for i, log := range logs {
		if log.Index != logs[0].Index+uint64(i) {
			return fmt.Errorf("entry %d cannot follow entry %d", log.Index, logs[0].Index+uint64(i)-1)
		}
		at := len(b)
		b = appendEntry(b, log)
		places[i] = entryLocation{offset: uint32(at), size: uint32(len(b) - at)}
	}

	s, at, err := l.write(b, storeEntries)
	if err != nil {
		return err
	}

	// mu is taken only after the sync, so that readers do not wait for it and see only durable entries.
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, p := range places {
		l.entries.add(logs[i].Index, entryLocation{s, uint32(at) + p.offset, p.size})
	}
	return nil
}

// DeleteRange deletes a prefix or a suffix of the log. Deleting a suffix is durable. Part of a
// deleted prefix may reappear after the next Open.
func (l *Log) DeleteRange(from, to uint64) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	first, last := l.entries.first, l.entries.last()
	overlaps := from <= last && to >= first
	switch {
	case last == 0 || from > to || !overlaps:
		return nil
	case to >= last:
		// A suffix conflicts with the leader's log and must not reappear, so a frame records its deletion.
		from = max(from, first)
		if _, _, err := l.write(binary.BigEndian.AppendUint64(l.frameBuffer(), from), truncateEntries); err != nil {
			return err
		}
		l.mu.Lock()
		l.entries.truncateFrom(from)
		l.mu.Unlock()
	case from <= first:
		// A snapshot covers the prefix, so it is harmless if a part of it reappears. No frame is written.
		l.mu.Lock()
		l.entries.dropThrough(to)
		l.mu.Unlock()
	default:
		return fmt.Errorf("cannot delete entries %d to %d from the middle of the log, which has entries %d to %d", from, to, first, last)
	}
	return l.removeUnused()
}

// frameBuffer returns a reused buffer with space for a header. The caller appends the content.
func (l *Log) frameBuffer() []byte {
	if cap(l.buf) > maxRetainedBuffer {
		l.buf = nil
	}
	return append(l.buf[:0], make([]byte, headerSize)...)
}

// write appends and syncs a frame, and returns its segment and offset.
func (l *Log) write(b []byte, kind uint32) (s *segment, at int64, err error) {
	s = l.segments[len(l.segments)-1]
	if s.end >= segmentSize {
		if s, err = newSegment(l.dir, l.owner, l.next); err != nil {
			return nil, 0, err
		}
		l.segments = append(l.segments, s)
	}
	l.buf = fillHeader(b, kind, l.next, s.salt)
	if at, err = s.append(l.buf); err != nil {
		return nil, 0, err
	}
	if err := l.mark.Store(l.next); err != nil { // not wrapped: the frame is written, so the error must not look recoverable
		return nil, 0, fmt.Errorf("%v", err)
	}
	l.next++
	return s, at, nil
}

// removeUnused deletes the segments before the first one that has a live entry. It always keeps
// the last segment.
func (l *Log) removeUnused() error {
	for len(l.segments) > 1 && (len(l.entries.locations) == 0 || l.entries.locations[0].segment != l.segments[0]) {
		if err := l.segments[0].remove(); err != nil {
			return err
		}
		l.segments = l.segments[1:]
	}
	return nil
}
