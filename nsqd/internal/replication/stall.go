package replication

import (
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// A holder whose disk hangs accepts no new session, and sets flagHung in the running ones. Its primaries
// then select another replica, and a primary whose own disk hangs gives way (primary_disk.go). Neither
// helps if both disks have stalled, as on shared storage. That link therefore stays, and continues without
// a merge when the stall ends.

const (
	// minHangTime is the least stall after which a primary gives way. Its replica has reported a shared
	// stall by then: an idle nsqd uses its disk every second, and a stalled primary sends a heartbeat at each Tick.
	minHangTime = datadir.HangTime + 1500*time.Millisecond
	// minSharedStall is the primary's own stall from which it shares that of its replica.
	minSharedStall = time.Second
	// sharedStallGrace is how long a stall counts after it was last seen, because one disk recovers first.
	sharedStallGrace = 2 * time.Second
	// idleHangTime is how long a hung replica that has all messages is kept, while the primary tests its own disk.
	idleHangTime = 4 * time.Second
)

func (o *Options) stall() datadir.Stall {
	if o.Stall == nil {
		return datadir.Stall{}
	}
	return o.Stall()
}

// diskHangs reports whether this nsqd's disk is unfit for copies. They need it even if the nsqd's own
// messages are in memory.
func (o *Options) diskHangs() bool {
	s := o.stall()
	return s.Failing || s.For >= datadir.LongHangTime
}

// flagStall sets flagHung in the response if the disk hangs, and returns the response.
func (s *Session) flagStall(response []byte) []byte {
	if s.r.o.diskHangs() {
		response[8] |= flagHung
	}
	return response
}

// holderHangs handles flagHung. p.mu is not held.
func (l *Link) holderHangs() {
	p := l.p
	own := l.p.o.stall()
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.o.Now()
	p.noteStall(own, now)
	if now.Sub(p.disk.holderHung) > sharedStallGrace {
		p.disk.holderHungSince = now
		p.dirty = true // saving the ledger tests the disk of an idle primary
	}
	p.disk.holderHung = now

	switch {
	case l == p.main && p.hasStalled(now):
		p.disk.sharedStall = now
	case l == p.inSync() && l.position == p.position && now.Sub(p.disk.holderHungSince) < idleHangTime:
	case l.handOver == nil: // an import has its own timeout
		l.end(refusal(datadir.ErrHung))
	}
}

// noteStall records the current stall of this nsqd's disk. mu is held.
func (p *Primary) noteStall(s datadir.Stall, now time.Time) {
	if s.For >= minSharedStall {
		p.disk.stalled = now
	}
}

// hasStalled reports whether this nsqd's disk has stalled within sharedStallGrace. mu is held.
func (p *Primary) hasStalled(now time.Time) bool { return now.Sub(p.disk.stalled) < sharedStallGrace }

// hangsTooLong reports whether the primary must give way because of the stall s. Until then, it delivers what
// it can read. mu is held.
func (p *Primary) hangsTooLong(s datadir.Stall, now time.Time) bool {
	return s.Failing && s.For >= max(minHangTime, p.failoverDelay()/2) && now.Sub(p.disk.sharedStall) >= sharedStallGrace
}
