package queue

// unreadCopies counts the unread records of a channel's disk queue whose messages the channel already has
// in memory or has finished. Such a record is not a queued message, so depths and sizes exclude it. The
// zero value counts none.
//
// Invariant: count is the number of messages in backlog.known with hasUnreadCopy, and obsolete is the
// number of finished messages among them. bytes is not negative.
type unreadCopies struct {
	count    int
	obsolete int
	bytes    int64 // of the records; too low after a restart, until recount measures them
}

// add records that m, which has no unread copy yet, now has one of the given size in bytes.
func (u *unreadCopies) add(m *Message, size int64) {
	m.hasUnreadCopy = true
	u.count++
	u.bytes += size
	if m.finished {
		u.obsolete++
	}
}

// finish records that a message with an unread copy was finished.
func (u *unreadCopies) finish() { u.obsolete++ }

// read records that the copy of m, of the given size in bytes, was read from disk.
func (u *unreadCopies) read(m *Message, size int64) {
	m.hasUnreadCopy = false
	u.count--
	u.bytes = max(0, u.bytes-size)
	if m.finished {
		u.obsolete--
	}
}

// setBytes replaces the size of the records with a measured one.
func (u *unreadCopies) setBytes(bytes int64) { u.bytes = bytes }

// clear forgets all copies, because the disk queue is being emptied.
func (u *unreadCopies) clear() { *u = unreadCopies{} }
