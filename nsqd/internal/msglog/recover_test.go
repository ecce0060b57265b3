//go:build invariants

package msglog

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A badSectorFS fails the reads of one byte of the first generation, as long as it has failures left.
type badSectorFS struct {
	datadir.FS
	offset   int64
	failures *int
}

func (b badSectorFS) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := b.FS.OpenFile(path, flag)
	if err != nil || path != pathOf(FileNames[1]) {
		return f, err
	}
	return &badSectorFile{File: f, fs: b}, nil
}

type badSectorFile struct {
	datadir.File
	fs   badSectorFS
	read int64
}

func (f *badSectorFile) ReadAt(b []byte, offset int64) (int, error) {
	if offset <= f.fs.offset && f.fs.offset < offset+int64(len(b)) && *f.fs.failures > 0 {
		*f.fs.failures--
		return 0, syscall.EIO
	}
	return f.File.ReadAt(b, offset)
}

func (f *badSectorFile) Read(b []byte) (int, error) {
	n, err := f.ReadAt(b, f.read)
	f.read += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

func TestBadSectorIsReportedAndCostsOnlyItsBlock(t *testing.T) {
	large := strings.Repeat("l", 4*pageSize)
	for name, tt := range map[string]struct {
		failures  int
		condition simdisk.Condition
		want      string // "" for an error
	}{
		"bad sector":      {1000, simdisk.Working, "one two"},
		"transient error": {3, simdisk.Working, "one " + large + "two"},
		"failing device":  {1000, simdisk.ReadOnly, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 1, 1<<20)
			r.must(errors.Join(r.commit("a", "one "), r.commit("a", large), r.commit("a", "two")))
			r.crash(false)
			r.disk.SetCondition(tt.condition)

			recovery, err := Recover(badSectorFS{r.mount, firstBlock + 2*pageSize, &tt.failures}, simdisk.Root)
			got := string(bytes.Join(recovery.Unstored()["a"], nil))
			if got != tt.want || (err != nil) != (tt.want == "") || recovery.Damaged != (name == "bad sector") {
				t.Errorf("recovered %.20q, damaged %v, error %v; want %.20q", got, recovery.Damaged, err, tt.want)
			}
		})
	}
}

func TestLostEndOfAStreamCutsNoAppend(t *testing.T) {
	for damaged, want := range map[bool]string{false: "second", true: "deleted;1;second"} {
		r := newRig(t, 1, 1<<20)
		r.must(r.commit("a", "deleted;"))
		r.log.Stream("a").Close()
		r.must(errors.Join(r.commit("b", "with the end"), r.commit("a", "1;"), r.commit("a", "second")))
		s := r.log.Stream("a")
		s.Release(Position{Offset: 2})
		r.must(s.Sync(true, datadir.Now))
		r.crash(false)
		if content := r.disk.Contents()[FileNames[1]]; damaged {
			r.disk.Overwrite(FileNames[1], bytes.Replace(content, []byte("with the end"), []byte("WITH THE END"), 1))
		}

		recovery, err := Recover(r.mount, simdisk.Root)
		if got := bytes.Join(recovery.Unstored()["a"], nil); err != nil || recovery.Damaged != damaged || string(got) != want {
			t.Errorf("recovered %q, damaged %v, error %v; want %q", got, recovery.Damaged, err, want)
		}
	}
}
