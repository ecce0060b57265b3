package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"io/fs"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"nsqraft/fsm"
	"nsqraft/internal/fsutil"
	"nsqraft/lookupd/internal/raftguard"
)

const (
	// StartEmptyAdvice is the remedy for damaged data. Damage is not repaired in place, because a member
	// must not guess the entries or votes that it has lost.
	StartEmptyAdvice = "move the data directory away and start this member with an empty one: it will catch up from the other members"
	// upgradeAdvice is the remedy for intact data in a newer format.
	upgradeAdvice = "the data is intact: start this member with that version or a later one"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Unusable returns an error that explains why the data named by what cannot be used (newer
// format, access error or damage), and gives the remedy.
func Unusable(what string, err error) error {
	for _, later := range []error{raftguard.ErrLaterVersion, fsm.ErrUnknownKind, fsm.ErrSnapshotVersion} {
		if errors.Is(err, later) {
			return fmt.Errorf("%s was written by a later version of nsqlookupd (%w); %s", what, err, upgradeAdvice)
		}
	}
	if advice := accessAdvice(err); advice != "" {
		return fmt.Errorf("cannot access %s: %w; %s", what, err, advice)
	}
	return fmt.Errorf("%s is damaged (%w); %s", what, err, StartEmptyAdvice)
}

// accessAdvice returns the remedy for a failed system call, which says nothing about the
// stored data. It returns "" for other errors and for a missing file, which is damage.
func accessAdvice(err error) string {
	const restart = ", then restart this member with the same data path"
	errno, ok := errors.AsType[syscall.Errno](err)
	switch {
	case !ok, errors.Is(errno, fs.ErrNotExist):
		return ""
	case errors.Is(errno, fs.ErrPermission):
		return fmt.Sprintf("give user %d read and write access to all files under --data-path", os.Geteuid()) + restart
	case errno == syscall.ENOSPC, errno == syscall.EDQUOT:
		return "free some disk space" + restart
	case errno == syscall.EMFILE, errno == syscall.ENFILE:
		return "raise the limit of open files" + restart
	}
	return "check the disk and its file system" + restart
}

// CheckComplete returns an error if the newest snapshot and the log together do not cover all
// entries up to the commit mark. The member would otherwise vote without entries that it has
// acknowledged. path is the data directory, for the error message.
func (s *Store) CheckComplete(path string, snapshots []*raft.SnapshotMeta, mark, last uint64) error {
	var snapshot uint64 // index of the snapshot that Raft will use
	if len(snapshots) > 0 {
		snapshot = snapshots[0].Index
	}
	gap := s.contiguousFrom > snapshot+1 // entries are missing between the snapshot and the log
	short := mark > max(snapshot, last)  // applied entries are missing at the end
	if files, ok := s.Snapshots.(*snapshotStore); ok && (gap || short) {
		if err := files.checkAccess(); err != nil {
			return err // the missing entries may be in that snapshot
		}
	}
	if gap {
		return fmt.Errorf("the log in %s begins at entry %d and no snapshot covers the earlier entries; %s",
			path, s.contiguousFrom, StartEmptyAdvice)
	}
	if short {
		return fmt.Errorf("the log in %s ends at entry %d, but this member has applied entry %d; %s",
			path, max(snapshot, last), mark, StartEmptyAdvice)
	}
	return nil
}

// checkTimeout is how long checkLog waits for another process to release the file lock.
const checkTimeout = time.Second

// checkLog verifies the whole raft-boltdb file at path. It returns the index from which the log has no gaps, or 0 if
// the log is empty or the file does not exist. Call it before anything else opens the file.
//
// bbolt memory-maps the file and trusts its content. Damage would cause a fault or a panic on an arbitrary goroutine,
// or look like a shorter log. checkLog reads everything on the calling goroutine, where it can turn such a panic into
// an error. That costs one pass over the log, about as much as Raft's own scan.
func checkLog(path string) (contiguousFrom uint64, err error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		// bbolt initializes a missing or empty file as a new one. If a log was lost, Open detects that later,
		// because the new file lacks the member's instance ID.
		return 0, nil
	}
	if err != nil {
		return 0, err
	}

	// A fault in the memory map becomes a panic, and any panic becomes an error with its remedy.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("%v", v)
		}
		switch {
		case errors.Is(err, berrors.ErrTimeout): // the file is locked, which is no damage
			err = fmt.Errorf("%s: another process is using it", path)
		case err != nil:
			err = Unusable(path, err)
		}
	}()

	// After a failed write of an earlier process, the page cache can hold bytes that the disk lacks. The cached pages
	// are dropped, so that the check reads only durable content.
	if err := fsutil.SyncAndEvict(path); err != nil {
		return 0, err
	}
	// The file is opened twice: raft-boltdb decodes the entries, and only bbolt exposes the keys and the size.
	options := &bbolt.Options{ReadOnly: true, Timeout: checkTimeout}
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options})
	if err != nil {
		return 0, err
	}
	defer store.Close()
	db, err := bbolt.Open(path, 0o600, options)
	if err != nil {
		return 0, err
	}
	defer db.Close()

	err = db.View(func(tx *bbolt.Tx) error {
		if missing := tx.Size() - info.Size(); missing > 0 {
			return fmt.Errorf("the file is truncated by %d bytes", missing)
		}
		if err := checkMetas(path, db.Info().PageSize); err != nil {
			return err
		}
		contiguousFrom, err = checkBuckets(tx, store)
		return err
	})
	return contiguousFrom, err
}

