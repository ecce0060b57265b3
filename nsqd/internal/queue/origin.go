package queue

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"path/filepath"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/origin"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/replication"
)

// The origin of a dead letter is synced to the topic's origin.Log before the message is queued. A dead letter
// always has a record in a disk queue of that topic or its channels, so a sweep of those queues shows which
// origins are obsolete. Delivery does not touch the origins.

const (
	// sweepInterval is the interval at which the topics are checked for obsolete origins.
	sweepInterval = 5 * time.Second
	// sweepRetry is the delay after a failed sweep.
	sweepRetry = time.Minute
	// maxObsoleteOrigins is the number of origins that a topic may keep beyond two for each of its messages.
	maxObsoleteOrigins = 1024
)

// deadLetterState is the state of a topic that concerns the dead letters in it and its channels.
type deadLetterState struct {
	origins *origin.Log // read-only; nil in an ephemeral topic

	// snapshots counts the open snapshots of the topic and its channels. They also have the messages that were
	// finished since, so no origin is freed meanwhile.
	snapshots atomic.Int32

	// Owned by the goroutine that runs sweepOrigins.
	surplus    int64 // by how many the origins outnumbered the messages after the last sweep
	sweepAfter time.Time

	// selecting is held by a request that selects dead letters, so that it sees the messages that another is
	// moving. It is acquired before all other locks.
	selecting iolock.Mutex
	sources   map[queueName]bool // guarded by selecting; see Ref.Redrive
}

// A queueName names a channel, or a topic's own queue.
type queueName struct{ topic, channel string }

func originKey(id MessageID, timestamp int64) origin.Key {
	return origin.Key{ID: idset.Key(id), Timestamp: timestamp}
}

// deadLettersLocked returns the destination for messages that p removes from the queue.
func (q Ref) deadLettersLocked(to *Topic, p policy.Policy, messages []*Message) destination {
	origins := make([][]byte, len(messages))
	for i, m := range messages {
		origins[i] = origin.Encode(q.originLocked(p, m))
	}
	return destination{topic: to, origins: origins}
}

// originLocked returns the origin of a message that p removes from the queue.
func (q Ref) originLocked(p policy.Policy, m *Message) wire.Origin {
	o := wire.Origin{
		Topic: q.topic.name, Channel: q.channelName(), Reason: wire.ReasonExpired,
		Attempts: m.Attempts, ID: m.ID.String(), Timestamp: m.Timestamp,
	}
	if p.Exhausted(m.Attempts) {
		o.Reason = wire.ReasonAttempts
	}
	return o
}

// withOrigins stores the origins of a batch, and then calls queue, which must write the batch to the given
// number of queues. origins is nil, or has an element for each message. The caller has claimed the disk space.
func (t *Topic) withOrigins(batch []chunk, origins [][]byte, queues int, queue func() error) (err error) {
	size := origin.Size(origins)
	if size == 0 || t.dead.origins == nil {
		return queue()
	}
	entries := make([]origin.Entry, 0, len(origins))
	i := 0
	eachMessage(batch, func(m *Message) {
		if len(origins[i]) > 0 {
			entries = append(entries, origin.Entry{Key: originKey(m.ID, m.Timestamp), Origin: origins[i]})
		}
		i++
	})
	failed := t.dead.origins.Append(entries, func() bool {
		t.env.reserve.Wrote(size)
		err = queue()
		return !datadir.IsFull(err) || queues > 1 // otherwise retries would fill the disk with obsolete origins
	})
	if errors.Is(failed, origin.ErrRemoved) {
		return ErrClosing
	} else if failed != nil {
		return fmt.Errorf("store the origins of the dead letters in %s: %w", t.name, failed)
	}
	return err
}

// findOrigins returns the origins of a batch for replication, or nil if it has none. After an error, the batch
// must not be replicated, because a holder never receives a message twice.
func findOrigins(r *origin.Reader, batch []chunk) (origins [][]byte, err error) {
	i := 0
	eachMessage(batch, func(m *Message) {
		i++
		if err != nil {
			return
		}
		var encoded []byte
		if encoded, err = r.Find(originKey(m.ID, m.Timestamp)); encoded == nil {
			return
		}
		if origins == nil {
			origins = make([][]byte, countOf(batch))
		}
		origins[i-1] = encoded
	})
	return origins, err
}

// originsOf is findOrigins for messages of the topic or its channels.
func (t *Topic) originsOf(batch []chunk) ([][]byte, error) {
	if t.dead.origins.Len() == 0 {
		return nil, nil
	}
	return findOrigins(t.dead.origins.Reader(), batch)
}

// toBatchesWithOrigins is toBatches for messages that may be dead letters. For origins, see withOrigins.
func toBatchesWithOrigins(queues []string, batch []chunk, origins [][]byte) (all []replication.Batch) {
	if origins == nil {
		return toBatches(queues, batch)
	}
	var frame []byte
	eachMessage(batch, func(m *Message) {
		if last := len(all) - 1; last < 0 || all[last].Until != m.notBefore || len(all[last].Frames) >= protocol.BodyChunk {
			all = append(all, replication.Batch{Queues: queues, Until: m.notBefore, Origins: true})
		}
		b := &all[len(all)-1]
		frame = m.appendFrame(frame[:0])
		b.Frames = replication.AppendWithOrigin(b.Frames, frame, origins[0])
		origins = origins[1:]
	})
	return all
}

