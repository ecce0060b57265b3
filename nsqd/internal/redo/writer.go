package redo

import (
	"errors"
	"os"
	"path/filepath"

	"nsqraft/nsqd/internal/datadir"
)

const (
	// pageSize is the size of the writes that extend a log file. After larger ones, Linux caches the file in
	// larger units, and each fsync then writes a whole unit.
	pageSize = 4 << 10

	// maxGrowth is the number of bytes by which a log file grows beyond the need.
	maxGrowth = 256 << 10
)

var zeroPage [pageSize]byte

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
	for goal := size + min(size/4, maxGrowth); f.size < goal; {
		n, err := f.file.WriteAt(zeroPage[f.size%pageSize:], f.size)
		f.size += int64(n)
		if err != nil && f.size < size {
			return err
		} else if err != nil { // only the growth beyond the need has failed
			break
		}
	}
	return nil
}

// A writer appends frames to the files of a log. Only the round in progress uses it.
type writer struct {
	fs      datadir.FS
	dir     string
	files   [2]logFile
	ready   bool             // both files are open and durable
	header  header           // of the current generation
	length  int64            // of the current generation
	endMark [headerSize]byte // a buffer
}

// open opens or creates the files, and syncs the directory. It can be repeated after an error.
func (w *writer) open() (err error) {
	w.close() // of an earlier attempt, which has written no frame
	flag := os.O_RDWR | os.O_CREATE
	if w.header.generation == 0 { // there is nothing to keep, and the fsync of an earlier attempt may have failed
		flag |= os.O_TRUNC
	}

	for i, name := range fileNames {
		f := &w.files[i]
		if f.file, err = w.fs.OpenFile(filepath.Join(w.dir, name), flag); err != nil {
			return err
		}
		info, err := f.file.Stat()
		if err != nil {
			return err
		}
		f.size = info.Size()
		f.suspect = info.Size() > firstFrame
		if err := errors.Join(f.grow(pageSize), f.file.Sync()); err != nil {
			return err
		}
	}

	err = w.fs.SyncDir(w.dir)
	w.ready = err == nil
	return err
}

// reserve ensures that f has size bytes that are safe to write. It discards the generation in a suspect file.
// Recovery does not need that one, because the first round and each round after a failure sync all covered files.
func (w *writer) reserve(f *logFile, size int64) error {
	if f.suspect {
		left, err := discard(w.fs, w.dir, f.file, firstFrame)
		if err != nil {
			return err
		}
		f.size = left
		f.suspect = false
	}
	return f.grow(size)
}

// other returns the file of the previous generation, which the next one overwrites.
func (w *writer) other() *logFile { return &w.files[(w.header.generation+1)%2] }

// append durably adds a frame to the current generation. After an error, only begin may follow.
func (w *writer) append(frame []byte) error { return w.write(w.header, w.length, frame) }

// begin durably starts the next generation with a frame, and so overwrites the previous one. With continues,
// recovery still needs the current one.
func (w *writer) begin(frame []byte, continues bool) error {
	next := header{id: w.header.id, generation: w.header.generation + 1}
	if continues {
		next.previous = w.length
	}
	return w.write(next, 0, frame)
}

// A growthError means that a frame was not written, because its file could not be extended.
type growthError struct{ error }

func (e growthError) Unwrap() error { return e.error }

// write durably stores a frame at the offset within the generation h. The writer's state and the end mark change only
// after the fsync, so that neither refers to a commit that a crash can undo.
func (w *writer) write(h header, offset int64, frame []byte) error {
	f := &w.files[h.generation%2]
	end := offset + int64(len(frame))
	if err := w.reserve(f, firstFrame+end); err != nil {
		return growthError{err}
	}

	h.seal(frame)
	if _, err := f.file.WriteAt(frame, firstFrame+offset); err != nil {
		return err
	}
	if err := f.file.SyncData(); err != nil {
		f.suspect = true
		return err
	}

	w.header = h
	w.length = end
	header{h.id, h.generation, end}.seal(w.endMark[:])
	w.other().file.WriteAt(w.endMark[:], 0) // an outdated or missing mark only detects less damage
	return nil
}

func (w *writer) close() {
	for _, f := range w.files {
		if f.file != nil {
			f.file.Close() // each commit was synced
		}
	}
	w.files = [2]logFile{}
	w.ready = false
}
