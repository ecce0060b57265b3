// Command nsq_to_file writes the messages of topics to files, one message per line.
//
// A message is finished only after the file's data, its directory entry and its parent
// directories are on disk. If the process is killed earlier, nsqd redelivers the message. If a
// write fails, for example on a full disk, the pending messages are requeued immediately and
// consumption pauses for a few seconds. This repeats until a write succeeds. A message may
// therefore be written twice, but is never lost.
//
// By default the file name changes only with the time, and an existing file is appended to
// after terminating an incomplete last line. With --gzip, --rotate-interval or --work-dir,
// existing files are never modified. Each file is then created with a new <REV> and is locked
// while it is written. Files that a killed process left in --work-dir are moved to
// --output-dir at the next start. Upstream nsq_to_file does not lock its files, so it must not
// share a --work-dir with this program.
//
// Flags, file names and file contents match upstream NSQ. The default --output-dir is the working
// directory, because upstream's /tmp is often private to a service, or emptied at boot.
//
// An archive decides which topics are recorded, and starts a recorder for each. A recorder writes,
// syncs and rotates the files of one topic.
//
// The main goroutine owns the archive and waits for all others. One goroutine polls the
// nsqlookupds' topics. Each topic has a recorder goroutine, which alone accesses its files, a
// goroutine that stops its consumer, and the goroutines of package consume.
package main
