// Package diskqueue implements nsqd's disk queue: a FIFO of byte slices. Its files are
// compatible with nsqio/go-diskqueue 1.1 in both directions.
//
// # Guarantees
//
//   - Every message is returned at least once, in the order in which it was put. After
//     Sync, this also holds across a power failure.
//   - A Put that fails with a write error leaves none of its messages in the queue.
//   - A failed read does not move the read position. Repeated I/O errors count as corruption only
//     while the device accepts writes.
//   - Corruption loses only the corrupt part of a file. It is reported, and preserved in a file
//     with the suffix .bad. Corruption inside a message is detected only with checksums.
//   - A write that a crash has left incomplete does not count as corruption; see Damage.Unsynced.
//   - A segment is never extended after a failed fsync, or by a later process.
//   - A segment that is deleted while it is open for writing is restored by the next sync or read. With a log,
//     no segment stays open.
//   - After a crash, messages read during the last SyncTimeout may be returned again.
//
// The caller defines the message format, locks the directory against other processes, and
// decides when to stop writing to a full disk.
//
// # Terms
//
//   - A segment is one data file, and a frame is one message in it, with its length.
//   - A Put is a call of PutFrames or PutShared.
//   - The tail is the write position, and the head is the position of Next.
//   - A message is held from Next until Release, and stays on disk. The released position is that of the oldest held
//     message, or else the head. The messages before it are consumed, and the next Open starts reading there.
//   - The positions are the content of the meta file: the released position, the tail and the depth between them.
//   - A sealed segment accepts no more messages. A rolled segment has a successor or was sealed, but is still open
//     because it awaits its fsync.
//   - A round syncs the messages that were put since the previous round. It may also write the positions and remove
//     consumed segments. Only one round runs at a time, in the goroutine that needs it.
//   - A gap is a part of a segment that has no usable message. A torn write is one that a crash has left incomplete.
//   - The window is a reader's buffer for a part of one segment.
//   - An entry is the record of one frame in a checksum file; see below.
//   - A segment is missing if its file was deleted. If the writer still has that file open, a round can restore the
//     segment from the descriptor.
//   - The log, or journal, is nsqd's optional message log, which wraps the file system; see logged.go.
//
// # Files
//
// The segments, <name>.diskqueue.%06d.dat, consist of frames: a big-endian int32 length
// followed by that many bytes. A segment is full when the next frame would make it longer
// than MaxBytesPerFile. It ends earlier if most of its messages are released; see Queue.Trim.
// The meta file, <name>.diskqueue.meta.dat, has three lines: the depth,
// the reader's segment and offset, and the writer's segment and offset. The depth can have leading zeros, and
// is negative if it is unknown.
//
// # Order of writes
//
// No operation changes a segment and the meta file atomically, and a crash can occur between any two steps.
// A round therefore orders its steps so that a crash can repeat messages, but cannot lose synced ones:
//
//  1. It syncs the messages, and the directory if a segment is new. Unless an fsync fails, the meta file is
//     therefore never ahead of the segments. If it is behind, Open scans the segments from the recorded tail.
//  2. It waits until the new holder of the consumed messages has made them durable (Options.MayLetGo). The next
//     Open does not return the messages before the saved position, so that holder then has the only copy.
//  3. It writes the gap files. Open recognizes a torn write only after the recorded tail, so it could not
//     determine the cause of these gaps again.
//  4. It replaces the meta file atomically.
//  5. It syncs the directory, and then removes the consumed segments. Positions that still referred to a removed
//     segment would make Open report its messages as lost. Open removes the segments that a crash leaves behind.
//
// On a full disk, the positions can be written only after consumed segments are removed. The
// meta file is then truncated before the removal and rewritten after it. If Open finds it
// empty, the queue reads all remaining segments. With a log, the file is overwritten in place instead,
// and is truncated only if that fails too.
//
// If the file system has a log, a commit of that log replaces each of these fsyncs.
//
// # Checksum files, format 1
//
// With Options.Checksums, each segment has a file <name>.diskqueue.%06d.crc, which other
// programs ignore. It has one entry of 38 bytes for each frame, in the order of the frames.
// Integers are big-endian.
//
//	 1 byte   the format number
//	 7 bytes  the offset of the frame in the segment
//	 4 bytes  the length of the message
//	18 bytes  the message's attempts and ID
//	 4 bytes  the CRC-32C of the message's timestamp and body
//	 4 bytes  the CRC-32C of the preceding 34 bytes
//
// Next, Reread, Peek and snapshots compare each message with the valid entry for its offset:
//
//	same ID, other length or content    the message is corrupt and is skipped
//	same content, other attempts or ID  the header is corrected from the entry
//	other ID and content, or no entry   the message is unverified
//
// The second rule has an exception. If the ID differs and an adjacent entry describes another message than its frame,
// the entries are outdated, and the message is unverified.
//
// An unverified message may be intact: a program without checksums may have written it, or the
// checksum file may be damaged. It may also be an incomplete write from before a power failure.
// It is therefore skipped only if Distrust reports another copy, or by Options.SkipTorn.
//
// The messages of a segment without a checksum file are returned unchecked. They count as unverified instead if a power
// failure may have lost that file. Open assumes such a loss if Options.Checksums is true, Options.Unchecked is false,
// and the segment is both newer than the meta file and among the last maxRolled+1 segments.
//
// Entries are written before their frames, so every frame has one after the process is killed.
// They are synced with the positions and with a full segment, and with SkipTorn also by Sync.
//
// # Gap files, format 1
//
// A segment with unusable parts has a file <name>.diskqueue.%06d.gaps, which other programs ignore:
//
//	{"format":1,"unsynced":[[2000,4000]],"corrupt":[[7000,8000]]}
//
// Each pair is a range of bytes. Open records a part as unsynced if it is newer than the meta file and has
// a zeroed sector. Readers record the other parts as corrupt. The file is written before the positions. It
// determines how a gap is reported and what a .bad file keeps, but never which messages are returned.
//
// # Concurrency
//
// The locks are acquired in this order: the sync round (only one runs at a time, see
// beginUnlocking), writing, reading, mu. Only mu is shared by all operations, and it is never
// held during I/O.
//
// A function with the suffix Locked needs mu and keeps it. With Unlocking, it may release mu meanwhile.
// With AndUnlock, it returns without mu.
//
// The only goroutine is that of a timer, which runs tick. The first change arms the timer.
// Once the queue has been idle for SyncTimeout, tick closes the files and does not rearm it.
// Close and Delete wait for tick.
package diskqueue
