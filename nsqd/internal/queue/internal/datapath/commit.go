package datapath

import (
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/queue/internal/parallel"
	"nsqraft/nsqd/internal/redo"
)

// A Commit makes the writes durable that follow BeginCommit. After an error, their messages stay queued, but a
// crash may lose them.
type Commit struct {
	dir  *Directory
	mark redo.Mark
}

// BeginCommit precedes the writes that the commit is to cover.
func (d *Directory) BeginCommit() Commit {
	if d.redo == nil {
		return Commit{dir: d}
	}
	return Commit{d, d.redo.Mark()}
}

// PreserveWrites precedes writes of acknowledged messages that no commit follows at once. Until end is called, the redo
// log, if there is one, protects all writes against a failed writeback.
func (d *Directory) PreserveWrites() (end func()) {
	if d.redo == nil {
		return func() {}
	}
	return d.redo.Preserve()
}

// await waits for the redo log, which must exist.
func (c Commit) await() error {
	err := c.dir.redo.Commit(c.mark)
	if err != nil {
		c.dir.disk.Health().Failed(redoName, err)
	} else {
		c.dir.disk.Health().Succeeded(redoName)
	}
	return err
}

// AwaitPublished waits until nsqd.dat lists the queues that were written, and until the redo log, if there is one,
// has committed the writes.
func (c Commit) AwaitPublished() error {
	if err := c.dir.metadata.Persist(); err != nil || c.dir.redo == nil {
		return err
	}
	return c.await()
}

// Sync waits until the writes to the queues survive a power failure, with any options.
func (c Commit) Sync(queues ...*diskqueue.Queue) error {
	if c.dir.redo != nil {
		return c.await()
	}
	return parallel.Try(queues, (*diskqueue.Queue).Sync)
}
