package replication

import (
	"slices"
	"time"

	"nsqraft/nsqd/internal/idset"
)

// switchoverTimeout bounds a switchover, counted from the last progress of the previous link.
const switchoverTimeout = 5 * time.Second

// A switchover is the time in which a primary with Options.Required expects a new link. Publishes wait for
// it instead of failing. The messages that no holder has acknowledged are then sent again, because the
// scan of a large backlog would reach them too late.
type switchover struct {
	began, until time.Time
	initial      bool          // this process has had no link yet, and so is not ready
	pending      outbox        // sends nothing; its requests move to the new link
	done         chan struct{} // closed when the switchover has ended
}

// beginSwitchover starts a switchover that lasts at most switchoverTimeout from since. mu is held.
func (p *Primary) beginSwitchover(since time.Time) *switchover {
	p.switchover = &switchover{began: p.o.Now(), until: since.Add(switchoverTimeout), done: make(chan struct{})}
	return p.switchover
}

// mayLink reports whether the primary will look for another replica. mu is held.
func (p *Primary) mayLink() bool {
	return !p.linksDisabled() && !p.stopping
}

// switchFrom starts a switchover if publishes depend on l, which is about to end. mu is held.
func (p *Primary) switchFrom(l *Link) {
	carriesPublishes := p.o.Required && l == p.streaming() && l.recorded()
	if !carriesPublishes || p.switchover != nil || !p.mayLink() {
		return
	}
	// A request that has failed twice may be the cause.
	if !l.out.resending() {
		p.beginSwitchover(l.waiting).pending.full = l.out.takeAppended()
	}
}

// AwaitReplica implements Log.
func (p *Primary) AwaitReplica() {
	if !p.o.Required {
		return
	}
	p.mu.Lock()
	s := p.switchover
	p.mu.Unlock()
	if s != nil {
		<-s.done
	}
}

// advanceSwitchover ends a switchover that has succeeded or has run out of time. mu is held.
func (p *Primary) advanceSwitchover() {
	switch s, l := p.switchover, p.streaming(); {
	case s == nil:
	case l != nil && l.recorded():
		l.resend(&s.pending)
		p.endSwitchover()
	case !p.mayLink(), !p.o.Now().Before(s.until), s.pending.bodies > maxBehind: // a restore does not wait for its receipts
		p.endSwitchover()
	}
}

// endSwitchover releases the waiting publishes. Those whose messages were not sent again fail. mu is held.
func (p *Primary) endSwitchover() {
	if s := p.switchover; s != nil {
		s.pending.abandon()
		close(s.done)
		p.switchover = nil
	}
}

// resend moves the requests of a switchover to the link. It moves none if this nsqd has lost one of their
// messages meanwhile, because the merge would not restore it. p.mu is held.
func (l *Link) resend(pending *outbox) {
	pending.seal()
	puts := make([][]record, len(pending.full))
	for i, req := range pending.full {
		records, err := decodeRecords(req.data[commandHeader+requestHeader:])
		puts[i] = slices.DeleteFunc(records, func(r record) bool { return r.kind != recordPut })
		if err != nil || slices.ContainsFunc(puts[i], l.p.ledger.lacks) {
			return
		}
	}
	for i, req := range pending.takeAppended() {
		l.out.resend(req, puts[i])
		l.merge.shared = true
	}
	for _, r := range slices.Concat(puts...) {
		for _, queue := range r.queues { // consumers have continued
			l.finish(queue, slices.Collect(idset.Of(r.keys...).Intersect(&l.p.ledger[queue].finished).All()))
		}
	}
	signal(l.urgent)
}

// lacks reports whether a message of a recordPut is neither unfinished nor finished in one of its queues.
func (l ledger) lacks(r record) bool {
	return slices.ContainsFunc(r.queues, func(queue string) bool { return !l.account(queue).unknown(idset.Of(r.keys...)).Empty() })
}
