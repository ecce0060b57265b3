package diskspace

import (
	"context"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
)

const (
	// stallInterval is the interval between checks of a disk that has stalled.
	stallInterval = 100 * time.Millisecond
	// blockedTime is the wait after which a message counts as blocked by a hung disk.
	blockedTime = time.Second
)

// Stall returns the current stall of the disk. It does no I/O. A stall is reported only once watchStalls
// has seen it twice, because every running call looks old when a frozen process continues.
func (d *Monitor) Stall() datadir.Stall {
	if !d.stalled.Load() {
		return datadir.Stall{}
	}
	s := datadir.Stall{For: d.measureStall()}
	switch {
	case !s.Hung():
	case options.SyncsPublishes(d.opts), d.health.Storing.Stall() >= blockedTime:
		s.Failing = true
	case !options.KeepsMessagesInMemory(d.opts):
		s.Failing = s.For >= datadir.LongHangTime
	}
	return s
}

// watchStalls confirms and logs stalls, and calls reportState after each check. It does not use the disk.
func (d *Monitor) watchStalls(ctx context.Context, reportState func()) {
	// The log may be on the same disk.
	var logging sync.WaitGroup
	defer logging.Wait()

	var suspected, logged bool
	for {
		stall := d.measureStall()
		d.stalled.Store(suspected && stall >= stallInterval)
		suspected = stall >= stallInterval
		reportState()

		hung := d.Stall().Hung()
		if hung && !logged {
			logging.Go(func() { d.log.Error(datadir.ErrHung.Error(), "path", d.opts.DataPath) })
		} else if logged && !hung {
			logging.Go(func() { d.log.Info("the disk completes operations again", "path", d.opts.DataPath) })
		}
		logged = hung

		interval := d.watchInterval()
		if suspected {
			interval = stallInterval
		}
		if !ctxtime.Sleep(ctx, interval) {
			return
		}
	}
}
