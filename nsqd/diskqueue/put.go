package diskqueue

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
)

// maxRolled bounds the full segments that are not yet synced, and so the open files. At this limit,
// Put syncs them before it writes.
const maxRolled = 8

// largeSegment is the segment size in bytes from which a full segment is worth an fsync of its own.
const largeSegment = 16 << 20

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// maxPooled is the capacity in bytes of the largest buffer that is kept for the next Put.
const maxPooled = 1 << 20

// Put appends messages in one write, and does not retain the slices. After an error, none of them
// is in the queue. The exception is a failed fsync with SyncEvery 1: the messages are then queued,
// but may be lost in a crash.
//
// If the disk is full, Put removes released segments before it gives up, including the last segment
// of a drained queue.
//
// Put is safe for concurrent use.
func (q *Queue) Put(messages ...[]byte) error {
	if len(messages) == 0 {
		return nil
	}
	pooled := buffers.Get().(*[]byte)
	frames := (*pooled)[:0]
	for _, m := range messages {
		if err := q.checkLength(len(m)); err != nil {
			return err
		}
		frames = binary.BigEndian.AppendUint32(frames, uint32(len(m)))
		frames = append(frames, m...)
	}
	err := q.put(frames, int64(len(messages)), nil)
	if cap(frames) <= maxPooled {
		*pooled = frames
		buffers.Put(pooled)
	}
	return err
}

// PutFrames is like Put for n messages that are already encoded, each preceded by its length as a
// big-endian int32.
func (q *Queue) PutFrames(frames []byte, n int) error { return q.putFrames(frames, n, nil) }

// PutAndLocate is like PutFrames, and also returns the location of each message.
//
// Deprecated: nsqd does not use it.
func (q *Queue) PutAndLocate(frames []byte, n int) ([]Record, error) {
	records := make([]Record, max(n, 0))
	if err := q.putFrames(frames, n, records); err != nil {
		return nil, err
	}
	return records, nil
}

// putFrames checks and puts the frames. For records, see append.
func (q *Queue) putFrames(frames []byte, n int, records []Record) error {
	found := 0
	for rest := frames; len(rest) > 0; found++ {
		if len(rest) < prefix {
			return fmt.Errorf("put to disk queue %s: %d trailing bytes after the last message", q.name, len(rest))
		}
		length := int(int32(binary.BigEndian.Uint32(rest)))
		if err := q.checkLength(length); err != nil {
			return err
		}
		if length > len(rest)-prefix {
			return fmt.Errorf("put to disk queue %s: a message declares %d bytes but has only %d", q.name, length, len(rest)-prefix)
		}
		rest = rest[prefix+length:]
	}
	if found != n {
		return fmt.Errorf("put to disk queue %s: found %d messages, expected %d", q.name, found, n)
	}
	if n == 0 {
		return nil
	}
	return q.put(frames, int64(n), records)
}

func (q *Queue) checkLength(n int) error {
	if n < q.o.MinMessage || n > q.o.MaxMessage {
		return fmt.Errorf("put to disk queue %s: message size %d is outside the allowed range of %d to %d bytes",
			q.name, n, q.o.MinMessage, q.o.MaxMessage)
	}
	return nil
}

func (q *Queue) put(frames []byte, n int64, records []Record) error {
	q.mu.Lock()
	var behind *batch
	if len(q.rolled) >= maxRolled {
		behind = q.batch
	}
	q.mu.Unlock()
	if behind != nil {
		q.wait(behind) // an error belongs to the puts in that batch, not to this one
	}

	batch, unsynced, err := q.append(frames, n, records)
	if isFull(err) && q.GiveBack() {
		batch, unsynced, err = q.append(frames, n, records)
	}
	if err != nil {
		return fmt.Errorf("put to disk queue %s: %w", q.name, err)
	}
	every := q.o.SyncEvery
	switch {
	case every == 1:
		err = q.wait(batch)
	case every > 0 && unsynced >= 2*every:
		// Wait for the sync, but do not fail this Put if it fails.
		q.wait(batch) // the round reports the error
	case every > 0:
		// A few large messages can fill a segment. Its fsync then overlaps the next writes.
		q.mu.Lock()
		if unsynced >= every || len(q.rolled) > 0 && q.o.MaxBytesPerFile >= largeSegment {
			q.armLocked(0)
		}
		q.mu.Unlock()
	}
	return err
}

// A piece is the part of a Put that is written to one segment.
type piece struct {
	segment    *segment
	file       file
	start, end int64
	messages   int64
	created    bool
}

