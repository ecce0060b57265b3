package queue

import "nsqraft/nsqd/internal/queue/internal/chanstate"

// unreadRewrites counts the unread records of a channel's disk queue whose messages the channel already has
// in memory or has finished. Such a record is not a queued message, so depths and sizes exclude it. The
// zero value counts none.
//
// Invariant: count is the number of messages in backlog.known with hasUnreadRewrite, and obsolete is the
// number of finished messages among them. bytes is not negative.
type unreadRewrites struct {
	count    int
	obsolete int
	bytes    int64                      // of the records
	records  map[*Message]rewriteRecord // of the counted messages
}

// A rewriteRecord lets the next start find and recognize an unread rewrite.
type rewriteRecord struct {
	span    chanstate.Span
	bodySum uint32
}

// add records that m, which has no unread rewrite yet, now has one of the given size in bytes within the span.
func (u *unreadRewrites) add(m *Message, size int64, span chanstate.Span) {
	if u.records == nil {
		u.records = make(map[*Message]rewriteRecord)
	}
	u.records[m] = rewriteRecord{span, m.bodyChecksum()}
	m.hasUnreadRewrite = true
	u.count++
	u.bytes += size
	if m.finished {
		u.obsolete++
	}
}

// finish records that a message with an unread rewrite was finished.
func (u *unreadRewrites) finish() { u.obsolete++ }

// read records that the rewrite of m, of the given size in bytes, was read from disk.
func (u *unreadRewrites) read(m *Message, size int64) {
	m.hasUnreadRewrite = false
	u.count--
	delete(u.records, m)
	if u.count == 0 {
		u.records = nil // a map never frees its buckets
	}
	u.bytes = max(0, u.bytes-size)
	if m.finished {
		u.obsolete--
	}
}

// setBytes replaces the size of the records with a measured one.
func (u *unreadRewrites) setBytes(bytes int64) { u.bytes = bytes }

// clear forgets all rewrites, because the disk queue is being emptied.
func (u *unreadRewrites) clear() { *u = unreadRewrites{} }

// maxCountedRewrites bounds the index entries that deferredRewrites examines for one request for stats.
const maxCountedRewrites = 1 << 14

// deferredRewritesLocked returns how many unread rewrites are deferred beyond now, in Unix nanoseconds, or
// an upper bound if the index is large.
func (b *backlog) deferredRewritesLocked(now int64) (n int64) {
	if b.rewrites.count == 0 || len(b.known) > maxCountedRewrites || b.store.deadlines.Len() == 0 {
		return int64(b.rewrites.count)
	}
	for _, m := range b.known {
		if m.hasUnreadRewrite && m.notBefore/1e9 > now/1e9 { // the resolution of deadlines.UnreadAfter
			n++
		}
	}
	return n
}
