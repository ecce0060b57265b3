package main

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"nsqraft/interop/internal/capped"
)

// resources holds what an nsqd and its replica have used together.
type resources struct {
	cpu        time.Duration
	peakMemory int64 // resident bytes, since the start of the processes
	peakDisk   int64 // allocated bytes
	stored     int64 // see usage
	fsyncs     int64
	threads    int64        // of the process that has the most
	device     capped.Usage // of the capped volumes
}

// A resourceMeter measures the resources of an nsqd and its replica.
type resourceMeter struct {
	nsqds  []*daemon // the primary is the first
	before resources // only cpu and stored
	fsyncs fsyncCounter

	stopped  chan struct{}
	sampler  sync.WaitGroup // owns the following fields
	peakDisk int64
	diskErr  error
}

// startMeter starts measuring d. The caller must call stop.
func startMeter(d *daemon, countFsyncs bool) (m *resourceMeter, err error) {
	m = &resourceMeter{nsqds: []*daemon{d}, stopped: make(chan struct{})}
	if d.keeper != nil {
		m.nsqds = append(m.nsqds, d.keeper)
	}
	for _, d := range m.nsqds {
		if countFsyncs && err == nil {
			err = m.fsyncs.attach(d.PID(), d.data)
		}
		used, usageErr := usageOf(d.Process)
		m.before.cpu += used.cpu
		m.before.stored += used.stored
		err = errors.Join(err, usageErr)
	}
	if err != nil {
		m.fsyncs.close()
		return nil, err
	}
	m.sampler.Go(func() {
		for {
			files := m.sampleDisk()
			// The pause grows with the number of files, so that sampling takes about 2 % of a core.
			select {
			case <-m.stopped:
				return
			case <-time.After(50*time.Millisecond + time.Duration(files)*200*time.Microsecond):
			}
		}
	})
	return m, nil
}

// sampleDisk updates peakDisk, and returns the number of files.
func (m *resourceMeter) sampleDisk() (files int) {
	var used int64
	for _, d := range m.nsqds {
		err := filepath.WalkDir(d.data, func(path string, _ fs.DirEntry, err error) error {
			var stat syscall.Stat_t
			if err == nil {
				err = syscall.Lstat(path, &stat)
			}
			if errors.Is(err, fs.ErrNotExist) { // nsqd has just removed it
				return nil
			}
			files++
			used += stat.Blocks * 512
			return err
		})
		if err != nil {
			m.diskErr = err
		}
	}
	m.peakDisk = max(m.peakDisk, used)
	return files
}

// stop ends the measurement and returns its result.
func (m *resourceMeter) stop() (resources, error) {
	defer m.fsyncs.close()
	fsyncs, err := m.fsyncs.read()
	r := resources{cpu: -m.before.cpu, stored: -m.before.stored, fsyncs: fsyncs}
	for _, d := range m.nsqds {
		used, usageErr := usageOf(d.Process)
		r.cpu += used.cpu
		r.stored += used.stored
		r.peakMemory += used.peakResident
		err = errors.Join(err, usageErr)
	}
	close(m.stopped)
	m.sampler.Wait()
	m.sampleDisk()
	r.peakDisk = m.peakDisk
	return r, errors.Join(err, m.diskErr)
}
