package diskspace

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// watchHealth clears failures once a test write succeeds. A load balancer sends no publish to an unhealthy server,
// so no other write to a failed queue may ever follow.
func (d *Monitor) watchHealth(ctx context.Context) {
	for {
		select {
		case <-d.health.wake:
		case <-ctx.Done():
			return
		}

		for failures := d.health.testable(); len(failures) > 0; failures = d.health.testable() {
			select {
			case <-time.After(ProbeInterval):
			case <-ctx.Done():
				return
			}
			d.retest(failures)
		}
	}
}

// retest clears those of the failures that have ended. It modifies the slice.
func (d *Monitor) retest(failures []*failure) {
	if d.health.DataPathError() != nil { // a write to another directory proves nothing
		return
	}
	failures = slices.DeleteFunc(failures, d.fileStillFails)
	if len(failures) == 0 {
		return
	}

	switch err := d.testWrite(); {
	case err == nil:
		d.disprove(failures)
	case isShortage(err):
		d.reclaimSpace()

		// One block may fit on a nearly full disk, and disproves the other causes.
		failures = slices.DeleteFunc(failures, func(f *failure) bool { return isShortage(f.err) && !isDeviceFailure(f.err) })
		if len(failures) > 0 && probe(d.fs, d.opts.DataPath, BlockSize) == nil {
			d.disprove(failures)
		}
		if d.reserve != nil && d.reserve.acceptsAgain() {
			d.health.Succeeded(reserveName)
		}
	}
}

// disprove clears the failures after a successful test write.
func (d *Monitor) disprove(failures []*failure) {
	cleared := false
	for _, f := range failures {
		cleared = d.health.disprove(f) || cleared
	}
	if cleared {
		d.log.Info("disk writes succeed again")
	}
}

// fileStillFails reports whether f names an existing file that cannot be opened because of the same error. A test
// write misses that, for example if only the directory has the right owner. The server would then become ready
// again and again, and fail a publish each time.
func (d *Monitor) fileStillFails(f *failure) bool {
	failed, ok := errors.AsType[*fs.PathError](f.err)
	if !ok || f.concernsWholeDisk() || errors.Is(failed, fs.ErrNotExist) {
		return false
	}
	file, err := d.fs.OpenFile(failed.Path, os.O_RDWR)
	if err == nil {
		file.Close()
	}
	return errors.Is(err, failed.Err)
}

// testWrite writes a probe file without using the disk reserve.
func (d *Monitor) testWrite() error {
	if !d.reserve.Claim(probeSize) {
		return ErrReserved
	}
	defer d.reserve.Release(probeSize)
	return probe(d.fs, d.opts.DataPath, probeSize)
}

// probe writes, syncs and removes a test file in dir, or in the working directory if dir is empty.
func probe(fsys datadir.FS, dir string, size int) error {
	f, err := datadir.CreateTemp(fsys, filepath.Clean(dir), "nsqd.probe.*.tmp")
	if err != nil {
		return err
	}
	defer fsys.Remove(f.Name())
	_, err = f.Write(make([]byte, size))
	return errors.Join(err, f.Sync(), f.Close())
}
