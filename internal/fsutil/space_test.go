package fsutil

import (
	"errors"
	"path/filepath"
	"testing"
)

func TestFreeSpace(t *testing.T) {
	dir := t.TempDir()
	free, err := FreeSpace(dir)
	if errors.Is(err, ErrSpaceUnknown) {
		t.Skipf("this system does not report free space: %v", err)
	}
	if err != nil || free <= 0 {
		t.Errorf("FreeSpace = %d, %v; want a positive number", free, err)
	}
	if _, err := FreeSpace(filepath.Join(dir, "missing")); err == nil {
		t.Error("FreeSpace succeeded for a missing directory, want an error")
	}
}
