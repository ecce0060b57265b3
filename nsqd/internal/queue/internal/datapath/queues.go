package datapath

import (
	"errors"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
)

// MaxStoredBody is the lowest limit on the body size of a stored message, in bytes. It keeps a
// message that was accepted under a larger --max-msg-size from being treated as corrupt.
const MaxStoredBody = 64 << 20

// diskQueueOptions returns the options for the files of the named topic or channel.
func (d *Directory) diskQueueOptions(name string) diskqueue.Options {
	o := d.opts
	return diskqueue.Options{
		FS:              d.fs,
		MaxBytesPerFile: o.MaxBytesPerFile,
		MinMessage:      protocol.HeaderSize,
		MaxMessage:      protocol.HeaderSize + int(max(o.MaxMsgSize, MaxStoredBody)),
		SyncEvery:       o.SyncEvery,
		SyncTimeout:     o.SyncTimeout,
		Budget:          d.disk.Budget(),
		RetryWrite:      d.disk.Reserve().Spend,
		Plausible:       Plausible,
		Checksums:       options.WritesPublishes(o) || d.messages != nil,
		Unchecked:       d.metadata.checksums.found != checksumsWritten,
		SkipTorn:        d.skipTorn,

		Restored:  d.restored,
		Skipped:   func(messages int64) { d.damage.skipped(name, messages) },
		Preserved: d.damage.preserved,
		Listed:    d.segments[name],
		Log:       d.log,
	}
}

// Plausible reports whether b starts with a valid message header. The disk queue uses it to find
// the next message after a corrupt region.
func Plausible(b []byte) bool {
	if len(b) < protocol.HeaderSize {
		return false
	}
	for _, c := range b[10:protocol.HeaderSize] {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}

// QueueHooks are the callbacks of a disk queue; see diskqueue.Options. Each may be nil.
type QueueHooks struct {
	MayLetGo  func() error
	MaybeTorn func(record []byte)
}

// OpenQueue opens the disk queue of the named topic or channel. Its failures show in the server's health.
func (d *Directory) OpenQueue(name string, hooks QueueHooks) (*diskqueue.Queue, error) {
	settings := d.diskQueueOptions(name)
	if d.messages != nil { // a commit replaces the fsync of each put
		settings.SyncEvery = -1

		// A change can just miss a round. That round and the next each linger for the positions and the channel state.
		settings.SyncTimeout -= 4 * d.linger()
	}
	settings.MayLetGo, settings.MaybeTorn = hooks.MayLetGo, hooks.MaybeTorn
	settings.Failed = func(err error) {
		// Corrupt data was logged and is skipped, so the queue remains healthy.
		if _, damage := errors.AsType[*diskqueue.Damage](err); damage {
			d.disk.Health().Damaged()
		} else {
			d.disk.Health().Failed(name, err)
		}
	}
	return diskqueue.Open(d.opts.DataPath, name, settings)
}
