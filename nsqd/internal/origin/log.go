package origin

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
)

const (
	// Suffix follows the name of the topic in the name of a Log's file.
	Suffix = ".origins.dat"
	// rewriteSuffix follows the name of that file while Retain writes its successor.
	rewriteSuffix = ".tmp"

	// maxExtent bounds the bytes that one entry of the index covers, and that one lookup reads.
	maxExtent = 4 * maxBlock
	// cachedExtents is the number of extents that a Reader keeps.
	cachedExtents = 4
)

// ErrRemoved is returned by Append after Remove.
var ErrRemoved = errors.New("the topic was deleted")

// A Log is the append-only file with the origins of one topic's dead letters. Its index takes about 32 bytes
// of memory per thousand entries. It has no file while it is empty, and keeps none open. It is safe for
// concurrent use.
type Log struct {
	fs      datadir.FS   // read-only
	path    string       // read-only
	entries atomic.Int64 // index.count, plus the entries of an Append in progress

	mu iolock.Mutex
	index
	generation int  // changes whenever an offset may get another content
	listed     bool // the file's directory entry is durable
	synced     bool // the last fsync of the file is known to have succeeded
	removed    bool
}

// An index locates the entries in a file.
type index struct {
	extents []extent
	count   int64 // of entries
	end     int64 // the offset of the next block
}

// An extent is a part of the file whose entries have IDs from lowest to highest. IDs are mostly appended
// in ascending order, so few extents overlap.
type extent struct {
	start, end      int64
	lowest, highest uint64
}

// add indexes the blocks in b, which is at the given offset of the file. It returns where in b the last
// block ends, and the highest format.
func (x *index) add(offset int64, b []byte) (used, highestFormat int) {
	for at, blk := range blocksIn(b) {
		used = at + len(blk)
		highestFormat = max(highestFormat, blk.format())
		if n := len(x.extents); n == 0 || offset+int64(used)-x.extents[n-1].start > maxExtent {
			x.extents = append(x.extents, extent{start: offset + int64(at), lowest: math.MaxUint64})
		}
		last := &x.extents[len(x.extents)-1]
		last.end = offset + int64(used)
		for e := range blk.entries {
			last.lowest, last.highest = min(last.lowest, e.ID), max(last.highest, e.ID)
			x.count++
		}
	}
	x.end = offset + int64(len(b))
	return used, highestFormat
}

// Open indexes the file at path, which need not exist. It skips the parts that are damaged or have a bad sector.
func Open(fsys datadir.FS, path string) (*Log, error) {
	l := &Log{fs: fsys, path: path}
	info, err := fsys.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	} else if err != nil {
		return nil, err
	}
	fsys.Remove(path + rewriteSuffix) // only a crash leaves one, and the next Retain overwrites it

	window := make([]byte, 2*maxExtent)
	for offset := int64(0); offset < info.Size(); {
		n, err := l.read(window, offset)
		if err != nil {
			return nil, err
		}
		used, found := l.add(offset, window[:n])
		if found > format {
			return nil, fmt.Errorf("%s was written by a later version of nsqd (format %d; this version reads up to format %d): "+
				"run the later version", path, found, format)
		}
		offset += int64(max(used, len(window)-maxBlock)) // the window may end within a block
	}

	l.end = info.Size()
	l.entries.Store(l.count)
	return l, nil
}

// Len returns the number of entries, including obsolete ones. It does not wait for I/O. A nil Log is empty.
func (l *Log) Len() int64 {
	if l == nil {
		return 0
	}
	return l.entries.Load()
}

// Append stores the entries, and then calls queue, which queues their messages. The entries are durable no later
// than those messages. If queue returns false,
// the entries are removed again. queue must not use the Log. After an error, it is not called.
func (l *Log) Append(entries []Entry, queue func() bool) error {
	b := appendBlocks(nil, entries)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.removed {
		return ErrRemoved
	}

	err := l.writeLocked(b)
	if err == nil {
		l.entries.Add(int64(len(entries))) // first, so that a reader of the message looks for its origin
		if queue() {
			l.add(l.end, b)
			return nil
		}
		l.entries.Store(l.count)
	}

	if l.end > 0 {
		l.synced = l.truncateLocked() == nil && l.synced // otherwise the next Append repeats it
	} else {
		l.listed, l.synced = false, false
		l.fs.Remove(l.path)
	}
	return err
}

// truncateLocked removes the bytes after the last entry. A journal sees that only through OpenFile.
func (l *Log) truncateLocked() error {
	f, err := l.fs.OpenFile(l.path, os.O_WRONLY)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(l.end), f.Close())
}

