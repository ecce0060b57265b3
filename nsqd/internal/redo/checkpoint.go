package redo

import (
	"sync"
	"sync/atomic"
)

// A checkpoint can need thousands of fsyncs. It spreads them over the current generation, so that a commit finds
// only a few of them ahead of it, and so that their rate follows that of the writes.

const (
	// checkpointFrom and checkpointTo are the parts of a generation at which the checkpoint starts its first and its
	// last task. A late start saves the fsyncs of the files that are removed meanwhile.
	checkpointFrom, checkpointTo = 0.25, 0.875

	// checkpointGroup is the number of tasks that start together, and so share a commit of the file system's journal.
	checkpointGroup = 8
)

// A checkpoint is the work that makes the previous generation unnecessary. The round in progress owns it.
type checkpoint struct {
	tasks   []func() error
	started int
	running sync.WaitGroup
	failure atomic.Pointer[error] // the first one
}

// planCheckpoint returns the checkpoint for the given change and all earlier ones.
func (l *Log) planCheckpoint(upTo uint64) *checkpoint {
	c := new(checkpoint)
	for _, e := range l.unsyncedEntries(upTo) {
		c.tasks = append(c.tasks, func() error {
			l.mu.Lock()
			needed := e.needsSyncLocked(upTo)
			l.mu.Unlock()
			if !needed {
				return nil
			}
			return l.syncFile(e)
		})
	}

	for _, s := range l.retirableSmall() {
		c.tasks = append(c.tasks, func() error {
			l.retireSmall(s)
			return nil
		})
	}
	return c
}

// advanceCheckpoint starts the tasks that are due once the given part of the current generation is written.
func (l *Log) advanceCheckpoint(part float64) {
	if part < checkpointFrom {
		return
	}
	if l.checkpoint == nil {
		l.checkpoint = l.planCheckpoint(l.begunAt)
	}

	c := l.checkpoint
	due := int(float64(len(c.tasks)) * (part - checkpointFrom) / (checkpointTo - checkpointFrom))
	due = min(len(c.tasks), (due/checkpointGroup+1)*checkpointGroup)
	for ; c.started < due; c.started++ {
		task := c.tasks[c.started]
		c.running.Add(1)
		l.config.Work.Checkpoints.Go(func() {
			defer c.running.Done()
			if err := task(); err != nil && c.failure.CompareAndSwap(nil, &err) {
				l.config.Failed(err)
			}
		})
	}
}

// completeCheckpoint runs the rest of the checkpoint, and returns its first error.
func (l *Log) completeCheckpoint() error {
	l.advanceCheckpoint(1)
	return l.endCheckpoint()
}

// endCheckpoint waits for the started tasks of the checkpoint, if there is one, and drops the others.
func (l *Log) endCheckpoint() error {
	c := l.checkpoint
	if c == nil {
		return nil
	}
	l.checkpoint = nil
	c.running.Wait()
	if err := c.failure.Load(); err != nil {
		return *err
	}
	return nil
}
