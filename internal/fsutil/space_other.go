//go:build !linux && !darwin && !freebsd

package fsutil

// FreeSpace returns ErrSpaceUnknown.
func FreeSpace(string) (int64, error) { return 0, ErrSpaceUnknown }

// TotalSpace returns ErrSpaceUnknown.
func TotalSpace(string) (int64, error) { return 0, ErrSpaceUnknown }
