package raftguard

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

func TestSealedVoteMatchesNoCandidate(t *testing.T) {
	s := NewStore(raft.NewInmemStore(), "memory", func(err error) { t.Error(err) })
	for term := uint64(1); term <= 2; term++ {
		if err := errors.Join(s.SetUint64([]byte(voteTermKey), term), s.Set([]byte(voteCandidateKey), []byte("a:1"))); err != nil {
			t.Fatal(err)
		}
		if got, err := s.Get([]byte(voteCandidateKey)); string(got) != "a:1" || err != nil {
			t.Errorf("term %d: the new vote is for %q, %v; want a:1", term, got, err)
		}
		s.SealVote()
		// Raft would treat nil as no vote, and vote again.
		if got, err := s.Get([]byte(voteCandidateKey)); got == nil || string(got) == "a:1" || err != nil {
			t.Errorf("term %d: the sealed vote is for %q, %v; want a non-nil value other than a:1", term, got, err)
		}
	}
}
