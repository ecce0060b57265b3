//go:build !linux

package queue

// prefault does nothing, because only Linux can make a range of pages resident in one call.
func prefault([]byte) {}
