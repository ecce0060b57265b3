package queue

import (
	"errors"
	"fmt"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/chanstate"
)

// readMessages and readSizeLimit bound the messages and bytes of one read from a disk queue.
const (
	readMessages  = 256
	readSizeLimit = 256 << 10
)

// next reads up to n messages from the head of the queue. An empty batch is not an error. The
// messages stay on disk until they are released.
func (s *store) next(n int) ([]*Message, error) { return s.nextIf(n, nil) }

// nextIf is next with the admit function of diskqueue.Queue.NextIf.
func (s *store) nextIf(n int, admit func(int64) bool) ([]*Message, error) {
	batch, err := s.read(n, admit)
	if err != nil {
		return nil, err
	}

	s.arriving.Store(int64(len(batch)))
	s.mark.Cover(highestNumber(batch))
	s.noteLoaded(batch)
	s.arriving.Store(0)

	if len(batch) > 0 && s.queue.Depth() > 0 {
		s.noteHead(&chunk{count: 1, single: batch[len(batch)-1]})
	}
	return batch, nil
}

// read decodes up to n records, and sets their deadlines.
func (s *store) read(n int, admit func(int64) bool) ([]*Message, error) {
	s.reading.Lock()
	defer s.reading.Unlock()

	bodies, err := s.queue.NextIf(n, readSizeLimit, admit)
	if errors.Is(err, diskqueue.ErrNotAdmitted) {
		return nil, err
	}
	if err != nil {
		closed := errors.Is(err, diskqueue.ErrClosed)
		err = fmt.Errorf("read from the disk queue of %s: %w", s.name, err)
		if !closed {
			s.health.Failed(s.name, err)
		}
		return nil, err
	}

	batch := make([]*Message, len(bodies))
	for i, b := range bodies {
		m := newMessage()
		if err := m.decode(b); err != nil {
			return nil, err // not expected: the queue enforces a minimum length
		}
		m.recordSum = chanstate.Sum(b)
		batch[i] = m
	}
	s.readDeadlines(batch)
	return batch, nil
}

// reread returns the messages at records that next has returned, with nil for each damaged one.
func (s *store) reread(records []diskqueue.Record) ([]*Message, error) {
	bodies, err := s.queue.Reread(records)
	if err != nil {
		err = fmt.Errorf("reread messages from the disk queue of %s: %w", s.name, err)
		s.health.Failed(s.name, err)
		return nil, err
	}
	messages := make([]*Message, len(bodies))
	for i, b := range bodies {
		if b != nil {
			messages[i] = newMessage()
			messages[i].decode(b) // cannot fail: the queue enforces a minimum length
			messages[i].ownsBody = true
		}
	}
	s.noteLoaded(messages)
	return messages, nil
}

// noteLoaded reports the memory of messages that were just read. It skips nil elements.
func (s *store) noteLoaded(messages []*Message) {
	var size int64
	for _, m := range messages {
		if m != nil {
			size += int64(len(m.Body))
		}
	}
	s.pressure.allocated(len(messages), size)
}

// noteHead records the times of the chunk's first message as those of the first unread one.
func (s *store) noteHead(ck *chunk) {
	s.headSince.Store(ck.readySince())
	due := ck.published()
	s.headPublished.Store(due)
	if m := ck.single; m != nil && m.Attempts > 0 {
		due = -due
	} else if m != nil {
		due = max(due, m.notBefore)
	}
	s.headDue.Store(due)
}

// distrust makes reads skip the messages with these keys unless a checksum confirms them; see diskqueue.Queue.Distrust.
func (s *store) distrust(keys *idset.Set) {
	s.queue.Distrust(func(record []byte) bool { return keys.Has(idset.Key(recordID(record))) })
}
