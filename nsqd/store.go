package nsqd

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/diskqueue"
)

// readBatch bounds what one read takes from a queue on disk.
const (
	readMessages  = 256
	readSizeLimit = 256 << 10
)

// maxStoredBody is the least limit for the body of a message on disk: one that was
// accepted under a larger --max-msg-size than today's is no damage.
const maxStoredBody = 64 << 20

// A store keeps on disk the messages of one topic or channel for which there is no
// room in memory: a queue of messages, in stock's format, and beside it until when
// those of them are deferred that are.
type store struct {
	name    string
	queue   *diskqueue.Queue
	until   *deadlines
	health  *health
	reserve *reserve // may be nil
}

// openStore opens the store called name in the server's data path. Before the disk lets
// go of messages that are done with, letGo is called, if it is not nil.
func openStore(o *Options, name string, letGo func(), h *health, r *reserve, log hclog.Logger) (*store, error) {
	s := &store{name: name, health: h, reserve: r}
	var err error
	if s.until, err = openDeadlines(filepath.Join(o.DataPath, name+".deferred.dat"), o.durability()); err != nil {
		return nil, fmt.Errorf("open the deferral deadlines of %s: %w", name, err)
	}
	s.queue, err = diskqueue.Open(o.DataPath, name, diskqueue.Options{
		MaxBytesPerFile: o.MaxBytesPerFile,
		MinMessage:      headerSize,
		MaxMessage:      headerSize + int(max(o.MaxMsgSize, maxStoredBody)),
		SyncEvery:       o.SyncEvery,
		SyncTimeout:     o.SyncTimeout,
		Hold:            true,
		LetGo:           letGo,
		Plausible:       plausible,
		Log:             log,
		Failed: func(err error) {
			// What is damaged was reported and is passed over; the queue is well.
			if _, damage := errors.AsType[*diskqueue.Damage](err); !damage {
				h.failed(name, err)
			} else if h.damaged != nil {
				h.damaged()
			}
		},
	})
	if err != nil {
		s.until.close()
		return nil, fmt.Errorf("open the disk queue of %s: %w", name, err)
	}
	return s, nil
}

var frames = sync.Pool{New: func() any { return new([]byte) }}

// maxPooled bounds the buffers that are kept for the next batch.
const maxPooled = 1 << 20

// put appends the messages, all or none. What goes wrong is the health of the
// server until a put to the same store succeeds.
func (s *store) put(batch []parcel) (err error) {
	defer func() {
		if err != nil {
			closed := errors.Is(err, diskqueue.ErrClosed) // deleted meanwhile: nobody is ill
			err = fmt.Errorf("write to the disk queue of %s: %w", s.name, err)
			if !closed {
				s.health.failed(s.name, err)
			}
			return
		}
		s.reserve.wrote(batch)
		s.health.succeeded(s.name)
	}()
	if err := s.until.add(batch); err != nil {
		return err
	}
	if len(batch) == 1 && batch[0].single == nil { // packed as the disk has it
		return s.queue.PutFrames(batch[0].frames, batch[0].count)
	}
	buf := frames.Get().(*[]byte)
	defer func() {
		if cap(*buf) <= maxPooled {
			frames.Put(buf)
		}
	}()
	b := (*buf)[:0]
	for i := range batch {
		b = batch[i].appendTo(b)
	}
	*buf = b
	return s.queue.PutFrames(b, countOf(batch))
}

// accept is put for messages that are on no disk yet: while the data path is lost it takes
// none, for they would be gone with the process.
func (s *store) accept(batch []parcel) error {
	if err := s.health.lost(); err != nil {
		return fmt.Errorf("write to the disk queue of %s: %w", s.name, err)
	}
	return s.put(batch)
}

// forget drops the deadlines of messages that put has not taken, unless they are on
// disk already.
func (s *store) forget(batch []parcel) {
	for _, p := range batch {
		if m := p.single; m != nil && m.notBefore != 0 {
			s.until.read(m.ID)
			if m.ticket == 0 {
				s.until.take(m.ID)
			}
		}
	}
}

// next returns some of the messages from the head of the queue; none is no error. They
// stay on disk until the queue is told to release them.
func (s *store) next() ([]*Message, error) {
	bodies, err := s.queue.Next(readMessages, readSizeLimit)
	if err != nil {
		closed := errors.Is(err, diskqueue.ErrClosed)
		err = fmt.Errorf("read from the disk queue of %s: %w", s.name, err)
		if !closed {
			s.health.failed(s.name, err)
		}
		return nil, err
	}
	batch := make([]*Message, len(bodies))
	anyDeferred := s.until.len() > 0 // a deadline is recorded before its message is written
	for i, b := range bodies {
		m := newMessage()
		if err := m.decode(b); err != nil {
			return nil, err // the queue returns nothing that is shorter than a header
		}
		if anyDeferred {
			m.notBefore = s.until.read(m.ID) // which stays, as the message does
		}
		batch[i] = m
	}
	return batch, nil
}

// empty drops all messages.
func (s *store) empty() error {
	s.until.clear()
	return s.queue.Empty()
}

// remove drops all messages and the files.
func (s *store) remove() error {
	s.health.succeeded(s.name) // what is not there any more is not ill
	err := s.queue.Delete()
	s.until.clear()
	if closed := s.until.close(); err == nil {
		err = closed
	}
	return err
}

func (s *store) close() error {
	err := s.queue.Close()
	if closed := s.until.close(); err == nil {
		err = closed
	}
	return err
}