// append writes frames and then makes them visible to readers, all or none. It returns the sync
// batch that they belong to, and the number of messages in that batch. Unless records is nil, it has n
// elements and receives the locations of the messages.
func (q *Queue) append(frames []byte, n int64, records []Record) (b *batch, unsynced int64, err error) {
	if q.o.Admit != nil {
		size := int64(len(frames))
		if q.o.Checksums {
			size += n * entrySize
		}
		done, err := q.o.Admit(size)
		if err != nil {
			return nil, 0, err
		}
		defer done()
	}
	q.writing.Lock()
	defer q.writing.Unlock()

	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return nil, 0, ErrClosed
	}
	if len(q.orphans) > 0 {
		q.mu.Unlock()
		q.removeOrphans()
		q.mu.Lock()
	}
	var last piece // stays zero if a new segment is needed
	if i := len(q.segments); i > 0 && !q.sealed {
		s := q.segments[i-1]
		last = piece{segment: s, file: q.out, start: s.size, end: s.size}
	}
	next := q.next
	q.mu.Unlock()

	if last.segment != nil && last.file == nil {
		if last.file, err = q.reopen(last.segment); err != nil {
			return nil, 0, err
		}
		if last.file == nil {
			last = piece{}
		}
		q.mu.Lock()
		q.out = last.file
		q.sealed = last.file == nil
		q.mu.Unlock()
	}

	var pieces []piece
	all := frames
	for len(frames) > 0 {
		fits, messages := q.fit(frames, last.end)
		if last.segment == nil || fits == 0 {
			if len(pieces) > 0 && last.created {
				// Sync and close a segment that this Put has both created and filled, although the
				// lock is held. Otherwise a Put that spans many small segments would keep them all
				// open.
				if err = last.file.Sync(); err != nil {
					break
				}
				q.syncChecksums(last.file)
				last.file.Close()
				pieces[len(pieces)-1].file = nil
			}
			last = piece{created: true}
			err = q.retry(0, func() (err error) {
				last.segment, last.file, err = q.create(next)
				return err
			})
			if err != nil {
				break
			}
			next = last.segment.number + 1
			fits, messages = q.fit(frames, 0)
		}
		last.start = last.end
		last.end = last.end + fits
		last.messages = messages
		pieces = append(pieces, last)
		if err = q.writeFrames(last.file, frames[:fits], last.start); err != nil {
			break
		}
		if records != nil {
			locateFrames(records[:messages], frames, Position{last.segment.number, last.start})
			records = records[messages:]
		}
		frames = frames[fits:]
	}
	if err != nil {
		q.undo(pieces)
		return nil, 0, err
	}
	if last.created {
		q.announce(last.segment.number, next)
	}

	q.mu.Lock()
	q.rememberLocked(all, pieces)
	for _, p := range pieces {
		if p.created {
			if q.out != nil {
				q.rolled = append(q.rolled, q.out)
			}
			q.out = p.file
			q.segments = append(q.segments, p.segment)
			q.sealed = false
			q.created = true
		}
		p.segment.size = p.end
		if p.segment.left != unknown {
			p.segment.left += p.messages
		}
	}
	q.next = max(q.next, next)
	q.depth += n
	q.unsynced += n
	q.failed = nil
	q.changedLocked()
	b, unsynced = q.batch, q.unsynced
	q.mu.Unlock()
	return b, unsynced, nil
}

// locateFrames fills records with the locations of the first frames, which were written at the position.
func locateFrames(records []Record, frames []byte, at Position) {
	for i := range records {
		length := int(binary.BigEndian.Uint32(frames))
		records[i] = Record{at, length}
		at.Offset = at.Offset + int64(prefix+length)
		frames = frames[prefix+length:]
	}
}

// retry calls write through Options.RetryWrite, if that is set.
func (q *Queue) retry(size int64, write func() error) error {
	if q.o.RetryWrite == nil {
		return write()
	}
	return q.o.RetryWrite(size, write)
}

// retrySize is the number of bytes that writeAt writes at a time on a full disk.
const retrySize = 64 << 10

// writeAt writes all of b. If the disk is full, it writes b again in parts, for each of which
// Options.RetryWrite can free space.
func (q *Queue) writeAt(f file, b []byte, offset int64) error {
	if err := writeAll(f, b, offset); !isFull(err) || q.o.RetryWrite == nil {
		return err
	}

	// A part can end within a message, so neither a failed writeback nor a crash may keep only some of the parts.
	if journal := q.dir.journal(); journal != nil && len(b) > retrySize {
		defer journal.Preserve()()
		defer journal.Combine(f.Name(), offset+int64(len(b)))()
	}
	for done := 0; done < len(b); done += retrySize {
		part := b[done:min(len(b), done+retrySize)]
		at := offset + int64(done)
		if err := q.o.RetryWrite(int64(len(part)), func() error { return writeAll(f, part, at) }); err != nil {
			return err
		}
	}
	return nil
}

