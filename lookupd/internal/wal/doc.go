// Package wal stores Raft's log in append-only files. An append costs one write and one
// fdatasync. [Log] implements raft.LogStore, and keeps the location of each entry in memory.
//
// A log is a directory of segments. Each segment starts with a header sector that names its
// owner, followed by frames. A frame is one append, and holds either entries or the index from
// which the log is truncated. It starts at a sector boundary, and has a consecutive number and
// checksums. The segment is padded with zeros after the last frame, so that most appends do not
// change the file size.
//
// A frame that a crash has torn was never acknowledged, and is dropped. Open reports these cases
// as corruption instead:
//
//   - an invalid frame that is followed by another frame
//   - an invalid last frame that has all its sectors, because a disk writes each sector
//     atomically
//   - a missing frame up to the number in the mark file, because a frame is synced before the
//     mark is updated. Only a power failure can lose the mark's latest updates.
//
// The package starts no goroutines. Reads may run concurrently with each other and with one
// write.
package wal
