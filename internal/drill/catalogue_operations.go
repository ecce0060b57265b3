package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/drill/env"
)

// lateClock starts two followers with wrong clocks, corrects the clocks, and then creates
// tombstones through every member.
func lateClock(inj *injector) {
	_, others := inj.leaderAndOthers()
	for i, off := range []time.Duration{-time.Hour, time.Hour} {
		inj.endAll(inj.begin(env.Fault{Kind: env.LateClock, Amount: off}, others[i]))
	}
	inj.do(inj.load.Tombstones)
}

// deletedTopics removes an nsqd's topics while one of its members is down. It deletes one
// topic immediately and one later; the rest are unregistered when the nsqd stops.
func deletedTopics(inj *injector) {
	node := inj.follower()
	nsqd := inj.nsqd()
	var topics []string
	inj.do(func(ctx context.Context) (err error) {
		topics, err = inj.load.MakeTopics(ctx, nsqd, 4)
		return err
	})
	look := func(d time.Duration) {
		inj.do(func(ctx context.Context) error { return inj.load.Look(ctx, topics, d) })
	}
	dead := inj.begin(env.Fault{Kind: env.Kill}, node)
	for _, topic := range topics[:len(topics)/2] {
		inj.do(func(ctx context.Context) error { return inj.load.DeleteTopic(ctx, nsqd, topic) })
		inj.hold(time.Second)
	}
	look(brief)
	ended := inj.begin(env.Fault{Kind: env.Stop}, nsqd)
	look(2 * brief) // long enough to tell a late removal from none
	inj.endAll(ended, dead)
	look(down)
}

// deletedPending deletes names through the leader while they are pending on a partitioned follower.
func deletedPending(inj *injector) {
	leader, others := inj.leaderAndOthers()
	x := inj.begin(env.Fault{Kind: env.Isolate}, others[0])
	inj.hold(down) // the follower detects the partition
	inj.do(func(ctx context.Context) error {
		return inj.load.DeletePending(ctx, others[0], leader, func() error {
			inj.endAll(x)
			return inj.err
		})
	})
}

// delayAttempts limits the faults of delayedWrites. A fault is repeated if it has delayed only other clients' writes.
const delayAttempts = 5

// delayedWrites delays deletions on a follower. The follower still receives responses, so the batch that it cannot
// complete is one that the leader lacks.
func delayedWrites(inj *injector) {
	timedOut := false
	for range delayAttempts {
		leader, others := inj.leaderAndOthers()
		var x *injectedFault
		inject := func() error {
			x = inj.begin(env.Fault{Kind: env.Mute}, others[0])
			return inj.err
		}
		heal := func() error {
			inj.endAll(x)
			return inj.err
		}
		inj.do(func(ctx context.Context) (err error) {
			timedOut, err = inj.load.DelayDeletions(ctx, others[0], leader, inject, heal)
			return err
		})
		if timedOut || inj.stopped() {
			return
		}
	}
}

// stopTimeout is Docker's default timeout for stopping a container.
const stopTimeout = 10 * time.Second

// interruptedDrain builds a backlog with slow consumers and then drains the nsqd, killing it
// after stopTimeout.
func interruptedDrain(inj *injector) {
	nsqd := inj.nsqd()
	hurry := inj.load.Slow()
	defer hurry()
	inj.hold(brief)
	x := inj.begin(env.Fault{Kind: env.Drain, Amount: stopTimeout}, nsqd)
	hurry()
	inj.endAll(x)
}

// replaceAll replaces the members one at a time, the leader last. It fails instead of
// continuing if the next replacement could lose the quorum.
func replaceAll(inj *injector) {
	leader, others := inj.leaderAndOthers()
	for _, name := range append(others, leader) {
		x := inj.begin(env.Fault{Kind: env.Replace}, name)
		inj.awaitNewLeader(x, electionTimeout)
		inj.end(x)
		if inj.stopped() {
			return
		}
		inj.await("the leader to report the voters", func(ctx context.Context) bool {
			x.record.Voters = inj.health.voters(ctx)
			return x.record.Voters > 0
		})
		inj.rec.Fault(x.record)
		inj.awaitRecovery()
		if n := len(inj.nodes()); !inj.stopped() && x.record.Voters < n {
			inj.err = fmt.Errorf("nsqctl cluster wait succeeded although only %d of %d members were voters", x.record.Voters, n)
		}
	}
}

// removalObservation is how long the leader must be stable for a removed member to detect its removal and
// then be observed for several seconds.
const removalObservation = 10 * time.Second

// removeNode removes a follower, and lets it rejoin after it has had time to detect the
// removal.
func removeNode(inj *injector) {
	x := inj.begin(env.Fault{Kind: env.Remove}, inj.follower())
	inj.awaitStableLeader(removalObservation)
	inj.endAll(x)
}

// oldCopies restores each member from a data copy of a different age. The member with the
// newest copy starts last, so it has applied entries that the others have since replaced.
func oldCopies(inj *injector) {
	leader, others := inj.leaderAndOthers()
	order := append(others, leader)
	for _, name := range order {
		inj.endAll(inj.begin(env.Fault{Kind: env.Copy}, name))
		inj.hold(down)
	}
	back := inj.eachOf(order, env.Restore, 0)
	last := len(back) - 1
	for _, x := range back[:last] {
		inj.end(x)
	}
	inj.hold(brief)
	inj.end(back[last])
	for range order { // a member may exit only after another has restarted
		inj.hold(brief)
		inj.wipeExitedMembers(order)
	}
}

// wipeExitedMembers follows the recovery advice that exiting members log, and waits until the cluster is
// healthy. If a minority of nodes has exited, it wipes and restarts them. If a majority has
// exited, it restarts them with their data and wipes the members that kept running.
func (inj *injector) wipeExitedMembers(nodes []string) {
	var ended, run []string
	var pids map[string]int
	await(inj.ctx, recoveryTimeout, func(ctx context.Context) bool { // on a busy machine, members take a while to detect divergence
		pids = inj.pids(nodes)
		return slices.ContainsFunc(nodes, func(name string) bool { return pids[name] == 0 }) || inj.health.healthy(ctx)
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
	empty := inj.eachOf(few, env.Wipe, 0)
	for _, name := range most {
		inj.end(inj.begin(env.Fault{Kind: env.Kill}, name))
	}
	inj.endAll(empty...)
}
