package diskspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/options"
)

// A Config holds the dependencies of a Monitor. All fields are required.
type Config struct {
	FS       datadir.FS
	Stall    func() time.Duration // see datadir.Meter.Stall
	Options  *options.Options
	Log      hclog.Logger
	Stopping context.Context // ends the waits of publishers

	ReclaimSpace        func()      // removes the consumed segments of all disk queues
	HasDeadLetterTopics func() bool // reports whether any policy has one

	NoReserve bool // turns the Reserve off whatever the options say, and keeps the MoveReserve
}

// A Monitor checks the data directory and its free space, and maintains the reserves and the server's health.
// Its owner calls Open, Run and Close in this order. The other methods are safe for concurrent use.
type Monitor struct {
	// Read-only.
	fs           datadir.FS
	opts         *options.Options
	log          hclog.Logger
	health       *Health
	reserve      *Reserve     // may be nil
	moveReserve  *MoveReserve // may be nil
	reclaimSpace func()
	measureStall func() time.Duration

	finished diskqueue.Budget
	free     atomic.Pointer[int64] // bytes at the last check; nil if unknown
	stalled  atomic.Bool           // set by watchStalls
	interval atomic.Int64          // see SetWatchInterval; 0 means WatchInterval

	reserveFailed     bool // the last adjustment of the reserve failed; owned by watchDisk
	moveReserveFailed bool // likewise
}

// New returns a Monitor with its reserves. It opens no file and starts no goroutine.
func New(c Config) *Monitor {
	d := &Monitor{fs: c.FS, opts: c.Options, log: c.Log, reclaimSpace: c.ReclaimSpace, measureStall: c.Stall}
	d.health = &Health{log: c.Log, wake: make(chan struct{}, 1), survivesFullDisk: d.survivesFullDisk}
	d.reserve = newReserve(c, d.health)
	d.moveReserve = newMoveReserve(c, d.health, d.reserve)
	return d
}

// Health returns the record of the current failures.
func (m *Monitor) Health() *Health { return m.health }

// Reserve returns the disk reserve, which is nil if it is turned off or not needed.
func (m *Monitor) Reserve() *Reserve { return m.reserve }

// MoveReserve returns the reserve for moves, which is nil if the options turn it off.
func (m *Monitor) MoveReserve() *MoveReserve { return m.moveReserve }

// Budget returns the budget for the finished messages in all disk queues, which follows the free space.
func (m *Monitor) Budget() *diskqueue.Budget { return &m.finished }

// Free returns the free bytes at the last check.
func (m *Monitor) Free() (bytes int64, known bool) {
	if free := m.free.Load(); free != nil {
		return *free, true
	}
	return 0, false
}

// IsLow reports whether the last check found less than 1 MiB free.
func (m *Monitor) IsLow() bool {
	free, known := m.Free()
	return known && free < lowSpace
}

// Open preallocates the reserves, and logs a failure. The policies must be loaded.
func (m *Monitor) Open() {
	if err := m.reserve.open(m.fs, m.opts); err != nil {
		m.log.Warn(reserveWarning, "err", err)
		m.reserveFailed = true
	}
	m.noteMoveReserve(m.moveReserve.open(m.fs, m.opts.DataPath))
}

// Run checks the disk until ctx is done. checkDataPath is the result of FS.Watch. reportState is called at
// least once per WatchInterval, also while the disk hangs.
func (m *Monitor) Run(ctx context.Context, checkDataPath func() error, reportState func()) {
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { m.watchHealth(ctx) })
	probing.Go(func() { m.watchStalls(ctx, reportState) })
	m.watchDisk(ctx, checkDataPath)
}

// Close releases the reserves after the last write, and logs a failure.
func (m *Monitor) Close() {
	if err := errors.Join(m.reserve.close(), m.moveReserve.close()); err != nil {
		m.log.Warn("cannot release the disk reserve", "err", err)
	}
}

const (
	// ProbeInterval is the interval between test writes to a full or failing disk.
	ProbeInterval = 2 * time.Second

	// probeSize is the number of bytes that must fit for the disk not to count as full.
	probeSize = 256 << 10

	// lowSpace is the free space below which IsLow reports true.
	lowSpace = 1 << 20

	// finishedDivisor is the ratio of the free space to the budget for finished messages.
	finishedDivisor = 8
)

