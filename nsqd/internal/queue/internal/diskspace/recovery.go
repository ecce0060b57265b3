package diskspace

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/datadir"
)

// watchHealth clears failures once a test write succeeds. A load balancer sends no publish to an unhealthy server,
// so no other write to a failed queue may ever follow.
func (m *Monitor) watchHealth(ctx context.Context) {
	for {
		select {
		case <-m.health.wake:
		case <-ctx.Done():
			return
		}

		for failures := m.health.testable(); len(failures) > 0; failures = m.health.testable() {
			if !ctxtime.Sleep(ctx, ProbeInterval) {
				return
			}
			m.retest(failures)
		}
	}
}

// retest clears those of the failures that have ended. It modifies the slice.
func (m *Monitor) retest(failures []*failure) {
	if m.health.DataPathError() != nil { // a write to another directory proves nothing
		return
	}
	failures = slices.DeleteFunc(failures, m.fileStillFails)
	if len(failures) == 0 {
		return
	}

	switch err := m.testWrite(); {
	case err == nil:
		m.disprove(failures)
	case datadir.IsShortage(err):
		m.reclaimSpace()

		// One block may fit on a nearly full disk, and disproves the other causes.
		failures = slices.DeleteFunc(failures, func(f *failure) bool { return datadir.IsShortage(f.err) && !isDeviceFailure(f.err) })
		if len(failures) > 0 && probe(m.fs, m.opts.DataPath, BlockSize) == nil {
			m.disprove(failures)
		}
		if m.reserve != nil && m.reserve.acceptsAgain() {
			m.health.Succeeded(reserveName)
		}
	}
}

// disprove clears the failures after a successful test write.
func (m *Monitor) disprove(failures []*failure) {
	cleared := false
	for _, f := range failures {
		cleared = m.health.disprove(f) || cleared
	}
	if cleared {
		m.log.Info("disk writes succeed again")
	}
}

// fileStillFails reports whether f names an existing file that cannot be opened because of the same error. A test
// write misses that, for example if only the directory has the right owner. The server would then become ready
// again and again, and fail a publish each time.
func (m *Monitor) fileStillFails(f *failure) bool {
	failed, ok := errors.AsType[*fs.PathError](f.err)
	if !ok || f.concernsWholeDisk() || errors.Is(failed, fs.ErrNotExist) {
		return false
	}
	file, err := m.fs.OpenFile(failed.Path, os.O_RDWR)
	if err == nil {
		file.Close()
	}
	return errors.Is(err, failed.Err)
}

// testWrite writes a probe file without using the disk reserve.
func (m *Monitor) testWrite() error {
	if !m.reserve.Claim(probeSize) {
		return ErrReserved
	}
	defer m.reserve.Release(probeSize)
	return probe(m.fs, m.opts.DataPath, probeSize)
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
