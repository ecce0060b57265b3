package queue

import (
	"math"
	"time"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/keymap"
)

// retries records when the unfinished messages whose delivery has failed first became due. Such a message
// may be anywhere in its channel, also parked or behind a backlog on disk, so no scan would find it. Times
// are in Unix nanoseconds. The zero value is empty.
type retries struct {
	// published has the publish times of the oldest maxScanned ordinary messages. A later one is added
	// when it fails again.
	published keymap.Map
	// scheduled has the deadlines of deferred publishes, which a requeue overwrites. It needs at most the
	// memory that their entries in the store's deadlines took.
	scheduled keymap.Map
	newest    MessageID // no entry has a later ID, so most finished messages need no lookup
}

// add records m, which has been delivered before. deadline is that of its deferred publish, or 0 if it had
// none or that is no longer known. An existing entry is kept.
func (r *retries) add(m *Message, deadline int64) {
	key := idset.Key(m.ID)
	switch {
	case r.scheduled.Get(key) != 0:
		return
	case deadline != 0:
		r.scheduled.Set(key, min(deadline, time.Now().UnixNano())) // an operator may have hurried it
	case r.published.Len() < maxScanned:
		r.published.Set(key, m.Timestamp)
	case key < r.published.LastKey() && r.published.Get(key) == 0:
		r.published.Set(r.published.LastKey(), 0)
		r.published.Set(key, m.Timestamp)
	default:
		return
	}
	if string(m.ID[:]) > string(r.newest[:]) {
		r.newest = m.ID
	}
}

// failed records that the delivery of the in-flight message m has failed.
func (r *retries) failed(m *Message) {
	if m.Attempts == 1 {
		r.add(m, m.notBefore)
	} else {
		r.add(m, 0)
	}
}

// empty reports whether no message is recorded.
func (r *retries) empty() bool { return r.published.Len()+r.scheduled.Len() == 0 }

// remove forgets a message that has left the channel.
func (r *retries) remove(id *MessageID) {
	if !r.empty() && string(id[:]) <= string(r.newest[:]) {
		key := idset.Key(*id)
		r.published.Set(key, 0)
		r.scheduled.Set(key, 0)
	}
}

// dueSince returns when m became due. attempts is the number of its failed deliveries. The result is in
// the future for a deferred publish that is not due yet.
func (r *retries) dueSince(m *Message, attempts uint16) int64 {
	if r.scheduled.Len() > 0 {
		if deadline := r.scheduled.Get(idset.Key(m.ID)); deadline != 0 {
			return deadline
		}
	}
	if attempts == 0 {
		return max(m.Timestamp, m.notBefore)
	}
	return m.Timestamp
}

// oldest returns the earliest time among the first entries, or math.MaxInt64 if there is none.
func (r *retries) oldest() int64 {
	oldest := int64(math.MaxInt64)
	for _, times := range []*keymap.Map{&r.published, &r.scheduled} {
		scanned := 0
		for _, since := range times.All() {
			oldest = min(oldest, since)
			scanned++
			if scanned == maxScanned {
				break
			}
		}
	}
	return oldest
}