// exhausted reports whether the last measurement found less than probeSize bytes free.
func (m *Monitor) exhausted() bool {
	free := m.free.Load()
	return free != nil && *free < probeSize
}

// Full reports whether the disk is exhausted, and new messages cannot stay in memory instead.
func (m *Monitor) Full() bool {
	if m.reserve == nil {
		return m.exhausted() && !options.KeepsMessagesInMemory(m.opts)
	}
	_, inMemory := m.reserve.spare()
	return m.exhausted() && inMemory < publishMargin+QueueOverhead
}

// survivesFullDisk implements health.survivesFullDisk. With a reserve, only a refused publish counts.
// Without one, failed writes of messages count, as in upstream nsqd.
func (m *Monitor) survivesFullDisk(name string) bool {
	if m.reserve == nil {
		return name == MetadataName && options.KeepsMessagesInMemory(m.opts)
	}
	return name != reserveName
}

// WatchInterval is the interval between checks of the data directory. Messages acknowledged between
// its loss and the next check are lost too.
const WatchInterval = time.Second

// SetWatchInterval replaces WatchInterval after the next check. It is for tests that simulate hours of a working disk,
// which would otherwise spend most of their time in these checks.
func (m *Monitor) SetWatchInterval(interval time.Duration) { m.interval.Store(int64(interval)) }

func (m *Monitor) watchInterval() time.Duration {
	return cmp.Or(time.Duration(m.interval.Load()), WatchInterval)
}

// watchDisk periodically checks that the data directory still exists, maintains the reserve and measures
// the free space. It runs in its own goroutine, because a hung disk blocks the caller of these checks.
func (m *Monitor) watchDisk(ctx context.Context, checkDataPath func() error) {
	var growth <-chan struct{}
	if m.reserve != nil {
		growth = m.reserve.file.wake
	}
	for {
		err := checkDataPath()
		switch known := m.health.DataPathError() != nil; {
		case errors.Is(err, fsutil.ErrLost) && !known:
			m.health.FailedUntilSuccess(dataPathName, fmt.Errorf("%w: nsqd can keep messages only in memory; restore the directory, or restart nsqd with an existing --data-path", err))
			m.health.Damaged()
		case err == nil && known:
			m.health.dataPathRestored()
			m.log.Info("the data directory is available again", "path", m.opts.DataPath)
		}
		m.checkSpace()
		select {
		case <-time.After(m.watchInterval()):
		case <-growth:
		case <-ctx.Done():
			return
		}
	}
}

// checkSpace adjusts the reserves and measures the free space.
func (m *Monitor) checkSpace() {
	wasExhausted := m.exhausted()
	m.noteMoveReserve(m.moveReserve.adjust()) // first, because only a move may be able to free more space
	if r := m.reserve; r != nil {
		r.setSearched(wasExhausted)
		if wasExhausted {
			m.reclaimSpace()
		}
		err := r.adjust()
		if err != nil && !m.reserveFailed && m.health.DataPathError() == nil {
			m.log.Warn(reserveWarning, "err", err)
		}
		m.reserveFailed = err != nil
	}
	if free, err := m.fs.FreeSpace(filepath.Clean(m.opts.DataPath)); err == nil {
		m.free.Store(&free)
		m.finished.SetLimit(free / finishedDivisor)
	} else {
		m.free.Store(nil)
	}
	if m.exhausted() && !wasExhausted && m.reserve != nil {
		m.log.Warn("the disk is full; publishes succeed only while their messages fit in memory and in the disk reserve", "path", m.opts.DataPath)
	}
}

// noteMoveReserve logs the first of a series of failed adjustments.
func (m *Monitor) noteMoveReserve(err error) {
	if err != nil && !m.moveReserveFailed && m.health.DataPathError() == nil {
		m.log.Warn("cannot preallocate disk space for moving dead letters; a full disk can block them", "err", err)
	}
	m.moveReserveFailed = err != nil
}

const reserveWarning = "cannot preallocate the disk reserve; other programs can take the space that a shutdown needs"
