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

// failoverCheckInterval is how often a replica checks whether the failover delay has passed.
const failoverCheckInterval = time.Second

// onOwner returns a script that slows the consumers to build a backlog, and then calls hit
// with a random nsqd as the primary.
func onOwner(hit func(b *injector, owner string)) func(*injector) {
	return func(b *injector) {
		defer b.load.Slow()()
		b.hold(down)
		hit(b, b.nsqd())
	}
}

// hostLost wipes the primary and restarts it at a random time before or after the failover.
func hostLost(b *injector, owner string) {
	x := b.begin(env.Fault{Kind: env.Wipe}, owner)
	b.hold(time.Duration(b.rng.Int64N(int64(brief))))
	b.endAll(x)
}

// keeperLost wipes the primary's replica, waits until a new replica is in sync, and then wipes
// the primary.
func keeperLost(b *injector, owner string) {
	keeper := b.awaitReplica(owner)
	first := b.begin(env.Fault{Kind: env.Wipe}, keeper)
	b.awaitFailover(keeper)
	second := b.begin(env.Fault{Kind: env.Wipe}, owner)
	b.hold(down)
	b.endAll(first, second)
}

func ownerCrash(b *injector, owner string) { b.injectFor(env.Fault{Kind: env.Kill}, 0, owner) }

func ownerBack(b *injector, owner string) {
	x := b.begin(env.Fault{Kind: env.Kill}, owner)
	b.awaitFailover(owner)
	b.endAll(x)
}

func ownerCutOff(b *injector, owner string) {
	x := b.begin(env.Fault{Kind: env.CutOff}, owner)
	b.awaitFailover(owner)
	b.hold(brief)
	b.endAll(x)
}

func takeoverElection(b *injector, owner string) {
	leader := b.leader()
	lost := b.begin(env.Fault{Kind: env.Wipe}, owner)
	b.hold(TakeoverAfter + time.Duration(b.rng.Int64N(int64(failoverCheckInterval))))
	dead := b.begin(env.Fault{Kind: env.Kill}, leader)
	b.awaitNewLeader(dead, electionTimeout)
	b.awaitFailover(owner)
	b.endAll(dead, lost)
}

func rollingNSQDs(b *injector) {
	defer b.load.Slow()()
	for _, nsqd := range names(b.env.NSQDs()) {
		b.hold(pauseBetweenDrills)
		b.endAll(b.begin(env.Fault{Kind: env.Stop}, nsqd))
	}
}

// awaitFailover waits until the failover of the lost nsqd is complete and its messages are
// replicated again.
func (b *injector) awaitFailover(nsqd string) {
	b.await("the message failover of "+nsqd, func(ctx context.Context) bool { return b.health.replicasInSync(ctx, nsqd) })
}

// awaitReplica returns the name of owner's replica, waiting up to recoveryTimeout for it to have one.
func (b *injector) awaitReplica(owner string) (name string) {
	b.await(owner+" to have a replica", func(ctx context.Context) bool {
		name = b.health.replicaOf(ctx, owner)
		return name != ""
	})
	return name
}

func (b *injector) await(what string, ok func(context.Context) bool) {
	b.do(func(ctx context.Context) error {
		if await(ctx, recoveryTimeout, ok) || ctx.Err() != nil {
			return ctx.Err()
		}
		return fmt.Errorf("timed out after %s waiting for %s", recoveryTimeout, what)
	})
}
