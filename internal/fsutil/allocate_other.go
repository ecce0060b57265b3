//go:build !linux

package fsutil

import (
	"errors"
	"io/fs"
	"os"
)

// Allocate returns errors.ErrUnsupported.
func Allocate(*os.File, int64, int64) error { return errors.ErrUnsupported }

// IsSparse returns false.
func IsSparse(fs.FileInfo) bool { return false }
