package drill

import (
	"context"
	"fmt"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
)

// TakeoverAfter is for how long an nsqd of a drill of copies may be gone before its keeper delivers
// what it had.
const TakeoverAfter = 500 * time.Millisecond

// mindInterval is how often a keeper looks whether that is over.
const mindInterval = time.Second

// onOwner has messages wait at the nsqds, and hits one.
func onOwner(hit func(b *breaker, owner string)) func(*breaker) {
	return func(b *breaker) {
		defer b.load.Slow()()
		b.hold(down)
		hit(b, b.nsqd())
	}
}

// hostLost starts the nsqd anew before its keeper has taken over, or after that.
func hostLost(b *breaker, owner string) {
	x := b.begin(env.Fault{Kind: env.Wipe}, owner)
	b.hold(time.Duration(b.rng.Int64N(int64(brief))))
	b.endAll(x)
}

// keeperLost loses an nsqd whose copies were all made when their keeper had been lost.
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

// takenOver waits until others deliver what nsqd had, which is gone, and have copies of it.
func (b *breaker) takenOver(nsqd string) {
	b.await("the message failover of "+nsqd, func(ctx context.Context) bool { return b.health.copied(ctx, nsqd) })
}

// keeper returns the name of the nsqd that has the copies of another, waiting for one if need be.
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
