package msglog

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"sort"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
)

// An Extent is an append at its offset in a segment.
type Extent struct {
	Offset int64
	*Body
}

func (x Extent) end() int64 { return x.Offset + int64(len(x.Data)) }

// A View is the immutable content of a segment at one moment.
type View struct {
	Stored  int64    // the number of durable bytes in its file
	Extents []Extent // the following bytes
}

// Size returns the size of the segment in bytes.
func (v View) Size() int64 {
	if len(v.Extents) == 0 {
		return v.Stored
	}
	return v.Extents[len(v.Extents)-1].end()
}

// From returns the extents that end after the offset.
func (v View) From(offset int64) []Extent {
	return v.Extents[sort.Search(len(v.Extents), func(i int) bool { return v.Extents[i].end() > offset }):]
}

// Open returns a file that reads the view, and supports only ReadAt and Close. path is the file of the segment. If that
// lacks stored bytes, they read like lost blocks, so that they do not hide the later ones; see fsutil.ZeroLost.
func (v View) Open(fsys datadir.FS, path string) (datadir.File, error) {
	if v.Stored == 0 {
		return viewFile{view: v}, nil
	}
	f, err := fsys.OpenFile(path, os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) && len(v.Extents) > 0 {
		return viewFile{view: v}, nil
	}
	if err != nil {
		return nil, err
	}
	return viewFile{f, v}, nil
}

type viewFile struct {
	datadir.File // may be nil
	view         View
}

func (f viewFile) ReadAt(b []byte, offset int64) (n int, err error) {
	if stored := min(int64(len(b)), f.view.Stored-offset); stored > 0 {
		err = io.EOF
		if f.File != nil {
			n, err = f.File.ReadAt(b[:stored], offset)
		}
		if int64(n) < stored && errors.Is(err, io.EOF) {
			err = &fsutil.LostBlockError{Err: fs.ErrNotExist, End: f.view.Stored}
		}
		if lost, ok := errors.AsType[*fsutil.LostBlockError](err); ok {
			lost.End = min(lost.End, f.view.Stored)
		}
		if int64(n) < stored {
			return n, err
		}
	}

	for _, x := range f.view.From(offset + int64(n)) {
		if n == len(b) {
			break
		}
		n += copy(b[n:], x.Data[offset+int64(n)-x.Offset:])
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f viewFile) Close() error {
	if f.File == nil {
		return nil
	}
	return f.File.Close()
}
