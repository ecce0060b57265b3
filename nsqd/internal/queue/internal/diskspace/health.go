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
// directory. A queue's failure is cleared by a successful write to the same queue. A lack of disk
// space or file descriptors and an I/O error are also cleared by watchHealth, and a lost data directory by
// watchDisk.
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
	failures map[string]error
	count    atomic.Int32 // len(failures), so that the hot path needs no lock
}

// MetadataName is the name of nsqd.dat in a Health. No test write clears its failure, because its writer retries.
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

// Failed records the failure of a queue or another part, until Succeeded is called with the same name.
func (h *Health) Failed(name string, err error) {
	if h.survivesFullDisk != nil && IsFull(err) && h.survivesFullDisk(name) {
		return
	}
	h.mu.Lock()
	_, known := h.failures[name]
	_, lost := h.failures[dataPathName] // explains all later failures, so they are not logged
	if h.failures == nil {
		h.failures = make(map[string]error)
	}
	h.failures[name] = err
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
	return h.failures[dataPathName]
}

// dataPathRestored clears the loss of the data directory and all failures caused by missing files.
func (h *Health) dataPathRestored() {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.failures, func(name string, err error) bool {
		return name == dataPathName || errors.Is(err, fs.ErrNotExist)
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
	return h.failures[slices.Min(slices.Collect(maps.Keys(h.failures)))]
}

// IsFull reports whether err means that the disk is full or the quota is exceeded.
func IsFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// isShortage reports whether err is a shortage that may be temporary: of disk space or of file
// descriptors.
func isShortage(err error) bool {
	return IsFull(err) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// isDeviceFailure reports whether err means that the device has failed or become read-only.
func isDeviceFailure(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EROFS)
}

// testable returns the names of the failures that a test write can disprove.
func (h *Health) testable() []string {
	return h.matching(func(err error) bool { return isShortage(err) || isDeviceFailure(err) })
}

// matching returns the names of the selected failures. It omits nsqd.dat.
func (h *Health) matching(selected func(error) bool) (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, err := range h.failures {
		if selected(err) && name != MetadataName {
			names = append(names, name)
		}
	}
	return names
}
