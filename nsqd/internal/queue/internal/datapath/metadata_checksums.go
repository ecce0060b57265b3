package datapath

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/parallel"
)

// A message without a checksum may be an incomplete write, or the intact message of a process that wrote
// no checksums. The queue files do not show which, so nsqd.dat records it in the optional key "checksums".
// Upstream nsqd and older versions drop that key when they start.
//
// A start changes the key only after the files are durably in the state that the new value describes, so a
// crash repeats the same steps.

// markerFile accompanies an nsqd.dat with the key "checksums_marker", which versions 0.6.0 to 0.12.0 write. If the
// file is missing, version 0.5.0 has run since, and could not write nsqd.dat.
const markerFile = "copies.history"

// A checksumState describes the checksum files in the data directory.
type checksumState int32

const (
	// checksumsUnknown: another version may have changed a segment without its checksum file. The key or
	// a required markerFile is absent.
	checksumsUnknown checksumState = iota
	// checksumsKept: each checksum file covers its segment, but new segments may have none. The key is false.
	checksumsKept
	// checksumsWritten: in addition, each segment that is newer than its queue's positions was written with
	// a checksum file. The key is true. Only replication uses this state, because leaving it needs disk space.
	checksumsWritten
)

func (m *Metadata) checksumStateOf(saved savedMetadata) checksumState {
	switch {
	case saved.Checksums == nil, saved.Marker && m.lacksMarker():
		return checksumsUnknown
	case *saved.Checksums:
		return checksumsWritten
	}
	return checksumsKept
}

func (m *Metadata) lacksMarker() bool {
	_, err := m.fs.Stat(filepath.Join(m.opts.DataPath, markerFile))
	return errors.Is(err, fs.ErrNotExist)
}

// A checksumRecord is the checksumState in nsqd.dat.
type checksumRecord struct {
	found checksumState // at the start; read-only once a topic exists
	state atomic.Int32  // the checksumState to write
}

// key returns the value of savedMetadata.Checksums.
func (r *checksumRecord) key() *bool {
	if state := checksumState(r.state.Load()); state != checksumsUnknown {
		return new(state == checksumsWritten)
	}
	return nil
}

// endChecksums changes the stored state from checksumsWritten to checksumsKept. A server without replication
// must not open a queue until that has succeeded. topics is the result of read.
func (m *Metadata) endChecksums(topics []SavedTopic) error {
	if m.checksums.found != checksumsWritten {
		return nil
	}
	b, err := json.Marshal(savedMetadata{
		logClaim: m.claim, Topics: topics, Version: version.Version, Checksums: new(false),
	})
	if err == nil {
		err = datadir.ReplaceFile(m.fs, m.path(), b)
	}
	if err != nil {
		return fmt.Errorf("failed to persist metadata - %w (disabling replication requires this write; "+
			"fix the disk, or start with --copies=2)",
			fsutil.ExplainPermission(err, m.opts.DataPath))
	}
	return nil
}

// reviewChecksums removes the checksum files if another version may have outdated them. No queue is open yet.
func (d *Directory) reviewChecksums(files dataFiles) {
	r := &d.metadata.checksums
	remain := len(files.checksums) > 0 || files.err != nil
	if r.found == checksumsUnknown && remain {
		if err := d.removeChecksums(files); err != nil {
			d.log.Warn("cannot remove outdated checksum files; incomplete writes are not detected until the next start", "err", err)
			d.skipTorn = false
			return
		}
		remain = false
	}
	switch {
	case d.opts.Copies > 1:
		r.state.Store(int32(max(r.found, checksumsKept)))
	case remain, options.WritesPublishes(d.opts):
		r.state.Store(int32(checksumsKept))
	}
}

// removeChecksums durably removes all checksum files.
func (d *Directory) removeChecksums(files dataFiles) error {
	if files.err != nil {
		return files.err
	}
	d.log.Info("removing the checksum files, because a version without checksums has used the data directory",
		"files", len(files.checksums))
	for _, path := range files.checksums {
		if err := d.fs.Remove(path); err != nil {
			return err
		}
	}
	return d.fs.SyncDir(filepath.Clean(d.opts.DataPath))
}

// beginsChecksums reports whether this start is to change the state to checksumsWritten.
func (d *Directory) beginsChecksums() bool {
	return d.opts.Copies > 1 && checksumState(d.metadata.checksums.state.Load()) == checksumsKept
}

// recordUnlisted does the work of beginChecksums for the queues that have files but are not in nsqd.dat, as
// after a crash that followed their creation. Their messages return when a client creates them again. No
// queue is open yet.
func (d *Directory) recordUnlisted(files dataFiles) error {
	if !d.beginsChecksums() {
		return nil
	}
	topics, err := d.metadata.read()
	if err = errors.Join(files.err, err); err != nil {
		return err
	}
	listed := queueNames(topics)
	unlisted := slices.DeleteFunc(slices.Sorted(maps.Keys(files.segments)), func(name string) bool { return listed[name] })
	return parallel.Try(unlisted, func(name string) error {
		q, err := d.OpenQueue(name, QueueHooks{})
		if err != nil {
			return err
		}
		return errors.Join(q.RecordUnchecked(), q.Close())
	})
}

// queueNames returns the set of the disk queues of the topics and their channels.
func queueNames(topics []SavedTopic) map[string]bool {
	names := make(map[string]bool)
	for _, t := range topics {
		names[t.Name] = true
		for _, c := range t.Channels {
			names[t.Name+":"+c.Name] = true
		}
	}
	return names
}

// beginChecksums changes the state to checksumsWritten if this server replicates. queues are those in
// nsqd.dat, and unlistedErr is the result of recordUnlisted. After a failure, the next start
// tries again.
func (d *Directory) beginChecksums(queues []*diskqueue.Queue, unlistedErr error) {
	if !d.beginsChecksums() {
		return
	}
	err := parallel.Try(queues, (*diskqueue.Queue).RecordUnchecked)
	if err = errors.Join(unlistedErr, err); err != nil {
		d.log.Warn("cannot record which queue files were written without checksums", "err", err)
		return
	}
	d.metadata.checksums.state.Store(int32(checksumsWritten))
	d.metadata.version.Add(1)
}