// addOrigins sets the origins of listed messages of the topic or its channels.
func (t *Topic) addOrigins(messages []wire.Message) error {
	r := t.dead.origins.Reader()
	for i := range messages {
		m := &messages[i]
		encoded, err := r.Find(originKey(MessageID([]byte(m.ID)), m.Timestamp))
		if err != nil {
			return err
		}
		m.Origin = origin.Decode(encoded)
	}
	return nil
}

// AddOrigins sets the origins of messages that Head, Page or Find has returned. An origin that cannot be read
// stays unknown.
func (q Ref) AddOrigins(messages []wire.Message) {
	if err := q.topic.addOrigins(messages); err != nil {
		q.topic.env.log.Error(err.Error(), "topic", q.topic.name)
	}
}

// sweepOrigins frees the obsolete origins of all topics periodically, until ctx is done.
func (tt *topicTable) sweepOrigins(ctx context.Context) {
	for ctxtime.Sleep(ctx, sweepInterval) {
		var topics []*Topic
		tt.mu.RLock()
		for _, t := range tt.topics {
			if t.dead.origins.Len() > 0 {
				topics = append(topics, t)
			}
		}
		tt.mu.RUnlock()
		for _, t := range topics {
			if time.Now().Before(t.dead.sweepAfter) {
				continue
			}
			if err := t.sweepOrigins(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, ErrClosing) {
				tt.env.log.Warn("cannot free the origins of finished dead letters", "topic", t.name, "err", err)
				t.dead.sweepAfter = time.Now().Add(sweepRetry)
			}
		}
	}
}

// eachDurableQueue yields the topic's own queue, and then the durable channels that exist after that call.
// A message that the pump moves meanwhile is thus in at least one of them.
func (t *Topic) eachDurableQueue(yield func(Ref) bool) {
	if !yield(t.Ref()) {
		return
	}
	for _, c := range t.sorted() {
		if c.backlog.store != nil && !yield(c.Ref()) {
			return
		}
	}
}

// sweepOrigins frees the origins of the messages that no disk queue has any more, if these are the majority.
func (t *Topic) sweepOrigins(ctx context.Context) error {
	log := t.dead.origins
	var records int64
	for q := range t.eachDurableQueue {
		q.mu.Lock()
		records += q.held.count + q.onDisk()
		q.mu.Unlock()
	}
	if t.env.gate.closed() || (records > 0 && log.Len()-t.dead.surplus <= 2*records+maxObsoleteOrigins) {
		return nil
	}

	// The count precedes the scan, because the scan may miss the messages of later origins.
	queued := log.Queued()
	needed := newIDFilter(records)
	for q := range t.eachDurableQueue {
		if err := q.addRecords(ctx, needed); err != nil {
			return err
		}
	}

	t.mu.Lock()
	closing := t.closing
	t.mu.Unlock()
	if closing { // a closed queue shows no records
		return ErrClosing
	}
	if t.dead.snapshots.Load() > 0 {
		return nil
	}

	// A disk queue renames the file with its positions, and a power failure could undo that.
	if err := t.env.dir.FS().SyncDir(filepath.Clean(t.env.opts.DataPath)); err != nil {
		return err
	}

	if records > 0 {
		done, err := t.env.reserve.AdmitWrite(log.Size() / max(1, log.Len()) * records)
		if err != nil {
			return err
		}
		defer done()
	}
	err := log.Retain(queued, needed.mayHave)
	if err == nil {
		t.dead.surplus = max(0, min(queued, log.Len())-records)
	}
	return err
}

// addRecords adds the IDs of all records in the disk queue, including the finished ones that a crash would
// bring back.
func (q Ref) addRecords(ctx context.Context, ids idFilter) error {
	q.mu.Lock()
	q.acquireDiskUnlocking()
	held, unread := q.store.SnapshotHeld(), q.store.Snapshot()
	q.releaseDiskLocked()
	if q.channel != nil {
		q.channel.wakeForBacklogLocked() // a consumer may have found the disk locked
	}
	q.mu.Unlock()
	defer held.Close()
	defer unread.Close()

	for _, s := range []*diskqueue.Snapshot{held, unread} {
		_, err := s.Read(func(frames []byte, n int) error {
			eachMessage([]chunk{{count: n, frames: frames}}, func(m *Message) { ids.add(idset.Key(m.ID)) })
			return ctx.Err()
		})
		if err != nil {
			return err
		}
	}

	if err := q.store.SyncPositions(); errors.Is(err, diskqueue.ErrClosed) {
		return ErrClosing
	} else if !datadir.IsFull(err) { // a full disk needs the space more than duplicates need their origins
		return err
	}
	return nil
}

// An idFilter is a set of ID keys in bounded memory. It may also report keys that were not added.
type idFilter []uint64

// newIDFilter returns a filter of at most 16 MiB for about n keys.
func newIDFilter(n int64) idFilter { return make(idFilter, min(max(n/2, 1<<10), 2<<20)) }

func (f idFilter) locate(key uint64) (word *uint64, mask uint64) {
	bit, _ := bits.Mul64(key*0x9e3779b97f4a7c15, uint64(len(f))*64) // Fibonacci hashing
	return &f[bit/64], 1 << (bit % 64)
}

func (f idFilter) add(key uint64) {
	word, mask := f.locate(key)
	*word |= mask
}

func (f idFilter) mayHave(key uint64) bool {
	word, mask := f.locate(key)
	return *word&mask != 0
}
