package diskqueue

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	"nsqraft/nsqd/internal/msglog"
)

// Next returns messages from the head of the queue: at most maxMessages and maxBytes, but at least
// one unless the queue is empty. It may return fewer than are available. For an empty queue, it
// returns nil and no error.
//
// The messages share their memory, which the caller owns. After an error, the read position is
// unchanged and Next may be called again. Corrupt data is not an error: it is skipped and reported,
// and preserved in a .bad file.
func (q *Queue) Next(maxMessages, maxBytes int) ([][]byte, error) {
	return q.NextIf(maxMessages, maxBytes, nil)
}

// ErrNotAdmitted is returned by NextIf if its caller has refused a message.
var ErrNotAdmitted = errors.New("the reader has not admitted the next message")

// NextIf is Next for a caller that limits its memory. Before it loads the first message from a file, it calls admit,
// unless that is nil, with the length in bytes. It calls admit again after corrupt data. admit must not call the Queue.
func (q *Queue) NextIf(maxMessages, maxBytes int, admit func(length int64) bool) ([][]byte, error) {
	for {
		q.reading.Lock()
		messages, damage, err := q.take(maxMessages, maxBytes, admit)
		q.reading.Unlock()
		for _, d := range damage {
			q.report(d)
		}
		if err == nil {
			return messages, nil
		}

		unlinked, ok := errors.AsType[*unlinkedError](err)
		if !ok {
			return nil, fmt.Errorf("read from disk queue %s: %w", q.name, err)
		}
		q.awaitRestore(unlinked.segment)
	}
}

// take is one attempt of NextIf, and has the same limits. admit, unless it is nil, may refuse the memory for the
// first message. q.reading is held, so no other goroutine consumes messages meanwhile. take returns the damage that
// it has found, also with an error. The caller reports that damage after releasing q.reading.
//
// The head moves only past messages that take returns, and past data that it records as damage. An error that may be
// transient leaves the head at the unread data. Each iteration either returns or handles one of these cases:
//
//	the file is truncated or missing   the segment shrinks to the bytes that remain
//	a read fails at a bad sector       after maxStrikes attempts, the rest of the segment is skipped
//	no valid frame starts at the head  the bytes before the next valid frame are skipped
//	a message fails its verification   it is skipped, with the adjacent ones that fail for the same reason
//	only a message's header is wrong   the header is corrected, and the message is returned
func (q *Queue) take(maxMessages, maxBytes int, admit func(int64) bool) (messages [][]byte, damage []error, err error) {
	for {
		q.mu.Lock()
		if q.closed {
			q.mu.Unlock()
			return nil, damage, ErrClosed
		}
		q.advanceLocked()
		damage = q.appendMissedLocked(damage) // passing the end of a segment can reveal a loss
		head, tail := q.head, q.tailLocked()
		if head == tail {
			q.mu.Unlock()
			// The queue is empty. If q.in is an earlier segment than the last one, it is closed. That segment may be
			// removed before the next read, and an open descriptor would keep its disk space.
			if q.in != nil && q.inNumber != tail.Segment {
				q.closeReader()
			}
			return nil, damage, nil
		}

		// A reader that keeps up with the writer receives the messages from memory. admit is not asked, because it
		// guards only the memory for a read from a file.
		messages = q.takeRecentLocked(maxMessages, maxBytes)
		if messages != nil {
			damage = q.appendMissedLocked(damage)
			q.mu.Unlock()
			if q.inNumber != head.Segment { // q.in, if open, is an earlier segment, and would keep its disk space
				q.closeReader()
			}
			return messages, damage, nil
		}

		// The size covers only completed puts, so the window never returns the bytes of a Put that may still fail.
		s := q.segments[q.indexLocked(head.Segment)]
		end := s.size
		if s.run != nil {
			v := s.run.View()
			if head.Offset >= v.Stored {
				messages = q.takeLoggedLocked(s, v, maxMessages, maxBytes)
				damage = q.appendMissedLocked(damage)
				q.mu.Unlock()
				q.closeReader()
				return messages, damage, nil
			}
			end = v.Stored
		}
		spilled := s.run != nil && end != q.window.end // q.in reads only what was stored when it was opened
		q.window.end = end
		q.window.ahead = q.readSizeLocked(maxMessages, maxBytes)
		q.mu.Unlock()
		if spilled {
			q.closeReader()
		}

		// locate loads the frame at the head into the window. If no valid frame starts there, invalid has the reason.
		// skipUnreadable handles a truncated or missing file and a bad sector, and skipInvalid handles an invalid
		// frame. After an error that proves no loss, they leave the head at the unread data and return that error.
		invalid, err := q.locate(s, head.Offset, admit)
		if err != nil || invalid != "" {
			var found error
			if err != nil {
				found, err = q.skipUnreadable(s, head, err)
			} else {
				found, err = q.skipInvalid(s, head, invalid)
			}
			if found != nil {
				damage = append(damage, found)
			}
			if err != nil {
				return nil, damage, err
			}
			continue
		}

		// The frame is valid and in the window, but its content may differ from the checksum file. repair returns
		// true if there is no mismatch, or if it has corrected the header.
		length, _ := q.window.begins(head.Offset) // locate has checked the header
		mismatch, err := q.window.verify(head.Offset, length)
		if err != nil {
			return nil, damage, err
		}
		if !mismatch.repair(q.window.bytes(head.Offset+prefix, length)) {
			to, lost := q.window.endOfLoss(mismatch)
			damage = append(damage, q.skip(s, head.Offset, to, lost, mismatch.reason))
			continue
		}
		if mismatch != nil { // only the copy in memory is corrected, so the file is still damaged
			damage = append(damage, q.noteGap(s, span{head.Offset, head.Offset + prefix + headerSize}, 0, mismatch.reason))
		}

		// gather adds the following intact messages in the window, and stores all lengths in q.lengths.
		to := q.gather(head.Offset, maxMessages, maxBytes)
		messages = appendMessages(nil, q.window.handOver(head.Offset, to-head.Offset), q.lengths)

		q.mu.Lock()
		q.consumeLocked(s, head, to)
		damage = q.appendMissedLocked(damage)
		q.mu.Unlock()
		return messages, damage, nil
	}
}

