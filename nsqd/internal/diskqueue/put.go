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

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/msglog"
)

// maxRolled bounds the full segments that are not yet synced, and so the open files. At this limit,
// Put syncs them before it writes.
const maxRolled = 8

// largeSegment is the segment size in bytes from which a full segment is worth an fsync of its own.
const largeSegment = 16 << 20

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// maxPooled is the capacity in bytes of the largest buffer that is kept for the next Put.
const maxPooled = 1 << 20

// PutFrames appends n messages in one write, and does not retain frames. Each message is preceded by its length as a
// big-endian int32. After an error, none of them is in the queue. PutFrames starts or awaits the fsync that
// Options.SyncEvery requires, but promises no durability, and so does not return the error of that fsync.
//
// If the disk is full, PutFrames removes released segments before it gives up, including the last segment
// of a drained queue.
//
// PutFrames is safe for concurrent use.
func (q *Queue) PutFrames(frames []byte, n int) error {
	if err := q.checkFrames(frames, n); err != nil || n == 0 {
		return err
	}
	if q.Logged() {
		return q.PutShared([]msglog.Write{{Data: slices.Clone(frames), Messages: int64(n)}})
	}
	// Each rolled segment stays open until a round has synced it. Once there are maxRolled of them, this put first
	// waits for a round, which bounds the open files.
	q.mu.Lock()
	var behind *batch
	if len(q.rolled) >= maxRolled {
		behind = q.batch
	}
	q.mu.Unlock()
	if behind != nil {
		q.wait(behind) // an error belongs to the puts in that batch, not to this one
	}

	// batch is the group of puts that share the next fsync, and unsynced is the number of its messages.
	var batch *batch
	var unsynced int64
	err := q.putOrGiveBack(func() (err error) {
		batch, unsynced, err = q.append(frames, int64(n))
		return err
	})
	if err != nil {
		return err
	}

	every := q.o.SyncEvery // if negative, no case applies
	switch {
	case every > 0 && unsynced >= 2*every:
		// The background fsync has fallen behind. Waiting for it bounds the messages that a power failure can lose.
		q.wait(batch) // the round reports the error
	case every > 0:
		// A background fsync starts after SyncEvery messages. It also starts as soon as a large segment is rolled, so
		// that the fsync of that segment overlaps the next writes. Small segments fill too often to get an fsync each.
		q.mu.Lock()
		filledLargeSegment := len(q.rolled) > 0 && q.o.MaxBytesPerFile >= largeSegment
		if unsynced >= every || filledLargeSegment {
			q.armLocked(0) // the timer runs a round now
		}
		q.mu.Unlock()
	}
	return nil
}

// checkFrames returns an error unless frames has exactly n messages of allowed lengths.
func (q *Queue) checkFrames(frames []byte, n int) error {
	found := 0
	for rest := frames; len(rest) > 0; found++ {
		if len(rest) < prefix {
			return fmt.Errorf("put to disk queue %s: %d trailing bytes after the last message", q.name, len(rest))
		}
		length := int(int32(binary.BigEndian.Uint32(rest)))
		if length < q.o.MinMessage || length > q.o.MaxMessage {
			return fmt.Errorf("put to disk queue %s: message size %d is outside the allowed range of %d to %d bytes",
				q.name, length, q.o.MinMessage, q.o.MaxMessage)
		}
		if length > len(rest)-prefix {
			return fmt.Errorf("put to disk queue %s: a message declares %d bytes but has only %d", q.name, length, len(rest)-prefix)
		}
		rest = rest[prefix+length:]
	}
	if found != n {
		return fmt.Errorf("put to disk queue %s: found %d messages, expected %d", q.name, found, n)
	}
	return nil
}

// putOrGiveBack calls an append, and repeats it if the disk is full and consumed segments can be removed. A failed
// append is undone, so the second one adds no duplicates.
func (q *Queue) putOrGiveBack(appendFrames func() error) error {
	err := appendFrames()
	if datadir.IsFull(err) && q.GiveBack() {
		err = appendFrames()
	}
	if err != nil {
		return fmt.Errorf("put to disk queue %s: %w", q.name, err)
	}
	return nil
}

// A piece is the part of a Put that is written to one segment.
type piece struct {
	segment    *segment
	file       file  // nil if the Put has already synced and closed it
	start, end int64 // offsets in the segment
	messages   int64
	created    bool // the Put has created the segment, which is not in Queue.segments yet
}

