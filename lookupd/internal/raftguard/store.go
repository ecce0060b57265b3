package raftguard

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	berrors "go.etcd.io/bbolt/errors"
)

// Backend stores the log and the stable values of one server, in files or in memory, and fails as
// a unit. Each write must be atomic. The log may have gaps, so it is not a
// raft.MonotonicLogStore.
//
// A Backend whose StoreLogs syncs more than once reports that with a method SyncsPerWrite() int.
// A write may then take that many times longer before it counts as stalled.
type Backend interface {
	raft.LogStore
	raft.StableStore
}

// ErrNoRoom is wrapped by a Backend's error if a write failed for lack of disk space and left the
// Backend unchanged.
var ErrNoRoom = errors.New("not enough disk space")

var (
	_ raft.LogStore    = (*Store)(nil)
	_ raft.StableStore = (*Store)(nil)
)

// Store decorates a Backend:
//
//   - Every log entry has a checksum. The leader computes it, and each server verifies it
//     before storing the entry and on every read.
//   - After a failed write or a corrupt read, the Store has failed permanently. Every later
//     write returns the same error, because an acknowledgement from that log would be
//     meaningless. Reads continue to work. See recoverable for the exception.
//   - A vote is written atomically; see store_vote.go.
//   - It reports how long a StoreLogs has been in flight, and how many log bytes were stored.
//
// A raft.LogCache must be on top of the Store. Below it, the cache would hide error types (it
// keeps only the text), and every cached read would be checksummed again.
type Store struct {
	// Read-only after NewStore.
	backend   Backend
	name      string
	onFailure func(error)

	storing  atomic.Pointer[time.Time] // when the StoreLogs in flight began
	watching atomic.Pointer[time.Time] // when the Watch in flight began
	bytes    atomic.Int64
	appends  appendLatencies
	sealed   atomic.Bool               // see SealVote
	term     atomic.Pointer[termWrite] // the latest; nil: none by this process

	mu        sync.Mutex // guards what follows; never held during a call of backend
	failed    error
	writes    latencySamples // of entries and stable values
	truncated bool           // the log's tail was deleted, and nothing stored since
	voteTerm  *uint64        // the term of a vote whose candidate has not been set yet
}

// NewStore returns a Store over backend. name identifies it in errors, preferably by its path.
// When the Store fails, onFailure is called once on the goroutine that got the error, so it must
// not wait for Raft. It should exit the process, because Raft keeps electing a server whose store
// fails (#614).
func NewStore(backend Backend, name string, onFailure func(error)) *Store {
	return &Store{backend: backend, name: name, onFailure: onFailure}
}

// FirstIndex implements raft.LogStore.
func (s *Store) FirstIndex() (uint64, error) { return s.backend.FirstIndex() }

// LastIndex implements raft.LogStore.
func (s *Store) LastIndex() (uint64, error) { return s.backend.LastIndex() }

// GetLog reads the entry at index. The error is raft.ErrLogNotFound if there is none, a
// *CorruptError if it is damaged, and wraps ErrLaterVersion as in Verify. The last two fail the
// Store, because Raft cannot recover from them: it panics or, as the leader, retries the entry
// forever.
func (s *Store) GetLog(index uint64, log *raft.Log) error {
	var l raft.Log // *log must not receive a partial entry
	err := s.backend.GetLog(index, &l)
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return raft.ErrLogNotFound // Raft compares with ==
	case errors.Is(err, berrors.ErrDatabaseNotOpen), errors.Is(err, fs.ErrClosed):
		return fmt.Errorf("%s: read log entry %d: %w", s.name, index, err)
	case err != nil: // undecodable or unreadable
		err = &CorruptError{Reason: err.Error()}
	case l.Index != index:
		err = &CorruptError{Reason: fmt.Sprintf("found entry %d at its index", l.Index)}
	default:
		err = Verify(&l)
	}
	if corrupt, ok := errors.AsType[*CorruptError](err); ok {
		corrupt.Store = s.name
		corrupt.Index = index
		s.fail(corrupt)
		return corrupt
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", s.name, err)
		s.fail(err)
		return err
	}
	*log = l
	return nil
}

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs adds a checksum to each entry that has none, verifies the entries that came from a
// leader, and only then stores them.
//
// The checksums are written into the entries in place, because the LogCache above keeps these
// pointers and serves them to followers. That is free of data races. On a leader, dispatchLogs
// calls StoreLogs on the main goroutine with the entries inside Apply futures. The callers of
// Apply read only the index, and only after the future resolves. Replication reads an entry only
// after setLastLog, and the FSM only after the commit; both follow the return. On a follower, the
// entries were just decoded for the current request. raft.BootstrapCluster runs alone. So there
// is no other reader before the return, and no writer after it.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	began := time.Now()
	s.storing.Store(&began)
	defer func() {
		s.storing.Store(nil)
		s.appends.record(began, time.Now())
	}()

	// A leader that cannot store a configuration change steps down, but still uses the new
	// configuration.
	critical := slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration })

	err := s.timedWrite("store log entries", critical, func() error {
		for _, l := range logs {
			if err := sealOrVerify(l); err != nil {
				return err
			}
		}
		return s.backend.StoreLogs(logs)
	})
	if err != nil {
		return err
	}
	for _, l := range logs {
		s.bytes.Add(int64(len(l.Data) + len(l.Extensions)))
	}
	s.setTruncated(false)
	return nil
}

