package session

import (
	"bufio"
	"time"
)

// The nsqds of versions 0.1.0 to 0.4.0 disconnect when they read PENDING; see session.rejectsPending.

const (
	// maxReadAhead is the number of commands that an nsqraft nsqd sends without an answer.
	maxReadAhead = 1024
	// readAheadWait is how long readsAhead waits for the next of them.
	readAheadWait = 50 * time.Millisecond
)

// readsAhead reports whether another command should be read before the round is answered. An
// nsqd that disconnects at the first PENDING must get its whole replay into the overlay first.
func (s *session) readsAhead() bool {
	if !s.rejectsPending || !s.round.deferred {
		return false
	}
	if len(s.responses) >= maxReadAhead || s.round.ctx.Err() != nil { // the nsqd is waiting for its responses
		return false
	}
	s.conn.SetReadDeadline(time.Now().Add(readAheadWait))
	_, err := s.r.Peek(1)
	return err == nil
}

// holdResponses enlarges the write buffer of a deferred round, so that no response leaves before all
// commands are in the overlay; see readsAhead.
func (s *session) holdResponses() error {
	if !s.rejectsPending || !s.round.deferred {
		return nil
	}
	if err := s.w.Flush(); err != nil {
		return err
	}
	s.w = bufio.NewWriterSize(timedWriter{s.conn}, 1<<10+len(s.responses)*(4+len(pendingText)))
	return nil
}
