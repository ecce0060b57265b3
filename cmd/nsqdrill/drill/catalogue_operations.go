package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
	"nsqraft/cmd/nsqdrill/drill/history"
)

// lateClock starts two followers with wrong clocks, corrects the clocks, and then creates
// tombstones through every member.
func lateClock(b *injector) {
	_, others := b.leaderAndOthers()
	for i, off := range []time.Duration{-time.Hour, time.Hour} {
		b.endAll(b.begin(env.Fault{Kind: env.LateClock, Amount: off}, others[i]))
	}
	b.do(b.load.Tombstones)
}

// deletedTopics removes an nsqd's topics while one of its members is down. It deletes one
// topic immediately and one later; the rest are unregistered when the nsqd stops.
func deletedTopics(b *injector) {
	node, nsqd := b.follower(), b.nsqd()
	var topics []string
	b.do(func(ctx context.Context) (err error) {
		topics, err = b.load.MakeTopics(ctx, nsqd, 4)
		return err
	})
	look := func(d time.Duration) {
		b.do(func(ctx context.Context) error { return b.load.Look(ctx, topics, d) })
	}
	dead := b.begin(env.Fault{Kind: env.Kill}, node)
	for _, topic := range topics[:len(topics)/2] {
		b.do(func(ctx context.Context) error { return b.load.DeleteTopic(ctx, nsqd, topic) })
		b.hold(time.Second)
	}
	look(brief)
	ended := b.begin(env.Fault{Kind: env.Stop}, nsqd)
	look(2 * brief) // long enough to tell a late removal from none
	b.endAll(ended, dead)
	look(down)
}

// deletedPending deletes names through the leader while they are pending on a partitioned follower.
func deletedPending(b *injector) {
	leader, others := b.leaderAndOthers()
	x := b.begin(env.Fault{Kind: env.Isolate}, others[0])
	b.hold(down) // the follower detects the partition
	b.do(func(ctx context.Context) error {
		return b.load.DeletePending(ctx, others[0], leader, func() error {
			b.endAll(x)
			return b.err
		})
	})
}

// stopTimeout is Docker's default timeout for stopping a container.
const stopTimeout = 10 * time.Second

// interruptedDrain builds a backlog with slow consumers and then drains the nsqd, killing it
// after stopTimeout.
func interruptedDrain(b *injector) {
	nsqd := b.nsqd()
	hurry := b.load.Slow()
	defer hurry()
	b.hold(brief)
	x := b.begin(env.Fault{Kind: env.Drain, Amount: stopTimeout}, nsqd)
	hurry()
	b.endAll(x)
}

// replaceAll replaces the members one at a time, the leader last. It fails instead of
// continuing if the next replacement could lose the quorum.
func replaceAll(b *injector) {
	leader, others := b.leaderAndOthers()
	for _, name := range append(others, leader) {
		x := b.begin(env.Fault{Kind: env.Replace}, name)
		b.awaitNewLeader(x, electionTimeout)
		b.end(x)
		if b.stopped() {
			return
		}
		b.await("the leader to report the voters", func(ctx context.Context) bool {
			x.record.Voters = b.health.voters(ctx)
			return x.record.Voters > 0
		})
		b.rec.Fault(x.record)
		b.awaitRecovery()
		if n := len(b.nodes()); !b.stopped() && x.record.Voters < n {
			b.err = fmt.Errorf("nsqctl cluster wait succeeded although only %d of %d members were voters", x.record.Voters, n)
		}
	}
}

// removalObservation is how long the leader must be stable for a removed member to detect its removal and
// then be observed for several seconds.
const removalObservation = 10 * time.Second

// removeNode removes a follower, and lets it rejoin after it has had time to detect the
// removal.
func removeNode(b *injector) {
	x := b.begin(env.Fault{Kind: env.Remove}, b.follower())
	b.awaitStableLeader(removalObservation)
	b.endAll(x)
}

// defaultCrowd is a number of topics that produces a snapshot larger than 2 MB.
const defaultCrowd = 30_000

