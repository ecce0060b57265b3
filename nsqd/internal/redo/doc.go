// Package redo makes appends to many files durable with one fsync.
//
// A Log is a datadir.FS. It passes each write of a covered file to that file at once, and also records it. A
// commit appends the records of all writers to the log, and syncs only the log. A checkpoint syncs the files, so
// that their records can be overwritten. The package does not interpret the content of the files.
//
// With --sync-every=1, a publish must be durable in the files of all its channels. An fsync of each file would make
// the cost grow with the number of queues. The section "Redo log" of nsqd/DESIGN.md gives the trade-offs.
//
// Small files that are replaced as a whole, such as read positions, share the same commits; see small.go.
//
// # Terms
//
// These terms describe the files:
//
//   - A covered file is an append-only file whose writes the log records; see Config.Covers.
//   - An entry is the log's state of one covered file. The file is tracked while it has an entry, that is,
//     while it is open, announced or not synced. To announce a file is to commit its size before it is opened.
//   - To end an entry is to record that recovery must leave the file as it is.
//   - An inherited file already had content when its entry was created. That content may not be synced, so
//     the next write to the file is direct.
//   - A small file is replaced as a whole, and the log has its whole content. A checkpoint retires a small
//     file that has not changed for a while: it syncs the file and drops it from the log. A bypass drops it
//     because the file is about to be changed without the log.
//
// These terms describe a commit:
//
//   - A change is a write, a new size, an end, or a new content of a small file. Changes are numbered in
//     order, and a caller waits until the number of its change is committed.
//   - A round is one attempt to commit the batch, which holds all changes since the previous round began.
//     The round writes the batch to the log as one frame.
//   - A direct write is not copied to the log, for example because it is large. The round syncs its file instead.
//   - A full round syncs all files, so that recovery needs none of the earlier frames. The first round is
//     full, and so is each round after a failure.
//   - A generation is the series of frames in one of the two log files. The table is the part of its first
//     frame that lists all tracked and small files.
//   - A checkpoint syncs the files that the previous generation has changed, so that the next generation can
//     overwrite it.
//   - To linger is to wait for another writer's round instead of starting one.
//
// These terms describe failures:
//
//   - A repair writes the unsynced bytes of a covered file again after its fsync or a verification has failed.
//   - An incomplete file lacks bytes until its repair succeeds. An overlay gives them to readers from memory.
//   - A suspect log file may have had a failed fsync, so its content is discarded before it is written again.
//   - A plan is the committed state of all files, as read from a stored log. Recovery and repairs apply it.
//
// # Guarantees
//
// After a crash and Recover, a covered file has all committed writes and no torn one. These rules ensure that:
//
//   - The size of a file is committed before the file is created or written. Recovery can therefore cut off
//     all uncommitted bytes.
//   - The directory is synced before a commit that follows a creation, rename or removal. Recovery therefore
//     creates no file, and never applies a record to a later file with the same name.
//   - A large write is not copied to the log. Its file is synced before its size is committed.
//   - A committed size includes all parts of a combined write or none; see Log.Combine.
//   - After a failed fsync of a file, the log is kept until the file has been written and synced again.
//   - A repair restores or zeroes the whole of an uncommitted write that has lost a page; see uncommitted.go.
//   - Unsynced bytes are verified when they are read; see verify.go.
//   - An fsync reveals a failed write even if the file was closed meanwhile; see retain.go.
//   - A range whose fsync may have failed, also in an earlier process, is discarded before it is written again.
//
// # Files, format 2
//
// The log is a series of generations, which alternate between nsqd.redo.0 and nsqd.redo.1. A generation is a
// series of frames from offset 4096, one for each commit. Its first frame has the sizes of all tracked files,
// and the contents of the small ones.
// Integers in the header of a frame are big-endian.
//
//	4 bytes  "RDO" and the format number
//	4 bytes  the CRC-32C of the rest of the frame
//	8 bytes  the random ID of the log, which keeps a message body from passing as a frame
//	8 bytes  the generation
//	8 bytes  the length of the previous generation, or 0 if recovery does not need it
//	4 bytes  the length of the records that follow
//
// A record starts with a byte for its kind, the length of a file name, and that name. Its integers are
// unsigned varints.
//
//	1 size  the size of the file
//	2 data  a file offset, a length, and that many bytes
//	3 same  a file offset, a length, and the offset of the bytes within the frame
//	4 end   nothing; the earlier records of the file no longer apply
//	5 whole a length, and that many bytes: the content of a small file
//	6 gone  nothing; the small file is removed
//
// Format 1 lacks the last two kinds, and is also read.
//
// After each commit, offset 0 of the other file receives an end mark: a frame without records that has the length
// of the current generation in place of the previous one's. It distinguishes damage to the last commits from a
// torn write. It is not synced, so a power failure can leave an older one.
//
// # Concurrency
//
// One round runs at a time, in a goroutine that waits for a commit. The locks are acquired in this order: the
// round, entry.syncing, entry.writing or smallFile.writing, Log.mu. All background work runs in Config.Work, and Close
// waits for it.
package redo
