package replication

import (
	"sync"
	"time"
)

const (
	// ProgressInterval is the interval between calls of Session.Progress. It delays the report of a hung disk.
	ProgressInterval = 250 * time.Millisecond
	// receiveTime is how long a part of a request counts as progress.
	receiveTime = time.Second

	// A holder reports progress for up to syncTime while it waits for its disk. No publish waits for a
	// greeting, which may take greetingTime.
	syncTime     = 10 * time.Second
	greetingTime = 30 * time.Second
)

// A pulse records the activity of a session, so that neither side takes a slow link or disk for a dead
// peer. It is safe for concurrent use.
type pulse struct {
	mu        sync.Mutex
	heard     time.Time // when bytes last arrived, or a request was answered
	receiving bool      // those bytes belong to a request that is incomplete
	handling  time.Time // until when the current request counts as progress
}

// Receiving records that a part of a request has arrived.
func (s *Session) Receiving() {
	p := &s.pulse
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heard, p.receiving = s.r.o.Now(), true
}

// Progress returns a response that tells the primary to keep waiting, or nil if none is due. It may be
// called concurrently with the session's other methods.
func (s *Session) Progress() []byte {
	p := &s.pulse
	now := s.r.o.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	arriving := p.receiving && now.Sub(p.heard) < receiveTime
	if now.Before(p.handling) || arriving {
		return s.flagStall(make([]byte, responseHeader))
	}
	return nil
}

// beat records a complete request that may take until the given time, or its response.
func (p *pulse) beat(now, until time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heard = now
	p.receiving = false
	p.handling = until
}

// silence returns the time since the last activity. A request that waits for the disk is one.
func (p *pulse) silence(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Before(p.handling) {
		return 0
	}
	return now.Sub(p.heard)
}
