package queue

import (
	"math"
	"slices"

	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// claimSpace claims disk space for a published batch in each durable channel, or in the topic if
// channels is nil. The caller releases the claim when the batch is stored. mu is not held.
func (t *Topic) claimSpace(channels []*Channel, batch []chunk, deferred bool) (diskspace.Admission, error) {
	to := destinations{t, channels}
	r := t.env.reserve
	if m := t.env.moveReserve; m.LimitsPublishes() && to.Len() > 0 {
		if err := m.AdmitPublish(); err != nil {
			return diskspace.Admission{}, err
		}
	}

	size := diskSize(batch)
	request := diskspace.Request{Size: size, Overhead: chunkOverhead, Slots: countOf(batch), Deferred: deferred, New: true}
	claim, err := diskspace.Admit(r, to, request)
	if err != nil {
		total := size * int64(to.Len())
		r.Refused(diskspace.Refusal{Queues: to, Size: total, Err: err, ServesAny: func() bool { return t.table.servesConsumers(t, total) }})
	} else if claim.Bytes > 0 {
		r.Accepted()
	}
	return claim, err
}

// servesConsumers reports whether the consumers of any durable topic can receive new messages, although a
// publish of size bytes to one topic was refused. No queue's mutex is held.
func (tt *topicTable) servesConsumers(refused *Topic, size int64) bool {
	return slices.ContainsFunc(tt.sorted(), func(t *Topic) bool {
		t.mu.Lock()
		to := destinations{t, t.destinations}
		t.mu.Unlock()
		if t == refused {
			return tt.env.reserve.Serves(to, size)
		}
		return tt.env.reserve.Serves(to, 0)
	})
}

// claimQueuedSpace is claimSpace for a batch that moves from the topic's backlog to its channels.
func (t *Topic) claimQueuedSpace(channels []*Channel, batch []chunk) (diskspace.Admission, error) {
	size, volatile := diskSize(batch), volatileSize(batch)
	slots := countOf(batch)
	if volatile < size {
		slots = diskspace.StraightToDisk
	}
	if t.ephemeral {
		volatile = 0
	}
	request := diskspace.Request{Size: size, Overhead: chunkOverhead, Reserved: volatile, Slots: slots, Deferred: hasDeferred(batch)}
	return diskspace.Admit(t.env.reserve, destinations{t, channels}, request)
}

// eachDestination calls f with the backlog of each durable channel, or of a durable topic if channels is nil.
func (t *Topic) eachDestination(channels []*Channel, f func(*backlog)) {
	if channels == nil && !t.ephemeral {
		f(&t.backlog)
	}
	for _, c := range channels {
		if !c.ephemeral {
			f(&c.backlog)
		}
	}
}

// backlogs implements diskspace.Queues.
type backlogs []*backlog

func (queues backlogs) Len() int { return len(queues) }

func (queues backlogs) FreeSlots(size int64) (least, most int) {
	least = math.MaxInt
	for _, b := range queues {
		b.mu.Lock()
		n := b.freeSlotsLocked()
		if b.budget.free() < size || b.overflowsLocked(size) {
			n = 0
		}
		b.mu.Unlock()
		least, most = min(least, n), max(most, n)
	}
	return least, most
}

// destinations implements diskspace.Destinations.
type destinations struct {
	topic    *Topic
	channels []*Channel // nil for the topic's own queue
}

func (d destinations) Len() (n int) {
	d.topic.eachDestination(d.channels, func(*backlog) { n++ })
	return n
}

func (d destinations) FreeSlots(size int64) (least, most int) {
	var queues backlogs
	d.topic.eachDestination(d.channels, func(b *backlog) { queues = append(queues, b) })
	return queues.FreeSlots(size)
}

func (d destinations) Backlog() (used int64) {
	if d.channels == nil {
		return math.MaxInt64
	}
	for _, c := range d.channels {
		c.mu.Lock()
		used += c.backlog.share.Size()
		unread := !c.ephemeral && (c.paused || len(c.consumers) == 0)
		c.mu.Unlock()
		if unread {
			return math.MaxInt64
		}
	}
	return used
}

func (d destinations) Reclaim() {
	d.topic.eachDestination(d.channels, func(b *backlog) { b.store.GiveBack() })
	if d.channels != nil && !d.topic.ephemeral {
		d.topic.backlog.store.GiveBack()
	}
}