// registerExtraTopics registers the given number of extra topics, which remain until leave is called.
func (b *injector) registerExtraTopics(topics int) (leave func()) {
	leave = func() {}
	b.do(func(ctx context.Context) (err error) {
		leave, err = b.load.Crowd(ctx, topics)
		return err
	})
	return leave
}

// slowCatchUp returns a script that wipes a follower and makes it fetch a large registry under
// the fault slow.
func slowCatchUp(slow env.Fault) func(*injector) {
	return func(b *injector) {
		node := b.follower()
		// At 500 ms per fsync, a follower stores at most 512 log entries per second. It needs most of them to catch up.
		defer b.load.ReduceWrites()()
		defer b.registerExtraTopics(b.crowd)()
		empty := b.begin(env.Fault{Kind: env.Wipe}, node)
		var x *injectedFault
		if slow.Kind == env.SlowFsync { // strace needs a running process
			b.end(empty)
			x = b.begin(slow, node)
		} else {
			x = b.begin(slow, node)
			b.end(empty)
		}
		b.awaitPromotion(x, node, recoveryTimeout*time.Duration(1+b.crowd/defaultCrowd))
		b.endAll(x)
	}
}

// awaitPromotion waits up to limit until node is a voter again, and records the wait with x.
func (b *injector) awaitPromotion(x *injectedFault, node string, limit time.Duration) {
	b.do(func(ctx context.Context) error {
		probe := history.Probe{Name: node + " promoted to voter", CatchUp: true, Bound: limit, Begin: b.rec.Now()}
		if !await(ctx, limit, func(ctx context.Context) bool { return b.health.promoted(ctx, node) }) {
			probe.Error = "the member is not a ready voter"
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}

		probe.End = b.rec.Now()
		x.record.Probes = append(x.record.Probes, probe)
		b.rec.Fault(x.record)
		return nil
	})
}

// snapshotRoom requests a snapshot of a large registry when the leader's disk has too little
// space for it.
func snapshotRoom(b *injector) {
	leader := b.leader()
	defer b.registerExtraTopics(defaultCrowd)()
	x := b.begin(env.Fault{Kind: env.Cramped}, leader)
	b.hold(long)
	if disks, ok := b.env.(interface{ Unfinished(node string) int64 }); ok && !b.stopped() {
		x.record.Unfinished = disks.Unfinished(leader)
	}
	b.endAll(x)
}

// oldCopies restores each member from a data copy of a different age. The member with the
// newest copy starts last, so it has applied entries that the others have since replaced.
func oldCopies(b *injector) {
	leader, others := b.leaderAndOthers()
	order := append(others, leader)
	for _, name := range order {
		b.endAll(b.begin(env.Fault{Kind: env.Copy}, name))
		b.hold(down)
	}
	back := b.eachOf(order, env.Restore, 0)
	last := len(back) - 1
	for _, x := range back[:last] {
		b.end(x)
	}
	b.hold(brief)
	b.end(back[last])
	for range order { // a member may exit only after another has restarted
		b.hold(brief)
		b.wipeExitedMembers(order)
	}
}

// wipeExitedMembers follows the recovery advice that exiting members log, and waits until the cluster is
// healthy. If a minority of nodes has exited, it wipes and restarts them. If a majority has
// exited, it restarts them with their data and wipes the members that kept running.
func (b *injector) wipeExitedMembers(nodes []string) {
	var ended, run []string
	var pids map[string]int
	await(b.ctx, recoveryTimeout, func(ctx context.Context) bool { // on a busy machine, members take a while to detect divergence
		pids = b.pids(nodes)
		return slices.ContainsFunc(nodes, func(name string) bool { return pids[name] == 0 }) || b.health.healthy(ctx)
	})
	for _, name := range nodes {
		if pids[name] == 0 {
			ended = append(ended, name)
		} else {
			run = append(run, name)
		}
	}
	few, most := ended, []string(nil)
	if len(ended) > len(run) {
		few, most = run, ended
	}
	empty := b.eachOf(few, env.Wipe, 0)
	for _, name := range most {
		b.end(b.begin(env.Fault{Kind: env.Kill}, name))
	}
	b.endAll(empty...)
}
