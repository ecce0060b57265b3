package drill

import (
	"time"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

const (
	// partialOutage is the duration of a fault that breaks some links. It is long enough to show a
	// missed bound, or a second leader change.
	partialOutage = history.ConnectedWithin + 2*time.Second
	// burstsFor is how long large log entries are written after a black hole has begun.
	burstsFor = time.Second
)

// bridge partitions the leader from one follower in both directions.
func bridge(inj *injector) {
	leader, others := inj.leaderAndOthers()
	there := inj.begin(env.Fault{Kind: env.Cut}, leader, others[0])
	back := inj.begin(env.Fault{Kind: env.Cut}, others[0], leader)
	inj.hold(partialOutage)
	inj.endAll(there, back)
}

// oneWayLink drops the connections that one follower opens to the leader. The follower still
// receives heartbeats and log entries, but cannot forward a write.
func oneWayLink(inj *injector) {
	leader, others := inj.leaderAndOthers()
	inj.injectFor(env.Fault{Kind: env.OneWay}, partialOutage, others[0], leader)
}

// blackHole drops the leader's large packets. The normal workload's log entries are too small to
// be affected, so a simulated nsqd registers many topics at once.
func blackHole(inj *injector) {
	leader, others := inj.leaderAndOthers()
	if inj.stopped() {
		return
	}
	stop := inj.load.Bursts(inj.ctx, others[0])
	x := inj.begin(env.Fault{Kind: env.BlackHole}, leader)
	over := time.Now().Add(partialOutage)
	inj.hold(burstsFor)
	stop()
	inj.awaitNewLeader(x, time.Until(over))
	inj.hold(time.Until(over))
	inj.endAll(x)
}
