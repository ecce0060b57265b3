package storage

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/wal"
)

// A walMigration migrates the entries of data directory dir from logFile to logDir. Each step is
// idempotent, and after a crash at any step the authoritative store has all entries.
type walMigration struct {
	dir  string
	id   *Identity
	bolt raftguard.Backend // logFile
	from uint64            // first entry that is needed
}

// commitStep is the position in steps of the step that makes the WAL authoritative.
const commitStep = 2

// steps returns the steps of the migration in order.
func (m *walMigration) steps() []func() error {
	return []func() error{m.copyToWAL, m.raiseFormat, m.commit, m.deleteCopied}
}

// copyToWAL writes the entries to logDir, replacing the remains of an interrupted migration.
func (m *walMigration) copyToWAL() error {
	path := filepath.Join(m.dir, logDir)
	if err := wal.Create(path, m.id.Instance); err != nil {
		return err
	}
	last, err := m.bolt.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	to, err := wal.Open(path, m.id.Instance, raftguard.Verify)
	if err != nil {
		return err
	}
	return errors.Join(copyEntries(to, m.bolt, m.from, last), to.Close())
}

// raiseFormat raises the directory's format, so that a version without the WAL rejects it.
func (m *walMigration) raiseFormat() error {
	id := *m.id
	id.Format = dataFormat
	if err := writeIdentity(m.dir, id); err != nil {
		return err
	}
	*m.id = id
	return nil
}

func (m *walMigration) commit() error { return m.bolt.Set(entriesKey, []byte(inLogDir)) }

// deleteCopied deletes the entries that were copied.
func (m *walMigration) deleteCopied() error { return deleteEntries(m.bolt) }

func deleteEntries(log raft.LogStore) error {
	first, err := log.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	return log.DeleteRange(first, last)
}

// copyEntries copies the entries from first to last in batches.
func copyEntries(to, from raft.LogStore, first, last uint64) error {
	const batchEntries, batchBytes = 512, 1 << 20
	var batch []*raft.Log
	size := 0
	for index := first; index <= last; index++ {
		entry := new(raft.Log)
		if err := from.GetLog(index, entry); err != nil {
			return fmt.Errorf("read log entry %d: %w", index, err)
		}
		batch = append(batch, entry)
		size += len(entry.Data)
		if len(batch) < batchEntries && size < batchBytes && index < last {
			continue
		}
		if err := to.StoreLogs(batch); err != nil {
			return err
		}
		batch, size = nil, 0
	}
	return nil
}

// entryBytes estimates the encoded size of the entries from index first on.
func entryBytes(log raft.LogStore, first uint64) (size int64, err error) {
	const overhead = 112 // per entry in raft-boltdb; the WAL needs less
	last, err := log.LastIndex()
	if err != nil || last == 0 {
		return 0, err
	}
	for index := first; index <= last; index++ {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			return 0, fmt.Errorf("read log entry %d: %w", index, err)
		}
		size += int64(overhead + len(entry.Data) + len(entry.Extensions))
	}
	return size, nil
}

func runSteps(steps []func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// boltMigrationSteps returns the steps that migrate log, a WAL, to values. The second step commits.
func boltMigrationSteps(dir string, id *Identity, values raftguard.Backend, log raft.LogStore, from uint64) []func() error {
	return []func() error{
		func() error {
			last, err := log.LastIndex()
			if err != nil || last == 0 {
				return err
			}
			return copyEntries(values, log, from, last)
		},
		func() error { return values.Set(entriesKey, nil) },
		func() error { return markBoltFormat(dir, id) },
	}
}

// markBoltFormat records format 1 in id and on disk.
func markBoltFormat(dir string, id *Identity) error {
	if id.Format < dataFormat {
		return nil
	}
	id.Format = 0 // format 1
	return writeIdentity(dir, *id)
}
