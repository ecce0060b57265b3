package session

import (
	"context"
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/replica"
)

// departures holds the nsqds in the stage liveness.Exited. The zero value is ready to use.
//
// When an nsqd exits, each member ends its own session of that nsqd. A member that has just
// failed cannot, so the nsqd would stay listed for --session-grace. A member that saw the nsqd
// exit therefore removes its orphaned sessions too.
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

// recent drops the expired entries, and returns the facts that it knows about the others, by ProducerID.
func (d *departures) recent() map[string]liveness.Facts {
	d.mu.Lock()
	defer d.mu.Unlock()
	recent := make(map[string]liveness.Facts)
	for producer, at := range d.last {
		facts := liveness.Facts{Stage: liveness.Exited, Elapsed: time.Since(at)}
		if liveness.Decide(facts).Action == liveness.Forget {
			delete(d.last, producer)
			continue
		}
		recent[producer] = facts
	}
	return recent
}

// reviewDepartures ends the interrupted sessions that have expired, removes the orphaned sessions of
// nsqds that have exited, and records absences. It reports whether the member has a leader.
func (srv *Server) reviewDepartures(ctx context.Context) (hasLeader bool) {
	logged := make(map[string]bool) // an nsqd can have two interrupted sessions
	for _, s := range srv.sessions.interrupted.releaseExpired(srv.sessions.connected) {
		if !srv.sessions.left() {
			if producer := fsm.ProducerID(s.info); !logged[producer] {
				logged[producer] = true
				s.logDeparture()
			}
			s.recordDeparture()
			s.commitEnd()
		}
	}
	if o := srv.sessions.Overlay(); o != nil && o.Leaderless() {
		// Without a leader the registry cannot show disconnects, so the deadlines start when the
		// quorum returns.
		srv.departures.postpone()
		srv.quorumSince = time.Now()
		return false
	}
	srv.commitByes(ctx)
	srv.endDeparted(ctx)
	srv.commitDueAbsences(ctx)
	return true
}

// postpone restarts the time of all entries.
func (d *departures) postpone() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	for producer := range d.last {
		d.last[producer] = now
	}
}

func (srv *Server) endDeparted(ctx context.Context) {
	gone := srv.departures.recent()
	if len(gone) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	var ends []*replica.Proposal
	for producer, facts := range gone {
		p := srv.reg.View().Producer(producer)
		facts.Orphaned = p != nil && p.Orphaned()
		facts.Reconnected = srv.sessions.connected(producer)
		if liveness.Decide(facts).Action == liveness.EndOrphans {
			ends = append(ends, srv.reg.Submit(ctx, fsm.EndProducer(producer)))
		}
	}
	for _, end := range ends {
		end.Wait() // one that fails is tried again at the next tick
	}
}
