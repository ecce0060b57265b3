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

// health is what is wrong with the server: which of its queues on disk have failed,
// nsqd.dat, and the data path if it is lost. A queue is well again when a write to it has
// succeeded, not when one to another has; or, if there was no room or no descriptor, when
// there is, see watchHealth; or when the data path is there again, see watchDisk.
type health struct {
	log  hclog.Logger  // nil: none
	wake chan struct{} // something has failed: holds one token at most; may be nil

	// damaged, if not nil, is called when a disk queue has lost messages. It is set before any queue is opened.
	damaged func()

	mu    sync.Mutex
	ill   map[string]error
	count atomic.Int32 // of ill: the hot path asks no more than that
}

func (h *health) failed(name string, err error) {
	h.mu.Lock()
	_, known := h.ill[name]
	_, lost := h.ill[dataPathName] // which explains all that fails after it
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

// dataPathName is what the health calls the data path: it comes before all queues.
const dataPathName = ""

// lost returns an error while the data path is deleted or replaced. What is written to
// open files succeeds then, and is gone when the process ends.
func (h *health) lost() error {
	if h.count.Load() == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ill[dataPathName]
}

// found ends lost, and what was ill because files were not there.
func (h *health) found() {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.ill, func(name string, err error) bool {
		return name == dataPathName || errors.Is(err, fs.ErrNotExist)
	})
	h.count.Store(int32(len(h.ill)))
}

// err returns what is wrong with the first by name, nil if all is well.
func (h *health) err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.ill) == 0 {
		return nil
	}
	return h.ill[slices.Min(slices.Collect(maps.Keys(h.ill)))]
}

// scarce says whether err is the want of something that may come back: room on the
// disk, or a descriptor.
func scarce(err error) bool {
	for _, want := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE} {
		if errors.Is(err, want) {
			return true
		}
	}
	return false
}

// wanting returns what is ill for the want of something.
func (h *health) wanting() (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, err := range h.ill {
		if scarce(err) && name != metadataName { // which is tried again by itself
			names = append(names, name)
		}
	}
	return names
}

const (
	// probeInterval is how often a full disk is tried.
	probeInterval = 2 * time.Second

	// probeSize is how much has to fit for the disk to count as not full.
	probeSize = 256 << 10
)

// watchHealth looks, while something is ill for the want of room or a descriptor,
// whether there is any again: a topic that nobody publishes to would keep the server
// ill for ever.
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

// diskIsFull reports whether there was no room for more than a few messages at the last look.
func (s *Server) diskIsFull() bool {
	free := s.diskFree.Load()
	return free != nil && *free < probeSize
}

// giveBack frees what the disk queues hold and do not need: also those that nobody writes to.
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

// watchInterval is how often the data path is looked at. What is acknowledged between
// its loss and the next look is lost too.
const watchInterval = time.Second

// watchDisk keeps up to date whether the data path is still there, and how much its file
// system takes, and has the lookupds know whether this nsqd is well. It does so by itself, for a disk that hangs would hang whoever asks.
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
			s.metadata.written.Store(false) // a folder that takes its place needs nsqd.dat too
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

// probe says whether a file can be written to dir, "" for the working directory.
func probe(dir string) error {
	f, err := os.CreateTemp(filepath.Clean(dir), "nsqd.probe.*.tmp")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(make([]byte, probeSize))
	return errors.Join(err, f.Sync(), f.Close())
}
