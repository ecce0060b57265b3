package diskspace

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/datadir"
)

// Health tracks the server's current failures: of disk queues, of nsqd.dat and of the data
// directory. A queue's failure is cleared by a successful write to the same queue, or by a test write; see
// Monitor.watchHealth. Only watchDisk clears the loss of the data directory.
type Health struct {
	// Storing has the steps of publishes that need the disk, including their waits for locks. See Monitor.Stall.
	Storing datadir.Calls

	log  hclog.Logger  // may be nil
	wake chan struct{} // signals a failure; has capacity 1; may be nil

	damageHandler func() // may be nil

	// survivesFullDisk, if not nil, reports whether traffic continues although the named part lacks
	// disk space. Such a failure is not recorded.
	survivesFullDisk func(name string) bool

	mu       sync.Mutex
	failures map[string]*failure
	count    atomic.Int32 // len(failures), so that the hot path needs no lock
}

// A failure is one occurrence of an error. It is read-only.
type failure struct {
	name     string
	err      error
	testable bool // a test write can disprove it
}

// MetadataName is the name of nsqd.dat in a Health.
const MetadataName = "nsqd.dat"

// OnDamage sets the function that Damaged calls. It must precede the opening of any queue.
func (h *Health) OnDamage(handler func()) { h.damageHandler = handler }

// Damaged reports that a disk queue has lost messages.
func (h *Health) Damaged() {
	if h.damageHandler != nil {
		h.damageHandler()
	}
}

// Failing reports whether there is a failure. It takes no lock.
func (h *Health) Failing() bool { return h.count.Load() > 0 }

// Failed records the failure of a queue or another part, until Succeeded is called with the same name or a test
// write disproves it.
func (h *Health) Failed(name string, err error) {
	h.record(name, err, !errors.Is(err, syscall.EFBIG)) // a test write is too small to meet a file size limit
}

// FailedUntilSuccess is Failed for a part that repeats the failed operation by itself. No test write clears the
// failure.
func (h *Health) FailedUntilSuccess(name string, err error) { h.record(name, err, false) }

func (h *Health) record(name string, err error, testable bool) {
	if h.survivesFullDisk != nil && datadir.IsFull(err) && h.survivesFullDisk(name) {
		return
	}
	h.mu.Lock()
	_, known := h.failures[name]
	_, lost := h.failures[dataPathName] // explains all later failures, so they are not logged
	if h.failures == nil {
		h.failures = make(map[string]*failure)
	}
	h.failures[name] = &failure{name, err, testable}
	h.count.Store(int32(len(h.failures)))
	h.mu.Unlock()
	if !known && !lost && h.log != nil {
		h.log.Error("health is NOK", "err", err)
	}
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// Succeeded clears the failure of the named part.
func (h *Health) Succeeded(name string) {
	if h.count.Load() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.failures, name)
	h.count.Store(int32(len(h.failures)))
}

// dataPathName is the data directory's key in health. It sorts before all queue names, so err
// reports it first.
const dataPathName = ""

// DataPathError returns an error while the data directory is deleted or replaced. In that state,
// writes to open files succeed, but their data is lost when the process exits.
func (h *Health) DataPathError() error {
	if h.count.Load() == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if f := h.failures[dataPathName]; f != nil {
		return f.err
	}
	return nil
}

// dataPathRestored clears the loss of the data directory and all failures caused by missing files.
func (h *Health) dataPathRestored() {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.failures, func(name string, f *failure) bool {
		return name == dataPathName || errors.Is(f.err, fs.ErrNotExist)
	})
	h.count.Store(int32(len(h.failures)))
}

// Err returns the failure whose name sorts first, or nil if the server is healthy.
func (h *Health) Err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.failures) == 0 {
		return nil
	}
	return h.failures[slices.Min(slices.Collect(maps.Keys(h.failures)))].err
}

// isDeviceFailure reports whether err means that the device has failed or become read-only.
func isDeviceFailure(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EROFS)
}

// testable returns the failures that a test write can disprove.
func (h *Health) testable() (failures []*failure) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.failures {
		if f.testable {
			failures = append(failures, f)
		}
	}
	return failures
}

// disprove clears f after a successful test write, and reports whether it did. If the part has failed again since
// f, its failure remains, unless it concerns the whole disk: the cause may be one that the test write does not meet.
func (h *Health) disprove(f *failure) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	latest := h.failures[f.name]
	if latest == nil || (latest != f && !latest.concernsWholeDisk()) {
		return false
	}
	delete(h.failures, f.name)
	h.count.Store(int32(len(h.failures)))
	return true
}

// concernsWholeDisk reports whether a write to any other file would probably have failed too.
func (f *failure) concernsWholeDisk() bool {
	return datadir.IsShortage(f.err) || isDeviceFailure(f.err)
}
