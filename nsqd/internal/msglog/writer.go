package msglog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
)

const (
	// pageSize is the size of the writes that extend a log file. After larger ones, Linux caches the file in
	// larger units, and each fsync then writes a whole unit.
	pageSize = 4 << 10
	// maxGrowth is the number of bytes by which a log file grows beyond the need.
	maxGrowth = 256 << 10
	// blockSize is the size in bytes after which a block ends. Damage costs whole blocks.
	blockSize = 32 << 10
	// writeSize is the size in bytes after which a commit writes its blocks.
	writeSize = 512 << 10
	// maxExtents bounds the appends in one record.
	maxExtents = 256
)

var (
	zeroPage [pageSize]byte

	errNoGrowth = errors.New("cannot extend the log")
)

// A logFile is one of the two files of a log. It is filled with zeros in advance, because an fsync is much
// cheaper if it changes no metadata.
type logFile struct {
	file    datadir.File
	size    int64
	suspect bool // an fsync may have failed, in this process or an earlier one
}

// grow ensures that the file has at least size bytes.
func (f *logFile) grow(size int64) error {
	if size <= f.size {
		return nil
	}
	before := f.size
	for goal := size + min(size/4, maxGrowth); f.size < goal; {
		n, err := f.file.WriteAt(zeroPage[f.size%pageSize:], f.size)
		f.size += int64(n)
		if err != nil && f.size < size {
			f.shrink(before) // an append that cannot fit must not leave the disk full
			return fmt.Errorf("%w: %w", errNoGrowth, err)
		} else if err != nil { // only the growth beyond the need has failed
			break
		}
	}
	return nil
}

// shrink frees the space after the first size bytes, if it can.
func (f *logFile) shrink(size int64) {
	if f.size > size && f.file.Truncate(size) == nil {
		f.size = size
	}
}

// A writer appends commits to the files of a log.
type writer struct {
	fs  datadir.FS
	dir string
	// sizing is held while the files are opened, closed or resized. An append can therefore extend them during an
	// fsync. Log.writing guards all else.
	sizing iolock.Mutex
	files  [2]logFile
	ready  bool // both files are open and durable

	id         uint64
	generation uint64 // the highest that may be on the disk
	current    int    // the file with the newest durable generation
	length     int64  // of that generation
	base       int64  // the length of its snapshot

	buffer  []byte // is reused
	mayGrow bool   // the present commit may extend its file
}

// open opens or creates the files, and syncs the directory. It can be repeated after an error.
func (w *writer) open() (err error) {
	w.close() // of an earlier attempt, which has written no block
	w.sizing.Lock()
	defer w.sizing.Unlock()
	flag := os.O_RDWR | os.O_CREATE
	if w.generation == 0 { // there is nothing to keep, and the fsync of an earlier attempt may have failed
		flag |= os.O_TRUNC
	}
	for i, name := range FileNames {
		f := &w.files[i]
		if f.file, err = w.fs.OpenFile(filepath.Join(w.dir, name), flag); err != nil {
			return err
		}
		info, err := f.file.Stat()
		if err != nil {
			return err
		}
		f.size = info.Size()
		f.suspect = info.Size() > firstBlock
		if err := errors.Join(f.grow(firstBlock), f.file.Sync()); err != nil {
			return err
		}
	}

	err = w.fs.SyncDir(w.dir)
	w.ready = err == nil
	return err
}

func (w *writer) close() {
	w.sizing.Lock()
	defer w.sizing.Unlock()
	for _, f := range w.files {
		if f.file != nil {
			f.file.Close() // each commit was synced
		}
	}
	w.files = [2]logFile{}
	w.ready = false
}

// other returns the file that the next generation overwrites.
func (w *writer) other() *logFile { return &w.files[1-w.current] }

// capacity returns the size of the smaller file. w.sizing is held.
func (w *writer) capacity() int64 { return min(w.files[0].size, w.files[1].size) }

// isLong reports whether the generation should end, for a Config.Size. Snapshots take at most a third of the writes.
func (w *writer) isLong(size int64) bool { return w.length-w.base >= max(size/2, 2*w.base) }

// append durably adds a commit to the current generation. After an error, only begin may follow.
func (w *writer) append(c commit) error { return w.write(c, w.current, w.length) }

// clearOther makes the other file safe to overwrite, and gives it at least need bytes if it can. Only a very large append
// leaves a file that is longer than limit. w.sizing is held.
func (w *writer) clearOther(need, limit int64) error {
	f := w.other()
	if f.size > limit {
		f.shrink(need)
	}
	if f.suspect {
		left, err := datadir.Discard(w.fs, f.file, firstBlock)
		if err != nil {
			return err
		}
		f.size, f.suspect = left, false
	}
	f.grow(need) // only an upper bound, so the snapshot reports a real lack of space
	return nil
}