// skipUnreadable handles cause, the error of locate at the head. Only a truncated file or a persistent bad sector
// proves that data is lost. skipUnreadable returns any other error as err, and then changes no position. damage
// is the loss to report, or nil. q.reading is held.
func (q *Queue) skipUnreadable(s *segment, head Position, cause error) (damage, err error) {
	short, ok := errors.AsType[*shortError](cause)
	if ok && s.run != nil { // the file is missing, but the log may have later messages of s
		return q.skip(s, head.Offset, q.window.end, 0, "the file was truncated or deleted"), q.recount(s)
	}
	if ok {
		damage = q.shrink(s, short.end)
		return damage, q.recount(s)
	}

	reason, err := q.strike(head, cause)
	if err != nil {
		return nil, err
	}
	return q.skip(s, head.Offset, q.window.end, 0, reason), nil
}

// skipInvalid moves the head from an invalid frame to the next valid one, or to the end of s. reason describes the
// invalid frame. The results are those of skipUnreadable. q.reading is held.
func (q *Queue) skipInvalid(s *segment, head Position, reason string) (damage, err error) {
	to, err := q.window.resume(head.Offset)
	if short, ok := errors.AsType[*shortError](err); ok {
		// The file is also truncated. The head stays, so that take searches the bytes that remain.
		return q.shrink(s, short.end), nil
	}
	if err != nil {
		if reason, err = q.strike(head, err); err != nil {
			return nil, err
		}
		to = q.window.end // the search cannot pass a bad sector
	}

	damage = q.skip(s, head.Offset, to, 0, reason)
	return damage, q.recount(s)
}

// appendMessages appends the messages in frames, which have the given lengths.
func appendMessages(messages [][]byte, frames []byte, lengths []int32) [][]byte {
	messages = slices.Grow(messages, len(lengths))
	for _, n := range lengths {
		end := prefix + int(n)
		messages = append(messages, frames[prefix:end:end])
		frames = frames[end:]
	}
	return messages
}

// consumeLocked moves the head to the offset to in s, past the messages in q.lengths. q.reading is held.
func (q *Queue) consumeLocked(s *segment, head Position, to int64) {
	q.head.Offset = to
	q.uncountLocked(s, int64(len(q.lengths)))
	q.holdLocked(head, to, q.lengths)
	q.advanceLocked()
	q.changedLocked()
	if q.o.Budget != nil && !q.Logged() && q.head == q.tailLocked() {
		q.recent.following = true
	}
}

// readSizeLocked returns the bytes that a Next with these limits needs if the messages have the average size.
// A queue keeps no buffer between calls, because a server can have thousands of queues.
func (q *Queue) readSizeLocked(maxMessages, maxBytes int) int64 {
	depth := max(q.depth, 1)
	frame := max((q.bytesFromLocked(q.head)+depth-1)/depth, prefix+1)
	messages := max(1, min(int64(maxMessages), int64(maxBytes)/(frame-prefix), windowSize/frame))
	return min(messages*frame+q.format.peek(), windowSize)
}

