//go:build !unix || solaris || aix

package datadir

import "os"

// flock does nothing on systems without flock(2), as in upstream nsqd.
func flock(*os.File) error { return nil }

func funlock(*os.File) error { return nil }
