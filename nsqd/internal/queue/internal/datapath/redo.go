package datapath

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/origin"
	"nsqraft/nsqd/internal/queue/internal/deferral"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/redo"
)

// nsqd.dat has a claim while the data directory depends on a redo log. The claim's format number makes older
// versions refuse the directory. Upstream nsqd starts regardless and rewrites nsqd.dat without the claim, which
// marks the log as stale.

// A redoClaim is the start of nsqd.dat. The zero value is no claim.
type redoClaim struct {
	Format  int `json:"format,omitempty"`
	RedoLog int `json:"redo_log,omitempty"` // the format of the log
}

var (
	currentClaim = redoClaim{Format: dataFormat + 1, RedoLog: redo.Format}

	// retiredClaim marks a log that the queue files no longer need. Other versions treat it as no claim.
	retiredClaim = redoClaim{RedoLog: redo.Format}

	// blankClaim overwrites a claim on a full disk. All claims have the same length.
	blankClaim = fmt.Appendf(nil, "%-*s", len(currentClaim.text()), "{")
)

// needsRecovery reports whether c refers to a log that this version can read.
func (c redoClaim) needsRecovery() bool {
	return c.Format == currentClaim.Format && c.RedoLog >= 1 && c.RedoLog <= redo.Format
}

// text returns the start of an nsqd.dat with this claim.
func (c redoClaim) text() []byte {
	return fmt.Appendf(nil, `{"format":%d,"redo_log":%d,`, c.Format, c.RedoLog)
}

const (
	// maxRedoSize is the size in bytes of each of the log's two files.
	maxRedoSize = 16 << 20

	// redoDivisor limits each file to a fraction of a small volume.
	redoDivisor = 256

	// retainedDivisor limits the files that stay open for their fsync to a fraction of the open file limit.
	retainedDivisor = 8

	// redoName is the key of the log in the server's health. No queue has this name.
	redoName = "redo log"
)

// isLogged reports whether the named file has messages, or their checksums, deadlines or origins.
func isLogged(name string) bool {
	return strings.HasSuffix(name, deferral.Suffix) || strings.HasSuffix(name, origin.Suffix) ||
		(!strings.HasSuffix(name, ".gaps") && segmentFileName.MatchString(name))
}

// linger returns how long a periodic write waits for the commit of a publish.
func (d *Directory) linger() time.Duration { return min(d.opts.SyncTimeout/80, 25*time.Millisecond) }

// openRedo recovers the log of an earlier process, and starts one if the options require it. nsqd.dat was read,
// and no queue is open. For fileSize, see Prepare.
func (d *Directory) openRedo(fileSize int64) error {
	dir := filepath.Clean(d.opts.DataPath)
	recovery, err := d.recoverRedo(dir)
	if err == nil && !options.SyncsPublishes(d.opts) && d.metadata.claim.needsRecovery() {
		err = d.removeRedo()
	}
	if err != nil {
		return fmt.Errorf("recover the redo log in %s: %w (fix the disk and start nsqd again; "+
			"the log may have the only copy of acknowledged messages)",
			dir, fsutil.ExplainPermission(err, dir))
	}
	d.restored = recovery.Found()

	if !options.SyncsPublishes(d.opts) {
		return nil
	}
	size := int64(maxRedoSize)
	if total, err := d.fs.TotalSpace(dir); err == nil && total > 0 {
		size = min(size, total/redoDivisor)
	}
	d.redo = redo.New(redo.Config{
		FS: d.fs, Dir: dir, Covers: isLogged, Buffered: ".crc", Size: cmp.Or(fileSize, size), Linger: d.linger(),
		Lost:  func() bool { return d.disk.Health().DataPathError() != nil },
		Claim: func() error { return d.metadata.setClaim(currentClaim) },
		Work:  d.work, MaxRetained: fsutil.OpenFileLimit() / retainedDivisor,
		Failed: func(err error) {
			d.log.Error("the disk has failed to write a queue file; restoring it from the redo log", "err", err)
			d.disk.Health().Failed(redoName, err)
		},
	}, recovery)
	d.fs = d.redo

	d.BeginCommit().await() // takes the log's space early; a failure shows in the health, and consumers can still work
	return nil
}

