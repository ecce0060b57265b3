package queue

import (
	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/parallel"
	"nsqraft/nsqd/internal/redo"
)

// A commit makes the writes durable that follow beginCommit. After an error, their messages stay queued, but a
// crash may lose them.
type commit struct {
	dir  *directory
	mark redo.Mark
}

// beginCommit precedes the writes that the commit is to cover.
func (d *directory) beginCommit() commit {
	if d.redo == nil {
		return commit{dir: d}
	}
	return commit{d, d.redo.Mark()}
}

// await waits for the redo log, which must exist.
func (c commit) await() error {
	err := c.dir.redo.Commit(c.mark)
	if err != nil {
		c.dir.disk.Health().Failed(redoName, err)
	} else {
		c.dir.disk.Health().Succeeded(redoName)
	}
	return err
}

// awaitPublished waits until a publish to a durable topic is as durable as the options require.
func (c commit) awaitPublished() error {
	if !options.WritesPublishes(c.dir.opts) {
		return nil
	}
	if err := c.dir.metadata.persist(); err != nil || c.dir.redo == nil {
		return err
	}
	return c.await()
}

// sync waits until the writes to the queues survive a power failure, with any options.
func (c commit) sync(queues ...*diskqueue.Queue) error {
	if c.dir.redo != nil {
		return c.await()
	}
	return parallel.Try(queues, (*diskqueue.Queue).Sync)
}
