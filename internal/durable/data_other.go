//go:build !linux

package durable

import "os"

// SyncData flushes f to disk.
func SyncData(f *os.File) error { return f.Sync() }