// checkMetas verifies both of bbolt's meta pages. Each commit overwrites the older one. If one is
// damaged, bbolt silently uses the other and may lose the last transaction, which may be an
// acknowledged entry or a vote. A meta fits in one sector, so a power failure cannot tear it.
func checkMetas(path string, pageSize int) error {
	const (
		header   = 16 // of a page
		checksum = 56 // offset in the meta of the FNV-1a hash of the preceding bytes
		magic    = 0xED0CDAED
	)
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	for page := range 2 {
		var meta [checksum + 8]byte
		if _, err := f.ReadAt(meta[:], int64(page*pageSize+header)); err != nil {
			return err
		}
		sum := fnv.New64a()
		sum.Write(meta[:checksum])
		if binary.NativeEndian.Uint32(meta[:]) != magic || binary.NativeEndian.Uint64(meta[checksum:]) != sum.Sum64() {
			return fmt.Errorf("its meta page %d is corrupt", page)
		}
	}
	return nil
}

var errNoTerm = errors.New("it has log entries but no Raft term")

// checkBuckets verifies raft-boltdb's two buckets in tx, and returns the index from which the log has no gaps.
// The bucket "logs" has the entries under their big-endian indexes. The bucket "conf" has the stable values,
// such as the term and the vote. store must read the same file.
func checkBuckets(tx *bbolt.Tx, store raft.LogStore) (contiguousFrom uint64, err error) {
	logs, conf := tx.Bucket([]byte("logs")), tx.Bucket([]byte("conf"))
	if logs == nil && conf == nil {
		return 0, nil // the creation of the file was interrupted; checkLog treats it like a missing file
	}
	if logs == nil || conf == nil {
		return 0, errors.New("its logs or conf bucket is missing")
	}

	var last uint64
	err = logs.ForEach(func(key, _ []byte) error {
		if len(key) != 8 {
			return fmt.Errorf("invalid log key %x", key)
		}
		index := binary.BigEndian.Uint64(key)
		if index <= last { // also true for the index 0, which Raft never uses
			return fmt.Errorf("log entry %d is out of order: it follows entry %d", index, last)
		}
		// The part without gaps begins at the first entry, for which contiguousFrom is still 0, and again after
		// each gap. A gap is no damage if a snapshot covers it, which CheckComplete verifies later.
		if afterGap := index != last+1; afterGap || contiguousFrom == 0 {
			contiguousFrom = index
		}
		last = index

		var entry raft.Log
		if err := store.GetLog(index, &entry); err != nil {
			return fmt.Errorf("log entry %d: %w", index, err)
		}
		if entry.Index != index {
			return fmt.Errorf("log entry %d is stored at index %d", entry.Index, index)
		}
		return raftguard.Verify(&entry)
	})
	if err != nil {
		return 0, err
	}

	found := make(map[string]bool)
	err = conf.ForEach(func(key, sealed []byte) error {
		found[string(key)] = true
		_, err := verifyChecksum(key, sealed)
		return err
	})
	// A member that has lost its term could vote twice in one term, so a missing term is damage. A log that is empty or
	// has only entry 1 is exempt. Entry 1 is the initial configuration, which precedes the first election, so such a
	// log is no evidence of a vote.
	if err == nil && last > 1 && !found[string(currentTermKey)] {
		err = errNoTerm
	}
	return contiguousFrom, err
}

// checksummedValues adds a checksum to each stable value of a Backend, to detect a corrupt term or
// vote.
type checksummedValues struct{ raftguard.Backend }

// appendChecksum returns value followed by a checksum of key and value.
func appendChecksum(key, value []byte) []byte {
	sealed := append(make([]byte, 0, len(value)+crc32.Size), value...)
	return binary.BigEndian.AppendUint32(sealed, valueSum(key, value))
}

func verifyChecksum(key, sealed []byte) ([]byte, error) {
	n := len(sealed) - crc32.Size
	if n < 0 || binary.BigEndian.Uint32(sealed[n:]) != valueSum(key, sealed[:n]) {
		return nil, fmt.Errorf("the value of %q has a wrong checksum", key)
	}
	return sealed[:n], nil
}

func valueSum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

func (v checksummedValues) Set(key, value []byte) error {
	return v.Backend.Set(key, appendChecksum(key, value))
}

func (v checksummedValues) Get(key []byte) ([]byte, error) {
	sealed, err := v.Backend.Get(key)
	if err != nil || len(sealed) == 0 {
		return nil, err
	}
	return verifyChecksum(key, sealed)
}

func (v checksummedValues) SetUint64(key []byte, value uint64) error {
	return v.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (v checksummedValues) GetUint64(key []byte) (uint64, error) {
	value, err := v.Get(key)
	if err != nil || len(value) == 0 {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("the value of %q has %d bytes, expected 8", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
