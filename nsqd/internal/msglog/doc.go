// Package msglog makes the appends to many queues durable with one fsync, and writes only backlogs to the queues'
// own files. The section "Message log" of nsqd/DESIGN.md gives the trade-offs.
//
// An append stays in memory, at the position that it would have in its file. A commit writes the appends of all
// queues to the log, each message once. If consumers finish a message soon, no other file ever receives it.
//
// # Terms
//
//   - A stream is the log's state of one disk queue, or of one append-only file.
//   - A run is the part of one segment, or of such a file, that is only in memory and in the log.
//   - A body is the bytes of one append. Equal appends, such as those of a topic's channels, share one body.
//   - To spill a stream is to append its runs to their files, and to sync those. The bytes are then stored.
//   - To release a position is to state that the earlier bytes of the stream are no longer needed.
//   - A small file, such as a queue's read position, is replaced as a whole. The log has its content; see small.go.
//   - A change is an append, a release, a spill or a new content of a small file. A round is one attempt to commit
//     all changes so far.
//   - A generation is the series of commits in one of the log's two files. Its first commit is a snapshot, which has
//     all streams, runs and small files.
//
// # Invariants
//
//  1. Each committed byte that is not released is in the newest durable generation, or in a synced file.
//  2. Nothing reads a file's bytes, or relies on them, before their fsync has succeeded. A spill writes only committed
//     bytes, and first truncates whatever a failed or interrupted spill has left.
//  3. A log file is overwritten only after the snapshot in the other one is durable.
//  4. A commit describes all streams and small files at one moment, and recovery applies all of it or none. A message
//     that moves between queues is appended before it is released, so a crash can repeat it, but cannot lose it.
//  5. The runs exceed Config.Size by at most one append. At that bound, appends wait for a spill or fail.
//     Config.Credit can double the bound.
//  6. Both log files have the space for a snapshot before an append is accepted. Releases can therefore be committed
//     on a full disk.
//  7. A failed round loses no change. The next round begins a generation in the other file, and appends fail until
//     one has succeeded.
//
// # Files, format 1
//
// The generations alternate between nsqd.messages.0 and nsqd.messages.1. A generation is a series of blocks from
// offset 4096, and a commit has one or more blocks. Positions in a generation count from that offset. Integers in the
// header of a block are big-endian.
//
//	4 bytes  "NML" and the format number
//	4 bytes  the CRC-32C of the rest of the block
//	8 bytes  the random ID of the log, which keeps a message from passing as a block
//	8 bytes  the generation
//	8 bytes  the position at which the block's commit starts
//	1 byte   1 in the last block of a commit, and otherwise 0
//	4 bytes  the length of the records that follow
//
// A record starts with a byte for its kind. Its integers are unsigned varints. A name or a string of bytes follows its
// length. A position in a stream is a segment and an offset.
//
//	1 body     the number of its messages, and its bytes
//	2 stream   a name, the released and the stored position, the position of some adjacent appends, their number,
//	           and for each the distance from its body record to this record
//	3 end      a name; the earlier records of that stream or small file no longer apply
//	4 content  the name and the bytes of a small file
//	5 removed  the name of a small file that does not exist
//
// After each commit, offset 0 of the other file receives an end mark: a block without records that names the
// position of the next commit. It distinguishes damage to the last commit from a torn write. It is not synced, so a
// power failure can leave an older one.
//
// # Concurrency
//
// One round runs at a time, in a goroutine that waits for a commit. The locks are acquired in this order:
// Log.relieving, Stream.spilling, Stream.describing, smallFile.writing, Log.writing, writer.sizing, Log.mu. Log.mu is
// never held during I/O, and the caller of a method that does no I/O may hold a mutex. All background I/O runs in
// Config.Work, and Close waits for it.
package msglog
