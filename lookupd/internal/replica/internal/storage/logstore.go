package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/internal/fsutil"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/wal"
)

// A LogStore selects where a member stores Raft log entries. The term and the vote are
// in raft.db with either store. The zero value means LogStoreWAL.
type LogStore string

// The values of --raft-log-store.
const (
	// LogStoreWAL is the segment files of package wal: data directory format 2.
	LogStoreWAL LogStore = "wal"
	// LogStoreBoltDB is raft-boltdb in raft.db: data directory format 1.
	LogStoreBoltDB LogStore = "boltdb"
)

// Validate returns an error if s names no log store.
func (s LogStore) Validate() error {
	if s != "" && s != LogStoreWAL && s != LogStoreBoltDB {
		return fmt.Errorf("--raft-log-store must be %s or %s, not %q", LogStoreWAL, LogStoreBoltDB, s)
	}
	return nil
}

// entriesKey in logFile records the authoritative log store: the WAL if its value is
// inLogDir, otherwise logFile itself. Writing it commits a migration.
var entriesKey = []byte("NsqraftEntries")

const inLogDir = "log"

// A splitBackend combines a log store with a separate stable store.
type splitBackend struct {
	raft.LogStore
	raft.StableStore
}

// A logOpener opens the log entries of a data directory and migrates them between stores.
type logOpener struct {
	dir      string
	id       *Identity         // updated by a migration
	bolt     raftguard.Backend // logFile
	boltFrom uint64            // first index of the gapless tail of bolt's entries; 0 if it has none
	free     func(dir string) (int64, error)

	// postponed is the reason why open returned another store than the requested one.
	postponed error
}

// open returns the log and the index from which it has no gaps. The caller must close a
// log that is an io.Closer. If the entries cannot be copied to the requested store, open
// returns the current store and sets o.postponed.
func (o *logOpener) open(want LogStore, log hclog.Logger) (_ raft.LogStore, contiguousFrom uint64, err error) {
	where, err := o.bolt.Get(entriesKey)
	if err != nil && err.Error() != "not found" {
		return nil, 0, fmt.Errorf("read the location of the log: %w", err)
	}
	switch inWAL := string(where) == inLogDir; {
	case inWAL && want == LogStoreBoltDB:
		return o.migrateToBolt(log)
	case inWAL:
		return o.openWAL()
	case want == LogStoreBoltDB: // an interrupted migration may have left WAL files
		return o.bolt, o.boltFrom, o.discardWAL()
	}
	return o.migrateToWAL(log)
}

func (o *logOpener) walDir() string { return filepath.Join(o.dir, logDir) }

// openWAL opens the authoritative WAL.
func (o *logOpener) openWAL() (_ *wal.Log, contiguousFrom uint64, err error) {
	if err := deleteEntries(o.bolt); err != nil { // left by an interrupted migration
		return nil, 0, fmt.Errorf("delete obsolete entries from %s: %w", filepath.Join(o.dir, logFile), err)
	}
	entries, err := wal.Open(o.walDir(), o.id.Instance, raftguard.Verify)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, wal.ErrNotOwn) {
		return nil, 0, mismatchError(o.dir, logDir)
	}
	if err != nil {
		return nil, 0, Unusable(o.walDir(), err)
	}
	contiguousFrom, err = entries.FirstIndex()
	if err == nil {
		err = checkHasTerm(entries, o.bolt)
	}
	if err != nil {
		return nil, 0, errors.Join(Unusable(o.walDir(), err), entries.Close())
	}
	return entries, contiguousFrom, nil
}

// migrateToWAL also creates the WAL of a new member, by migrating its empty log.
func (o *logOpener) migrateToWAL(log hclog.Logger) (raft.LogStore, uint64, error) {
	if err := os.RemoveAll(o.walDir()); err != nil { // a partial copy must not count as used space
		return nil, 0, Unusable(o.walDir(), err)
	}
	size, err := entryBytes(o.bolt, o.boltFrom)
	if err != nil {
		return nil, 0, err
	}
	steps := (&walMigration{dir: o.dir, id: o.id, bolt: o.bolt, from: o.boltFrom}).steps()
	// Before the commit step, logFile is still authoritative, so a failure only postpones the migration.
	o.postponed = o.checkSpace(size)
	if o.postponed == nil {
		o.postponed = runSteps(steps[:commitStep])
	}
	if o.postponed != nil {
		return o.bolt, o.boltFrom, os.RemoveAll(o.walDir())
	}
	if err := runSteps(steps[commitStep:]); err != nil {
		return nil, 0, fmt.Errorf("migrate the log to %s: %w", o.walDir(), err)
	}
	if size > 0 {
		log.Info("migrated the raft log to the wal store", "path", o.dir, "store", LogStoreWAL)
	}
	return o.openWAL()
}

func (o *logOpener) migrateToBolt(log hclog.Logger) (raft.LogStore, uint64, error) {
	entries, from, err := o.openWAL()
	if err != nil {
		return nil, 0, err
	}
	o.postponed = o.checkBoltSpace(entries, from)
	if o.postponed != nil {
		return entries, from, nil
	}
	err = runSteps(boltMigrationSteps(o.dir, o.id, o.bolt, entries, from))
	if err = errors.Join(err, entries.Close()); err != nil {
		return nil, 0, fmt.Errorf("migrate the log to %s: %w; no entry was lost", filepath.Join(o.dir, logFile), err)
	}
	log.Info("migrated the raft log to "+logFile, "path", o.dir, "store", LogStoreBoltDB)
	return o.bolt, from, o.discardWAL()
}

// discardWAL makes the directory one of format 1. logFile must be authoritative.
func (o *logOpener) discardWAL() error {
	if err := os.RemoveAll(o.walDir()); err != nil {
		return Unusable(o.walDir(), err)
	}
	return markBoltFormat(o.dir, o.id)
}

// checkBoltSpace checks that entries fit into logFile, which has no entries. The check
// matters because bbolt never returns the space of a failed copy to the file system.
func (o *logOpener) checkBoltSpace(entries raft.LogStore, from uint64) error {
	size, err := entryBytes(entries, from)
	if err != nil {
		return err
	}
	info, err := os.Stat(filepath.Join(o.dir, logFile))
	if err != nil {
		return err
	}
	// bbolt fills its pages by half, and reuses the free pages of the file.
	return o.checkSpace(2*size - info.Size())
}

// checkSpace returns an error if writing size bytes would leave less than logReserve free.
func (o *logOpener) checkSpace(size int64) error {
	if size <= 0 {
		return nil
	}
	switch free, err := o.free(o.dir); {
	case errors.Is(err, fsutil.ErrSpaceUnknown):
	case err != nil:
		return fmt.Errorf("measure free disk space: %w", err)
	case free < size+logReserve:
		return fmt.Errorf("not enough disk space in %s: %d bytes are required, %d are free", o.dir, size+logReserve, free)
	}
	return nil
}

// checkHasTerm returns an error if there are entries and no term.
func checkHasTerm(log raft.LogStore, values raft.StableStore) error {
	last, err := log.LastIndex()
	if err != nil || last <= 1 { // entry 1 may be there before any term
		return err
	}
	if term, err := values.GetUint64(currentTermKey); err != nil || term == 0 {
		return errNoTerm
	}
	return nil
}

// UsesBoltDB reports whether dir is a data directory whose log entries are in raft-boltdb.
func UsesBoltDB(dir string) bool {
	id, err := ReadIdentity(dir)
	return err == nil && id.Format < dataFormat
}
