package queue

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/replication"
)

// A consumer that has polled for a topic before it existed finds the topic only with its next poll. By then, another
// channel may have taken the first messages. A new topic for which consumers may be waiting therefore retains its
// messages for wire.RetentionPeriod, and each new durable channel receives them in a backfill (topic_backfill.go).
//
// The retained messages are in a copied channel that no client can name. It receives exactly the messages that the
// topic passes to its channels, and is stored and replicated like them. The topic's own queue cannot serve: after a
// crash or a failover, the topic would pass all of that queue to its channels a second time.

// retainedDivisor is the ratio of the free disk space to the most that all topics may retain. The remainder is for
// the backfills and the other queues.
const retainedDivisor = 4

var errShortOfSpace = errors.New("disk space is short")

// A retention holds the first messages of a topic. Its goroutine opens and removes the channel.
type retention struct {
	// Read-only.
	topic  *Topic
	ctx    context.Context // cancelled by end, or when the server stops
	end    context.CancelFunc
	opened chan struct{} // closed when run has tried to open the channel
	done   chan struct{} // closed when run has returned

	backfills sync.WaitGroup

	// Guarded by the topic's mutex.
	channel *Channel        // nil before it is opened, and once it is being removed
	since   time.Time       // the start of the period
	used    bool            // the channel may have messages
	resumed bool            // it was loaded at the start, so a replica may restore messages even if it is not used
	expired bool            // no further backfill begins
	deleted map[string]bool // the channels that were deleted meanwhile
}

// retainLocked begins a retention unless the topic has one, and restarts its period. It returns nil if the topic
// cannot retain messages. The topic holds its messages until the channel is open.
func (t *Topic) retainLocked() *retention {
	if t.ephemeral || t.closing {
		return nil
	}
	if t.retention == nil {
		r := &retention{topic: t, opened: make(chan struct{}), done: make(chan struct{}), deleted: make(map[string]bool)}
		r.ctx, r.end = context.WithCancel(t.env.stopping)
		t.retention = r
		for _, c := range t.channels { // they may have been late for an earlier retention
			c.isLate = false
		}
		t.starting++
		t.updateDestinationsLocked()
		t.noteCreatedLocked("")
		t.reportQueueLocked(nil)
		t.env.retentions.add(r)
		t.env.background.Go(r.run)
	}
	t.retention.since = time.Now()
	return t.retention
}

// retain is retainLocked, and returns the open channel. It returns nil if the topic cannot retain messages. used
// means that the channel will receive messages from a replica or from the rescue file.
func (t *Topic) retain(used bool) *Channel {
	t.mu.Lock()
	defer t.mu.Unlock()
	for r := t.retention; r != nil && r.expired && !t.isEndingLocked(); r = t.retention {
		t.mu.Unlock()
		<-r.done
		t.mu.Lock()
	}
	r := t.retainLocked()
	if r == nil {
		return nil
	}
	t.mu.Unlock()
	<-r.opened
	t.mu.Lock()
	if used {
		r.useLocked()
	}
	return r.channel
}

// isEndingLocked reports whether the topic is closing, or soon will be.
func (t *Topic) isEndingLocked() bool { return t.closing || t.env.stopping.Err() != nil }

// loadRetention continues the retention of a topic that is being loaded, for a whole period: no consumer could find
// this nsqd while it was down. The topic's channels exist.
func (t *Topic) loadRetention(saved *datapath.SavedRetention) {
	// The files remain if their removal has failed, or if another version has dropped the retention from nsqd.dat.
	if saved == nil && !t.env.dir.HadFiles(t.name+":"+replication.RetainedChannel) {
		return
	}
	c := t.retain(false)
	if c == nil {
		return
	}
	if saved == nil {
		t.endRetention()
		return
	}

	hasMessages := c.unfinished() > 0
	t.mu.Lock()
	defer t.mu.Unlock()
	c.retention.resumed = true
	if hasMessages || len(saved.Backfills) > 0 {
		c.retention.useLocked()
	}
	for _, name := range saved.Deleted {
		c.retention.deleted[name] = true
	}
	for _, name := range saved.Late {
		if c := t.channels[name]; c != nil {
			c.isLate = true
		}
	}
	for _, name := range saved.Backfills {
		if c := t.channels[name]; c != nil {
			t.beginBackfillLocked(c)
			t.reportQueueLocked(c)
		}
	}
}

// savedRetentionLocked returns the topic's retention for nsqd.dat, or nil.
func (t *Topic) savedRetentionLocked() *datapath.SavedRetention {
	if t.retention == nil {
		return nil
	}
	saved := &datapath.SavedRetention{Deleted: slices.Sorted(maps.Keys(t.retention.deleted))}
	for _, c := range byName(t.channels) {
		if c.isLate {
			saved.Late = append(saved.Late, c.name)
		}
		if c.backfilling {
			saved.Backfills = append(saved.Backfills, c.name)
		}
	}
	return saved
}

// retainedLocked returns the channel with the retained messages, or nil.
func (t *Topic) retainedLocked() *Channel {
	if t.retention == nil {
		return nil
	}
	return t.retention.channel
}

// useLocked records that the channel may receive messages. Replication learns of the channel only now. Version 0.12.0
// takes it for an ephemeral channel, which would consume the backlog of a topic that has no other one.
func (r *retention) useLocked() {
	if r.channel != nil && !r.used {
		r.used = true
		r.topic.env.retentions.grow(r, chunkOverhead) // publishes need more space from now on
		r.topic.reportQueueLocked(r.channel)
	}
}

