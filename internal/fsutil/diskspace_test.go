package fsutil

import (
	"errors"
	"path/filepath"
	"testing"
)

func TestFree(t *testing.T) {
	dir := t.TempDir()
	free, err := FreeSpace(dir)
	if errors.Is(err, ErrSpaceUnknown) {
		t.Skipf("this system does not tell the room on a disk: %v", err)
	}
	if err != nil || free <= 0 {
		t.Errorf("got %d, %v, want some", free, err)
	}
	if _, err := FreeSpace(filepath.Join(dir, "missing")); err == nil {
		t.Error("a folder that is not there has free space")
	}
}
