package raftguard

import (
	"runtime"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	currentTermKey = "CurrentTerm" // Raft's
	// termRetry is the interval between attempts to save the term on a full disk.
	termRetry = 250 * time.Millisecond
)

// Stable returns the stable store to pass to raft.NewRaft. Raft panics when it cannot save its
// term, so this store never returns that error. On a full disk it retries until the write
// succeeds; meanwhile the server neither votes nor acknowledges entries. Any other error is
// reported to the onFailure of s. Close stop before waiting for Raft to shut down.
func (s *Store) Stable(stop <-chan struct{}, log hclog.Logger) raft.StableStore {
	return &termStore{s, stop, log}
}

// A termWrite is a write of the current term. electing uses it to recognize a running election.
type termWrite struct {
	term  uint64
	saved time.Time // zero while the write is in progress
}

// electing reports whether this server entered term so recently that the writes of its
// election may still be in progress.
func (s *Store) electing(term uint64) bool {
	w := s.term.Load()
	if w == nil || w.term != term {
		return false
	}
	stillSaving := w.saved.IsZero()
	return stillSaving || time.Since(w.saved) < min(electionWrites*s.writeTimes().last, maxTimeout)
}

// A termStore is the raft.StableStore that Store.Stable returns.
type termStore struct {
	*Store
	stop <-chan struct{}
	log  hclog.Logger
}

// SetUint64 implements raft.StableStore. For the key of the current term, it returns only when the term is
// durable, and never returns an error, because Raft would panic. It retries until the write succeeds, which
// blocks Raft's main goroutine. If stop is closed first, it ends that goroutine.
func (s *termStore) SetUint64(key []byte, term uint64) error {
	if string(key) != currentTermKey {
		return s.Store.SetUint64(key, term)
	}
	// Raft also saves an unchanged term: in NewRaft, and whenever a candidate becomes a follower of its old leader again.
	// That write is skipped, so that a full disk does not block NewRaft.
	//
	// The error of the read is ignored, because stored is then 0. That can skip only the write of term 0, which is
	// equivalent to an absent term.
	//
	// The write is not skipped if the Store has failed permanently, because the term that was read may then not be
	// durable. Such a Store blocks below until stop is closed, so it must not be passed to NewRaft.
	if stored, _ := s.GetUint64(key); stored == term && s.failure() == nil {
		return nil
	}

	// A new term indicates an election. The start and the end of the write are recorded, so that the transport can
	// refuse pre-votes that would disturb that election.
	s.term.Store(&termWrite{term: term})
	for first := true; ; first = false {
		err := s.Store.SetUint64(key, term)
		if err == nil {
			s.term.Store(&termWrite{term, time.Now()})
			return nil
		}
		// If the Store has not failed permanently, the error is a full disk, which is logged once. A permanent failure
		// has already been reported to onFailure. Every retry then fails too, until stop is closed.
		if first && s.failure() == nil {
			s.log.Error("cannot save the Raft term: the disk is full; "+
				"this member cannot vote or replicate until you free space in --data-path", "term", term, "err", err)
		}
		select {
		case <-time.After(termRetry):
		case <-s.stop:
			// Returning nil would let Raft act on a term that is not durable. Raft's main
			// goroutine cleans up in deferred calls, so its shutdown still completes.
			runtime.Goexit()
		}
	}
}
