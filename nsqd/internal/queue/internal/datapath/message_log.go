package datapath

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/deferral"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/redo"
)

const (
	// maxLogSize is the largest msglog.Config.Size, in bytes.
	maxLogSize = 32 << 20
	// logDivisor limits that size to a fraction of a small volume.
	logDivisor = 256

	// logName is the key of the log in the server's health. No queue has this name.
	logName = "message log"
)

var retiredLog = logClaim{MessageLog: msglog.Format}

// linger returns how long a periodic write waits for the commit of a publish.
func (d *Directory) linger() time.Duration { return min(d.opts.SyncTimeout/80, 25*time.Millisecond) }

// openLog recovers the logs of earlier processes, and starts a message log if the options require it. nsqd.dat was
// read, and no queue is open. For memory, see Prepare.
func (d *Directory) openLog(memory int64) error {
	dir := filepath.Clean(d.opts.DataPath)
	size := min(cmp.Or(memory, maxLogSize), maxLogSize)
	if total, err := d.base.TotalSpace(dir); err == nil && total > 0 {
		size = min(size, total/logDivisor)
	}

	var recovery msglog.Recovery
	err := d.recoverRedo(dir)
	if err == nil {
		recovery, err = d.recoverLog(dir)
	}
	syncs := options.SyncsPublishes(d.opts)
	if err == nil && (syncs || d.metadata.claim == currentClaim) {
		err = d.startLog(dir, size, recovery)
	}
	if err == nil && !syncs {
		if err = d.CloseLog(); err != nil {
			err = fmt.Errorf("%w; a start with --sync-every=1 needs no space for them", err)
		}
		d.fs, d.messages = d.base, nil
	}
	if err != nil {
		return fmt.Errorf("recover the log in %s: %w (fix the disk or free some space, and start nsqd again; "+
			"the log may have the only copy of acknowledged messages)", dir, fsutil.ExplainPermission(err, dir))
	}

	d.Commit() // takes the log's space early; a failure shows in the health, and consumers can still work
	return nil
}

