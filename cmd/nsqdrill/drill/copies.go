package drill

import (
	"context"
	"fmt"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
)

// TakeoverAfter is the failover delay (--takeover-after) of the nsqds in the message
// replication drills.
const TakeoverAfter = 500 * time.Millisecond

// mindInterval is how often a replica checks whether the failover delay has passed.
const mindInterval = time.Second

// onOwner returns a script that slows the consumers to build a backlog, and then calls hit
// with a random nsqd as the primary.
func onOwner(hit func(b *breaker, owner string)) func(*breaker) {
	return func(b *breaker) {
		defer b.load.Slow()()
		b.hold(down)
		hit(b, b.nsqd())
	}
}

// hostLost wipes the primary and restarts it at a random time before or after the failover.
func hostLost(b *breaker, owner string) {
	x := b.begin(env.Fault{Kind: env.Wipe}, owner)
	b.hold(time.Duration(b.rng.Int64N(int64(brief))))
	b.endAll(x)
}

// keeperLost wipes the primary's replica, waits until a new replica is in sync, and then wipes
// the primary.
func keeperLost(b *breaker, owner string) {
	keeper := b.keeper(owner)
	first := b.begin(env.Fault{Kind: env.Wipe}, keeper)
	b.takenOver(keeper)
	second := b.begin(env.Fault{Kind: env.Wipe}, owner)
	b.hold(down)
	b.endAll(first, second)
}

func ownerCrash(b *breaker, owner string) { b.one(env.Fault{Kind: env.Kill}, 0, owner) }

func ownerBack(b *breaker, owner string) {
	x := b.begin(env.Fault{Kind: env.Kill}, owner)
	b.takenOver(owner)
	b.endAll(x)
}

func ownerCutOff(b *breaker, owner string) {
	x := b.begin(env.Fault{Kind: env.CutOff}, owner)
	b.takenOver(owner)
	b.hold(brief)
	b.endAll(x)
}

func takeoverElection(b *breaker, owner string) {
	leader := b.leader()
	lost := b.begin(env.Fault{Kind: env.Wipe}, owner)
	b.hold(TakeoverAfter + time.Duration(b.rng.Int64N(int64(mindInterval))))
	dead := b.begin(env.Fault{Kind: env.Kill}, leader)
	b.succeeded(dead, electWithin)
	b.takenOver(owner)
	b.endAll(dead, lost)
}

func rollingNSQDs(b *breaker) {
	defer b.load.Slow()()
	for _, nsqd := range names(b.env.NSQDs()) {
		b.hold(between)
		b.endAll(b.begin(env.Fault{Kind: env.Stop}, nsqd))
	}
}

// takenOver waits until the failover of the lost nsqd is complete and its messages are
// replicated again.
func (b *breaker) takenOver(nsqd string) {
	b.await("the message failover of "+nsqd, func(ctx context.Context) bool { return b.health.copied(ctx, nsqd) })
}

// keeper returns the name of owner's replica, waiting up to healWithin for it to have one.
func (b *breaker) keeper(owner string) (name string) {
	b.await(owner+" to have a replica", func(ctx context.Context) bool {
		name = b.health.keeperOf(ctx, owner)
		return name != ""
	})
	return name
}

func (b *breaker) await(what string, ok func(context.Context) bool) {
	b.do(func(ctx context.Context) error {
		if await(ctx, healWithin, ok) || ctx.Err() != nil {
			return ctx.Err()
		}
		return fmt.Errorf("timed out after %s waiting for %s", healWithin, what)
	})
}