func (l *Log) writeLocked(b []byte) error {

	if !l.synced { // a failed Append, also one of an earlier process, may not have been undone
		if err := errors.Join(l.truncateLocked(), datadir.SyncAndEvict(l.fs, l.path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	if journal, ok := l.fs.(datadir.Journal); ok { // it commits the entries no later than their messages
		l.synced = true
		_, err := journal.OpenEnd(l.path, l.end).Write(b)
		return err
	}

	f, err := l.fs.OpenFile(l.path, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return err
	}

	if _, err = f.WriteAt(b, l.end); err == nil {
		err = f.SyncData()
	}
	l.synced = err == nil
	if err = errors.Join(err, f.Close()); err == nil && !l.listed {
		err = l.fs.SyncDir(filepath.Dir(l.path))
		l.listed = err == nil
	}
	return err
}

// readLocked returns the entries of an extent, without the damaged ones.
func (l *Log) readLocked(x extent) (entries []Entry, err error) {
	b := make([]byte, x.end-x.start)
	n, err := l.read(b, x.start)
	if err != nil {
		return nil, err
	}
	for _, blk := range blocksIn(b[:n]) {
		entries = slices.AppendSeq(entries, blk.entries)
	}
	return entries, nil
}

// Queued returns the number of entries whose messages have been queued. It waits for an Append in progress.
func (l *Log) Queued() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count
}

// Size returns the size of the file in bytes.
func (l *Log) Size() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end
}

// Retain removes each of the first n entries unless needed returns true for its ID. n must be a result of Queued
// from after the previous Retain. An error leaves the needed entries readable.
func (l *Log) Retain(n int64, needed func(id uint64) bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.removed {
		return nil
	}

	var kept index
	var f datadir.File // is created for the first entry, so that a full disk can be freed
	err := l.eachNeededLocked(n, needed, func(b []byte) (err error) {
		if f == nil {
			if f, err = l.fs.OpenFile(l.path+rewriteSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC); err != nil {
				return err
			}
		}
		kept.add(kept.end, b)
		_, err = f.Write(b)
		return err
	})
	if err == nil && kept.count == 0 {
		return l.clearLocked()
	} else if kept.count == 0 {
		return err
	}

	if err == nil {
		err = f.Sync()
	}
	if err = datadir.Install(l.fs, f, l.path, err); err != nil {
		return err
	}
	l.replaceLocked(kept)
	return nil
}

// eachNeededLocked calls write with the blocks of the entries that Retain keeps.
func (l *Log) eachNeededLocked(n int64, needed func(id uint64) bool, write func([]byte) error) error {
	// Damage hides entries, so the later ones are counted from the end. That never selects too few of them.
	later := l.count - n
	firstLater := len(l.extents)
	skip := 0 // the entries of that extent that are among the first n
	for later > 0 && firstLater > 0 {
		firstLater--
		entries, err := l.readLocked(l.extents[firstLater])
		if err != nil {
			return err
		}
		later -= int64(len(entries))
		skip = int(max(0, -later))
	}

	for i, x := range l.extents {
		entries, err := l.readLocked(x)
		if err != nil {
			return err
		}
		kept := entries[:0]
		for j, e := range entries {
			afterFirstN := i > firstLater || (i == firstLater && j >= skip)
			if afterFirstN || needed(e.ID) {
				kept = append(kept, e)
			}
		}
		if len(kept) > 0 {
			if err := write(appendBlocks(nil, kept)); err != nil {
				return err
			}
		}
	}
	return nil
}

// replaceLocked adopts the index of a new file. A crash may still bring back the old one, so the next Append
// syncs the directory.
func (l *Log) replaceLocked(x index) {
	l.index = x
	l.listed = false
	l.generation++
	l.entries.Store(x.count)
}

func (l *Log) clearLocked() error {
	if err := datadir.RemoveIfExists(l.fs, l.path); err != nil {
		return err
	}
	l.replaceLocked(index{})
	return nil
}

// Remove deletes the file. The Log accepts no more entries.
func (l *Log) Remove() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removed = true
	return l.clearLocked()
}

// A Reader looks up origins. It caches the parts of the file that it has read last, so it is fast for
// messages in queue order. It is for one goroutine.
type Reader struct {
	log    *Log
	cached []cachedExtent // the most recently read comes first
}

type cachedExtent struct {
	extent
	generation int
	origins    map[Key][]byte
}

// Reader returns a new Reader. l may be nil.
func (l *Log) Reader() *Reader { return &Reader{log: l} }

// Find returns the encoded origin of a message, or nil if it has none or that is damaged. The caller must not
// modify it. After an error, a later call may succeed.
func (r *Reader) Find(key Key) ([]byte, error) {
	l := r.log
	if l.Len() == 0 {
		return nil, nil
	}

	for _, c := range r.cached {
		if found := c.origins[key]; found != nil {
			return found, nil
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range l.extents {
		if key.ID < x.lowest || key.ID > x.highest ||
			slices.ContainsFunc(r.cached, func(c cachedExtent) bool { return c.extent == x && c.generation == l.generation }) {
			continue
		}

		entries, err := l.readLocked(x)
		if err != nil {
			return nil, fmt.Errorf("read the origins of dead letters: %w", err)
		}
		c := cachedExtent{x, l.generation, make(map[Key][]byte, len(entries))}
		for _, e := range entries {
			c.origins[e.Key] = e.Origin
		}
		r.cached = slices.Insert(r.cached[:min(len(r.cached), cachedExtents-1)], 0, c)
		if found := c.origins[key]; found != nil {
			return found, nil
		}
	}
	return nil, nil
}