// recoverRedo applies the log in dir, or sets it aside if it is stale or damaged.
func (d *Directory) recoverRedo(dir string) (redo.Recovery, error) {
	if d.metadata.claim == retiredClaim {
		return redo.Recovery{}, d.removeRedo()
	}
	if !d.metadata.claim.needsRecovery() {
		if !redo.Exists(d.fs, dir) {
			return redo.Recovery{}, nil
		}
		d.log.Warn("ignoring a stale redo log, because nsqd.dat no longer refers to it; its files get the suffix .bad")
		return redo.Recovery{}, redo.SetAside(d.fs, dir)
	}

	// Only a running log can serve the bytes that a full disk has refused.
	recovery, err := redo.Recover(d.fs, dir)
	if err == nil && !options.SyncsPublishes(d.opts) {
		err = recovery.Finish(d.fs, dir)
	}

	switch {
	case errors.Is(err, redo.ErrDamaged):
		d.log.Error("cannot apply the redo log; after a power failure, the newest messages may be lost; "+
			"its files get the suffix .bad", "err", err)
		if err = d.metadata.setClaim(redoClaim{}); err == nil {
			err = redo.SetAside(d.fs, dir)
		}
	case err != nil:
	case recovery.Incomplete() != nil:
		d.log.Warn("the disk is too full to restore the queue files; " +
			"messages are delivered from the redo log, and publishes fail until there is space")
	case recovery.Found():
		d.log.Info("recovered the queue files from the redo log")
	default:
		d.log.Warn("nsqd.dat refers to a redo log that is missing or empty; the queue files are used as they are")
	}
	return recovery, err
}

// CloseRedo syncs the queue files and removes the log, if there is one. All queues are closed.
func (d *Directory) CloseRedo() error {
	if d.redo == nil {
		return nil
	}
	err := d.redo.Close()
	if err == nil {
		err = d.removeRedo()
	}
	if err != nil {
		return fmt.Errorf("close the redo log: %w (the next start of this version recovers it)", err)
	}
	return nil
}

// removeRedo removes a log that the queue files no longer need.
func (d *Directory) removeRedo() error {
	if err := d.metadata.setClaim(retiredClaim); err != nil { // after a crash, the log must not look stale
		return err
	}
	if err := redo.Remove(d.fs, filepath.Clean(d.opts.DataPath)); err != nil {
		return err
	}
	if err := d.metadata.setClaim(redoClaim{}); !diskspace.IsFull(err) { // without a log, retiredClaim has no effect
		return err
	}
	return nil
}

// setClaim changes only the claim in nsqd.dat, so it also works before the topics are loaded and after they are
// closed. Removing the claim needs no disk space.
func (m *Metadata) setClaim(claim redoClaim) error {
	m.writing.Lock()
	defer m.writing.Unlock()

	saved := savedMetadata{Topics: []SavedTopic{}, Version: version.Version, Checksums: new(false)} // as read treats a missing file
	stored, err := datadir.ReadFile(m.fs, m.path())
	if err == nil {
		saved, err = decodeMetadata(stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	if saved.redoClaim != claim {
		saved.redoClaim = claim
		b, err := json.Marshal(saved)
		if err == nil {
			err = datadir.ReplaceFile(m.fs, m.path(), b)
		}
		if diskspace.IsFull(err) && !claim.needsRecovery() && bytes.HasPrefix(stored, claimOf(stored).text()) {
			err = m.overwriteClaim(claim)
		}
		if err != nil {
			return err
		}
	}
	m.claim = claim
	return nil
}

// overwriteClaim replaces the claim in place. That is atomic, because the claim lies within one sector.
func (m *Metadata) overwriteClaim(claim redoClaim) error {
	text := claim.text()
	if claim == (redoClaim{}) {
		text = blankClaim
	}

	if stored, err := datadir.ReadFile(m.fs, m.path()); err != nil || !bytes.HasPrefix(stored, claimOf(stored).text()) {
		return err // a failed replacement may have renamed its file
	}
	file, err := m.fs.OpenFile(m.path(), os.O_WRONLY)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(text, 0)
	return errors.Join(err, file.Sync(), file.Close())
}
