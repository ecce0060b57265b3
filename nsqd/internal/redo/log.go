package redo

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskwork"
	"nsqraft/nsqd/internal/iolock"
)

const (
	// largeWrite is the size in bytes from which an fsync of the file is cheaper than a copy in the log.
	largeWrite = 256 << 10

	// maxFrame bounds the bytes of the records that wait for a commit.
	maxFrame = 2 << 20

	// maxUncommitted is the number of uncommitted bytes from which a write waits for a commit. Otherwise a
	// writer that rarely commits would prolong the commits of all others.
	maxUncommitted = 4 << 20
)

// A Config describes a Log. All fields are required.
type Config struct {
	FS  datadir.FS
	Dir string

	// Covers reports whether the log covers the file in Dir with the given name. Such a file has one writer at a
	// time, which only appends and truncates, and does so through an open file.
	Covers func(name string) bool

	// Buffered is the extension of the covered files whose small appends are combined, or "". After a failed write,
	// such a file can lack bytes until its repair, and loses uncommitted ones.
	Buffered string

	// Size is the number of bytes after which a generation ends, not counting the list of files.
	Size int64

	// Linger is how long a change with the urgency datadir.Soon waits for the commit of another.
	Linger time.Duration

	// Lost reports whether Dir was deleted or replaced. The log then stores no small file there.
	Lost func() bool

	// Claim durably records that Dir needs Recover. It is called before the first commit, which fails with it.
	Claim func() error

	// MaxRetained is the number of closed files whose descriptors the log may keep until their fsync.
	MaxRetained int

	// Work runs the background I/O.
	Work *diskwork.Scheduler

	// Failed receives a write error that a read or a background fsync has revealed. The log repairs that file.
	Failed func(error)
}

// A Log is a datadir.Journal. It is safe for concurrent use.
type Log struct {
	datadir.FS // the underlying file system
	config     Config

	// Owned by the round in progress.
	writer     writer
	spare      []byte      // a buffer for the next frame
	begunAt    uint64      // the last change before the current generation
	checkpoint *checkpoint // of the previous generation; nil until that starts

	dirChanged atomic.Bool           // a covered file was created, renamed or removed since the directory was synced
	failure    atomic.Pointer[error] // the last failed fsync of a covered file
	repairs    atomic.Uint64         // the number of calls of setMissing
	preserving atomic.Int64          // the calls of Preserve that have not ended

	mu          sync.Mutex
	entries     map[string]*entry
	small       map[string]*smallFile
	tableBytes  int64  // bounds the records that begin a generation, apart from smallBytes
	smallBytes  int64  // of the contents of the small files
	changes     uint64 // the number of the last change
	committed   uint64 // the number of the last committed change
	lastEnd     uint64 // the change that last ended an entry
	lastRetired uint64 // the change that last ended a small file
	retained    int    // the entries with a retained descriptor
	pending     batch
	preserved   []preservedWrite // in order
	roundEnded  chan struct{}    // closed at the end of the next round; nil if nothing lingers
	running     *round           // nil if there is none
	closed      bool
}

// A batch holds the changes since the last round began.
type batch struct {
	frame  []byte         // the space for a header, and the records
	bodies map[uint32]int // the offsets of the data in frame, by checksum
	direct []*entry       // the files with writes that are not in frame
	bytes  int            // of the writes, without the repeated ones
	full   bool           // the records are insufficient, so the round must sync all files
}

// hasSpace reports whether a record may be added. Otherwise the round must sync all files.
func (b *batch) hasSpace() bool {
	if len(b.frame) > 2*maxFrame {
		b.full = true
		return false
	}
	return true
}

