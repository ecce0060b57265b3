package diskqueue

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"nsqraft/internal/fsutil"
)

// prefix is the size of the big-endian int32 length that precedes each message.
const prefix = 4

// windowSize is the number of bytes read from a segment at once. It is large enough to make the
// system call cheap compared with the copying, and small enough for the CPU cache.
const windowSize = 256 << 10

// format describes a valid frame.
type format struct {
	min, max  int
	plausible func([]byte) bool
}

// peek returns the number of bytes needed to decide whether a frame can start at an offset.
func (f format) peek() int64 { return prefix + int64(f.min) }

// length returns the length of the message whose frame starts with head, which has peek bytes. ok
// is false if head is not the start of a valid frame.
func (f format) length(head []byte) (n int64, ok bool) {
	n = int64(int32(binary.BigEndian.Uint32(head)))
	if n < int64(f.min) || n > int64(f.max) {
		return n, false
	}
	return n, f.plausible == nil || f.plausible(head[prefix:])
}

// A window buffers a part of one segment in memory.
type window struct {
	format
	file  io.ReaderAt
	end   int64  // end of the segment; no frame extends beyond it
	at    int64  // segment offset of buf
	buf   []byte // at most windowSize bytes, or one frame plus the following peek bytes
	keep  []byte // reusable backing array of buf, up to windowSize bytes
	ahead int64  // bytes to read at once, if fewer than windowSize are wanted
	head  []byte // buffer for the header of a frame outside buf
	lost  spans  // the parts of buf that the file system has reported as lost; they are zero
}

// A shortError reports that a segment file is shorter than expected.
type shortError struct{ end int64 }

func (e *shortError) Error() string {
	return fmt.Sprintf("segment ends unexpectedly at byte %d", e.end)
}

// has reports whether the window contains the n bytes at offset, or all of them that precede the
// end of the segment.
func (w *window) has(offset, n int64) bool {
	return offset >= w.at && min(offset+n, w.end) <= w.at+int64(len(w.buf))
}

// load moves the window to offset, unless it already contains the n bytes there.
func (w *window) load(offset, n int64) error {
	if w.has(offset, n) {
		return nil
	}

	n = min(max(n, cmp.Or(w.ahead, windowSize)), w.end-offset)
	var buf []byte
	if n <= windowSize {
		if int64(len(w.keep)) < n {
			w.keep = make([]byte, min(max(n, 2*int64(len(w.keep))), windowSize))
		}
		buf = w.keep[:n]
	} else {
		buf = make([]byte, n)
	}

	w.at = offset
	w.buf, w.lost = nil, nil
	got, err := w.file.ReadAt(buf, offset)
	if _, lost := errors.AsType[*fsutil.LostBlockError](err); lost {
		got, err = fsutil.ZeroLost(lossRecorder{w}).ReadAt(buf, offset)
	}
	if got == len(buf) {
		err = nil
	}
	switch {
	case err == nil:
		w.buf = buf
		return nil
	case errors.Is(err, io.EOF):
		return &shortError{end: offset + int64(got)}
	}
	return err
}

// A lossRecorder reads the file of a window, and adds the lost blocks that it meets to window.lost.
type lossRecorder struct{ *window }

func (r lossRecorder) ReadAt(b []byte, offset int64) (int, error) {
	n, err := r.file.ReadAt(b, offset)
	if lost, ok := errors.AsType[*fsutil.LostBlockError](err); ok {
		r.lost.add(offset+int64(n), lost.End)
	}
	return n, err
}

// bytes returns the n bytes at offset, which must be in the window.
func (w *window) bytes(offset, n int64) []byte {
	return w.buf[offset-w.at:][:n]
}

// handOver is like bytes, but the caller owns the result, and the window becomes empty. The bytes are copied
// only if they would retain a much larger buffer.
func (w *window) handOver(offset, n int64) []byte {
	b := w.bytes(offset, n)
	if int64(cap(w.buf)) > n+n/2 {
		b = slices.Clone(b)
	}
	w.buf, w.keep = nil, nil
	return b
}

// begins returns the length of the message whose frame starts at offset. ok is false if no valid
// frame starts there. It does not move the window.
func (w *window) begins(offset int64) (n int64, ok bool) {
	peek := w.peek()
	if offset+peek > w.end {
		return 0, false
	}
	var head []byte
	if w.has(offset, peek) {
		head = w.bytes(offset, peek)
	} else {
		if w.head == nil {
			w.head = make([]byte, peek)
		}
		if got, _ := w.file.ReadAt(w.head, offset); got < len(w.head) {
			return 0, false
		}
		head = w.head
	}
	n, ok = w.length(head)
	return n, ok && offset+prefix+n <= w.end
}

// smallRead is the size in bytes up to which ask reads ahead, to save a system call for the header.
const smallRead = 32 << 10

// ask passes the length of the message at offset to admit, unless no valid frame starts there. If admit refuses
// it, ask returns ErrNotAdmitted and the window becomes empty, because many queues may wait for memory at once.
func (w *window) ask(offset int64, admit func(length int64) bool) error {
	if w.ahead <= smallRead {
		if err := w.load(offset, w.peek()); err != nil {
			return err
		}
	}
	if n, ok := w.begins(offset); ok && !admit(n) {
		w.buf, w.keep = nil, nil
		return ErrNotAdmitted
	}
	return nil
}

