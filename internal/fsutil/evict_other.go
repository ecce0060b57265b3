//go:build !linux

package fsutil

import "os"

// Evict does nothing on this system. On Linux, it drops the clean pages of a file from the page cache.
func Evict(*os.File) error { return nil }