// An entry is the state of a covered file that is open, announced or not synced.
type entry struct {
	name    string
	missing atomic.Pointer[content] // the bytes that the file may lack until its repair; immutable, and usually nil
	sums    pageSums

	awaitsSync atomic.Bool // see SyncLater

	// syncing serializes the fsyncs, because only one of them may see an error. It guards the next two fields.
	syncing   iolock.Mutex
	handle    datadir.File // nil unless the file is open
	unwatched bool         // it has had unsynced bytes without an open descriptor; see retain.go

	// writing is held while the file changes. It guards the buffer; see buffer.go.
	writing  iolock.Mutex
	buffer   []byte
	bufferAt int64
	bufferTo datadir.File

	// Guarded by Log.mu.
	references  int
	size        int64
	syncedSize  int64  // the committed bytes after it are in the log
	syncingSize int64  // syncedSize, if the fsync in progress succeeds
	combineTo   int64  // the size that completes the combined write in progress, or 0; see Combine
	partial     int64  // the bytes of an unfinished combined write, which a commit omits from the size
	sized       uint64 // the change that must be committed before the next write
	last        uint64 // the last change
	unsynced    uint64 // no earlier change needs an fsync of the file; 0 if none does
	inherited   bool   // it may have unsynced bytes from another process
	direct      bool   // it is in pending.direct
	failed      bool   // an fsync has failed, so the bytes after syncedSize must be written again
	ended       bool   // it is no longer in Log.entries

	retained        datadir.File       // see retain.go; usually nil
	uncommitted     []uncommittedWrite // in order; see uncommittedLocked
	lostUncommitted bool               // a repair could not restore all writes, and the writer has not been told
}

// New returns a Log that continues the recovered one. It does no I/O, so that a full disk fails only commits.
func New(c Config, r Recovery) *Log {
	c.Dir = filepath.Clean(c.Dir)
	l := &Log{FS: c.FS, config: c, entries: make(map[string]*entry), small: make(map[string]*smallFile), spare: make([]byte, headerSize)}
	l.pending = batch{frame: make([]byte, headerSize), bodies: make(map[uint32]int)}
	l.requireFullLocked()
	l.adoptIncomplete(r)
	for name, content := range r.small {
		l.setSmallLocked(name, content)
	}

	l.writer = writer{fs: c.FS, dir: c.Dir, header: r.last}
	if !r.Found() {
		var id [8]byte
		rand.Read(id[:])
		l.writer.header.id = binary.BigEndian.Uint64(id[:])
	}
	return l
}

func (l *Log) path(e *entry) string { return filepath.Join(l.config.Dir, e.name) }

// Announce adds the size of a covered file, which need not exist, to the next commit. Until withdraw is called,
// a write to the file then needs no commit before it.
func (l *Log) Announce(path string) (withdraw func()) {
	e, err := l.acquire(path)
	if err != nil { // OpenFile tries again
		return func() {}
	}
	return func() { l.release(e) }
}

// Combine implements datadir.Journal for a covered file. The parts are direct writes, because recovery would apply
// the record of each part on its own.
func (l *Log) Combine(path string, size int64) (end func()) {
	set := func(size int64) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if e := l.entries[filepath.Base(path)]; e != nil {
			e.combineTo = size
		}
	}
	set(size)
	return func() { set(0) }
}

