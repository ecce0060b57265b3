package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// thinRate is the speed of a thin link, in bits per second.
const thinRate = 1_000_000

// defaultCrowd is a number of topics that produces a snapshot larger than 2 MB.
const defaultCrowd = 30_000

// registerExtraTopics registers the given number of extra topics, which remain until leave is called.
func (inj *injector) registerExtraTopics(topics int) (leave func()) {
	leave = func() {}
	inj.do(func(ctx context.Context) (err error) {
		leave, err = inj.load.Crowd(ctx, topics)
		return err
	})
	return leave
}

// snapshotReceiver returns a follower other than the first member, which holds the sessions of the
// extra topics. If that member were killed, they would expire during a later drill.
func (inj *injector) snapshotReceiver() string {
	_, others := inj.leaderAndOthers()
	if others[0] == inj.nodes()[0] {
		return others[1]
	}
	return others[0]
}

// compactLogs registers extra topics, and makes all members except receiver discard the log entries
// that preceded them. The topics remain until leave is called.
func (inj *injector) compactLogs(topics int, receiver string) (leave func()) {
	// A member keeps as many bytes of its log as its snapshot has, and at least 1 MiB. Topics that
	// are removed again enlarge only the log.
	inj.registerExtraTopics(max(topics, defaultCrowd))()
	leave = inj.registerExtraTopics(topics)
	for _, n := range inj.env.Nodes() {
		if n.Name != receiver {
			inj.do(func(ctx context.Context) error { return inj.health.nodes.SnapshotMember(ctx, n.HTTP) })
		}
	}
	return leave
}

// A snapshotWatch detects that a member has installed the snapshot of another member, because both
// then report the same snapshot index. Members write their own snapshots at random times.
type snapshotWatch struct {
	health    *health
	receiver  string
	offered   []uint64 // the snapshot indexes that the other members have reported
	installed bool
}

// poll queries the members, and reports whether the installation has been seen so far.
func (w *snapshotWatch) poll(ctx context.Context) bool {
	if w.installed {
		return true
	}
	var own uint64
	for name, c := range w.health.ask(ctx) {
		if c == nil {
			continue
		}
		for _, m := range c.Members {
			switch {
			case m.ID != c.NodeID || m.SnapshotIndex == 0:
			case name == w.receiver:
				own = m.SnapshotIndex
			case !slices.Contains(w.offered, m.SnapshotIndex):
				w.offered = append(w.offered, m.SnapshotIndex)
			}
		}
	}
	w.installed = slices.Contains(w.offered, own)
	return w.installed
}

// verify returns an error unless the receiver has installed a snapshot.
func (w *snapshotWatch) verify(ctx context.Context) error {
	if !w.poll(ctx) {
		return fmt.Errorf("%s has installed no snapshot", w.receiver)
	}
	return nil
}

// slowCatchUp returns a script that wipes a follower and makes it fetch the snapshot of a large
// registry under the fault slow.
func slowCatchUp(slow env.Fault) func(*injector) {
	return func(inj *injector) {
		node := inj.snapshotReceiver()
		// At 500 ms per fsync, a follower stores at most 512 log entries per second. It needs most of them to catch up.
		defer inj.load.ReduceWrites()()
		defer inj.compactLogs(inj.crowd, node)()

		// Either fault can be verified only on a running member, and strace does not survive a restart.
		var x *injectedFault
		if slow.Kind == env.SlowFsync {
			inj.end(inj.begin(env.Fault{Kind: env.Wipe}, node))
			x = inj.begin(slow, node)
		} else {
			x = inj.begin(slow, node)
			inj.end(inj.begin(env.Fault{Kind: env.Wipe}, node))
		}

		snapshot := &snapshotWatch{health: inj.health, receiver: node}
		limit := recoveryTimeout * time.Duration(1+inj.crowd/defaultCrowd)
		probe := history.Probe{Name: node + " promoted to voter", CatchUp: true, Bound: limit, Begin: inj.rec.Now()}
		inj.probe(x, probe, func() error {
			if !await(inj.ctx, limit, func(ctx context.Context) bool {
				snapshot.poll(ctx)
				return inj.health.promoted(ctx, node)
			}) {
				return fmt.Errorf("%s is not a ready voter", node)
			}
			return nil
		})
		inj.endAll(x)
		inj.do(snapshot.verify)
		inj.hold(history.Aftermath) // removing the extra topics is no effect of the fault
	}
}

// interruptAfter is the number of bytes after which a snapshot transfer is interrupted. It is far
// more than the heartbeats need, and a tenth of the snapshot at most.
const interruptAfter = 192 << 10

// interruptedSnapshot partitions the leader while a follower reads its snapshot. The election needs
// that follower's vote, and the next commit needs the new leader's snapshot.
func interruptedSnapshot(inj *injector) {
	node := inj.snapshotReceiver()
	thin := inj.begin(env.Fault{Kind: env.Thin, Rate: thinRate}, node)
	dead := inj.begin(env.Fault{Kind: env.Kill}, node)
	defer inj.compactLogs(defaultCrowd, node)()

	leader := inj.leader()
	links := inj.env.(localCluster)
	before := links.BytesSent(leader, node)
	inj.end(dead)
	inj.await("the leader to send a snapshot", func(context.Context) bool {
		return links.BytesSent(leader, node) >= before+interruptAfter
	})
	silent := inj.begin(env.Fault{Kind: env.Isolate}, leader)
	inj.end(thin)

	snapshot := &snapshotWatch{health: inj.health, receiver: node}
	over := time.Now().Add(3 * history.ConnectedWithin) // longer than a busy machine could explain
	inj.awaitNewLeader(silent, electionTimeout)
	await(inj.ctx, time.Until(over), func(ctx context.Context) bool {
		c := inj.health.ask(ctx)[node]
		return snapshot.poll(ctx) && c != nil && c.Ready // only a leader that commits makes it ready
	})
	inj.endAll(silent)
	inj.do(snapshot.verify)
}

// snapshotRoom requests a snapshot of a large registry when the leader's disk has too little
// space for it.
func snapshotRoom(inj *injector) {
	leader := inj.leader()
	defer inj.registerExtraTopics(defaultCrowd)()
	x := inj.begin(env.Fault{Kind: env.Cramped}, leader)
	inj.hold(long)
	if disks, ok := inj.env.(interface{ Unfinished(node string) int64 }); ok && !inj.stopped() {
		x.record.Unfinished = disks.Unfinished(leader)
	}
	inj.endAll(x)
}
