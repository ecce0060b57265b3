package nsqd

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/diskspace"
	"nsqraft/internal/durable"
)

// health tracks the server's current failures: of disk queues, of nsqd.dat and of the data
// directory. A queue's failure is cleared by a successful write to the same queue. A lack of disk
// space or file descriptors is also cleared by watchHealth, and a lost data directory by watchDisk.
type health struct {
	log  hclog.Logger  // may be nil
	wake chan struct{} // signals a failure; has capacity 1; may be nil

	// damaged, if not nil, is called when a disk queue has lost messages. It is set before any queue is opened.
	damaged func()

	mu    sync.Mutex
	ill   map[string]error
	count atomic.Int32 // len(ill), so that the hot path needs no lock
}

func (h *health) failed(name string, err error) {
	h.mu.Lock()
	_, known := h.ill[name]
	_, lost := h.ill[dataPathName] // explains all later failures, so they are not logged
	if h.ill == nil {
		h.ill = make(map[string]error)
	}
	h.ill[name] = err
	h.count.Store(int32(len(h.ill)))
	h.mu.Unlock()
	if !known && !lost && h.log != nil {
		h.log.Error("health is NOK", "err", err)
	}
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

func (h *health) succeeded(name string) {
	if h.count.Load() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.ill, name)
	h.count.Store(int32(len(h.ill)))
}

// dataPathName is the data directory's key in health. It sorts before all queue names, so err
// reports it first.
const dataPathName = ""

// lost returns an error while the data directory is deleted or replaced. In that state, writes to
// open files succeed, but their data is lost when the process exits.
func (h *health) lost() error {
	if h.count.Load() == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ill[dataPathName]
}

// found clears the loss of the data directory and all failures caused by missing files.
func (h *health) found() {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.ill, func(name string, err error) bool {
		return name == dataPathName || errors.Is(err, fs.ErrNotExist)
	})
	h.count.Store(int32(len(h.ill)))
}

// err returns the failure whose name sorts first, or nil if the server is healthy.
func (h *health) err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.ill) == 0 {
		return nil
	}
	return h.ill[slices.Min(slices.Collect(maps.Keys(h.ill)))]
}

// scarce reports whether err is a shortage that may be temporary: of disk space or of file
// descriptors.
func scarce(err error) bool {
	for _, want := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE} {
		if errors.Is(err, want) {
			return true
		}
	}
	return false
}

// wanting returns the names of the failures that were caused by such a shortage.
func (h *health) wanting() (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, err := range h.ill {
		if scarce(err) && name != metadataName { // keepMetadata retries nsqd.dat itself
			names = append(names, name)
		}
	}
	return names
}

const (
	// probeInterval is the interval between test writes to a full disk.
	probeInterval = 2 * time.Second

	// probeSize is the number of bytes that must fit for the disk not to count as full.
	probeSize = 256 << 10
)

// watchHealth clears the failures caused by a shortage of disk space or file descriptors once a
// test write succeeds. Without it, a failed topic that receives no further publish would keep the
// server unhealthy forever.
func (s *Server) watchHealth() {
	for {
		select {
		case <-s.health.wake:
		case <-s.stopping.Done():
			return
		}
		for names := s.health.wanting(); len(names) > 0; names = s.health.wanting() {
			select {
			case <-time.After(probeInterval):
			case <-s.stopping.Done():
				return
			}
			if !s.writable() {
				s.giveBack()
				continue
			}
			for _, name := range names {
				s.health.succeeded(name)
			}
			s.log.Info("disk writes succeed again")
		}
	}
}

// writable reports whether a probe file can be written without using the disk reserve.
func (s *Server) writable() bool {
	if !s.reserve.claim(probeSize, rewriteMargin) {
		return false
	}
	defer s.reserve.release(probeSize)
	return probe(s.opts.DataPath) == nil
}

// diskIsFull reports whether the last measurement found less than probeSize bytes free.
func (s *Server) diskIsFull() bool {
	free := s.diskFree.Load()
	return free != nil && *free < probeSize
}

// giveBack removes the consumed segments of all disk queues, including idle ones.
func (s *Server) giveBack() {
	for _, t := range s.sorted() {
		if t.backlog.store != nil {
			t.backlog.store.queue.GiveBack()
		}
		for _, c := range t.sorted() {
			if c.backlog.store != nil {
				c.backlog.store.queue.GiveBack()
			}
		}
	}
}

// watchInterval is the interval between checks of the data directory. Messages acknowledged between
// its loss and the next check are lost too.
const watchInterval = time.Second

// watchDisk periodically checks that the data directory still exists, measures its free space, and
// reports changes of this nsqd's state to the nsqlookupds. It runs in its own goroutine, because a
// hung disk blocks the caller of these checks.
func (s *Server) watchDisk(folder *durable.Folder) {
	told := ""
	for {
		if state := s.state(); state != told {
			told = state
			s.links.StateChanged()
		}
		err := folder.Check()
		switch known := s.health.lost() != nil; {
		case errors.Is(err, durable.ErrLost) && !known:
			s.health.failed(dataPathName, fmt.Errorf("%w: nsqd can keep messages only in memory; restore the directory, or restart nsqd with an existing --data-path", err))
			s.metadata.written.Store(false) // a replacement directory needs nsqd.dat too
		case err == nil && known:
			s.health.found()
			s.log.Info("the data directory is available again", "path", s.opts.DataPath)
		}
		s.reserve.measure()
		if free, err := diskspace.Free(filepath.Clean(s.opts.DataPath)); err == nil {
			s.diskFree.Store(&free)
		} else {
			s.diskFree.Store(nil)
		}
		select {
		case <-time.After(watchInterval):
		case <-s.stopping.Done():
			return
		}
	}
}

// probe writes, syncs and removes a test file in dir, or in the working directory if dir is empty.
func probe(dir string) error {
	f, err := os.CreateTemp(filepath.Clean(dir), "nsqd.probe.*.tmp")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(make([]byte, probeSize))
	return errors.Join(err, f.Sync(), f.Close())
}
