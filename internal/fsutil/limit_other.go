//go:build !unix

package fsutil

// OpenFileLimit returns 0, because the limit is unknown on this system.
func OpenFileLimit() int { return 0 }