// append writes frames and then makes them visible to readers, all or none. It returns the sync
// batch that they belong to, and the number of messages in that batch. n is at least 1.
//
// Readers and rounds see only the segments and sizes in q.segments, which change after the last write has
// succeeded. No reader or position therefore refers to the frames of a failed append, and undo can remove them.
func (q *Queue) append(frames []byte, n int64) (b *batch, unsynced int64, err error) {
	q.writing.Lock()
	defer q.writing.Unlock()

	tail, next, err := q.openTail()
	if err != nil {
		return nil, 0, err
	}
	before := q.batchBetweenRounds()
	pieces, err := q.writePieces(tail, next, frames)
	if err != nil {
		q.undo(pieces)
		wroteTail := len(pieces) > 0 && !pieces[0].created
		if wroteTail && (before == nil || before != q.batchBetweenRounds()) {
			q.sealUndone()
		}
		return nil, 0, err
	}
	if last := pieces[len(pieces)-1]; last.created {
		next = last.segment.number + 1

	}

	// One critical section adds the messages to the queue and to the batch. A round that saves a tail after
	// them has therefore synced them, or follows the round that has.
	q.mu.Lock()
	q.rememberLocked(frames, pieces)
	q.addPiecesLocked(pieces)
	q.next = max(q.next, next)
	q.depth += n
	q.unsynced += n
	q.failed = nil
	q.changedLocked()
	b, unsynced = q.batch, q.unsynced
	q.mu.Unlock()
	return b, unsynced, nil
}

// batchBetweenRounds returns the batch of the next round, or nil during a round. Two equal results other than nil
// prove that no round has run between the calls.
func (q *Queue) batchBetweenRounds() *batch {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running != nil {
		return nil
	}
	return q.batch
}

// sealUndone seals the last segment after a round may have synced the bytes of a failed append, but not their removal.
// A power failure could otherwise mix them into the body of a later message. q.writing is held.
func (q *Queue) sealUndone() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sealed = true
	q.unsynced++ // the file stays open until a round has synced the truncation
	q.changedLocked()
}

// openTail prepares an append. It returns an empty piece at the end of the last segment, with an open file, or the
// zero piece if a new segment is needed. next is the number for a new segment. q.writing is held.
func (q *Queue) openTail() (tail piece, next int64, err error) {
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return piece{}, 0, ErrClosed
	}
	if len(q.orphans) > 0 { // this append may need the number of a segment that a failed Put has left
		q.mu.Unlock()
		q.removeOrphans()
		q.mu.Lock()
	}
	if i := len(q.segments); i > 0 && !q.sealed {
		s := q.segments[i-1]
		tail = piece{segment: s, file: q.out, start: s.size, end: s.size}
	}
	next = q.next
	q.mu.Unlock()
	if tail.segment == nil || tail.file != nil {
		return tail, next, nil
	}

	// The file was closed while the queue was idle.
	if tail.file, err = q.reopen(tail.segment); err != nil {
		return piece{}, 0, err
	}
	unusable := tail.file == nil
	q.mu.Lock()
	q.out = tail.file
	q.sealed = unusable
	q.mu.Unlock()
	if unusable {
		return piece{}, next, nil
	}
	return tail, next, nil
}

// writePieces writes frames after p, the result of openTail, and creates segments from the number next on as they
// are needed. It returns one piece for each segment that it has used. After an error, they include the piece whose
// write has failed, and the caller must undo them. q.writing is held.
func (q *Queue) writePieces(p piece, next int64, frames []byte) (pieces []piece, err error) {
	for len(frames) > 0 {
		fits, messages := q.fit(frames, p.end)
		if p.segment == nil || fits == 0 {
			if p.created {
				// Sync and close a segment that this Put has both created and filled, although the
				// lock is held. Otherwise a Put that spans many small segments would keep them all
				// open.
				if err := p.file.Sync(); err != nil {
					return pieces, err
				}
				q.syncChecksums(p.file)
				p.file.Close()
				pieces[len(pieces)-1].file = nil
			}
			if p, err = q.createPiece(next); err != nil {
				return pieces, err
			}
			next = p.segment.number + 1
			fits, messages = q.fit(frames, 0)
		}

		p.start = p.end
		p.end += fits
		p.messages = messages
		pieces = append(pieces, p) // before the write, because a failed write can leave bytes to undo
		if err := q.writeFrames(p.file, frames[:fits], p.start); err != nil {
			return pieces, err
		}
		frames = frames[fits:]
	}
	return pieces, nil
}

// createPiece returns an empty piece in a new segment. For the number, see create.
func (q *Queue) createPiece(number int64) (piece, error) {
	p := piece{created: true}
	err := q.retry(0, func() (err error) {
		p.segment, p.file, err = q.create(number)
		return err
	})
	return p, err
}

// addPiecesLocked makes the written pieces a part of their segments. q.writing is held.
func (q *Queue) addPiecesLocked(pieces []piece) {
	for _, p := range pieces {
		if p.created {
			if q.out != nil { // the next round syncs and closes the previous segment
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
	if err := writeAll(f, b, offset); !datadir.IsFull(err) || q.o.RetryWrite == nil {
		return err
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
		return int64(len(frames)), int64(CountFrames(frames))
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
	// The newest segment is removed first. After an interruption, the remaining numbers are then consecutive,
	// which Open needs to find the segments.
	for _, p := range slices.Backward(pieces) {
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

// removeOrphans repeats the removals that undo could not do. An orphan that a later segment follows is bypassed
// instead: it stays until the earlier segments are consumed, because missing numbers can hide the later segment
// from Open. q.writing is held.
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