// DeleteRange implements raft.LogStore.
func (s *Store) DeleteRange(from, to uint64) error {
	last, err := s.backend.LastIndex()
	if err != nil {
		return fmt.Errorf("%s: find the last log entry: %w", s.name, err)
	}
	err = s.write(fmt.Sprintf("delete log entries %d to %d", from, to), false, func() error {
		return s.backend.DeleteRange(from, to)
	})
	if err == nil && to >= last {
		s.setTruncated(true)
	}
	return err
}

func (s *Store) setTruncated(cut bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.truncated = cut
}

// Watch runs write, another write to the log's disk, and includes it in StoringSince. Calls must
// not overlap.
func (s *Store) Watch(write func() error) error {
	began := time.Now()
	s.watching.Store(&began)
	defer s.watching.Store(nil)
	return write()
}

// StoringSince returns the start time of the StoreLogs or Watch in flight, whichever is earlier,
// or zero if there is none. Raft never calls StoreLogs concurrently.
func (s *Store) StoringSince() time.Time {
	var since time.Time
	for _, began := range []*time.Time{s.storing.Load(), s.watching.Load()} {
		if began != nil && (since.IsZero() || began.Before(since)) {
			since = *began
		}
	}
	return since
}

// LogBytes returns the bytes of log entries stored since the last ResetLogBytes. Callers use it
// to trigger snapshots by size, because Raft counts only entries.
func (s *Store) LogBytes() int64 { return s.bytes.Load() }

// ResetLogBytes sets LogBytes to 0.
func (s *Store) ResetLogBytes() { s.bytes.Store(0) }

// write runs one backend write, unless the Store has failed. An error fails the Store unless it
// is recoverable. critical makes every error fatal, for writes that Raft does not undo in memory.
func (s *Store) write(step string, critical bool, do func() error) error {
	if err := s.failure(); err != nil {
		return err
	}
	err := do()
	if err == nil {
		// If another write has failed meanwhile, this one may have been reported as synced
		// although it was not.
		return s.failure()
	}
	err = fmt.Errorf("%s: %s: %w", s.name, step, err)
	s.mu.Lock()
	critical = critical || s.truncated
	s.mu.Unlock()
	if critical || !recoverable(err) {
		s.fail(err)
	}
	return err
}

// recoverable reports whether a write that failed with err left everything unchanged: on disk, in
// memory and in Raft's state.
//
// That is true if the entries were rejected before the write, if the backend returns ErrNoRoom,
// and if bbolt ran out of space while writing pages, because it writes to unused pages and rolls
// back. It is false if fsync ran out of space, which may have lost any data. The cases can be
// distinguished because bbolt returns the *fs.PathError of a write unchanged, but a bare errno
// from fdatasync and plain text from growing the file.
//
// After such an error, Raft steps down or reports the failure to the leader, and retries. There
// are two exceptions. If Raft has just deleted a conflicting suffix, it treats the deleted entry
// as its last one until the next is stored, and could build on it. For configuration changes, see
// StoreLogs.
func recoverable(err error) bool {
	if errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNoRoom) {
		return true
	}
	path, ok := errors.AsType[*fs.PathError](err)
	pageWrite := ok && path.Op == "write"
	return pageWrite && (errors.Is(path, syscall.ENOSPC) || errors.Is(path, syscall.EDQUOT))
}

func (s *Store) fail(err error) {
	s.mu.Lock()
	first := s.failed == nil
	if first {
		s.failed = err
	}
	s.mu.Unlock()
	if first {
		s.onFailure(err)
	}
}

func (s *Store) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}
