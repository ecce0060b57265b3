// Package redo recovers the redo log that versions 0.7.0 to 0.12.0 of nsqd leave after a crash. Package msglog has
// replaced it.
//
// Those versions wrote each append to its file at once, and also to the log, and synced only the log. The log also has
// the sizes of these covered files, and the whole content of small files such as read positions. A size was committed
// before the file was written, so recovery can cut off all uncommitted bytes. The directory was synced before a commit
// that followed a creation, rename or removal, so recovery creates no covered file.
//
// # Files, format 2
//
// The log is a series of generations, which alternate between nsqd.redo.0 and nsqd.redo.1. A generation is a
// series of frames from offset 4096, one for each commit. Its first frame has the sizes of the covered files,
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
package redo
