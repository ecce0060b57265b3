package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
)

// lateClock starts two followers with wrong clocks, corrects the clocks, and then creates
// tombstones through every member.
func lateClock(b *breaker) {
	_, others := b.sides()
	for i, off := range []time.Duration{-time.Hour, time.Hour} {
		b.endAll(b.begin(env.Fault{Kind: env.LateClock, Amount: off}, others[i]))
	}
	b.do(b.load.Tombstones)
}

// deletedTopics removes an nsqd's topics while one of its members is down. It deletes one
// topic immediately and one later; the rest are unregistered when the nsqd stops.
func deletedTopics(b *breaker) {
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
	look(brief)
	b.endAll(ended, dead)
	look(down)
}

// stopTimeout is Docker's default timeout for stopping a container.
const stopTimeout = 10 * time.Second

// drainCutShort builds a backlog with slow consumers and then drains the nsqd, killing it
// after stopTimeout.
func drainCutShort(b *breaker) {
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
func replaceAll(b *breaker) {
	leader, others := b.sides()
	for _, name := range append(others, leader) {
		x := b.begin(env.Fault{Kind: env.Replace}, name)
		b.succeeded(x, electWithin)
		b.end(x)
		if b.stopped() {
			return
		}
		x.record.Voters = b.health.voters(b.ctx)
		b.rec.Fault(x.record)
		b.healed()
		if n := len(b.nodes()); !b.stopped() && x.record.Voters < n {
			b.err = fmt.Errorf("nsqctl cluster wait succeeded although only %d of %d members were voters", x.record.Voters, n)
		}
	}
}

// noticed is how long the leader must be stable for a removed member to detect its removal and
// then be observed for several seconds.
const noticed = 10 * time.Second

// removeNode removes a follower, and lets it rejoin after it has had time to detect the
// removal.
func removeNode(b *breaker) {
	x := b.begin(env.Fault{Kind: env.Remove}, b.follower())
	b.steady(noticed)
	b.endAll(x)
}

// usualCrowd is a number of topics that produces a snapshot larger than 2 MB.
const usualCrowd = 30_000

// crowded registers the given number of extra topics, which remain until leave is called.
func (b *breaker) crowded(topics int) (leave func()) {
	leave = func() {}
	b.do(func(ctx context.Context) (err error) {
		leave, err = b.load.Crowd(ctx, topics)
		return err
	})
	return leave
}

// backBehind returns a script that wipes a follower and makes it fetch a large registry under
// the fault slow.
func backBehind(slow env.Fault) func(*breaker) {
	return func(b *breaker) {
		node := b.follower()
		defer b.crowded(b.crowd)()
		empty := b.begin(env.Fault{Kind: env.Wipe}, node)
		var x *broken
		if slow.Kind == env.SlowFsync { // strace needs a running process
			b.end(empty)
			x = b.begin(slow, node)
		} else {
			x = b.begin(slow, node)
			b.end(empty)
		}
		b.healedWithin(healWithin * time.Duration(1+b.crowd/usualCrowd))
		b.endAll(x)
	}
}

// snapshotRoom requests a snapshot of a large registry when the leader's disk has too little
// space for it.
func snapshotRoom(b *breaker) {
	leader := b.leader()
	defer b.crowded(usualCrowd)()
	x := b.begin(env.Fault{Kind: env.Cramped}, leader)
	b.hold(long)
	if disks, ok := b.env.(interface{ Unfinished(node string) int64 }); ok && !b.stopped() {
		x.record.Unfinished = disks.Unfinished(leader)
	}
	b.endAll(x)
}

// oldCopies restores each member from a data copy of a different age. The member with the
// newest copy starts last, so it has applied entries that the others have since replaced.
func oldCopies(b *breaker) {
	leader, others := b.sides()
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
		b.emptied(order)
	}
}

// emptied follows the recovery advice that exiting members log, and waits until the cluster is
// healthy. If a minority of nodes has exited, it wipes and restarts them. If a majority has
// exited, it restarts them with their data and wipes the members that kept running.
func (b *breaker) emptied(nodes []string) {
	var ended, run []string
	var pids map[string]int
	await(b.ctx, healWithin, func(ctx context.Context) bool { // on a busy machine, members take a while to detect divergence
		pids = b.pids(nodes)
		return slices.ContainsFunc(nodes, func(name string) bool { return pids[name] == 0 }) || b.health.well(ctx)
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