// follows reports whether a frame starts at offset or the segment ends there.
func (w *window) follows(offset int64) bool {
	if offset == w.end {
		return true
	}
	_, ok := w.begins(offset)
	return ok
}

// confirms reports whether the length n of the frame at offset is credible: another frame or the end of the
// segment follows, or the checksum file has the same length. It does not move the window.
func (w *window) confirms(offset, n int64) (bool, error) {
	if w.follows(offset + prefix + n) {
		return true, nil
	}
	r, checksummed := w.file.(*checksumReader)
	if !checksummed {
		return false, nil
	}
	e, err := r.entries.find(offset, prefix+n, w.end)
	return e != nil && e.length() == n, err
}

// frame returns the length of the message whose frame starts at offset, and loads the frame into the window. If the
// segment is corrupt there, ok is false and n is the value of the length field.
//
// A corrupt length can still be in the allowed range, and would then swallow the following messages. The length is
// therefore confirmed only if a valid frame or the end of the segment follows, or if the checksum file has the same
// length. Otherwise either this length or the next header is corrupt. This length counts as the corrupt one if
// another valid frame starts inside this frame.
func (w *window) frame(offset int64) (n int64, ok bool, err error) {
	peek := w.peek() // the size of a frame's header
	if err := w.load(offset, peek); err != nil {
		return 0, false, err
	}
	n, ok = w.begins(offset) // checks only the header
	if !ok {
		return n, false, nil
	}

	next := offset + prefix + n
	if err := w.load(offset, next-offset+peek); err != nil { // includes the next header, for w.confirms
		return 0, false, err
	}

	if w.lost.overlaps(span{offset, next}) { // the message is torn, and may have no checksum that reveals it
		return n, false, nil
	}

	// Without Options.Plausible, only a length could identify a frame, and the bytes of a body can look like a
	// length. The checks below would then be unreliable.
	if w.plausible == nil {
		return n, true, nil
	}
	if confirmed, err := w.confirms(offset, n); confirmed || err != nil {
		return n, confirmed, err
	}
	// A body can contain one valid header by chance. An inner frame therefore counts only if another frame or the end
	// of the segment follows it.
	for inside := offset + peek; inside < next; inside++ {
		if m, ok := w.begins(inside); ok && w.follows(inside+prefix+m) {
			return n, false, nil
		}
	}
	return n, true, nil // the corruption starts after this frame
}

// message returns the verified message whose frame starts at offset, and the offset of the next frame.
// If the segment is corrupt there, ok is false. A truncated file shortens the window's segment.
func (w *window) message(offset int64) (message []byte, next int64, ok bool, err error) {
	length, ok, err := w.frame(offset)
	if err == nil && !ok {
		next, err = w.resume(offset)
	}
	if short, is := errors.AsType[*shortError](err); is {
		w.end = short.end
		return nil, offset, false, nil
	}
	if err != nil || !ok {
		return nil, next, false, err
	}
	message = w.bytes(offset+prefix, length)
	m, err := w.verify(offset, length)
	if err != nil {
		return nil, 0, false, err
	}
	if !m.repair(message) {
		return nil, m.next, false, nil
	}
	return message, offset + prefix + length, true, nil
}

// resume returns the first offset after the corruption at offset where a valid frame starts whose length
// is confirmed. If there is none, it returns the end of the segment.
func (w *window) resume(offset int64) (int64, error) {
	if w.plausible == nil {
		return w.end, nil
	}
	w.ahead = 0 // the search can be long
	for offset++; offset+w.peek() <= w.end; offset++ {
		if err := w.load(offset, w.peek()); err != nil {
			return 0, err
		}
		if n, ok := w.begins(offset); ok {
			if confirmed, err := w.confirms(offset, n); confirmed || err != nil {
				return offset, err
			}
		}
	}
	return w.end, nil
}

// torn reports whether the bytes from offset to the end of the segment look like a torn write, which is either a
// partial frame or zeros. Open truncates them if a crash explains them. Any other bytes must count as corruption, so
// that they are preserved.
func (w *window) torn(offset int64) (bool, error) {
	rest := w.end - offset
	if rest < prefix { // the write ended within the length
		return true, nil
	}

	if err := w.load(offset, prefix); err != nil {
		return false, err
	}
	n := int64(int32(binary.BigEndian.Uint32(w.bytes(offset, prefix))))
	validLength := n >= int64(w.min) && n <= int64(w.max)
	if validLength && prefix+n > rest { // the write ended within the message
		return true, nil
	}

	// If the file's new size reached the disk but its data did not, all remaining bytes are zero.
	for offset < w.end {
		if err := w.load(offset, 1); err != nil {
			return false, err
		}
		part := w.buf[offset-w.at:]
		for _, b := range part {
			if b != 0 {
				return false, nil
			}
		}
		offset += int64(len(part))
	}
	return true, nil
}

// count returns the number of frames that Next would return from offset on. validEnd is the start of
// any corruption that extends to the end of the segment, and otherwise the end of the segment.
// damaged reports whether there is any corruption.
func (w *window) count(offset int64) (frames, validEnd int64, damaged bool, err error) {
	validEnd = offset
	for offset < w.end {
		n, ok, err := w.frame(offset)
		if err != nil {
			return frames, validEnd, damaged, err
		}
		if !ok {
			damaged = true
			if offset, err = w.resume(offset); err != nil {
				return frames, validEnd, damaged, err
			}
			continue
		}
		frames++
		offset += prefix + n
		validEnd = offset
	}
	return frames, validEnd, damaged, nil
}
