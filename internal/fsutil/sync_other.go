//go:build !linux

package fsutil

import "os"

// SyncData flushes f to disk.
func SyncData(f *os.File) error { return f.Sync() }
