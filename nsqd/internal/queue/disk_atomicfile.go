package queue

import "nsqraft/nsqd/internal/datadir"

// writeFile atomically replaces the file at path with content, using mode 0600. A crash leaves
// either the complete old file or the complete new one. The new file is synced when writeFile
// returns.
func writeFile(path string, content []byte) error { return datadir.ReplaceFile(path, content) }

// syncDir makes the entries of the directory dir durable.
func syncDir(dir string) error { return datadir.SyncDir(dir) }