func writeAll(f file, b []byte, offset int64) error {
	n, err := f.WriteAt(b, offset)
	if err == nil && n < len(b) {
		return io.ErrShortWrite
	}
	return err
}

// fit returns how many bytes and messages of frames fit in a segment that already has size bytes.
// As in go-diskqueue, a segment is full when the next frame would make it too long, but an empty
// segment accepts a frame of any size.
func (q *Queue) fit(frames []byte, size int64) (bytes, messages int64) {
	if size+int64(len(frames)) <= q.o.MaxBytesPerFile {
		// Everything fits, so only count the messages.
		for rest := frames; len(rest) > 0; messages++ {
			rest = rest[prefix+int(binary.BigEndian.Uint32(rest)):]
		}
		return int64(len(frames)), messages
	}
	for bytes < int64(len(frames)) {
		frame := prefix + int64(binary.BigEndian.Uint32(frames[bytes:]))
		if size+bytes > 0 && size+bytes+frame > q.o.MaxBytesPerFile {
			break
		}
		bytes += frame
		messages++
	}
	return bytes, messages
}

// reopen opens a segment for appending. It returns nil if the segment must not be extended, because
// the file is missing, is too short, or has excess bytes that cannot be truncated, or because its checksum
// file is unusable.
func (q *Queue) reopen(s *segment) (file, error) {
	f, err := q.dir.Open(q.file(s.number), os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	size, err := sizeOf(f)
	if err == nil && size > s.size {
		err = f.Truncate(s.size)
	}
	if err != nil || size < s.size {
		f.Close()
		return nil, nil
	}
	if f, err = q.withChecksums(s, f); err != nil {
		f.Close()
		return nil, nil
	}
	return f, nil
}

// create creates the segment with the given number, or with the next unused number if such a file
// already exists.
//
// Before the first segment, it creates an empty meta file, so that Open looks for segments after a
// crash.
func (q *Queue) create(number int64) (*segment, file, error) {
	if !q.begun {
		f, err := q.dir.Open(q.meta(), os.O_RDWR|os.O_CREATE)
		if err != nil {
			return nil, nil, err
		}
		f.Close()
		q.begun = true
	}

	for {
		f, err := q.dir.Open(q.file(number), os.O_RDWR|os.O_CREATE|os.O_EXCL)
		if err == nil {
			s := &segment{number: number, gaps: gaps{loaded: true}}
			if f, err = q.withChecksums(s, f); err != nil {
				q.undo([]piece{{segment: s, file: f, created: true}})
				return nil, nil, err
			}
			return s, f, nil
		}
		if !errors.Is(err, fs.ErrExist) {
			return nil, nil, err
		}
		number++
	}
}

// undo restores the files to their state before the pieces were written. A segment that cannot be
// truncated is sealed, and its excess bytes are never read.
func (q *Queue) undo(pieces []piece) {
	for _, p := range slices.Backward(pieces) { // in this order, an interruption leaves no gap
		if p.created {
			if p.file != nil {
				p.file.Truncate(0) // in case it cannot be removed
				p.file.Close()
			}
			if err := q.removeFiles(p.segment); err != nil {
				q.mu.Lock()
				q.orphans = append(q.orphans, p.segment)
				q.changedLocked()
				q.mu.Unlock()
				q.report(fmt.Errorf("undo a failed write: %w", err))
			}
			continue
		}
		if err := undoFrames(p.file, p.start); err != nil {
			q.mu.Lock()
			q.sealed = true
			q.mu.Unlock()
			q.report(fmt.Errorf("undo a failed write: %w", err))
		}
	}
}

// removeOrphans repeats the removals that undo could not do. A segment that a later one follows waits
// until the earlier ones are consumed, because a gap can hide that one from Open. q.writing is held.
func (q *Queue) removeOrphans() {
	q.mu.Lock()
	var orphans []*segment
	for _, s := range q.orphans {
		if s.number < q.next {
			q.bypassed = append(q.bypassed, s)
		} else {
			orphans = append(orphans, s)
		}
	}
	q.mu.Unlock()
	orphans = slices.DeleteFunc(orphans, func(s *segment) bool { return q.removeFiles(s) == nil })
	q.mu.Lock()
	defer q.mu.Unlock()
	q.orphans = orphans
}

// withBypassedLocked returns segments and the bypassed ones numbered below end, in order. The caller removes them.
func (q *Queue) withBypassedLocked(segments []*segment, end int64) []*segment {
	all := slices.Clone(segments)
	q.bypassed = slices.DeleteFunc(q.bypassed, func(s *segment) bool {
		if s.number < end {
			all = append(all, s)
		}
		return s.number < end
	})
	slices.SortFunc(all, func(a, b *segment) int { return cmp.Compare(a.number, b.number) })
	return all
}
