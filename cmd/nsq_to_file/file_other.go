//go:build !unix || solaris || aix

package main

import (
	"io/fs"
	"os"
)

// lock does nothing where there is no flock(2).
func lock(*os.File) (locked, taken bool) { return false, false }

// links returns -1, because the link count is unavailable on this platform.
func links(fs.FileInfo) int { return -1 }
