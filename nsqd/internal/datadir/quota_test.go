package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// A quotaRig has a Quota of 64 pages for the names that begin with "own".
type quotaRig struct {
	*testing.T
	*Quota
	dir            string
	room, measured int64
}

func newQuotaRig(t *testing.T) *quotaRig {
	r := &quotaRig{T: t, dir: t.TempDir(), room: 1 << 40}
	r.Quota = NewQuota(OS, QuotaConfig{
		Dir: r.dir, Owns: func(name string) bool { return strings.HasPrefix(name, "own") }, Size: 64 * pageSize,
		Room: func() int64 { return r.room }, Full: syscall.ENOSPC, Measured: func(used int64) { r.measured = used },
	})
	return r
}

func (r *quotaRig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// plant writes a file without the Quota.
func (r *quotaRig) plant(name string, pages int64) {
	r.Helper()
	path := filepath.Join(r.dir, name)
	r.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, make([]byte, pages*pageSize), 0o600)))
}

func (r *quotaRig) create() File {
	f, err := r.OpenFile(filepath.Join(r.dir, "own.new"), os.O_CREATE|os.O_RDWR)
	r.must(err)
	r.Cleanup(func() { f.Close() })
	return f
}

func (r *quotaRig) wantFree(pages int64) {
	r.Helper()
	if free, err := r.FreeSpace(r.dir); free != pages*pageSize || err != nil {
		r.Errorf("%d bytes are free, with error %v; want %d", free, err, pages*pageSize)
	}
}

func TestQuotaRefusesEachKindOfGrowthBeyondItsSize(t *testing.T) {
	for name, grow := range map[string]func(f File, offset, n int64) error{
		"Write": func(f File, _, n int64) error {
			_, err := f.Write(make([]byte, n))
			return err
		},
		"WriteAt": func(f File, offset, n int64) error {
			_, err := f.WriteAt(make([]byte, n), offset)
			return err
		},
		"Truncate": func(f File, offset, n int64) error { return f.Truncate(offset + n) },
		"Allocate": func(f File, offset, n int64) error {
			if err := f.Allocate(offset, n); !errors.Is(err, errors.ErrUnsupported) {
				return err
			}
			return f.Truncate(offset + n)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newQuotaRig(t)
			r.plant("own.old", 10)
			r.plant("own.directory/any", 4)
			r.plant("foreign", 100)
			f := r.create()
			r.must(grow(f, 0, 50*pageSize))
			if err := grow(f, 50*pageSize, 1); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("a byte beyond the size returned %v, want ENOSPC", err)
			}
			r.wantFree(0)

			_, err := f.WriteAt([]byte("overwritten"), 0)
			r.must(err)
			r.must(os.Remove(filepath.Join(r.dir, "own.old")))
			r.must(grow(f, 50*pageSize, 1))
			r.wantFree(9)
		})
	}
}

func TestQuotaFollowsTheRoomAndReportsTheUse(t *testing.T) {
	r := newQuotaRig(t)
	if total, err := r.TotalSpace(r.dir); total != 64*pageSize || err != nil {
		t.Errorf("the size is %d, with error %v; want %d", total, err, 64*pageSize)
	}
	r.room = 40 * pageSize
	f := r.create()
	for written := range int64(40) {
		_, err := f.Write(make([]byte, pageSize))
		r.must(err)
		if lag := written*pageSize - r.measured; lag > r.tolerance() {
			t.Fatalf("the reported use is %d bytes too low", lag)
		}
	}
	if _, err := f.Write([]byte("x")); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a byte beyond the room returned %v, want ENOSPC", err)
	}

	r.must(f.Truncate(0))
	r.wantFree(40)
	if r.measured != 0 {
		t.Errorf("the reported use of an empty directory is %d", r.measured)
	}
}
