package diskspace

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// An admissionRig is a monitored reserve with a headroom of 256 KiB, on a disk of 8 MiB.
type admissionRig struct {
	*Reserve
	disk        *simdisk.Disk
	stopMonitor func()

	// beforeAllocate, if not nil, precedes each allocation, and its error replaces that.
	beforeAllocate func() error
}

func inAdmissionRig(t *testing.T, scenario func(*testing.T, *admissionRig)) {
	synctest.Test(t, func(t *testing.T) {
		rig := &admissionRig{disk: simdisk.New(simdisk.Config{Size: 8 << 20, BlockSize: BlockSize, Rand: seeded.Rand(t, 1, 1)})}
		opts := options.Default()
		opts.SyncEvery, opts.DataPath, opts.DiskReserve = 2500, simdisk.Root, 256<<10
		ctx, cancel := context.WithCancel(t.Context())
		m := New(Config{
			FS: allocationHookFS{rig.disk.Mount(t.Context()), rig}, Options: opts, Log: hclog.NewNullLogger(), Stopping: ctx,
			ReclaimSpace: func() {}, HasDeadLetterTopics: func() bool { return false },
		})
		m.Open()

		var monitor sync.WaitGroup
		monitor.Go(func() { m.watchDisk(ctx, func() error { return nil }) })
		rig.Reserve = m.reserve
		rig.stopMonitor = func() {
			cancel()
			monitor.Wait()
		}
		defer rig.stopMonitor()
		synctest.Wait()
		scenario(t, rig)
	})
}

type allocationHookFS struct {
	datadir.FS
	rig *admissionRig
}

type allocationHookFile struct {
	datadir.File
	rig *admissionRig
}

func (fs allocationHookFS) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := fs.FS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return allocationHookFile{f, fs.rig}, nil
}

func (f allocationHookFile) Allocate(offset, n int64) error {
	if hook := f.rig.beforeAllocate; hook != nil {
		if err := hook(); err != nil {
			return err
		}
	}
	return f.File.Allocate(offset, n)
}

// starve lets the monitor fail to grow the file on a full disk, and then frees the disk.
func (r *admissionRig) starve() {
	r.disk.Fill(0)
	r.Add(100 << 10)
	time.Sleep(WatchInterval)
	synctest.Wait()
	r.disk.Unfill()
}

// fullChannel is one destination without a free memory slot.
type fullChannel struct{ emptyChannel }

func (fullChannel) FreeSlots(int64) (least, most int) { return 0, 0 }

func TestBatchStaysInMemoryOnlyIfTheFileCoversIt(t *testing.T) {
	const size = 1 << 20
	publish, pumped := Request{Size: size, Slots: 1, New: true}, Request{Size: size, Slots: 1}
	for _, tt := range []struct {
		name    string
		prepare func(*admissionRig)
		to      Destinations
		request Request
		want    error
	}{
		{"running", func(*admissionRig) {}, emptyChannel{}, publish, nil},
		{"stopping", func(r *admissionRig) { r.stopMonitor() }, emptyChannel{}, publish, nil},
		{"topic's backlog while stopping", func(r *admissionRig) { r.stopMonitor() }, emptyChannel{}, pumped, nil},
		{"stopping on a disk that has just filled up", func(r *admissionRig) {
			r.stopMonitor()
			r.disk.Fill(0)
		}, emptyChannel{}, publish, ErrReserved},
		{"during a flush", func(r *admissionRig) { r.BeginSpending() }, emptyChannel{}, publish, nil},
		{"deferred, with a full memory queue", func(*admissionRig) {}, fullChannel{}, Request{Size: size, Slots: 1, Deferred: true, New: true}, nil},
		{"space has just returned", (*admissionRig).starve, emptyChannel{}, publish, nil},
		{"topic's backlog when space has just returned", (*admissionRig).starve, emptyChannel{}, pumped, ErrReserved},
		{"another program takes a part of the measured space", func(r *admissionRig) {
			r.beforeAllocate = func() error {
				r.disk.Fill(size + 200<<10)
				return nil
			}
			r.Add(200 << 10) // the file must grow by more than the disk has left
		}, emptyChannel{}, publish, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inAdmissionRig(t, func(t *testing.T, r *admissionRig) {
				tt.prepare(r)
				if _, err := Admit(r.Reserve, tt.to, tt.request); !errors.Is(err, tt.want) {
					t.Fatalf("Admit returned %v, want %v", err, tt.want)
				}
				if tt.want != nil {
					return
				}

				// A flush frees all that it may, before the batch has reached its queue.
				r.disk.KeepFull()
				r.BeginSpending()
				r.Spend(size, func() error { return syscall.ENOSPC })
				if got, want := r.file.size.Load(), r.Reserved()+size; got < want {
					t.Errorf("the file has %d bytes, want at least %d", got, want)
				}
			})
		})
	}
}

func TestPublishesDoNotWaitForAFileThatAQuotaLimits(t *testing.T) {
	inAdmissionRig(t, func(t *testing.T, r *admissionRig) {
		allocations := 0
		r.beforeAllocate = func() error {
			allocations++
			return syscall.EDQUOT
		}
		for range 3 {
			if _, err := Admit(r.Reserve, emptyChannel{}, Request{Size: 1 << 20, Slots: 1, New: true}); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if allocations != 1 {
			t.Errorf("%d allocations, want 1", allocations)
		}
	})
}
