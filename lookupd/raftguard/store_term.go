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

type termWrite struct {
	term  uint64
	saved time.Time // zero while the write is in progress
}

// electing reports whether this server entered term so recently that the writes of its
// election may still be in progress.
func (s *Store) electing(term uint64) bool {
	w := s.term.Load()
	return w != nil && w.term == term && (w.saved.IsZero() || time.Since(w.saved) < min(electionWrites*s.writeTimes().last, maxTimeout))
}

type termStore struct {
	*Store
	stop <-chan struct{}
	log  hclog.Logger
}

func (s *termStore) SetUint64(key []byte, term uint64) error {
	if string(key) != currentTermKey {
		return s.Store.SetUint64(key, term)
	}
	// Raft also saves an unchanged term: in NewRaft, whose caller must not block, and whenever
	// a candidate returns to its leader. An absent term reads as 0.
	if stored, _ := s.GetUint64(key); stored == term && s.failure() == nil {
		return nil
	}
	s.term.Store(&termWrite{term: term})
	for first := true; ; first = false {
		err := s.Store.SetUint64(key, term)
		if err == nil {
			s.term.Store(&termWrite{term, time.Now()})
			return nil
		}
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