// endRetention ends the topic's retention, if it has one, and waits until its goroutine has returned. No lock is held.
func (t *Topic) endRetention() {
	t.mu.Lock()
	r := t.retention
	t.mu.Unlock()
	if r != nil {
		r.end()
		<-r.done
	}
}

// abort ends the retention early and reports that, unless it has ended. It does not block.
func (r *retention) abort(reason error) {
	if t := r.topic; r.ctx.Err() == nil {
		t.retentionAborted.Store(time.Now().Unix())
		t.env.log.Warn("TOPIC("+t.name+"): no longer retaining the first messages; consumers that have not connected yet will miss them",
			"reason", reason)
		r.end()
	}
}

// run is the life of a retention. If the topic closes first, run leaves the channel to the topic.
func (r *retention) run() {
	t := r.topic
	defer close(r.done)
	defer t.env.retentions.remove(r)
	if err := r.open(); err != nil {
		r.abort(err)
	}
	r.awaitEnd()

	t.mu.Lock()
	c := r.channel
	if t.isEndingLocked() {
		t.mu.Unlock()
		return
	}
	r.channel = nil
	t.updateDestinationsLocked()
	t.mu.Unlock()

	if c != nil {
		if err := c.remove(); err != nil {
			t.env.log.Error("TOPIC("+t.name+"): failed to remove the retained messages; the next start removes them", "err", err)
		}
		c.backlog.replication.save()
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.retention = nil
	t.reportQueueLocked(nil)
	t.noteUnsaved("")
	t.saveSoon("")
}

// open opens the channel, and releases the hold of retainLocked.
func (r *retention) open() error {
	t := r.topic
	defer close(r.opened)
	defer t.start()
	c, err := newChannel(t, replication.RetainedChannel, false, r)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c.copied, c.listedFrom = true, t.namesListedFrom
	r.channel = c
	t.env.retentions.grow(r, c.backlog.store.Bytes())
	return nil
}

// awaitEnd returns when the period is over or the retention was ended, and the last backfill has stopped. The period
// counts only the time in which consumers can find this nsqd.
func (r *retention) awaitEnd() {
	t := r.topic
	for expired := false; !expired; {
		t.mu.Lock()
		left := wire.RetentionPeriod - min(time.Since(r.since), t.subscription.DiscoverableFor())
		expired = left <= 0 || r.ctx.Err() != nil
		r.expired = expired
		t.mu.Unlock()
		if !expired {
			ctxtime.Sleep(r.ctx, left)
		}
	}
	r.backfills.Wait()
	r.end()
}

// enqueue is Channel.enqueue for the retained messages. It never fails, but ends the retention instead.
func (r *retention) enqueue(c *Channel, batch []chunk, place placement) (kept bool) {
	free, known := c.env.disk.Free()
	if total, isLarge := c.env.retentions.grow(r, diskSize(batch)); known && isLarge && total > free/retainedDivisor {
		r.abort(errShortOfSpace)
	}
	if r.ctx.Err() != nil && c.env.stopping.Err() == nil { // a stop keeps the retention for the next start
		return false
	}
	kept, err := c.enqueueOrFail(batch, place)
	if err != nil {
		r.abort(err)
	}
	return kept
}

// retentions tracks the retentions of all topics, which share the disk. The zero value is ready to use.
type retentions struct {
	mu    sync.Mutex // a leaf
	bytes map[*retention]int64
	total int64

	yielded time.Time // when yield last freed space
}

func (rs *retentions) add(r *retention) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.bytes == nil {
		rs.bytes = make(map[*retention]int64)
	}
	rs.bytes[r] = 0
}

func (rs *retentions) remove(r *retention) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.total -= rs.bytes[r]
	delete(rs.bytes, r)
}

// grow adds n bytes to r. It returns the bytes of all retentions, and whether r has at least the average size.
func (rs *retentions) grow(r *retention, n int64) (total int64, isLarge bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if _, running := rs.bytes[r]; !running {
		return rs.total, false
	}
	rs.bytes[r] += n
	rs.total += n
	return rs.total, rs.bytes[r] >= rs.total/int64(len(rs.bytes))
}

// abortAll aborts the retentions that are in use, and returns them. It does not block.
func (rs *retentions) abortAll(reason error) []*retention {
	rs.mu.Lock()
	aborted := slices.DeleteFunc(slices.Collect(maps.Keys(rs.bytes)), func(r *retention) bool { return rs.bytes[r] == 0 })
	rs.mu.Unlock()
	for _, r := range aborted {
		r.abort(reason)
	}
	return aborted
}

// yield frees the disk space of all retentions. It reports whether there were any, or whether a concurrent call may
// have freed their space since the caller's write failed. No lock is held.
func (rs *retentions) yield() bool {
	aborted := rs.abortAll(errShortOfSpace)
	for _, r := range aborted {
		<-r.done
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if len(aborted) > 0 {
		rs.yielded = time.Now()
	}
	return time.Since(rs.yielded) < time.Second
}

// isRetained reports whether q holds retained messages. No policy applies to those.
func (q Ref) isRetained() bool { return q.channel != nil && q.channel.retention != nil }
