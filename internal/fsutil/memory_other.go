//go:build !linux

package fsutil

// InMemory reports false, because only Linux is examined for file systems in memory.
func InMemory(string) bool { return false }
