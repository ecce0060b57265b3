package drill

import (
	"context"
	"fmt"
	"time"

	"nsqraft/internal/drill/env"
)

// TakeoverAfter is the failover delay (--takeover-after) of the nsqds in the message
// replication drills.
const TakeoverAfter = 500 * time.Millisecond

// failoverCheckInterval is how often a replica checks whether the failover delay has passed.
const failoverCheckInterval = time.Second

// onOwner returns a script that slows the consumers to build a backlog, and then calls hit
// with a random nsqd as the primary.
func onOwner(hit func(inj *injector, owner string)) func(*injector) {
	return func(inj *injector) {
		defer inj.load.Slow()()
		inj.hold(backlogBuilds)
		hit(inj, inj.nsqd())
	}
}

// hostLost wipes the primary and restarts it at a random time before or after the failover.
func hostLost(inj *injector, owner string) {
	x := inj.begin(env.Fault{Kind: env.Wipe}, owner)
	inj.hold(time.Duration(inj.rng.Int64N(int64(brief))))
	inj.endAll(x)
}

// keeperLost wipes the primary's replica, waits until a new replica is in sync, and then wipes
// the primary.
func keeperLost(inj *injector, owner string) {
	keeper := inj.awaitReplica(owner)
	first := inj.begin(env.Fault{Kind: env.Wipe}, keeper)
	inj.awaitFailover(keeper)
	second := inj.begin(env.Fault{Kind: env.Wipe}, owner)
	inj.hold(down)
	inj.endAll(first, second)
}

func ownerCrash(inj *injector, owner string) { inj.injectFor(env.Fault{Kind: env.Kill}, 0, owner) }

func ownerBack(inj *injector, owner string) {
	x := inj.begin(env.Fault{Kind: env.Kill}, owner)
	inj.awaitFailover(owner)
	inj.endAll(x)
}

func ownerCutOff(inj *injector, owner string) {
	x := inj.begin(env.Fault{Kind: env.CutOff}, owner)
	inj.awaitFailover(owner)
	inj.hold(brief)
	inj.endAll(x)
}

func takeoverElection(inj *injector, owner string) {
	leader := inj.leader()
	lost := inj.begin(env.Fault{Kind: env.Wipe}, owner)
	inj.hold(TakeoverAfter + time.Duration(inj.rng.Int64N(int64(failoverCheckInterval))))
	dead := inj.begin(env.Fault{Kind: env.Kill}, leader)
	inj.awaitNewLeader(dead, electionTimeout)
	inj.awaitFailover(owner)
	inj.endAll(dead, lost)
}

func rollingNSQDs(inj *injector) {
	defer inj.load.Slow()()
	for _, nsqd := range names(inj.env.NSQDs()) {
		inj.hold(pauseBetweenDrills)
		inj.endAll(inj.begin(env.Fault{Kind: env.Stop}, nsqd))
	}
}

// awaitFailover waits until the failover of the lost nsqd is complete and its messages are
// replicated again.
func (inj *injector) awaitFailover(nsqd string) {
	inj.await("the message failover of "+nsqd, func(ctx context.Context) bool { return inj.health.replicasInSync(ctx, nsqd) })
}

// awaitReplica returns the name of owner's replica, waiting up to recoveryTimeout for it to have one.
func (inj *injector) awaitReplica(owner string) (name string) {
	inj.await(owner+" to have a replica", func(ctx context.Context) bool {
		name = inj.health.replicaOf(ctx, owner)
		return name != ""
	})
	return name
}

func (inj *injector) await(what string, ok func(context.Context) bool) {
	inj.do(func(ctx context.Context) error {
		if await(ctx, recoveryTimeout, ok) || ctx.Err() != nil {
			return ctx.Err()
		}
		return fmt.Errorf("timed out after %s waiting for %s", recoveryTimeout, what)
	})
}
