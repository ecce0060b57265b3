// Package diskwork bounds the background I/O of one data directory.
//
// A volume serves a limited number of operations per second, roughly in their order of arrival. If each of a
// thousand queues started its own background I/O, the commit of a publish would wait behind all of it. The queues
// therefore take turns. Work that a client waits for never takes a turn.
package diskwork

import (
	"context"
	"sync/atomic"
	"time"

	"nsqraft/internal/ctxtime"
)

const (
	// pause follows a task without a deadline. Twenty fsyncs per second need about an eighth of a basic cloud volume.
	pause = 50 * time.Millisecond

	// idleAfter is the time without a commit after which such tasks may use the whole volume.
	idleAfter = time.Second
)

// A Scheduler has one Lane for each kind of work. The lanes are independent, because a compaction can wait for a
// spill. It is safe for concurrent use.
type Scheduler struct {
	Spills       Lane // writes of the largest backlogs in the message log, which free its memory
	Syncs        Lane // writes of the old messages in that log
	Overwrites   Lane // updates of small files whose content the message log has committed
	Replacements Lane // those updates that need a new file
	Expiry       Lane // reads of expired messages
	Compactions  Lane // rewrites in idle channels
	Recounts     Lane // reads of deferred messages after a start

	started   time.Time
	busyUntil atomic.Int64 // a duration since started
	closing   context.Context
	close     context.CancelFunc
}

// New returns an idle Scheduler, which has no goroutine.
func New() *Scheduler {
	s := &Scheduler{
		Spills:       Lane{limit: 1},
		Syncs:        Lane{limit: 1},
		Overwrites:   Lane{limit: 1},
		Replacements: Lane{limit: 1},
		Expiry:       Lane{limit: 4},
		Compactions:  Lane{limit: 4},
		Recounts:     Lane{limit: 1},
		started:      time.Now(),
	}
	s.closing, s.close = context.WithCancel(context.Background())
	return s
}

// Committed records that a commit has used the volume.
func (s *Scheduler) Committed() { s.busyUntil.Store(int64(time.Since(s.started) + idleAfter)) }

// Yield leaves the volume to the commits for a moment, if there are any. A task without a deadline calls it after
// its I/O, and holds no lock.
func (s *Scheduler) Yield() {
	if int64(time.Since(s.started)) < s.busyUntil.Load() {
		ctxtime.Sleep(s.closing, pause)
	}
}

// Close makes Yield return at once, and waits for all tasks. Their owners must be closed, so that the waiting tasks
// have nothing to do. Close may be called twice.
func (s *Scheduler) Close() {
	s.close()
	for _, l := range []*Lane{&s.Recounts, &s.Compactions, &s.Expiry, &s.Overwrites, &s.Replacements, &s.Syncs, &s.Spills} {
		l.wait()
	}
}
