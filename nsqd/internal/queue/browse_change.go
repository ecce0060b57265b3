package queue

import (
	"bytes"
	"context"
	"slices"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/queue/internal/chanstate"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// changeBytes is the approximate size of the bodies that a change holds at a time.
const changeBytes = 4 << 20

// DeleteByID is DeleteMessages for messages in memory or on disk. The result is valid after an error too.
func (c *Channel) DeleteByID(ctx context.Context, ids []MessageID) (wire.Changed, error) {
	return c.change(ctx, ids, c.deletion())
}

// HurryByID is HurryMessages for messages in memory or on disk. The result is valid after an error too.
func (c *Channel) HurryByID(ctx context.Context, ids []MessageID) (wire.Changed, error) {
	return c.change(ctx, ids, c.hurrying())
}

// MoveByID is MoveMessages for messages in memory or on disk. to must have passed CheckMoveTo. The result
// is valid after an error too.
func (c *Channel) MoveByID(ctx context.Context, ids []MessageID, to *Topic) (wire.Changed, error) {
	return c.change(ctx, ids, c.moving(to))
}

// An unreadMessage is a private copy of a record that was unread or parked when it was found.
type unreadMessage struct {
	*Message
	at diskqueue.Position
}

// A messageChange is an operation on selected messages of a channel. Its functions add the messages
// that they changed to result.Done.
type messageChange struct {
	inMemory func(ids []MessageID, result *wire.Changed) error
	onDisk   func(batch []unreadMessage, result *wire.Changed) error
}

// change applies op to the queued or deferred messages with the given IDs, in memory or on disk.
// The result is valid after an error too.
func (c *Channel) change(ctx context.Context, ids []MessageID, op messageChange) (result wire.Changed, err error) {
	br := c.browser()
	wanted := newIDSet(ids)
	inMemory := func() error {
		idle := make(idSet)
		for _, m := range br.findInMemory(wanted) {
			idle[m.ID] = m.State != stateInFlight
			if !idle[m.ID] {
				result.InFlight++
			}
		}
		if len(idle) == 0 {
			return nil
		}
		return op.inMemory(slices.DeleteFunc(slices.Clone(ids), func(id MessageID) bool { return !idle[id] }), &result)
	}

	var batch []unreadMessage
	size := 0
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		full := batch
		batch, size = nil, 0
		return op.onDisk(full, &result)
	}
	collect := func(at diskqueue.Position, m *WaitingMessage) error {
		if m.State == stateInFlight {
			result.InFlight++
			return nil
		}
		batch = append(batch, unreadMessage{&Message{
			ID: m.ID, Timestamp: m.Time.UnixNano(), Attempts: m.Attempts, Body: bytes.Clone(m.Body), ownsBody: true,
		}, at})
		size += len(m.Body)
		if size < changeBytes {
			return nil
		}
		return flush()
	}

	if err = inMemory(); err == nil {
		err = br.findOnDisk(ctx, wanted, collect)
	}
	if err == nil {
		err = flush()
	}
	if err == nil {
		err = inMemory() // a consumer may have read some from disk during the search
	}
	return result, err
}

// withAdopted adds the messages to the memory queue, unless the channel has read them by now, and
// returns the result of calling apply with mu held and the IDs of the batch. The records stay on disk
// as unread rewrites, like those of compaction. Parked messages join the deferred heap instead.
func (c *Channel) withAdopted(batch []unreadMessage, apply func([]MessageID) int) (int, error) {
	b := &c.backlog
	var highest uint64
	for _, m := range batch {
		highest = max(highest, msgid.Number(m.ID))
	}
	b.store.mark.Cover(highest)

	c.mu.Lock()
	defer c.mu.Unlock()
	b.acquireDiskUnlocking() // waits for a read in progress, whose messages are not indexed yet
	b.releaseDiskLocked()
	if c.closing {
		return 0, ErrClosing
	}

	ids := make([]MessageID, len(batch))
	for i, m := range batch {
		ids[i] = m.ID
		if !b.store.IsUnread(m.at) {
			c.adoptParkedLocked(m)
		} else if b.known[m.ID] == nil {
			m.notBefore = b.store.deadlines.Of(m.ID)
			b.indexUnreadLocked(m, m.frameSize())
			b.pushBackLocked(m.Message)
		}
	}
	return apply(ids), nil
}

// indexUnreadLocked records that m has an unread record of the given size in bytes, which hold must recognize.
func (b *backlog) indexUnreadLocked(m unreadMessage, size int64) {
	m.readAttempts = m.Attempts
	b.rewrites.add(m.Message, size, chanstate.SpanAt(m.at))
	b.known[m.ID] = m.Message
}

// deletion returns the change that DeleteMessages makes.
func (c *Channel) deletion() messageChange {
	return messageChange{
		inMemory: func(ids []MessageID, result *wire.Changed) error {
			result.Done += c.DeleteMessages(ids)
			return nil
		},
		onDisk: func(batch []unreadMessage, result *wire.Changed) error {
			n, err := c.withAdopted(batch, c.deleteLoadedLocked)
			result.Done += n
			return err
		},
	}
}

// hurrying returns the change that HurryMessages makes. The messages stay in memory until they are
// finished, so it takes no more from disk once maxFetchedBytes are loaded.
func (c *Channel) hurrying() messageChange {
	return messageChange{
		inMemory: func(ids []MessageID, result *wire.Changed) error {
			result.Done += c.HurryMessages(ids)
			return nil
		},
		onDisk: func(batch []unreadMessage, result *wire.Changed) error {
			c.mu.Lock()
			loaded := c.backlog.loadedBytesLocked(nil)
			c.mu.Unlock()
			if loaded >= maxFetchedBytes {
				result.OverMemoryLimit += len(batch)
				return nil
			}
			n, err := c.withAdopted(batch, c.hurryLoadedLocked)
			result.Done += n
			return err
		},
	}
}

// moving returns the change that MoveMessages makes. to must have passed CheckMoveTo.
func (c *Channel) moving(to *Topic) messageChange {
	return messageChange{
		inMemory: func(ids []MessageID, result *wire.Changed) error {
			n, err := c.MoveMessages(ids, to)
			result.Done += n
			return err
		},
		onDisk: func(batch []unreadMessage, result *wire.Changed) error {
			bodies := make([][]byte, len(batch))
			for i, m := range batch {
				bodies[i] = m.Body
			}
			c.mu.Lock()
			err := c.transferAllUnlocking(bodies, to)
			c.mu.Unlock()
			if err != nil {
				return err
			}
			result.Done += len(batch)
			_, err = c.withAdopted(batch, c.deleteLoadedLocked)
			return err
		},
	}
}
