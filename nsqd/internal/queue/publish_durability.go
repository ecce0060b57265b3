package queue

import (
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/redo"
)

// syncsPublishes reports whether a publish is acknowledged only after an fsync.
func syncsPublishes(o *options.Options) bool { return o.SyncEvery == 1 }

// writesPublishes reports whether a publish is acknowledged only after its messages and queues are in files.
// With replication, a crash of the process would otherwise leave the replica with the only copy.
func writesPublishes(o *options.Options) bool { return syncsPublishes(o) || o.Copies > 1 }

// memoryLimit returns how many memory-only messages a durable queue may hold.
func memoryLimit(o *options.Options) int64 {
	if writesPublishes(o) {
		return 0
	}
	return o.MemQueueSize
}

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
		c.env.health.failed(redoName, err)
	} else {
		c.env.health.succeeded(redoName)
	}
	return err
}

// awaitPublished waits until a publish to a durable topic is as durable as the options require.
func (c commit) awaitPublished() error {
	if !writesPublishes(c.env.opts) {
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