// hasAny reports whether the data directory may have one of the named files.
func (d *Directory) hasAny(names [2]string) bool {
	return slices.ContainsFunc(names[:], func(name string) bool {
		_, err := d.base.Stat(d.Path(name))
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// recoverRedo applies and removes the redo log of an earlier version, or sets it aside if it is stale or damaged.
func (d *Directory) recoverRedo(dir string) (err error) {
	suffix := ""
	switch claim := d.metadata.claim; {
	case claim.needsRedo():
		d.restored, err = redo.Recover(d.base, dir)
		if errors.Is(err, redo.ErrDamaged) {
			d.log.Error("cannot apply the redo log; after a power failure, the newest messages may be lost; "+
				"its files get the suffix .bad", "err", err)
			suffix = ".bad"
		} else if err != nil {
			return fmt.Errorf("%w; version 0.12.0 can deliver these messages from a full disk", err)
		} else if d.restored {
			d.log.Info("recovered the queue files from the redo log")
		}
	case claim.RedoLog > 0: // it is retired
	case claim.MessageLog == 0 && d.hasAny(redo.FileNames):
		d.log.Warn("ignoring a stale redo log, because nsqd.dat no longer refers to it; its files get the suffix .bad")
		suffix = ".bad"
	default:
		return nil
	}
	return d.removeLog(logClaim{RedoLog: redo.Format}, redo.FileNames, suffix)
}

// recoverLog returns the message log that nsqd.dat claims. The positions in a stale or damaged log may not describe the
// queue files, so its messages are appended to their queues instead.
func (d *Directory) recoverLog(dir string) (msglog.Recovery, error) {
	claim := d.metadata.claim
	if claim == retiredLog {
		return msglog.Recovery{}, d.removeLog(retiredLog, msglog.FileNames, "")
	}
	if claim != currentClaim && !d.hasAny(msglog.FileNames) {
		return msglog.Recovery{}, nil
	}

	recovery, err := msglog.Recover(d.base, dir)
	suffix := ""
	switch {
	case err != nil:
		return recovery, err
	case recovery.Damaged:
		d.log.Error("the message log is damaged; queuing the messages in its intact parts, which may repeat some; " +
			"the others are lost unless a replica has them; its files get the suffix .bad")
		d.disk.Health().Damaged()
		suffix = ".bad"
	case claim != currentClaim:
		d.log.Warn("queuing the messages of a stale message log, which another program has ignored; some may be delivered twice")
	case recovery.Found():
		d.log.Info("recovered the message log")
		d.restored = true
		return recovery, nil
	default:
		d.log.Warn("nsqd.dat refers to a message log that is missing or empty; " +
			"if its files were deleted, the newest messages are lost unless a replica has them")
		return recovery, nil
	}

	// A start that fails halfway would append the same messages again with each attempt.
	var needed int64
	for _, parts := range recovery.Unstored() {
		needed += 4 * diskspace.BlockSize
		for _, part := range parts {
			needed += 5 * int64(len(part)) / 2 // the checksum of a small message is larger than the message
		}
	}
	if free, err := d.base.FreeSpace(dir); err == nil && free < needed {
		return msglog.Recovery{}, fmt.Errorf("%w: its messages may need %d more bytes", syscall.ENOSPC, needed-free)
	}

	d.segments = d.listFiles().segments
	for name, parts := range recovery.Unstored() {
		if err := d.appendUnstored(name, parts); err != nil {
			return msglog.Recovery{}, err
		}
	}
	return msglog.Recovery{}, d.removeLog(retiredLog, msglog.FileNames, suffix)
}

// appendUnstored durably appends parts of the named stream to its queue or file, whatever that has.
func (d *Directory) appendUnstored(name string, parts [][]byte) error {
	if queue, ok := strings.CutSuffix(name, diskqueue.StreamSuffix); ok {
		q, err := diskqueue.Open(d.opts.DataPath, queue, d.diskQueueOptions(queue))
		if err != nil {
			return err
		}
		frames := bytes.Join(parts, nil)
		return errors.Join(q.PutFrames(frames, diskqueue.CountFrames(frames)), q.Close())
	}

	var size int64
	if info, err := d.base.Stat(d.Path(name)); err == nil {
		size = info.Size()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if strings.HasSuffix(name, deferral.Suffix) { // a partial entry would misalign the others
		size -= size % int64(deferral.EntrySize)
	}
	return msglog.StoreFile(d.base, d.Path(name), size, parts)
}

// startLog makes a message log the file system of the queues.
func (d *Directory) startLog(dir string, size int64, recovery msglog.Recovery) error {
	checkDir, err := d.base.Watch(dir)
	if err != nil {
		return err
	}
	d.messages = msglog.New(msglog.Config{
		FS: d.base, Dir: dir, Size: size, MaxAge: d.opts.SyncTimeout, Linger: d.linger(), CheckDir: checkDir, Work: d.work,
		Full:   datadir.FullError(d.base),
		Claim:  func() error { return d.metadata.setClaim(currentClaim) },
		Failed: func(err error) { d.disk.Health().Failed(logName, err) },
		Store: func(name string, at msglog.Position, parts [][]byte) error {
			if queue, ok := strings.CutSuffix(name, diskqueue.StreamSuffix); ok {
				return diskqueue.Spill(dir, queue, diskqueue.Options{FS: d.base}, at, parts)
			}
			return msglog.StoreFile(d.base, d.Path(name), at.Offset, parts)
		},
	}, recovery)
	d.fs = d.messages
	d.disk.MoveReserve().SetOwed(d.messages.Owed)
	return nil
}

// CloseLog moves the content of the message log, if there is one, to the queue files, and removes the log. All queues
// are closed.
func (d *Directory) CloseLog() error {
	if d.messages == nil {
		return nil
	}

	// A remaining stream belongs to a queue that has failed to close, or that nsqd.dat does not list.
	err := datadir.ForEach(d.messages.Names(), func(name string) error {
		queue, ok := strings.CutSuffix(name, diskqueue.StreamSuffix)
		if !ok {
			return nil
		}
		q, err := d.OpenQueue(queue, QueueHooks{})
		if err != nil {
			return err
		}
		return q.Close()
	})

	// Positions that lack space only repeat messages, so they alone do not keep the log.
	if errClose := d.messages.Close(); errClose != nil || datadir.IsFull(err) {
		err = errClose
	}
	if err == nil {
		err = d.removeLog(retiredLog, msglog.FileNames, "")
	}
	if err != nil {
		return fmt.Errorf("move the messages of the message log to their queue files: %w "+
			"(the log keeps them, and the next start of this version recovers it)", err)
	}
	return nil
}
