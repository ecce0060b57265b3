package queue

import (
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/redo"
)

// A commit makes the writes durable that follow beginCommit. After an error, their messages stay queued, but a
// crash may lose them.
type commit struct {
	env  *queueEnv
	mark redo.Mark
}

func (e *queueEnv) beginCommit() commit {
	if e.redo == nil {
		return commit{env: e}
	}
	return commit{e, e.redo.Mark()}
}

// await waits for the redo log, which must exist.
func (c commit) await() error {
	err := c.env.redo.Commit(c.mark)
	if err != nil {
		c.env.health.Failed(redoName, err)
	} else {
		c.env.health.Succeeded(redoName)
	}
	return err
}

// awaitPublished waits until a publish to a durable topic is as durable as the options require.
func (c commit) awaitPublished() error {
	if !options.WritesPublishes(c.env.opts) {
		return nil
	}
	if err := c.env.metadata.persist(); err != nil || c.env.redo == nil {
		return err
	}
	return c.await()
}

// sync waits until the writes to the stores survive a power failure, with any options.
func (c commit) sync(stores ...*store) error {
	if c.env.redo != nil {
		return c.await()
	}
	return forEachConcurrently(stores, func(s *store) error { return s.queue.Sync() })
}

// forEachChannel calls put for each of the channels that receive the batch, and waits for all calls. A deferred
// message may replace the deadline file of each channel, and with a redo log these steps then share their commits.
func (e *queueEnv) forEachChannel(channels []*Channel, batch []chunk, put func(i int, c *Channel)) {
	if e.redo != nil && hasDeferred(batch) {
		forEachLimited(channels, closeConcurrency, put)
		return
	}
	for i, c := range channels {
		put(i, c)
	}
}
