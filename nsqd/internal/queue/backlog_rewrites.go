package queue

// unreadRewrites counts the unread records of a channel's disk queue whose messages the channel already has
// in memory or has finished. Such a record is not a queued message, so depths and sizes exclude it. The
// zero value counts none.
//
// Invariant: count is the number of messages in backlog.known with hasUnreadRewrite, and obsolete is the
// number of finished messages among them. bytes is not negative.
type unreadRewrites struct {
	count    int
	obsolete int
	bytes    int64 // of the records; too low after a restart, until recount measures them
}

// add records that m, which has no unread rewrite yet, now has one of the given size in bytes.
func (u *unreadRewrites) add(m *Message, size int64) {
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
	u.bytes = max(0, u.bytes-size)
	if m.finished {
		u.obsolete--
	}
}

// setBytes replaces the size of the records with a measured one.
func (u *unreadRewrites) setBytes(bytes int64) { u.bytes = bytes }

// clear forgets all rewrites, because the disk queue is being emptied.
func (u *unreadRewrites) clear() { *u = unreadRewrites{} }
