package replication

import (
	"maps"
	"slices"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/idset"
)

// In a hand-over, the replica takes over the copy while its primary waits on the same link. If the link
// breaks before the end, the primary still has its messages, and starts again.

// batchTimeout is how long a primary waits for one batch of its replica's import, which may create and sync
// thousands of queues. A hand-over that starts again with another replica duplicates the messages.
const batchTimeout = 2 * time.Minute

// A handOver is the progress of a hand-over on a Link.
type handOver struct {
	messages ledger // as of the request
	accepted bool
	pending  bool // the replica has yet to import the messages, or to replicate them
}

// HandOver asks an in-sync replica to deliver this nsqd's messages. It reports whether they are in that
// nsqd's queues, and replicated again unless no nsqd is left for that. It does not block, and is called
// until it returns true. No more messages may be queued.
//
// The replica takes over the messages as they are at the request, so a later delivery or an unfinished transfer
// would duplicate them. The queues are therefore quiesced first, and continue if the replica is lost.
func (p *Primary) HandOver() bool {
	p.mu.Lock()
	possible := p.handedOver || p.handingOver() || p.handOverLink() != nil
	p.mu.Unlock()
	if !possible {
		p.o.Queues.EndQuiescence()
		return false
	}
	quiescent := p.o.Queues.Quiesce()

	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.handOverLink(); l != nil && quiescent {
		l.handOver = &handOver{messages: p.ledger.cloneSets()}
		l.send(requestHandOff, nil)
	}
	return p.handedOver
}

// handOverLink returns the link on which a hand-over can begin, or nil. mu is held.
func (p *Primary) handOverLink() *Link {
	l := p.inSync()
	if l == nil || l.handOver != nil || p.handedOver {
		return nil
	}
	// Until the registry lists the earlier replicas as obsolete, they would deliver their copies too.
	recorded := p.registry.config.Replica.ID == l.holder.ID && l.coversMerged() && len(p.superseded(l.covered)) == 0
	if recorded || p.registryFails() {
		return l
	}
	return nil
}

// handingOver reports whether a hand-over is in progress. mu is held.
func (p *Primary) handingOver() bool { return p.main != nil && p.main.handOver != nil }

// endHandOver completes a hand-over that the replica has confirmed. If the messages have two other copies,
// it drops them here: a later start on this disk may not find the replica any more.
func (l *Link) endHandOver() error {
	p := l.p
	dropped := make(map[string]*idset.Set)
	p.mu.Lock()
	p.left = true
	for queue, a := range l.handOver.messages {
		if !l.provisional && !a.unfinished.Empty() {
			dropped[queue] = &a.unfinished
			p.ledger.account(queue).finish(slices.Collect(a.unfinished.All()))
			p.dirty = true
		}
	}
	if l.provisional {
		p.o.Log.Warn("the messages were handed over, but their new nsqd has no replica; they also remain on this disk",
			"replica", l.holder.Address)
	}
	p.mu.Unlock()

	p.Save()
	for _, queue := range slices.Sorted(maps.Keys(dropped)) {
		p.o.Queues.Discard(queue, dropped[queue])
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.handedOver = true
	return nil
}

// acceptHandOver ends the session's use of the copy, so that the import can begin. copy.mu is held.
func (s *Session) acceptHandOver(response []byte) error {
	c := s.copy
	whole := c.completeness == replicaset.Complete
	if err := c.update(func(f *copyFacts) { f.HandedOver, f.Whole = true, whole }); err != nil {
		return err
	}
	s.handedOver = c.facts.Session
	s.handedNothing = c.store.ledger.count() == 0 && !c.facts.Provisional
	c.endSession(true)
	c.expectBatch()
	return s.reportHandOver(response)
}

// expectBatch records that a batch of the import begins. mu is held.
func (c *heldCopy) expectBatch() { c.importDue.Store(new(c.r.o.Now().Add(batchTimeout))) }

// awaitsImport reports whether the session's hand-over waits for an import that is advancing. It does not need
// copy.mu, which a batch can hold for longer than responseTimeout.
func (s *Session) awaitsImport(now time.Time) bool {
	due := s.copy.importDue.Load()
	waiting := s.handedOver != 0 && !s.handedNothing
	advancing := due != nil && now.Before(*due)
	return waiting && advancing
}

// reportHandOver sets the flags of a response after a hand-over. copy.mu is held.
func (s *Session) reportHandOver(response []byte) error {
	c := s.copy
	own := s.r.own
	f := &c.facts
	switch {
	case s.handedNothing: // the primary has nothing to wait for
	case f.Session != s.handedOver || !f.HandedOver || c.completeness != replicaset.Complete:
		return busy("the hand-over was interrupted")
	case !f.Imported, f.Provisional && (own == nil || own.mayReplicate()):
		response[8] |= flagPending
	}
	return nil
}

// mayReplicate reports whether messages that are not replicated yet can be expected to become so.
func (p *Primary) mayReplicate() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.placement.alone && !p.registry.cloned
}