// uncountLocked records that Next has returned or skipped n messages of s. A corrupt length can have
// hidden some of them from count.
func (q *Queue) uncountLocked(s *segment, n int64) {
	if s.left != unknown {
		n = min(n, s.left)
		s.left -= n
	}
	q.depth -= n
}

// appendMissedLocked moves the damage that advanceLocked may have found to the list. advanceLocked cannot report
// it, because mu is held.
func (q *Queue) appendMissedLocked(damage []error) []error {
	if q.missed != nil {
		damage = append(damage, q.missed)
		q.missed = nil
	}
	return damage
}

// locate opens s if necessary, and loads the frame at offset into the window. It returns a non-empty reason if no
// valid frame starts there. If admit is not nil and refuses the length of the message, locate returns ErrNotAdmitted.
// q.reading is held.
//
// If the file of s is missing, locate returns an *unlinkedError while a round may still restore that file. Otherwise
// the data is lost, and locate returns a *shortError, as for a file that was truncated to nothing.
func (q *Queue) locate(s *segment, offset int64, admit func(int64) bool) (reason string, err error) {
	if q.in == nil || q.inNumber != s.number {
		q.closeReader()
		// This check precedes the open. Another reader may restore the file directly after a failed open, and a later
		// check would then mistake the file for a lost one.
		restorable := q.mayRestore(s)
		stored := int64(math.MaxInt64)
		if s.run != nil {
			stored = q.window.end
		}
		f, err := q.openView(s, msglog.View{Stored: stored}) // without the extents, which it would retain
		if errors.Is(err, fs.ErrNotExist) {
			if restorable {
				return "", &unlinkedError{s}
			}
			return "", &shortError{end: 0}
		}
		if err != nil {
			return "", err
		}
		q.in, q.inNumber = f, s.number
		q.window.file = f
		q.window.buf = nil
	}

	if admit != nil { // before the frame is loaded, because admit grants the memory for it
		if err := q.window.ask(offset, admit); err != nil {
			return "", err
		}
	}

	n, ok, err := q.window.frame(offset)
	if err != nil {
		return "", err
	}
	if !ok {
		// peek is the size of a frame's header: the length field and the start of the message. If a header fits, the
		// frame was rejected because that header is invalid, or because another valid frame starts within its length.
		if peek := q.window.peek(); offset+peek <= q.window.end {
			return fmt.Sprintf("invalid message header: the length field is %d (allowed: %d to %d), and %d bytes remain in the file",
				n, q.format.min, q.format.max, q.window.end-offset-prefix), nil
		}
		return "the remaining bytes are too short for a message", nil
	}
	return "", nil
}

// gather selects the messages from offset on that are completely in the window, within the given limits. It stores
// their lengths in q.lengths, and returns the offset after the last one. The first message is always selected, and
// must be in the window and verified.
//
// gather never moves the window, because the caller still needs the selected messages there. It stops before any
// frame that is damaged or cannot be verified. The next read finds that frame at the head, and handles it.
func (q *Queue) gather(offset int64, maxMessages, maxBytes int) (end int64) {
	w := &q.window
	q.lengths = q.lengths[:0]
	var bytes int64
	for {
		n, _ := w.begins(offset) // the caller or the previous iteration has checked this header
		q.lengths = append(q.lengths, int32(n))
		bytes += n
		offset += prefix + n

		// The remaining steps decide whether the following frame is selected too. That frame must exist, and its
		// header of w.peek() bytes must be in the window.
		if len(q.lengths) >= maxMessages || offset == w.end || !w.has(offset, w.peek()) {
			return offset
		}
		n, ok := w.begins(offset)
		if !ok || bytes+n > int64(maxBytes) { // the header is invalid, or the message exceeds the limit
			return offset
		}
		// The whole frame must be in the window, and so must the header after it. w.frame checks the length against
		// that header, and would otherwise move the window.
		if !w.has(offset, prefix+n+w.peek()) {
			return offset
		}
		if _, ok, err := w.frame(offset); !ok || err != nil { // the length is corrupt or cannot be checked
			return offset
		}
		if m, err := w.verify(offset, n); m != nil || err != nil { // the checksum file shows damage or is unreadable
			return offset
		}
	}
}

