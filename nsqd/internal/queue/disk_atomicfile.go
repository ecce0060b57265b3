package queue

import "nsqraft/internal/fsutil"

// writeFile atomically replaces the file at path with content, using mode 0600. A crash leaves
// either the complete old file or the complete new one. The new file is synced when writeFile
// returns.
func writeFile(path string, content []byte) error { return fsutil.WriteFile(path, content) }

// syncDir makes the entries of the directory dir durable.
func syncDir(dir string) error { return fsutil.SyncDir(dir) }
