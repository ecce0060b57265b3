package origin

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"nsqraft/nsqd/internal/datadir"
)

// A failingDisk fails the reads and fsyncs of some files.
type failingDisk struct {
	datadir.FS
	fails func(name string) bool
}

func (d *failingDisk) OpenFile(name string, flag int) (datadir.File, error) {
	f, err := d.FS.OpenFile(name, flag)
	if err == nil && d.fails(name) {
		f = failingFile{f}
	}
	return f, err
}

type failingFile struct{ datadir.File }

func (failingFile) ReadAt([]byte, int64) (int, error) { return 0, syscall.EIO }
func (failingFile) Sync() error                       { return syscall.EIO }

func TestOnlyABadSectorMakesOriginsUnknown(t *testing.T) {
	strikes := 0
	for name, tt := range map[string]struct {
		fails   func(name string) bool
		want    uint64
		wantErr error
	}{
		"failing device": {func(string) bool { return true }, 0, syscall.EIO},
		"bad sector":     {func(name string) bool { return strings.HasSuffix(name, Suffix) }, 0, nil},
		"transient error": {func(name string) bool {
			if strings.HasSuffix(name, Suffix) {
				strikes++
			}
			return strings.HasSuffix(name, Suffix) && strikes%maxStrikes != 0
		}, 10, nil},
	} {
		t.Run(name, func(t *testing.T) {
			path, disk := newLog(t, 10).path, &failingDisk{datadir.OS, func(string) bool { return false }}
			before, err := Open(disk, path)
			if err != nil {
				t.Fatal(err)
			}
			disk.fails = tt.fails
			after, errOpen := Open(disk, path)
			_, errFind := before.Reader().Find(Key{1, 7})
			if !errors.Is(errOpen, tt.wantErr) || !errors.Is(errFind, tt.wantErr) {
				t.Fatalf("Open returns %v and Find %v, want %v", errOpen, errFind, tt.wantErr)
			}
			if tt.wantErr == nil && (found(t, before, 0, 10) != tt.want || uint64(after.Len()) != tt.want) {
				t.Errorf("found %d origins, and %d after Open; want %d", found(t, before, 0, 10), after.Len(), tt.want)
			}
		})
	}
}
