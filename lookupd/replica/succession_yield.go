package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// slowLog is what a write to the leader's log may take. A command waits for the
	// batch on its way and then for its own, and each of them for the write in
	// progress and then for its own: four writes, within RegisterTimeout.
	slowLog = 150 * time.Millisecond
	// yieldTick is how often the leader looks.
	yieldTick = 50 * time.Millisecond
	// fasterLog is how many times as fast another member's has to be. Where the disks
	// of all are slow leadership stays where it is.
	fasterLog = 3
	// yieldPause is the least time between two such attempts of a member. It can be
	// short: leadership that comes back has met a slower disk.
	yieldPause = 10 * time.Second
)

// yield hands leadership on if every commit waits for this member's disk, and with
// another leader would not: for a commit the faster majority is enough, but Raft
// has the leader write an entry before it sends it to anyone. What all writes took
// here at least is held against what any took there: should the disks of all have
// become slow just now, the others have not said so yet.
func (s *succession) yield(ctx context.Context) {
	took, _ := s.took()
	if took < slowLog || !s.yielded.IsZero() && time.Since(s.yielded) < yieldPause {
		return
	}
	to, theirs, ok := s.fastest()
	if !ok || theirs*fasterLog > took {
		return
	}
	s.log.Warn("this member's disk is slow; transferring leadership to a member with a faster disk", "write", took.Round(time.Millisecond),
		"node", nodeOf(to.ID), "its_write", theirs.Round(time.Microsecond))
	s.yielded = time.Now() // also if it fails: writes are refused meanwhile
	transfer, cancel := context.WithTimeout(ctx, dutyTimeout)
	defer cancel()
	if err := s.transferLocally(transfer, nodeOf(to.ID)); err != nil && ctx.Err() == nil { // ctx ends with leadership
		s.log.Warn("leadership transfer failed", "err", err)
	}
}

// fastest returns the voter whose log takes least, of those that answer and have
// said what it takes.
func (s *succession) fastest() (best raft.Server, took time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.quorum.servers() {
		theirs := s.theirs[nodeOf(other.ID)]
		if other.Suffrage != raft.Voter || other.ID == s.quorum.self || theirs == 0 || ok && theirs >= took {
			continue
		}
		if _, answers := s.quorum.answers(other); answers {
			best, took, ok = other, theirs, true
		}
	}
	return best, took, ok
}

// beginTerm forgets what the others said to this member when it led before.
func (s *succession) beginTerm() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.theirs = make(map[string]time.Duration)
}

// noteLogWrite notes how long writes to another member's log take lately.
func (s *succession) noteLogWrite(node string, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.theirs[node] = took
}
