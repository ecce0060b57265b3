//go:build !unix

package wire

import "math"

// These systems have no open file limit.

func connectionRoom() int { return math.MaxInt32 }

func outOfFiles() bool { return false }
