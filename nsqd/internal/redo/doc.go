// Package redo makes appends to many files durable with one fsync.
//
// A Log is a datadir.FS. It passes each write of a covered file to that file at once, and also records it. A
// commit appends the records of all writers to the log, and syncs only the log. A checkpoint syncs the files, so
// that their records can be overwritten. The package does not interpret the content of the files.
//
// Small files that are replaced as a whole, such as read positions, share the same commits; see small.go.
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
//   - After a failed fsync of a file, the log is kept until the file has been written and synced again.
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
// round, entry.syncing, entry.writing or smallFile.writing, Log.mu. The only goroutine is that of a background checkpoint. A later
// round or Close waits for it.
package redo
