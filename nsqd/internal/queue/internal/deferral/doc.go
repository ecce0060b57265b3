// Package deferral stores the deferral deadlines of the messages in one disk queue, whose format has no field
// for them. All times are in Unix nanoseconds.
//
// # Lifetime of a deadline
//
// A deadline exists while the queue has an unfinished record of its message. A message can have several records,
// after a rewrite or a crash. Callers therefore never remove a deadline. They report what happens to each
// record, and the Table counts the records:
//
//	Append   writes records, which are then unread
//	Read     turns an unread record into a held one
//	Release  finishes a held record
//
// The counts are not stored. Open presumes one unread record for each stored deadline, and begins a recount: the
// caller passes the queue's unread records to Found, and then calls EndRecount. The queue can be used meanwhile.
//
// # File
//
// NAME.deferred.dat is a series of entries: a message ID and a big-endian int64 deadline. The last entry of an ID
// applies. Entries without a message remain until the file is rewritten. Upstream nsqd ignores the file, and
// delivers deferred messages immediately after a restart.
package deferral
