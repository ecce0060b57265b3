package datapath

import (
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/queue/internal/parallel"
)

// Commit waits until the message log, if there is one, has committed all earlier writes. After an error, their messages
// stay queued, but a crash may lose them.
func (d *Directory) Commit() error {
	if d.messages == nil {
		return nil
	}
	err := d.messages.Commit()
	if err != nil {
		d.disk.Health().Failed(commitName, err)
	} else {
		d.disk.Health().Succeeded(commitName)
	}
	return err
}

// commitName is the key of the log's commits in the server's health. No queue has this name.
const commitName = "message log commit"

// NotePublish follows the writes of a publish that will call AwaitPublished.
func (d *Directory) NotePublish() {
	if d.messages != nil {
		d.messages.NotePublish()
	}
}

// AwaitPublished is Commit, and also waits until nsqd.dat lists the queues that were written.
func (d *Directory) AwaitPublished() error {
	if err := d.metadata.Persist(); err != nil {
		return err
	}
	return d.Commit()
}

// Sync waits until the writes to the queues survive a power failure, with any options.
func (d *Directory) Sync(queues ...*diskqueue.Queue) error {
	if d.messages != nil {
		return d.Commit()
	}
	return parallel.Try(queues, (*diskqueue.Queue).Sync)
}
