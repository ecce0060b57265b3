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
func (m *Monitor) Stall() datadir.Stall {
	if !m.stalled.Load() {
		return datadir.Stall{}
	}
	s := datadir.Stall{For: m.measureStall()}
	switch {
	case !s.Hung():
	case options.SyncsPublishes(m.opts), m.health.Storing.Stall() >= blockedTime:
		s.Failing = true
	case !options.KeepsMessagesInMemory(m.opts):
		s.Failing = s.For >= datadir.LongHangTime
	}
	return s
}

// watchStalls confirms and logs stalls, and calls reportState after each check. It does not use the disk.
func (m *Monitor) watchStalls(ctx context.Context, reportState func()) {
	// The log may be on the same disk.
	var logging sync.WaitGroup
	defer logging.Wait()

	var suspected, logged bool
	for {
		stall := m.measureStall()
		m.stalled.Store(suspected && stall >= stallInterval)
		suspected = stall >= stallInterval
		reportState()

		hung := m.Stall().Hung()
		if hung && !logged {
			logging.Go(func() { m.log.Error(datadir.ErrHung.Error(), "path", m.opts.DataPath) })
		} else if logged && !hung {
			logging.Go(func() { m.log.Info("the disk completes operations again", "path", m.opts.DataPath) })
		}
		logged = hung

		interval := m.watchInterval()
		if suspected {
			interval = stallInterval
		}
		if !ctxtime.Sleep(ctx, interval) {
			return
		}
	}
}
