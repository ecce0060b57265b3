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
	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/datadir"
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
func (d *Monitor) Health() *Health { return d.health }

// Reserve returns the disk reserve, which is nil if it is turned off or not needed.
func (d *Monitor) Reserve() *Reserve { return d.reserve }

// MoveReserve returns the reserve for moves, which is nil if the options turn it off.
func (d *Monitor) MoveReserve() *MoveReserve { return d.moveReserve }

// Budget returns the budget for the finished messages in all disk queues, which follows the free space.
func (d *Monitor) Budget() *diskqueue.Budget { return &d.finished }

// Free returns the free bytes at the last check.
func (d *Monitor) Free() (bytes int64, known bool) {
	if free := d.free.Load(); free != nil {
		return *free, true
	}
	return 0, false
}

// IsLow reports whether the last check found less than 1 MiB free.
func (d *Monitor) IsLow() bool {
	free, known := d.Free()
	return known && free < lowSpace
}

// Open preallocates the reserves, and logs a failure. The policies must be loaded.
func (d *Monitor) Open() {
	if err := d.reserve.open(d.fs, d.opts); err != nil {
		d.log.Warn(reserveWarning, "err", err)
		d.reserveFailed = true
	}
	d.noteMoveReserve(d.moveReserve.open(d.fs, d.opts.DataPath))
}

// Run checks the disk until ctx is done. checkDataPath is the result of FS.Watch. reportState is called at
// least once per WatchInterval, also while the disk hangs.
func (d *Monitor) Run(ctx context.Context, checkDataPath func() error, reportState func()) {
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { d.watchHealth(ctx) })
	probing.Go(func() { d.watchStalls(ctx, reportState) })
	d.watchDisk(ctx, checkDataPath)
}

// Close releases the reserves after the last write, and logs a failure.
func (d *Monitor) Close() {
	if err := errors.Join(d.reserve.close(), d.moveReserve.close()); err != nil {
		d.log.Warn("cannot release the disk reserve", "err", err)
	}
}

const (
	// ProbeInterval is the interval between test writes to a full or failing disk.
	ProbeInterval = 2 * time.Second

	// probeSize is the number of bytes that must fit for the disk not to count as full.
	probeSize = 256 << 10

	// lowSpace is the free space below which copied channels receive no messages.
	lowSpace = 1 << 20

	// finishedDivisor is the ratio of the free space to the budget for finished messages.
	finishedDivisor = 8
)

// exhausted reports whether the last measurement found less than probeSize bytes free.
func (d *Monitor) exhausted() bool {
	free := d.free.Load()
	return free != nil && *free < probeSize
}

// Full reports whether the disk is exhausted, and new messages cannot stay in memory instead.
func (d *Monitor) Full() bool {
	if d.reserve == nil {
		return d.exhausted() && !options.KeepsMessagesInMemory(d.opts)
	}
	_, inMemory := d.reserve.spare()
	return d.exhausted() && inMemory < publishMargin+QueueOverhead
}

// survivesFullDisk implements health.survivesFullDisk. With a reserve, only a refused publish counts.
// Without one, failed writes of messages count, as in upstream nsqd.
func (d *Monitor) survivesFullDisk(name string) bool {
	if d.reserve == nil {
		return name == MetadataName && options.KeepsMessagesInMemory(d.opts)
	}
	return name != reserveName
}

// WatchInterval is the interval between checks of the data directory. Messages acknowledged between
// its loss and the next check are lost too.
const WatchInterval = time.Second

// SetWatchInterval replaces WatchInterval after the next check. It is for tests that simulate hours of a working disk,
// which would otherwise spend most of their time in these checks.
func (d *Monitor) SetWatchInterval(interval time.Duration) { d.interval.Store(int64(interval)) }

func (d *Monitor) watchInterval() time.Duration {
	return cmp.Or(time.Duration(d.interval.Load()), WatchInterval)
}

// watchDisk periodically checks that the data directory still exists, maintains the reserve and measures
// the free space. It runs in its own goroutine, because a hung disk blocks the caller of these checks.
func (d *Monitor) watchDisk(ctx context.Context, checkDataPath func() error) {
	var growth <-chan struct{}
	if d.reserve != nil {
		growth = d.reserve.file.wake
	}
	for {
		err := checkDataPath()
		switch known := d.health.DataPathError() != nil; {
		case errors.Is(err, fsutil.ErrLost) && !known:
			d.health.FailedUntilSuccess(dataPathName, fmt.Errorf("%w: nsqd can keep messages only in memory; restore the directory, or restart nsqd with an existing --data-path", err))
			d.health.Damaged()
		case err == nil && known:
			d.health.dataPathRestored()
			d.log.Info("the data directory is available again", "path", d.opts.DataPath)
		}
		d.checkSpace()
		select {
		case <-time.After(d.watchInterval()):
		case <-growth:
		case <-ctx.Done():
			return
		}
	}
}

// checkSpace adjusts the reserves and measures the free space.
func (d *Monitor) checkSpace() {
	wasExhausted := d.exhausted()
	d.noteMoveReserve(d.moveReserve.adjust()) // first, because only a move may be able to free more space
	if r := d.reserve; r != nil {
		r.setSearched(wasExhausted)
		if wasExhausted {
			d.reclaimSpace()
		}
		err := r.adjust()
		if err != nil && !d.reserveFailed && d.health.DataPathError() == nil {
			d.log.Warn(reserveWarning, "err", err)
		}
		d.reserveFailed = err != nil
	}
	if free, err := d.fs.FreeSpace(filepath.Clean(d.opts.DataPath)); err == nil {
		d.free.Store(&free)
		d.finished.SetLimit(free / finishedDivisor)
	} else {
		d.free.Store(nil)
	}
	if d.exhausted() && !wasExhausted && d.reserve != nil {
		d.log.Warn("the disk is full; publishes succeed only while their messages fit in memory and in the disk reserve", "path", d.opts.DataPath)
	}
}

// noteMoveReserve logs the first of a series of failed adjustments.
func (d *Monitor) noteMoveReserve(err error) {
	if err != nil && !d.moveReserveFailed && d.health.DataPathError() == nil {
		d.log.Warn("cannot preallocate disk space for moving dead letters; a full disk can block them", "err", err)
	}
	d.moveReserveFailed = err != nil
}

const reserveWarning = "cannot preallocate the disk reserve; other programs can take the space that a shutdown needs"
