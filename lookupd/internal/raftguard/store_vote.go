package raftguard

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Raft writes a vote as two values: the term, then the candidate. A crash between them pairs the
// new term with the candidate of an older vote. If that candidate asks again, Raft treats the
// request as a duplicate and grants it without checking the log (#661). So Store keeps the term
// in memory until the candidate is set, and writes both as one record.
const (
	voteTermKey      = "LastVoteTerm" // raft's
	voteCandidateKey = "LastVoteCand" // raft's
	voteKey          = "LastVote"     // Store's record: the term as 8 bytes, big-endian, then the candidate
)

// errNotFound has the text by which Raft recognizes an absent value. A backend may also return an
// empty value without an error.
var errNotFound = errors.New("not found")

// SetUint64 implements raft.StableStore. The term of a vote is stored, and becomes readable, only
// when its candidate is set.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if string(key) == voteTermKey {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.voteTerm = &value
		return s.failed
	}
	return s.timedWrite("set "+string(key), false, func() error {
		return s.backend.SetUint64(key, value)
	})
}

// Set implements raft.StableStore. Setting the candidate of a vote writes the candidate and the
// term as one record, and fails unless SetUint64 has set the term first.
func (s *Store) Set(key, value []byte) error {
	if string(key) == voteCandidateKey {
		return s.setVote(value)
	}
	return s.timedWrite("set "+string(key), false, func() error {
		return s.backend.Set(key, value)
	})
}

func (s *Store) setVote(candidate []byte) error {
	s.mu.Lock()
	term := s.voteTerm
	s.voteTerm = nil
	s.mu.Unlock()
	if term == nil {
		return fmt.Errorf("%s: vote for %q has no term", s.name, candidate)
	}
	record := append(binary.BigEndian.AppendUint64(nil, *term), candidate...)
	err := s.timedWrite(fmt.Sprintf("vote for %q in term %d", candidate, *term), false, func() error {
		return s.backend.Set([]byte(voteKey), record)
	})
	if err == nil {
		s.sealed.Store(false)
	}
	return err
}

// SealVote prevents Raft from granting the stored vote a second time. Raft identifies the
// candidate by its address, so a server that took over that address would get the vote too.
// Call it whenever addresses may have changed. Later votes are not affected.
func (s *Store) SealVote() { s.sealed.Store(true) }

// GetOptional is Get, but returns nil and no error for an absent key.
func (s *Store) GetOptional(key []byte) ([]byte, error) {
	value, err := s.Get(key)
	if err != nil && err.Error() == errNotFound.Error() {
		return nil, nil
	}
	return value, err
}

// GetUint64 implements raft.StableStore. Before the first vote the error for
// its term is the text "not found", which Raft looks for.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	if string(key) == voteTermKey {
		term, _, err := s.vote()
		return term, err
	}
	return s.backend.GetUint64(key)
}

// Get implements raft.StableStore, as GetUint64 does.
func (s *Store) Get(key []byte) ([]byte, error) {
	if string(key) == voteCandidateKey {
		_, candidate, err := s.vote()
		if err == nil && s.sealed.Load() {
			return []byte("sealed"), nil // not an address
		}
		return candidate, err
	}
	return s.backend.Get(key)
}

func (s *Store) vote() (term uint64, candidate []byte, err error) {
	record, err := s.backend.Get([]byte(voteKey))
	if err != nil {
		return 0, nil, err
	}
	if len(record) == 0 {
		return 0, nil, errNotFound
	}
	if len(record) < 8 {
		return 0, nil, fmt.Errorf("%s: vote record of %d bytes is too short", s.name, len(record))
	}
	return binary.BigEndian.Uint64(record), record[8:], nil
}