func (q *Queue) closeReader() {
	if q.in != nil {
		q.in.Close()
	}
	q.in = nil
	q.window = window{format: q.format, end: q.window.end, ahead: q.window.ahead}
}

// strike counts consecutive errors of a bad sector at one position. It returns err until there have been
// maxStrikes of them, and then the reason for skipping the rest of the segment.
func (q *Queue) strike(at Position, err error) (string, error) {
	if !q.badSector(err) {
		return "", err
	}
	if at != q.struck {
		q.struck, q.strikes = at, 0
	}
	q.strikes++
	if q.strikes < maxStrikes {
		return "", err
	}
	q.struck, q.strikes = Position{}, 0
	return err.Error(), nil
}

// shrink records that a segment was truncated to end bytes, and returns the damage to report. The
// remaining part is still read.
func (q *Queue) shrink(s *segment, end int64) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	d := &Damage{File: q.file(s.number), From: end, To: s.size, Reason: "the file was truncated or deleted"}
	s.size = max(end, q.head.Offset) // the head must stay within its segment
	q.skipped = true
	q.sealLocked(s) // the file no longer ends at the writer's offset
	return d
}

// skip moves the read position past the range between from and to, and returns the damage to report. messages is
// the number of frames in it. Messages whose frames are lost are counted when the depth is corrected.
func (q *Queue) skip(s *segment, from, to, messages int64, reason string) error {
	d := q.noteGap(s, span{from, to}, messages, reason) // first, so that no round passes an unrecorded gap

	q.mu.Lock()
	defer q.mu.Unlock()
	q.uncountLocked(s, messages)
	q.head.Offset = to
	q.skipped = true
	q.changedLocked()
	return d
}

// recount corrects the depth after corruption in a segment whose message count is unknown. Only the
// total of such segments was known, so it counts all of them.
func (q *Queue) recount(s *segment) error {
	q.mu.Lock()
	if s.left != unknown {
		q.mu.Unlock()
		return nil
	}
	type part struct {
		s        *segment
		from, to int64
	}
	var parts []part // the unread parts of the segments without a count
	for _, s := range q.segments[q.indexLocked(q.head.Segment):] {
		if s.left == unknown {
			p := part{s: s, to: s.size}
			if s.number == q.head.Segment {
				p.from = q.head.Offset
			}
			parts = append(parts, p)
			s.left = 0 // concurrent puts add to this
		}
	}
	q.mu.Unlock()

	for i, p := range parts {
		n, err := q.count(p.s, p.from, p.to)
		q.mu.Lock()
		if err != nil {
			for _, p := range parts[i:] { // these were not counted, so their 0 is wrong
				p.s.left = unknown
			}
			q.mu.Unlock()
			return err
		}
		p.s.left += n
		q.mu.Unlock()
	}

	// Every segment now has a count, so their sum is the depth. The difference was lost.
	q.mu.Lock()
	expected := q.depth
	q.depth = 0
	for _, s := range q.segments[q.indexLocked(q.head.Segment):] {
		q.depth += s.left
	}
	q.countSkipped(expected - q.depth)
	q.mu.Unlock()
	return nil
}

// count returns how many messages Next would find between two offsets of a segment.
func (q *Queue) count(s *segment, from, to int64) (int64, error) {
	f, err := q.openSegment(s)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	w := window{format: q.format, file: f, end: to}
	n, _, _, err := w.count(from)
	var short *shortError
	if errors.As(err, &short) { // the file is truncated, and Next will read the part that remains
		w.end = min(short.end, to)
		w.buf = nil
		if w.end > from {
			n, _, _, err = w.count(from)
		} else {
			n, err = 0, nil
		}
	}
	return n, err
}

// Release releases the oldest n messages that Next has returned and that are still held, or all of
// them if there are fewer. The next Open does not return them again, and a segment is removed once
// all its messages are released.
func (q *Queue) Release(n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for n > 0 && len(q.held) > 0 {
		first := &q.held[0]
		if have := int64(len(first.lengths)); have <= n {
			n -= have
			q.holding -= have
			q.held[0] = held{}
			q.held = q.held[1:]
			continue
		}
		for _, length := range first.lengths[:n] {
			first.at.Offset += prefix + int64(length)
		}
		first.lengths = first.lengths[n:]
		first.number += n
		q.holding -= n
		n = 0
	}
	if q.Logged() && q.o.MayLetGo == nil { // otherwise a round asks first
		q.releaseLoggedLocked(q.releasedLocked())
	}
	q.changedLocked()
	q.applyBudgetLocked()
}
