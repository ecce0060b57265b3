package fsutil

import (
	"syscall"
	"testing"
)

func TestAvailableIsCountedInFragments(t *testing.T) {
	tests := []struct {
		st   syscall.Statfs_t
		want int64
	}{
		{syscall.Statfs_t{Bavail: 10, Bsize: 1 << 20, Frsize: 4096}, 40960}, // an NFS mount
		{syscall.Statfs_t{Bavail: 10, Bsize: 4096, Frsize: 4096}, 40960},
		{syscall.Statfs_t{Bavail: 10, Bsize: 4096}, 40960},
	}
	for _, tt := range tests {
		if got := available(&tt.st); got != tt.want {
			t.Errorf("%+v: %d bytes, want %d", tt.st, got, tt.want)
		}
	}
}
