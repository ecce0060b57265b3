package lookupd

import (
	"context"
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/replica"
)

// An nsqd that ends closes its connections, and each member ends the session that it holds.
// On a member that has died a moment before nobody does, and the nsqd would be listed for
// --session-grace. So who has seen it go looks for what is left of it.
const (
	// departureTick is how often: an nsqd that has only lost its connections is back
	// before the first time.
	departureTick = time.Second
	// departureTime is for how long: by then a member that has died is known to be dead.
	departureTime = 10 * time.Second
)

// departures are the nsqds that have closed a connection to this member in the last
// departureTime. The zero value is empty and ready to use.
type departures struct {
	mu   sync.Mutex
	last map[string]time.Time // when, by ProducerID
}

func (d *departures) note(producer string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last == nil {
		d.last = make(map[string]time.Time)
	}
	d.last[producer] = time.Now()
}

// recent returns them, and forgets the others.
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

// followDepartures ends what nsqds that have gone have left on members that have died, and has
// the registry remember those that went without a word. It returns when ctx ends.
func (v *v1) followDepartures(ctx context.Context) {
	tick := time.NewTicker(departureTick)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			v.reviewDepartures(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (v *v1) reviewDepartures(ctx context.Context) {
	for _, s := range v.sessions.interrupted.releaseExpired(v.sessions.connected) {
		if !v.sessions.left() {
			s.noteDeparture()
			s.commitEnd()
		}
	}
	if o := v.sessions.overlay(); o != nil && o.Leaderless() {
		// The registry cannot show who has left, so the deadlines start when it can.
		v.departures.postpone()
		v.quorumSince = time.Now()
		return
	}
	v.endDeparted(ctx)
	if time.Since(v.quorumSince) > absentAfter+2*departureTick {
		v.noteAbsent(ctx)
	}
	v.renewMemories(ctx)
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

func (v *v1) endDeparted(ctx context.Context) {
	gone := v.departures.recent()
	if len(gone) == 0 || v.reg.CommandSet() < 2 {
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
