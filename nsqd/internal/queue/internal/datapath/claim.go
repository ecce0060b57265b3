package datapath

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/redo"
)

// nsqd.dat has a claim while the data directory depends on a log. The claim's format number makes older versions
// refuse the directory. Upstream nsqd starts regardless and rewrites nsqd.dat without the claim, which marks the log
// as stale.

// A logClaim is the start of nsqd.dat. The zero value is no claim. Without Format, the claim is retired: the queue
// files no longer need the log, and other versions see no claim.
type logClaim struct {
	Format     int `json:"format,omitempty"`
	RedoLog    int `json:"redo_log,omitempty"` // the format of that log, which versions 0.7.0 to 0.12.0 write
	MessageLog int `json:"message_log,omitempty"`
}

var currentClaim = logClaim{Format: dataFormat + 2, MessageLog: msglog.Format}

// needsRedo reports whether c refers to a redo log that this version can read.
func (c logClaim) needsRedo() bool {
	return c.Format == dataFormat+1 && c.RedoLog >= 1 && c.RedoLog <= redo.Format && c.MessageLog == 0
}

// needsRecovery reports whether c refers to either kind of log that this version can read.
func (c logClaim) needsRecovery() bool { return c == currentClaim || c.needsRedo() }

// text returns the start of an nsqd.dat with this claim.
func (c logClaim) text() []byte {
	text, _ := json.Marshal(c) // numbers always have an encoding
	if c == (logClaim{}) {
		return text[:1]
	}
	return append(text[:len(text)-1], ',')
}

// removeLog removes the named files of a log that the queue files no longer need, or renames them if suffix is not "".
func (d *Directory) removeLog(retired logClaim, names [2]string, suffix string) error {
	dir := filepath.Clean(d.opts.DataPath)
	if err := d.metadata.setClaim(retired); err != nil && !(datadir.IsFull(err) && !d.metadata.claim.needsRecovery()) {
		return err // after a crash, the log must not look stale
	}
	if err := d.base.SyncDir(dir); err != nil { // the retired claim may come from a killed process
		return err
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		var err error
		if suffix == "" {
			err = d.base.Remove(path)
		} else {
			err = d.base.Rename(path, path+suffix)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := d.base.SyncDir(dir); err != nil {
		return err
	}
	if err := d.metadata.setClaim(logClaim{}); !datadir.IsFull(err) { // without a log, a retired claim has no effect
		return err
	}
	return nil
}

// setClaim changes only the claim in nsqd.dat, so it also works before the topics are loaded and after they are
// closed. Retiring or removing the claim needs no disk space.
func (m *Metadata) setClaim(claim logClaim) error {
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

	if saved.logClaim != claim {
		saved.logClaim = claim
		b, err := json.Marshal(saved)
		if err == nil {
			err = datadir.ReplaceFile(m.fs, m.path(), b)
		}
		if datadir.IsFull(err) && !claim.needsRecovery() {
			err = m.overwriteClaim(claim, err)
		}
		if err != nil {
			return err
		}
	}
	m.claim = claim
	return nil
}

// overwriteClaim replaces a longer claim in place, and otherwise returns full. That is atomic, because the claim lies
// within one sector.
func (m *Metadata) overwriteClaim(claim logClaim, full error) error {
	stored, err := datadir.ReadFile(m.fs, m.path()) // a failed replacement may have renamed its file
	if err != nil {
		return errors.Join(full, err)
	}
	old := claimOf(stored).text()
	if !bytes.HasPrefix(stored, old) || len(old) < len(claim.text()) {
		return full
	}

	file, err := m.fs.OpenFile(m.path(), os.O_WRONLY)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(fmt.Appendf(nil, "%-*s", len(old), claim.text()), 0)
	return errors.Join(err, file.Sync(), file.Close())
}
