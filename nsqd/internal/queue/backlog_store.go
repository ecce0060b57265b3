package queue

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/iolock"
)

// readMessages and readSizeLimit bound the messages and bytes of one read from a disk queue.
const (
	readMessages  = 256
	readSizeLimit = 256 << 10
)

// maxStoredBody is the lowest limit on the body size of a stored message, in bytes. It keeps a
// message that was accepted under a larger --max-msg-size from being treated as corrupt.
const maxStoredBody = 64 << 20

// A store holds the on-disk messages of one topic or channel. It consists of a disk queue in
// upstream's format and a file with the deadlines of the deferred messages.
type store struct {
	name      string
	queue     *diskqueue.Queue
	deadlines *deadlines
	mark      readMark
	torn      tornRecords
	ids       *idGenerator
	health    *health
	reserve   *reserve // may be nil

	// deferring is read-locked while deadlines and their messages are written, so that empty drops both or neither.
	deferring iolock.RWMutex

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
	o, h := e.opts, e.health
	s := &store{name: name, ids: &e.ids, health: h, reserve: e.reserve}
	s.mark.fs = e.fs
	s.mark.path, s.mark.ids = filepath.Join(o.DataPath, name+readMarkSuffix), &e.ids
	s.mark.absent = !e.mayHaveFile(name + readMarkSuffix)
	var err error
	if s.deadlines, err = openDeadlines(e.fs, filepath.Join(o.DataPath, name+deadlinesSuffix)); err != nil {
		return nil, fmt.Errorf("open the deferral deadlines of %s: %w", name, err)
	}
	s.deadlines.reserve = s.reserve
	settings := e.diskQueueOptions(name)
	if e.redo != nil { // a commit replaces the fsync of each put
		settings.SyncEvery, settings.Announce = -1, e.redo.Announce
	}
	settings.MayLetGo = letGo
	settings.MaybeTorn = s.torn.add
	settings.Failed = func(err error) {
		// Corrupt data was logged and is skipped, so the queue remains healthy.
		if _, damage := errors.AsType[*diskqueue.Damage](err); !damage {
			h.failed(name, err)
		} else if h.damaged != nil {
			h.damaged()
		}
	}
	s.queue, err = diskqueue.Open(o.DataPath, name, settings)
	if err != nil {
		s.deadlines.close() // the first error is reported
		return nil, fmt.Errorf("open the disk queue of %s: %w", name, err)
	}
	s.loadHeadSince()
	s.reserve.list(name, 1)
	return s, nil
}

// diskQueueOptions returns the options for the files of the named topic or channel.
func (e *queueEnv) diskQueueOptions(name string) diskqueue.Options {
	o := e.opts
	return diskqueue.Options{
		FS:              e.fs,
		MaxBytesPerFile: o.MaxBytesPerFile,
		MinMessage:      headerSize,
		MaxMessage:      headerSize + int(max(o.MaxMsgSize, maxStoredBody)),
		SyncEvery:       o.SyncEvery,
		SyncTimeout:     o.SyncTimeout,
		Hold:            true,
		Budget:          &e.finished,
		RetryWrite:      e.reserve.spend,
		Plausible:       plausible,
		Checksums:       writesPublishes(o),
		Unchecked:       e.metadata.checksums.found != checksumsWritten,
		SkipTorn:        e.skipTorn,
		Logged:          e.redo != nil,
		Restored:        e.restored,
		Skipped:         func(messages int64) { e.damage.skipped(name, messages) },
		Preserved:       e.damage.preserved,
		Listed:          e.segments[name],
		Log:             e.log,
	}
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
				s.health.failed(s.name, err)
			}
			return
		}
		s.reserve.wrote(batch)
		s.health.succeeded(s.name)
	}()
	if hasDeferred(batch) {
		s.deferring.RLock()
		defer s.deferring.RUnlock()
	}
	if err := s.deadlines.add(batch); err != nil {
		return err
	}
	if len(batch) > 0 && s.queue.Depth() == 0 {
		s.noteHead(&batch[0])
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

func hasDeferred(batch []chunk) bool {
	return slices.ContainsFunc(batch, func(p chunk) bool { return p.single != nil && p.single.notBefore != 0 })
}

// accept is put for messages that are not on disk yet. It fails while the data directory is lost,
// because the written messages would vanish when the process exits.
func (s *store) accept(batch []chunk) error {
	if err := s.health.dataPathError(); err != nil {
		return fmt.Errorf("write to the disk queue of %s: %w", s.name, err)
	}
	return s.put(batch)
}

// forget drops the deadlines of messages that put failed to write, unless they already have a
// record on disk.
func (s *store) forget(batch []chunk) {
	for _, p := range batch {
		if m := p.single; m != nil && m.notBefore != 0 {
			s.deadlines.read(m.ID)
			if m.ticket == 0 {
				s.deadlines.dropUnlessParked(m.ID)
			}
		}
	}
}

// next reads up to n messages from the head of the queue. An empty batch is not an error. The
// messages stay on disk until they are released.
func (s *store) next(n int) ([]*Message, error) {
	batch, err := s.nextWithoutDeadlines(n)
	if s.deadlines.len() > 0 { // a deadline is recorded before its message is written
		for _, m := range batch {
			m.notBefore = s.deadlines.read(m.ID) // the deadline stays stored as long as the message does
		}
	}
	if len(batch) > 0 && s.queue.Depth() > 0 {
		s.noteHead(&chunk{count: 1, single: batch[len(batch)-1]})
	}
	return batch, err
}

// nextWithoutDeadlines is next for a caller that reads the deadlines and updates the head's times itself.
func (s *store) nextWithoutDeadlines(n int) ([]*Message, error) {
	bodies, err := s.queue.Next(n, readSizeLimit)
	if err != nil {
		closed := errors.Is(err, diskqueue.ErrClosed)
		err = fmt.Errorf("read from the disk queue of %s: %w", s.name, err)
		if !closed {
			s.health.failed(s.name, err)
		}
		return nil, err
	}
	batch := make([]*Message, len(bodies))
	for i, b := range bodies {
		m := newMessage()
		if err := m.decode(b); err != nil {
			return nil, err // not expected: the queue enforces a minimum length
		}
		m.recordSum = recordSum(b)
		batch[i] = m
	}
	s.arriving.Store(int64(len(batch)))
	s.mark.cover(highestNumber(batch))
	s.arriving.Store(0)
	return batch, nil
}

// noteHead records the times of the chunk's first message as those of the first unread one.
func (s *store) noteHead(p *chunk) {
	s.headSince.Store(p.readySince())
	due := p.published()
	s.headPublished.Store(due)
	if m := p.single; m != nil && m.Attempts > 0 {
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
		err = fmt.Errorf("read deferred messages from the disk queue of %s: %w", s.name, err)
		s.health.failed(s.name, err)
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
	return messages, nil
}

// empty drops all messages.
func (s *store) empty() error {
	s.deferring.Lock()
	defer s.deferring.Unlock()
	s.deadlines.clear()
	if err := s.queue.Empty(); !isDiskFull(err) { // the messages are gone, and only the positions lack space
		return err
	}
	return nil
}

// remove drops all messages and the files.
func (s *store) remove() error {
	s.health.succeeded(s.name) // a deleted store must not keep the server unhealthy
	err := s.queue.Delete()
	s.mark.reset(0)
	s.reserve.list(s.name, -1)
	s.deadlines.clear()
	if closed := s.deadlines.close(); err == nil {
		err = closed
	}
	return err
}

func (s *store) close() error {
	err := s.queue.Close()
	if closed := s.deadlines.close(); err == nil {
		err = closed
	}
	return err
}
