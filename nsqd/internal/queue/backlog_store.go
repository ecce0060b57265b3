package queue

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue/internal/chanstate"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/deferral"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// readMessages and readSizeLimit bound the messages and bytes of one read from a disk queue.
const (
	readMessages  = 256
	readSizeLimit = 256 << 10
)

// A store holds the on-disk messages of one topic or channel. It consists of a disk queue in
// upstream's format and a file with the deadlines of the deferred messages.
type store struct {
	name      string
	dir       *datapath.Directory
	queue     *diskqueue.Queue
	deadlines *deferral.Table
	mark      *msgid.ReadMark
	torn      tornRecords
	ids       *msgid.Generator
	pressure  *memoryPressure
	health    *diskspace.Health
	reserve   *diskspace.Reserve // may be nil

	recoveredUpTo uint64 // the read mark that the previous process has left, or 0

	// reading is held while records are reported to the deadlines, so that a recount finds none that was read.
	reading     iolock.Mutex
	stopRecount func()

	arriving atomic.Int64 // messages that next has read, while it waits for the read mark

	// headSince is when the first unread message became ready, in Unix nanoseconds. After a read, it is
	// the time of the last message read, which is slightly earlier.
	headSince atomic.Int64
	// headPublished is like headSince, but is the publish time even if the message was deferred.
	headPublished atomic.Int64
	// headDue is like headSince, but is the deadline of a deferred publish even if that has not passed. It is
	// the negated publish time if the message has been delivered before.
	headDue atomic.Int64
}

// openStore opens the store of the named topic or channel. If letGo is not nil, it is
// called before the disk queue permanently releases finished messages, and its error prevents that.
func (e *queueEnv) openStore(name string, letGo func() error) (*store, error) {
	s := &store{name: name, dir: e.dir, ids: e.ids, pressure: &e.pressure, health: e.health, reserve: e.reserve}
	s.mark = msgid.NewReadMark(e.dir.FS(), e.dir.Path(name+msgid.ReadMarkSuffix), e.ids)
	if e.dir.MayHaveFile(name + msgid.ReadMarkSuffix) {
		s.recoveredUpTo = s.mark.Load()
	}

	var err error
	if s.deadlines, err = deferral.Open(e.dir.FS(), e.dir.Path(name+deferral.Suffix), e.reserve.Spend); err != nil {
		return nil, fmt.Errorf("open the deferral deadlines of %s: %w", name, err)
	}
	s.queue, err = e.dir.OpenQueue(name, datapath.QueueHooks{MayLetGo: letGo, MaybeTorn: s.torn.add})
	if err != nil {
		return nil, fmt.Errorf("open the disk queue of %s: %w", name, err)
	}
	s.loadHeadSince()
	s.stopRecount = s.startRecount(&e.dir.Work().Recounts)
	s.reserve.List(name, 1)
	return s, nil
}

var frames = sync.Pool{New: func() any { return new([]byte) }}

// maxPooled is the capacity in bytes of the largest buffer that is kept for reuse. It admits
// the parts of backlog.writeWith, and an MPUB of the default maximum size.
const maxPooled = 2 * writeSizeLimit

// put appends all of the messages or none. A failure makes the server unhealthy until a put to the
// same store or a test write succeeds.
func (s *store) put(batch []chunk) (err error) {
	defer func() {
		if err != nil {
			closed := errors.Is(err, diskqueue.ErrClosed) // deleted concurrently, which is not a health problem
			err = fmt.Errorf("write to the disk queue of %s: %w", s.name, err)
			if !closed {
				s.health.Failed(s.name, err)
			}
			return
		}
		s.reserve.Wrote(diskSize(batch))
		s.health.Succeeded(s.name)
	}()
	return s.deadlines.Append(s.deadlinesOf(batch), func() error { return s.putRecords(batch) })
}

// putRecords appends the batch to the disk queue.
func (s *store) putRecords(batch []chunk) error {
	if len(batch) > 0 && s.queue.Depth() == 0 {
		s.noteHead(&batch[0])
	}
	if s.queue.Logged() {
		return s.queue.PutShared(sharedWrites(batch))
	}
	if len(batch) == 1 && batch[0].single == nil { // already in the disk format
		return s.queue.PutFrames(batch[0].frames, batch[0].count)
	}
	buf := frames.Get().(*[]byte)
	defer func() {
		if cap(*buf) <= maxPooled {
			frames.Put(buf)
		}
	}()
	b := slices.Grow((*buf)[:0], int(diskSize(batch)))
	for i := range batch {
		b = batch[i].appendTo(b)
	}
	*buf = b
	return s.queue.PutFrames(b, countOf(batch))
}

// sharedWrites returns the batch in the disk queue format. Packed messages are not copied. The others are packed into
// small parts, because a message in flight retains its whole part.
func sharedWrites(batch []chunk) []msglog.Write {
	writes := make([]msglog.Write, 0, min(len(batch), 8))
	for len(batch) > 0 {
		if batch[0].single == nil {
			writes = append(writes, msglog.Write{Data: batch[0].frames, Messages: int64(batch[0].count)})
			batch = batch[1:]
			continue
		}

		n, size := 1, batch[0].size()
		for ; n < len(batch) && batch[n].single != nil && size+batch[n].size() <= protocol.BodyChunk; n++ {
			size += batch[n].size()
		}
		packed := make([]byte, 0, size)
		for i := range batch[:n] {
			packed = batch[i].appendTo(packed)
		}
		writes = append(writes, msglog.Write{Data: packed, Messages: int64(n)})
		batch = batch[n:]
	}
	return writes
}

func hasDeferred(batch []chunk) bool {
	return slices.ContainsFunc(batch, func(ck chunk) bool { return ck.single != nil && ck.single.notBefore != 0 })
}

// accept is put for messages that are not on disk yet. It fails while the data directory is lost,
// because the written messages would vanish when the process exits.
func (s *store) accept(batch []chunk) error {
	if err := s.health.DataPathError(); err != nil {
		return fmt.Errorf("write to the disk queue of %s: %w", s.name, err)
	}
	return s.put(batch)
}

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

// empty drops all messages.
func (s *store) empty() error {
	if err := s.deadlines.Empty(s.queue.Empty); !diskspace.IsFull(err) { // the messages are gone, and only the positions lack space
		return err
	}
	return nil
}

// remove drops all messages and the files.
func (s *store) remove() error {
	s.health.Succeeded(s.name) // a deleted store must not keep the server unhealthy
	s.stopRecount()
	err := s.deadlines.Empty(s.queue.Delete)
	s.mark.Reset(0)
	s.reserve.List(s.name, -1)
	return cmp.Or(err, s.deadlines.Close(nil))
}

// close closes the files, and stores the deadlines of the messages in memory that keep their records.
func (s *store) close(unmoved ...*Message) error {
	s.stopRecount()
	err := s.queue.Close()
	if err == nil && s.queue.Drained() {
		s.deadlines.BeginSync()() // no record can return
	}
	return cmp.Or(err, s.deadlines.Close(s.deadlinesOf(singles(unmoved))))
}