// acquire returns the entry of a covered file. The caller must release it.
func (l *Log) acquire(path string) (*entry, error) {
	name := filepath.Base(path)
	l.mu.Lock()
	defer l.mu.Unlock()
	var size int64
	if l.entries[name] == nil {
		l.mu.Unlock()
		info, err := l.FS.Stat(path)
		l.mu.Lock()
		if err == nil {
			size = info.Size()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	e := l.entries[name] // another caller may have added it during Stat
	if e == nil {
		e = &entry{name: name, syncedSize: size, inherited: size > 0}
		l.addLocked(e, size)
	}
	e.references++
	return e, nil
}

// addLocked starts to track a file that has the given size.
func (l *Log) addLocked(e *entry, size int64) {
	l.entries[e.name] = e
	l.tableBytes += sizeRecordBytes(e.name)
	l.resizeLocked(e, size)
}

// release undoes one acquire.
func (l *Log) release(e *entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.references--
	l.endUnusedLocked(e)
}

// endUnusedLocked ends e if its file is unused and synced. Until its fsync, recovery needs the file's records.
func (l *Log) endUnusedLocked(e *entry) {
	if e.references == 0 && e.unsynced == 0 {
		l.endLocked(e)
	}
}

// endLocked records that recovery must leave the file as it is. e may be nil.
func (l *Log) endLocked(e *entry) {
	if e == nil || e.ended {
		return
	}
	e.ended = true
	delete(l.entries, e.name)
	l.tableBytes -= sizeRecordBytes(e.name)
	l.lastEnd = l.recordLocked(e, kindEnd)
}

// resizeLocked records the size of a new entry, or that of a truncated file.
func (l *Log) resizeLocked(e *entry, size int64) {
	e.size = size
	e.syncedSize = min(size, e.syncedSize)
	e.syncingSize = min(size, e.syncingSize)
	e.partial = 0
	e.sized = l.recordLocked(e, kindSize, size)
}

// recordLocked adds a record without data, and returns the number of that change.
func (l *Log) recordLocked(e *entry, k kind, numbers ...int64) uint64 {
	if b := &l.pending; b.hasSpace() {
		b.frame = appendRecord(b.frame, k, e.name, numbers...)
	}
	l.changes++
	e.last = l.changes
	return e.last
}

// requireFullLocked makes the next commit sync all files.
func (l *Log) requireFullLocked() {
	l.pending.full = true
	l.changes++
}

// dirtyLocked records that the file needs an fsync for its last change.
func (e *entry) dirtyLocked() {
	if e.unsynced == 0 {
		e.unsynced = e.last
	}
}

// recordWrite records that b was written at the offset, which becomes the end of the file. The next round makes
// the write durable: either its bytes are in the frame, or the write is direct and the round syncs the file.
func (l *Log) recordWrite(e *entry, b []byte, offset int64) {
	var sum uint32
	if len(b) < largeWrite { // before the lock, which all writers share
		sum = checksum(b)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.ended { // a record would apply to any later file with this name
		return
	}
	l.changes++
	e.last = l.changes
	e.size = offset + int64(len(b))
	if e.size < e.combineTo {
		e.partial += int64(len(b))
	} else {
		e.partial = 0
	}
	l.noteUncommittedLocked(e, b, offset)
	e.dirtyLocked()

	// A record cannot serve a part of a combined write (see Combine), or a write that follows inherited bytes, which
	// the log lacks. For a large write, the fsync is cheaper.
	needsFsync := e.combineTo > 0 || e.inherited || len(b) >= largeWrite
	pending := &l.pending
	switch {
	case e.direct: // the round syncs the file anyway
	case needsFsync || !pending.add(e.name, b, offset, sum, int(min(maxFrame, l.config.Size))):
		e.direct = true
		pending.direct = append(pending.direct, e)
	default:
		return // add has counted the bytes
	}
	pending.bytes += len(b)
}

// add records a write whose checksum is sum, and returns false instead if the frame would exceed limit bytes. Equal
// writes, such as those of a topic's channels, share their data.
func (b *batch) add(name string, data []byte, offset int64, sum uint32, limit int) bool {
	at, found := b.bodies[sum]
	switch {
	case found && len(b.frame) <= limit && bytes.HasPrefix(b.frame[at:], data): // equal checksums do not prove equal data
		b.frame = appendRecord(b.frame, kindSame, name, offset, int64(len(data)), int64(at))
	case len(b.frame)+len(data) <= limit:
		b.frame = appendRecord(b.frame, kindData, name, offset, int64(len(data)))
		b.bodies[sum] = len(b.frame)
		b.frame = append(b.frame, data...)
		b.bytes += len(data)
	default:
		return false
	}
	return true
}
