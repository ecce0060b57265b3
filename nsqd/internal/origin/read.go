package origin

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
)

const (
	// probeSuffix follows the name of a Log's file in the name of the file that tests the device.
	probeSuffix = ".probe.tmp"
	// maxStrikes is the number of I/O errors on a working device after which a read reports damage.
	maxStrikes = 3
)

// read reads the file into b. The result is short at the end of the file, at a bad sector, and if the file is
// missing. An error means that the bytes may still exist, so the caller must not treat their origins as unknown.
func (l *Log) read(b []byte, offset int64) (n int, err error) {
	for range maxStrikes {
		n, err = l.readOnce(b, offset)
		if err == nil || errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) {
			break
		} else if !datadir.IsBadSector(l.fs, err, l.path+probeSuffix) {
			return 0, err
		}
	}
	return n, nil
}

func (l *Log) readOnce(b []byte, offset int64) (int, error) {
	f, err := l.fs.OpenFile(l.path, os.O_RDONLY)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return fsutil.ZeroLost(f).ReadAt(b, offset)
}
