package session

import (
	"context"
	"errors"
	"io"
	"sync"
	"syscall"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/commandset"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/security"
	"nsqraft/lookupd/replica"
)

// When an nsqd exits, each member ends its own session of that nsqd. A member that has just
// failed cannot, so the nsqd would stay listed for --session-grace. A member that saw the nsqd
// disconnect therefore removes its orphaned sessions too.
const (
	// departureTick is the interval between checks. An nsqd that has only lost its connections
	// reconnects before the first one.
	departureTick = time.Second
	// departureTime is how long the checks continue. By then, the sessions of a failed member are
	// orphaned.
	departureTime = 10 * time.Second
)

// closedByExit reports whether the read error err, on an idle connection, is evidence that the nsqd
// has exited.
//
// An upstream nsqd also closes a connection when a response times out, and then needs up to 15 s to
// reconnect. This member's clock cannot show that timeout, because either side may have been
// stalled. The socket does: an nsqd that gave up never read the last response.
func (s *session) closedByExit(err error) bool {
	if presence.IsNsqraft(s.info) || s.acceptsPending { // reconnects before the first check if it is running
		return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) && s.deferring()
	}
	// A close with an unread response is a reset, not io.EOF.
	return errors.Is(err, io.EOF) && !wire.Unacknowledged(security.RawConn(s.conn))
}

// departures are the nsqds that have closed a connection to this member in the last
// departureTime. The zero value is empty and ready to use.
type departures struct {
	mu   sync.Mutex
	last map[string]time.Time // time of the disconnect, by ProducerID
}

func (d *departures) record(producer string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last == nil {
		d.last = make(map[string]time.Time)
	}
	d.last[producer] = time.Now()
}

// recent returns the ProducerIDs noted within departureTime, and drops older entries.
func (d *departures) recent() (producers []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for producer, at := range d.last {
		if time.Since(at) > departureTime {
			delete(d.last, producer)
			continue
		}
		producers = append(producers, producer)
	}
	return producers
}

// reviewDepartures ends the interrupted sessions that have expired, removes the orphaned sessions of
// nsqds that have exited, and records absences. It reports whether the member has a leader.
func (v *Server) reviewDepartures(ctx context.Context) (hasLeader bool) {
	for _, s := range v.sessions.interrupted.releaseExpired(v.sessions.connected) {
		if !v.sessions.left() {
			s.recordDeparture()
			s.commitEnd()
		}
	}
	if o := v.sessions.Overlay(); o != nil && o.Leaderless() {
		// Without a leader the registry cannot show disconnects, so the deadlines start when the
		// quorum returns.
		v.departures.postpone()
		v.quorumSince = time.Now()
		return false
	}
	v.endDeparted(ctx)
	if time.Since(v.quorumSince) > absentAfter+2*departureTick {
		v.commitDueAbsences(ctx)
	}
	return true
}

// postpone restarts departureTime for all entries.
func (d *departures) postpone() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	for producer := range d.last {
		d.last[producer] = now
	}
}

func (v *Server) endDeparted(ctx context.Context) {
	gone := v.departures.recent()
	if len(gone) == 0 || v.reg.CommandSet() < commandset.SharedAddresses {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	var ends []*replica.Proposal
	for _, producer := range gone {
		if p := v.reg.View().Producer(producer); p != nil && p.Orphaned() && !v.sessions.connected(producer) {
			ends = append(ends, v.reg.Submit(ctx, fsm.EndProducer(producer)))
		}
	}
	for _, end := range ends {
		end.Wait() // one that fails is tried again at the next tick
	}
}
