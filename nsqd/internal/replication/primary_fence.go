package replication

import "time"

// A running primary fences itself, that is, stops delivering, while a holder may have taken over its messages:
// after a freeze, after the failover delay without contact to a holder or the registry, and when the
// registry reports a failover. An answer from either ends the fence, after a failover only with the merge.
//
// An isolated primary cannot tell a partition from the loss of its replica and the quorum. Its clients
// decide: the fence costs nothing while none reaches it, and ends soon after one does.

const (
	// freezeTime is the gap between two calls of StepHealth from which a holder may have ended its session.
	freezeTime = sessionTimeout - heartbeatInterval
	// isolatedWait is how long clients wait for an isolated primary. When a partition ends, it is the time
	// for a read of the registry that begins with the first client's command.
	isolatedWait = 2 * time.Second
	// thawWait is the least time for reaching the registry after a freeze, which may have stopped a member too.
	thawWait = 5 * time.Second
	// fenceInterval is the interval at which a fenced primary looks for clients.
	fenceInterval = 100 * time.Millisecond
)

// fenceState is a Primary's knowledge of whether it may still deliver.
type fenceState struct {
	checked   time.Time // the last call of checkFence
	thawed    time.Time // when the last freeze was detected
	confirmed time.Time // when the last request began that the registry or a recorded holder has answered
	fenced    bool      // implies Primary.holding
	doubted   time.Time // answers to earlier requests do not end the fence
	merging   time.Time // when the fence began to wait for a holder's finishes; zero if it has not
	demanded  time.Time // when a client was first active without contact; zero if none was
	appended  int64     // Primary.position at the last check
}

// confirm records the answer to a request that began at the given time. mu is held.
func (p *Primary) confirm(asked time.Time) {
	if asked.After(p.fence.confirmed) {
		p.fence.confirmed = asked
	}
}

// untilIsolated returns the time after which a holder may take over, unless an answer arrives. mu is held.
func (p *Primary) untilIsolated(now time.Time) time.Duration {
	return p.fence.confirmed.Add(max(p.o.TakeoverAfter, sessionTimeout)).Sub(now)
}

// checkFence begins a fence if the process was frozen, or is isolated from both its replica and the registry.
//
// It also renews the queues' permission to deliver. That permission expires during a freeze, so that the queues
// deliver nothing if they run before this step when the freeze ends.
func (p *Primary) checkFence() {
	if p.o.Copies < 2 { // replication is disabled
		return
	}

	consumed := p.o.Queues.Consumed() // Queues must not be called with mu held
	p.mu.Lock()
	now := p.o.Now()
	unlinked := p.streaming() == nil // a replica takes nothing over during a session
	// A freeze shows as a gap since the last check, so the first check cannot detect one. It counts even with a link,
	// because the replica may have ended that session meanwhile.
	frozen := !p.fence.checked.IsZero() && now.Sub(p.fence.checked) >= freezeTime
	// A failover is possible if it is automatic (TakeoverAfter > 0), and its delay has passed since the last answer.
	// Before the first answer, no fence is needed, because delivery is held back after every start.
	failoverPossible := p.o.TakeoverAfter > 0 && !p.fence.confirmed.IsZero() && p.untilIsolated(now) <= 0
	isolated := unlinked && failoverPossible

	// Clients wait for a fence only for a limited time (clientsWaited). That time starts with their first activity
	// while the primary is in doubt: during a fence, or when one may be about to begin.
	outOfContact := unlinked && p.registryFails() // isolation may follow
	inDoubt := frozen || isolated || outOfContact || p.fence.fenced
	published := p.position != p.fence.appended
	p.noteDemand(now, frozen, inDoubt, consumed || published)

	// Each freeze begins the fence again, because earlier answers are outdated. Isolation begins it only once. It
	// begins none if clients have already waited long enough, because the fence would then end at once.
	if frozen || (isolated && !p.fence.fenced && !p.clientsWaited(now)) {
		p.beginFence()
		signal(p.wakeConfig) // an answer of the registry ends the fence
	}
	p.fence.checked = now
	p.fence.appended = p.position
	p.mu.Unlock()

	// A new fence takes effect before the permission is renewed, so that no message is delivered in between.
	p.updateDelivery()
	p.o.Queues.DeliverUntil(now.Add(freezeTime))
}

// noteDemand records since when clients have used a primary that is in doubt about a failover; see clientsWaited.
// active means that one has done so since the last check. mu is held.
func (p *Primary) noteDemand(now time.Time, frozen, inDoubt, active bool) {
	if frozen {
		p.fence.thawed = now
	}
	if frozen || !inDoubt { // the duration of a freeze does not count as a wait for the registry
		p.fence.demanded = time.Time{}
	}
	if inDoubt && active && p.fence.demanded.IsZero() {
		p.fence.demanded = now
		if p.fence.fenced { // the partition may have just ended, and has then swallowed the pending request
			p.restartRead()
		}
	}
}

// beginFence makes the next updateDelivery stop delivery, unless a start or a disk failure controls it. mu is held.
func (p *Primary) beginFence() {
	p.fence.doubted = p.o.Now()
	p.fence.merging = time.Time{}
	delivering := !p.holding && p.disk.failure == nil && !p.left
	if delivering && len(p.registry.config.Holders()) > 0 {
		p.holding = true
		p.fence.fenced = true
		p.heir = ""
	}
}

// fenceAfterFailover makes delivery wait for the finishes of heir. mu is held.
func (p *Primary) fenceAfterFailover(heir string) {
	p.beginFence()
	p.heir = heir
	p.placement.sideAfter = time.Time{}
	delete(p.greeted, heir)
	if l := p.streaming(); l != nil { // see confirmLink
		l.send(requestRecords, nil)
	}
}

// confirmLink records the replica's answer to a request that was sent at the given time. A holder takes over
// nothing during a session, so the finishes of its greeting are still complete. mu is held.
func (p *Primary) confirmLink(l *Link, sent time.Time) {
	if l.recorded() {
		p.confirm(sent)
	}
	if p.holding && l.merge.applied && !sent.Before(p.fence.doubted) {
		p.greeted[l.holder.ID] = true
	}
}

func (p *Primary) clientsWaited(now time.Time) bool {
	return !p.fence.demanded.IsZero() && now.Sub(p.fence.demanded) >= isolatedWait && now.Sub(p.fence.thawed) >= thawWait
}

// fenceOver reports whether the outcome of any failover is known, or else was awaited for long enough. mu is held.
func (p *Primary) fenceOver(now time.Time) (known, expired bool) {
	if !p.awaitsFinishes() {
		return !p.fence.confirmed.Before(p.fence.doubted), p.clientsWaited(now)
	}
	if p.fence.merging.IsZero() {
		p.fence.merging = now
	}
	return false, now.Sub(p.fence.merging) >= holdTimeout
}