// begin durably starts a generation with the snapshot c. It follows clearOther.
func (w *writer) begin(c commit) error {
	w.generation++ // for each attempt, because a failed one may have left blocks
	err := w.write(c, 1-w.current, 0)
	w.base = w.length
	return err
}

// write durably stores a commit at a position of the generation in the numbered file. The writer's position and the
// end mark change only after the fsync, so that neither refers to a commit that a crash can undo.
func (w *writer) write(c commit, file int, at int64) error {
	f := &w.files[file]
	e := encoder{sizing: &w.sizing, mayGrow: w.mayGrow, file: f, header: header{id: w.id, generation: w.generation, commit: at}, at: at}
	e.buffer = append(w.buffer[:0], zeroPage[:headerSize]...)
	e.encode(c)
	if cap(e.buffer) <= 2*writeSize {
		w.buffer = e.buffer
	}
	if e.err == nil {
		e.err = f.file.SyncData()
	}
	if e.err != nil {
		f.suspect = f.suspect || !errors.Is(e.err, errNoGrowth)
		return e.err
	}
	w.current, w.length = file, e.at

	mark := e.buffer[:headerSize]
	header{id: w.id, generation: w.generation, commit: w.length}.seal(mark)
	w.other().file.WriteAt(mark, 0) // an outdated or missing mark only detects less damage
	return nil
}

// An encoder writes the blocks of one commit.
type encoder struct {
	sizing  *iolock.Mutex
	mayGrow bool
	file    *logFile
	header  header
	at      int64  // the position of buffer in the generation
	buffer  []byte // sealed blocks, and the start of another
	block   int    // the index of that start
	err     error  // the first one
}

func (e *encoder) encode(c commit) {
	for _, name := range c.ended { // first, because a name can be in use again
		e.beginRecord(kindEnd)
		e.buffer = appendBytes(e.buffer, name)
	}
	for _, s := range c.streams {
		if s.run == nil {
			e.stream(s, Position{}, nil)
		}
		for extents := range slices.Chunk(s.extents, maxExtents) {
			e.stream(s, Position{s.run.segment, extents[0].Offset}, extents)
		}
	}
	for _, s := range c.small {
		if s.content == nil {
			e.beginRecord(kindRemoved)
			e.buffer = appendBytes(e.buffer, s.name)
		} else {
			e.beginRecord(kindContent)
			e.buffer = appendBytes(appendBytes(e.buffer, s.name), s.content)
		}
	}

	e.header.last = true
	e.header.seal(e.buffer[e.block:])
	e.flush()
}

// stream adds the record of a stream with the extents from a position on, after the bodies that the generation lacks.
func (e *encoder) stream(s streamState, at Position, extents []Extent) {
	for _, x := range extents {
		if x.generation != e.header.generation {
			x.generation, x.record = e.header.generation, e.beginRecord(kindBody)
			e.buffer = appendBytes(appendNumbers(e.buffer, x.Messages), x.Data)
		}
	}

	record := e.beginRecord(kindStream)
	e.buffer = appendNumbers(appendBytes(e.buffer, s.stream.name),
		s.released.Segment, s.released.Offset, s.stored.Segment, s.stored.Offset, at.Segment, at.Offset, int64(len(extents)))
	for _, x := range extents {
		e.buffer = appendNumbers(e.buffer, record-x.record)
	}
}

// beginRecord adds the first byte of a record, and returns its position in the generation.
func (e *encoder) beginRecord(kind byte) int64 {
	if len(e.buffer)-e.block >= blockSize {
		e.header.seal(e.buffer[e.block:])
		if len(e.buffer) >= writeSize {
			e.flush()
		}
		e.block = len(e.buffer)
		e.buffer = append(e.buffer, zeroPage[:headerSize]...)
	}
	e.buffer = append(e.buffer, kind)
	return e.at + int64(len(e.buffer)) - 1
}

// flush writes the buffer, whose blocks are sealed.
func (e *encoder) flush() {
	end := e.at + int64(len(e.buffer))
	if e.err == nil {
		e.sizing.Lock()
		if e.mayGrow {
			e.err = e.file.grow(firstBlock + end)
		} else if firstBlock+end > e.file.size {
			e.err = errNoGrowth
		}
		e.sizing.Unlock()
	}
	if e.err == nil {
		_, e.err = e.file.file.WriteAt(e.buffer, firstBlock+e.at)
	}
	e.at, e.buffer = end, e.buffer[:0]
}
