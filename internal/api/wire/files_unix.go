//go:build unix

package wire

import (
	"errors"
	"math"
	"os"
	"syscall"
)

// reservedFiles is the number of file descriptors that TCP clients leave for data files and HTTP requests.
const reservedFiles = 48

// connectionRoom returns the number of connections that the open file limit allows.
func connectionRoom() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	files := int(min(limit.Cur, math.MaxInt32))
	return max(files-reservedFiles, files/2)
}

// outOfFiles reports whether the process cannot open another file or connection.
func outOfFiles() bool {
	f, err := os.Open(os.DevNull)
	if err == nil {
		f.Close()
	}
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
