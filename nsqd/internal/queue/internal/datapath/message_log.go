package datapath

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/deferral"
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

// openLog recovers the logs of earlier processes, and starts a message log if the options require it. topics are
// those in nsqd.dat, and no queue is open. For memory, see Prepare.
func (d *Directory) openLog(topics []SavedTopic, memory int64) error {
	dir := filepath.Clean(d.opts.DataPath)
	size := min(cmp.Or(memory, maxLogSize), maxLogSize)
	if total, err := d.base.TotalSpace(dir); err == nil && total > 0 {
		size = min(size, total/logDivisor)
	}

	var recovery msglog.Recovery
	err := d.recoverRedo(dir)
	if err == nil {
		recovery, err = d.recoverLog(dir, topics)
	}
	syncs := options.SyncsPublishes(d.opts)
	if err == nil && (syncs || d.hasAny(msglog.FileNames)) {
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

// recoverLog returns the message log of an earlier process. It needs no disk space, so that consumers can free a full disk.
func (d *Directory) recoverLog(dir string, topics []SavedTopic) (r msglog.Recovery, err error) {
	if d.metadata.claim == retiredLog {
		return r, d.removeLog(retiredLog, msglog.FileNames, "")
	}
	claimed := d.metadata.claim == currentClaim
	r, err = msglog.Recover(d.base, dir)
	if r.Found() { // endOf and CloseLog need the segments before Load lists them
		files := d.listFiles()
		d.segments, err = files.segments, files.err
	}
	switch {
	case err != nil:
		return r, err
	case r.Damaged, claimed && !r.Found():
		d.log.Error("the message log is damaged or missing; queuing the messages in its intact parts, which may repeat some; " +
			"the others are lost unless a replica has them; copies of its files get the suffix .bad")
		contents, _, _ := datadir.ReadLog(d.base, dir, msglog.FileNames) // the copy of a missing file is empty
		for i, name := range msglog.FileNames {
			if bad := d.Path(name + ".bad"); datadir.WriteFile(d.base, bad, contents[i]) != nil {
				d.base.Truncate(bad, 0) // an empty file needs no space, and still reports the damage
			}
		}
		// The log stays stale until its next commit, because a crash in that commit could hide the damage.
		if err := d.metadata.setClaim(logClaim{}); err != nil {
			return r, err
		}
	case claimed:
		d.log.Info("recovered the message log")
		d.restored = true
		return r, nil
	}

	// Only another program drops the key "checksums". A queue that it does not list was deleted, because a publish
	// waits until nsqd.dat lists its queues. A missing or restored nsqd.dat proves no deletion, and no nsqd.dat lists
	// the channels of an ephemeral topic.
	rewritten := !claimed && d.metadata.checksums.found == checksumsUnknown
	listed := queueNames(topics)
	unstored := r.Unstored()
	if len(unstored) > 0 {
		d.log.Warn("queuing the messages of a stale message log; some may be delivered twice")
	}
	places := make(map[string]msglog.Position)
	for name := range unstored {
		base := strings.TrimSuffix(name, ".dat") // a stream is named QUEUE.KIND or QUEUE.KIND.dat
		owner := strings.TrimSuffix(base, filepath.Ext(base))
		if topic, _, _ := strings.Cut(owner, ":"); rewritten && !listed[owner] && !wire.Ephemeral(topic) {
			d.log.Warn("discarding the logged messages of a topic or channel that was deleted", "queue", owner)
		} else if err == nil {
			places[name], err = d.endOf(name)
		}
	}
	r.Relocate(places, diskqueue.CountFrames)
	return r, err
}

// endOf returns the position after the files of the named stream.
func (d *Directory) endOf(name string) (end msglog.Position, err error) {
	if queue, ok := strings.CutSuffix(name, diskqueue.StreamSuffix); ok {
		end.Segment, err = diskqueue.UnusedSegment(d.opts.DataPath, queue, d.diskQueueOptions(queue))
		return end, err
	}

	info, err := d.base.Stat(d.Path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return end, nil
	} else if err != nil {
		return end, err
	}
	end.Offset = info.Size()
	if strings.HasSuffix(name, deferral.Suffix) { // a partial entry would misalign the others
		end.Offset -= end.Offset % int64(deferral.EntrySize)
	}
	return end, nil
}

// startLog makes a message log the file system of the queues.
func (d *Directory) startLog(dir string, size int64, recovery msglog.Recovery) error {
	checkDir, err := d.base.Watch(dir)
	if err != nil {
		return err
	}
	d.messages = msglog.New(msglog.Config{
		FS: d.base, Dir: dir, Size: size, MaxAge: d.opts.SyncTimeout, Linger: d.linger(), CheckDir: checkDir, Work: d.work,
		Full: datadir.FullError(d.base), Credit: d.disk.MoveReserve().Credit,
		IsShared: diskqueue.IsMeta, Created: func(log *msglog.Log, name string) error { return diskqueue.RecordSegment(log, dir, name) },
		Claim:  func() error { return cmp.Or(d.metadata.setClaim(currentClaim), d.base.SyncDir(dir)) }, // an earlier attempt may lack only that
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
