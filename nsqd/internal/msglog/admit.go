package msglog

import (
	"bytes"
	"cmp"
	"hash/crc32"
	"io/fs"
	"math"
	"syscall"
	"time"
)

// The costs of an append, in bytes.
const (
	bodyMemory   = 96       // of a Body
	extentMemory = 24       // of an Extent in a growing slice
	messageSpace = 38       // of a message's checksum on the disk
	runSpace     = 16 << 10 // of the partial blocks and the positions that a spill leaves on the disk
)

// maxOwed bounds the bytes that the spills of all runs write, and so the time for which an append or a shutdown waits
// for them. A body takes memory once, but is written for each of its channels.
const maxOwed = 256 << 20

// measureInterval is the time for which a measurement of the free space is used.
const measureInterval = 100 * time.Millisecond

// A Body is the immutable bytes of an append.
type Body struct {
	Data     []byte
	Messages int64

	slot       uint32 // in Log.shared
	references int32  // guarded by Log.mu

	// The last record with the body. Guarded by Log.writing.
	generation uint64
	record     int64
}

// space returns the bytes that a spill of the body takes on the disk.
func (b *Body) space() int64 { return int64(len(b.Data)) + b.Messages*messageSpace }

// A Write is one append. The log retains Data, which must not change.
type Write struct {
	Data     []byte
	Messages int64
	Run      *Run // needed only by Append

	body *Body
}

// chargeLocked adds n references to a body. n is 1 or -1.
func (l *Log) chargeLocked(b *Body, n int32) {
	first := b.references == 0
	b.references += n
	l.live += int64(n) * extentMemory
	l.owed += int64(n) * b.space()
	switch {
	case first:
		l.live += int64(len(b.Data)) + bodyMemory
		l.shared[b.slot] = b
	case b.references == 0:
		l.live -= int64(len(b.Data)) + bodyMemory
		if l.shared[b.slot] == b {
			l.shared[b.slot] = nil
		}
	}
}

// shareLocked gives each write a body, which is a recent one if that is equal. It returns the memory of the new
// bodies, and the disk space that spills of all writes would take.
func (l *Log) shareLocked(writes []Write) (memory, space int64) {
	for i := range writes {
		w := &writes[i]
		slot := crc32.Checksum(w.Data[:min(len(w.Data), 32)], castagnoli) % uint32(len(l.shared)) // includes a message's ID
		w.body = l.shared[slot]
		if w.body == nil || w.body.Messages != w.Messages || !bytes.Equal(w.body.Data, w.Data) {
			w.body = &Body{Data: w.Data, Messages: w.Messages, slot: slot}
			memory += int64(len(w.Data)) + bodyMemory
		}
		space += w.body.space()
	}
	return memory, space + runSpace
}

// Admit reserves memory and disk space for writes. After success, the caller must pass them to Append without waiting
// for anything but a mutex. Admit fails while the log cannot commit. Apart from Config.Credit, it also fails while the
// stream cannot be spilled, and if the disk lacks the space to spill all runs.
func (s *Stream) Admit(writes []Write) (err error) {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	for measured := false; err == nil; {
		memory, space := l.shareLocked(writes)
		fileSize := l.snapshotSizeLocked(memory + int64(len(writes))*(extentMemory+s.recordSize()) + s.recordSize())
		if fileSize > l.reserved { // the growth of the log must not take the space of the spills
			space += 2 * (fileSize + min(fileSize/4, maxGrowth) - l.reserved)
		}
		var credit int64
		if l.config.Credit != nil {
			credit = l.config.Credit()
		}
		fits := l.owed+space <= l.free+credit

		switch {
		case l.closed:
			return fs.ErrClosed
		case l.failing:
			err = l.awaitUnlocking(l.changes)
		case s.failed && credit == 0:
			err = l.callUnlocking(s.Spill)
		case l.mustWaitLocked(memory, credit):
			l.blocked++
			err = l.callUnlocking(l.relieve)
			l.blocked--
			if !l.mustWaitLocked(memory, credit) {
				err = nil // the failure of another stream has left enough memory
			}
		case !measured && (!fits || time.Since(l.measured) > measureInterval):
			l.measureUnlocking()
			measured = true
		case !fits:
			return &fs.PathError{Op: "write", Path: l.config.Dir, Err: cmp.Or[error](l.config.Full, syscall.ENOSPC)}
		case fileSize > l.reserved:
			err = l.callUnlocking(func() error { return l.reserve(fileSize) })
			l.measured, measured = time.Time{}, false
		default:
			for _, w := range writes {
				l.chargeLocked(w.body, 1)
			}
			return nil
		}
	}
	return err
}

// mustWaitLocked reports whether an append of new bodies with the given memory must wait for spills. The other channels
// of a topic add no memory, and so need not wait for the first one. A credit raises the bounds, because spills then fail.
func (l *Log) mustWaitLocked(memory, credit int64) bool {
	return l.owed >= maxOwed+credit || (memory > 0 && l.live >= l.config.Size+min(credit, l.config.Size))
}

// fillLocked returns how much of their bounds the runs take, from 0 to about 1.
func (l *Log) fillLocked() float64 {
	return max(float64(l.live)/float64(l.config.Size), float64(l.owed)/maxOwed)
}

// Owed returns the disk space that the spills of all runs need, in bytes. It does no I/O.
func (l *Log) Owed() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.owed
}

// callUnlocking calls f without mu.
func (l *Log) callUnlocking(f func() error) error {
	l.mu.Unlock()
	defer l.mu.Lock()
	return f()
}

// measureUnlocking updates the free space. If that is unknown, a full disk fails the spills instead.
func (l *Log) measureUnlocking() {
	l.mu.Unlock()
	free, err := l.FS.FreeSpace(l.config.Dir)
	if err != nil {
		free = math.MaxInt64
	}
	l.mu.Lock()
	l.free, l.measured = free, time.Now()
}

// reserve extends both log files to the size.
func (l *Log) reserve(size int64) error {
	w := &l.writer
	w.sizing.Lock()
	defer w.sizing.Unlock()
	if !w.ready { // Admit has seen a successful round, so Close has followed
		return fs.ErrClosed
	}
	before := w.files[0].size
	err := w.files[0].grow(size)
	if err == nil {
		err = w.files[1].grow(size)
	}
	if err != nil {
		w.files[0].shrink(before)
	}

	l.noteCapacity()
	return err
}

// noteCapacity updates l.reserved. l.writer.sizing is held.
func (l *Log) noteCapacity() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reserved = l.writer.capacity()
}
