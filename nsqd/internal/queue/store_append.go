package queue

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// A syncer makes the appends and the releases of a store durable, and reports whether they are.
type syncer interface {
	Sync() error
	SyncPositions() error
	Durable() error
	SyncFailed() bool
	Observe(diskqueue.Observer)
	Touch()
}

// syncStores waits until the appends to the stores survive a power failure, with any options.
func (e *queueEnv) syncStores(stores ...*store) error { return e.dir.Sync(diskQueuesOf(stores)...) }

var frames = sync.Pool{New: func() any { return new([]byte) }}

// maxPooled is the capacity in bytes of the largest buffer that is kept for reuse. It admits
// the parts of writeInParts, and an MPUB of the default maximum size.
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

// accept is put for messages that are not on disk yet. It fails while the data directory is lost,
// because the written messages would vanish when the process exits.
func (s *store) accept(batch []chunk) error {
	if err := s.health.DataPathError(); err != nil {
		return fmt.Errorf("write to the disk queue of %s: %w", s.name, err)
	}
	return s.put(batch)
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

// rewrite appends further records of messages that have one, and returns the chunks that were not written. put is
// s.put or s.accept. Rewrites are optional, and so must leave the disk reserve intact. The caller releases the earlier
// records.
func (s *store) rewrite(put func([]chunk) error, batch []chunk) (left []chunk, err error) {
	size := diskSize(batch)
	if size == 0 {
		return nil, nil
	}
	if !s.reserve.Claim(size) {
		return batch, diskspace.ErrReserved
	}
	defer s.reserve.Release(size)
	defer s.queue.BeginRewrite()()
	return writeInParts(put, batch)
}

// writeSizeLimit is the approximate size in bytes of the parts into which writeInParts splits a batch.
// Each part may cost an fsync.
const writeSizeLimit = 4 << 20

// writeInParts passes the batch to put in parts and returns the chunks that were not written.
func writeInParts(put func([]chunk) error, batch []chunk) (left []chunk, err error) {
	for len(batch) > 0 {
		n := partLength(batch)
		if err := put(batch[:n]); err != nil {
			return batch, err
		}
		batch = batch[n:]
	}
	return nil, nil
}

// partLength returns how many chunks of the batch to write together. A large packed chunk is written
// alone, because store.put then need not copy it.
func partLength(batch []chunk) (n int) {
	if len(batch[0].frames) > protocol.BodyChunk {
		return 1
	}
	for size := 0; n < len(batch) && size < writeSizeLimit; n++ {
		size += batch[n].size()
	}
	return n
}
