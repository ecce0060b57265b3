package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
)

// lateClock has tombstones set through all nodes, two of which were started before their
// clocks were set.
func lateClock(b *breaker) {
	_, others := b.sides()
	for i, off := range []time.Duration{-time.Hour, time.Hour} {
		b.endAll(b.begin(env.Fault{Kind: env.LateClock, Amount: off}, others[i]))
	}
	b.do(b.load.Tombstones)
}

// deletedTopics has an nsqd part with its topics while a node that it was connected to is
// down: one at once, one later, and the others when it ends.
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

// stopTimeout is what Docker gives a container to end.
const stopTimeout = 10 * time.Second

// drainCutShort has messages wait for slow consumers when their nsqd is to end.
func drainCutShort(b *breaker) {
	nsqd := b.nsqd()
	hurry := b.load.Slow()
	defer hurry()
	b.hold(brief)
	x := b.begin(env.Fault{Kind: env.Drain, Amount: stopTimeout}, nsqd)
	hurry()
	b.endAll(x)
}

// replaceAll replaces one node after the other, the leader last. It does not go on when a
// majority would be lost over it.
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

// noticed is how long one leader has to lead for a removed node to have noticed, and to be
// looked at for some seconds after that.
const noticed = 10 * time.Second

// removeNode leaves a follower out of the cluster until it has noticed.
func removeNode(b *breaker) {
	x := b.begin(env.Fault{Kind: env.Remove}, b.follower())
	b.steady(noticed)
	b.endAll(x)
}

// usualCrowd is how many topics make a snapshot of more than 2 MB.
const usualCrowd = 30_000

// crowded makes the registry large until leave is called.
func (b *breaker) crowded(topics int) (leave func()) {
	leave = func() {}
	b.do(func(ctx context.Context) (err error) {
		leave, err = b.load.Crowd(ctx, topics)
		return err
	})
	return leave
}

// backBehind has a follower lose its disk and get a large registry while something is slow.
func backBehind(slow env.Fault) func(*breaker) {
	return func(b *breaker) {
		node := b.follower()
		defer b.crowded(b.crowd)()
		empty := b.begin(env.Fault{Kind: env.Wipe}, node)
		var x *broken
		if slow.Kind == env.SlowFsync { // which needs a process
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

// snapshotRoom has a large registry written to a disk that has no room for it.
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

// oldCopies puts the registry back in time. The node with the newest copy has applied what
// the others then replace.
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
	for range order { // one may end only when another is back
		b.hold(brief)
		b.emptied(order)
	}
}

// emptied does what nodes say that have ended by themselves, and waits until all is well:
// few start empty. But if most have ended, they go on with what they have, and those that
// still ran start empty.
func (b *breaker) emptied(nodes []string) {
	var ended, run []string
	var pids map[string]int
	await(b.ctx, healWithin, func(ctx context.Context) bool { // on a busy machine it takes them a while to notice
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
