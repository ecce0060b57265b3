package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

const (
	// recoveryTimeout is the timeout for the cluster to become healthy after a drill's last fault
	// ends, and for a leader to appear. It only ends the wait; the checkers apply tighter
	// bounds.
	recoveryTimeout = history.RecoveryTimeout
	// electionTimeout is how long to wait for a new leader after a fault targets the old one.
	electionTimeout = 5 * time.Second
	// reconnectInterval is the time between two attempts of a simulated nsqd to reconnect after a
	// rollback.
	reconnectInterval = time.Second
	// backlogBuilds is how long the consumers are slow before an nsqd is killed.
	backlogBuilds = 2 * time.Second
)

// errNoLeader is returned when a script targets the leader and the cluster has none.
var errNoLeader = errors.New("the drill requires a leader, and no member has responded as the leader")

// An injector injects and records the faults of a drill script. After the first error, or once
// the run is canceled, it stores the error and its methods do nothing, so scripts need not
// check for errors.
type injector struct {
	ctx    context.Context
	env    env.Env
	health *health
	rec    *history.Recorder
	rng    *rand.Rand
	screen *screen
	load   load
	crowd  int          // number of topics in the slow catch-up drills
	custom *CustomFault // nil unless the drill is Custom

	err   error // first error of the current drill
	drill string
	like  *faultTargets // targets of an earlier run to reuse; may be nil
	id    int           // ID of the most recent fault
	open  []*injectedFault
	done  []*injectedFault // ended, but the cluster has not recovered yet

	undoFailed bool // the last attempt to undo all faults failed

	ran    map[string]int  // how often each drill was started
	starts []history.Start // in order
	failed []string        // failed drills, in the format of history.Header.Failed
}

// An injectedFault is an injected fault and its history record.
type injectedFault struct {
	fault  env.Fault
	record history.Fault
	pids   map[string]int // PID of each target at injection; 0 if unknown
}

// stopped reports whether the drill has failed or the run was canceled.
func (inj *injector) stopped() bool {
	if inj.err == nil {
		inj.err = inj.ctx.Err()
	}
	return inj.err != nil
}

// do runs a script step that is not a fault, and stores its error. It does nothing if the
// injector has stopped.
func (inj *injector) do(f func(context.Context) error) {
	if !inj.stopped() {
		inj.err = f(inj.ctx)
	}
}

// nodes returns the names of all members.
func (inj *injector) nodes() []string { return names(inj.env.Nodes()) }

// nsqd returns the name of a random nsqd. The cluster must have at least one.
func (inj *injector) nsqd() string {
	all := names(inj.env.NSQDs())
	return all[inj.rng.IntN(len(all))]
}

func names(nodes []env.Node) []string {
	var out []string
	for _, n := range nodes {
		out = append(out, n.Name)
	}
	return out
}

// leader returns the leader's name, waiting up to recoveryTimeout for an election. Upstream NSQ has
// no leader, so there it returns a random nsqlookupd.
func (inj *injector) leader() string {
	if inj.health.stock {
		all := inj.nodes()
		return all[inj.rng.IntN(len(all))]
	}
	name := inj.health.awaitLeader(inj.ctx, recoveryTimeout, "")
	if name == "" && !inj.stopped() {
		inj.err = errNoLeader
	}
	return name
}

// leaderAndOthers returns the leader, and the other members in random order. others is padded to at
// least two entries with "", which no fault accepts as a target.
func (inj *injector) leaderAndOthers() (leader string, others []string) {
	leader = inj.leader()
	others = slices.DeleteFunc(inj.nodes(), func(name string) bool { return name == leader })
	inj.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return leader, append(others, make([]string, max(0, 2-len(others)))...)
}

// follower returns the name of a random follower.
func (inj *injector) follower() string {
	_, others := inj.leaderAndOthers()
	return others[0]
}

// begin injects f into targets and records it. If the leader is a target, the record names it
// as OldLeader.
func (inj *injector) begin(f env.Fault, targets ...string) *injectedFault {
	if inj.stopped() {
		return new(injectedFault)
	}

	inj.id++
	f.Targets = targets
	f.Targets = inj.like.targetsFor(inj.drill, f)
	x := &injectedFault{fault: f, record: history.Fault{
		ID: inj.id, Drill: inj.drill, Kind: string(f.Kind), Target: strings.Join(f.Targets, ","), Detail: detail(f),
	}}
	if !inj.health.stock {
		if leader := inj.health.leader(inj.ctx); slices.Contains(f.Targets, leader) {
			x.record.OldLeader = leader
		}
	}
	x.pids = inj.pids(f.Targets)
	x.record.Held, x.record.Note = inj.backlogs(f)

	x.record.Begin = inj.rec.Now()
	inj.rec.Fault(x.record)
	inj.open = append(inj.open, x)
	inj.screen.begins(x.record)

	verified, err := inj.env.Begin(inj.ctx, f)
	x.record.Began = inj.rec.Now()
	x.record.Verified = verified
	if err != nil {
		x.record.Note = err.Error()
		inj.err = fmt.Errorf("%s %s: %w", f.Kind, x.record.Target, err)
	}
	inj.rec.Fault(x.record)
	return x
}

// beginOnBacklog is like begin, but first lets a backlog build on the nsqds if one of them is a target.
// A loss could otherwise show only in the few messages that are in transit.
func (inj *injector) beginOnBacklog(f env.Fault, targets ...string) *injectedFault {
	isTarget := func(nsqd string) bool { return slices.Contains(targets, nsqd) }
	if slices.ContainsFunc(names(inj.env.NSQDs()), isTarget) {
		defer inj.load.Slow()()
		inj.hold(backlogBuilds)
	}
	return inj.begin(f, targets...)
}

// backlogs returns the message counts of the nsqds among f's targets, if f may destroy
// their memory. If an nsqd does not respond, its counts are omitted and why gives the reason.
func (inj *injector) backlogs(f env.Fault) (all []history.Held, why string) {
	if f.Kind != env.Kill && f.Kind != env.Wipe && f.Kind != env.PowerCut && f.Kind != env.Custom {
		return nil, ""
	}
	nsqds := names(inj.env.NSQDs())
	for _, target := range f.Targets {
		if slices.Contains(nsqds, target) {
			held, err := inj.load.Held(inj.ctx, target)
			if err != nil {
				why = fmt.Sprintf("could not count the messages of %s: %v", target, err)
			}
			all = append(all, held...)
		}
	}
	return all, why
}

// pids returns the PID of each target, by name.
func (inj *injector) pids(targets []string) map[string]int {
	all := make(map[string]int)
	for _, n := range slices.Concat(inj.env.Nodes(), inj.env.NSQDs()) {
		if slices.Contains(targets, n.Name) {
			all[n.Name] = n.PID
		}
	}
	return all
}

// mayEnd lists the fault kinds under which a member may exit instead of continuing without
// durable storage.
var mayEnd = []env.Kind{env.DiskFull, env.DiskHang, env.SlowFsync}

// ended returns the comma-separated targets of x that exited on their own because of the
// fault. Call it after the fault has ended; it detects restarts by their new PID.
func (inj *injector) ended(x *injectedFault) string {
	var all []string
	now := inj.pids(x.fault.Targets)
	for _, name := range x.fault.Targets {
		if slices.Contains(mayEnd, x.fault.Kind) && x.pids[name] != 0 && now[name] != x.pids[name] {
			all = append(all, name)
		}
	}
	return strings.Join(all, ",")
}

func detail(f env.Fault) string {
	var parts []string
	if f.Amount != 0 {
		parts = append(parts, f.Amount.String())
	}
	if f.Jitter != 0 {
		parts = append(parts, "± "+f.Jitter.String())
	}
	if f.Percent != 0 {
		parts = append(parts, fmt.Sprintf("%d %%", f.Percent))
	}
	if f.Rate != 0 {
		parts = append(parts, fmt.Sprintf("%d kbit/s", f.Rate/1000))
	}
	return strings.Join(parts, " ")
}

// awaitNewLeader waits up to limit for a new leader and records it in x. It does nothing unless x
// targeted the leader.
func (inj *injector) awaitNewLeader(x *injectedFault, limit time.Duration) {
	if x.record.OldLeader == "" || inj.stopped() {
		return
	}
	if name := inj.health.awaitLeader(inj.ctx, limit, x.record.OldLeader); name != "" {
		x.record.NewLeader = name
		inj.rec.Fault(x.record)
		inj.screen.succeeds(x.record)
	}
}

// loadBegins records a fault that consists of client behaviour and leaves the environment alone.
func (inj *injector) loadBegins(kind, target, detail string) *injectedFault {
	inj.id++
	x := &injectedFault{record: history.Fault{
		ID: inj.id, Drill: inj.drill, Kind: kind, Target: target, Detail: detail, Begin: inj.rec.Now(),
	}}
	x.record.Began = x.record.Begin
	inj.rec.Fault(x.record)
	inj.done = append(inj.done, x)
	inj.screen.begins(x.record)
	return x
}

// hold sleeps for d, or until the run is canceled.
func (inj *injector) hold(d time.Duration) {
	if inj.stopped() {
		return
	}
	select {
	case <-inj.ctx.Done():
	case <-time.After(d):
	}
}

// awaitStableLeader waits until one member has been the leader for d without interruption. It gives up
// after a minute.
func (inj *injector) awaitStableLeader(d time.Duration) {
	begun := time.Now()
	since := time.Now()
	term := uint64(0)
	for time.Since(since) < d && time.Since(begun) < time.Minute && !inj.stopped() {
		if _, now := inj.health.leads(inj.ctx); now != term || now == 0 {
			since, term = time.Now(), now
		}
		inj.hold(d / 50)
	}
}

// awaitNormalTimeouts waits while a member reports a backoff of its Raft timeouts, because the bounds of a
// drill assume the configured timeouts. Any fault can cause a backoff: a member that resumes or restarts is
// delayed by the clients that have waited for it. A backoff that outlasts backoffEnds has another cause, such
// as a lack of CPU time, and the next drill measures its effect.
func (inj *injector) awaitNormalTimeouts() {
	if inj.health.stock || !inj.health.backingOff(inj.ctx) {
		return
	}
	inj.screen.say("waiting until the members have restored their Raft timeouts")
	for begun := time.Now(); time.Since(begun) < backoffEnds && !inj.stopped() && inj.health.backingOff(inj.ctx); {
		inj.hold(backoffInterval)
	}
}

// end undoes a fault.
func (inj *injector) end(x *injectedFault) {
	if inj.stopped() {
		return
	}
	x.record.End = inj.rec.Now()
	inj.open = slices.DeleteFunc(inj.open, func(other *injectedFault) bool { return other == x })
	inj.done = append(inj.done, x)
	err := inj.env.End(inj.ctx, x.fault)
	if _, byCommand := inj.health.env.(*env.Hooks); byCommand {
		x.record.EndCommand = inj.rec.Now() - x.record.End
	}
	x.record.Ended = inj.ended(x)
	if err != nil {
		x.record.Note = err.Error()
		inj.err = fmt.Errorf("end %s %s: %w", x.fault.Kind, x.record.Target, err)
	}
	inj.rec.Fault(x.record)
	inj.screen.ends(x.record)
}

// endAll ends the faults in order without pausing, and waits until the cluster is healthy.
func (inj *injector) endAll(all ...*injectedFault) {
	for _, x := range all {
		inj.end(x)
	}
	inj.awaitRecovery()
}

// awaitRecovery waits until the cluster is healthy, and records that time in the ended faults. All
// faults must have ended, because the health check applies the limits of a cluster without faults.
func (inj *injector) awaitRecovery() {
	if inj.stopped() {
		return
	}
	if len(inj.open) > 0 {
		inj.err = fmt.Errorf("cannot check the recovery while the fault %s is active", inj.open[0].fault)
		return
	}

	ok := await(inj.ctx, recoveryTimeout, inj.health.healthy)
	if inj.stopped() {
		return
	}
	if !ok {
		// The applications' backlog and the failover settings decide how long replication takes, so
		// this is no violation. The faults heal if a later wait succeeds.
		if pending := inj.health.pendingReplication(inj.ctx); pending != "" {
			inj.err = fmt.Errorf("%s %s after the last fault ended", pending, recoveryTimeout)
			return
		}
	}
	now := inj.rec.Now()
	for _, x := range inj.done {
		if ok {
			x.record.Healed = now
		} else {
			x.record.Note = fmt.Sprintf(history.NotWell+"%s after the fault ended", recoveryTimeout)
		}
		inj.rec.Fault(x.record)
	}
	inj.done = nil
	if !ok {
		inj.err = fmt.Errorf("the cluster is still unhealthy %s after the last fault ended", recoveryTimeout)
	}
}

// awaitReconnections waits until the nsqlookupds list all nsqds again if d may have removed
// registrations, so that its effect is not attributed to the next drill. Upstream nsqlookupds lose
// registrations at every restart, and nsqraft only in a rollback.
func (inj *injector) awaitReconnections(d *Drill) {
	if inj.stopped() || (!inj.health.stock && !d.rollsBack()) {
		return
	}
	var asked time.Time
	if !await(inj.ctx, recoveryTimeout, func(ctx context.Context) bool {
		// The run against upstream NSQ measures how long its nsqds take to reconnect by themselves.
		if !inj.health.stock && time.Since(asked) >= reconnectInterval {
			asked = time.Now()
			inj.load.Reconnect()
		}
		return inj.load.Complete(ctx)
	}) {
		inj.screen.say("  some nsqds are still missing from lookups %s after %s ended", recoveryTimeout, inj.drill)
	}
}

// injectFor injects f into targets for d, and then waits until the cluster is healthy.
func (inj *injector) injectFor(f env.Fault, d time.Duration, targets ...string) {
	x := inj.begin(f, targets...)
	begun := time.Now()
	inj.awaitNewLeader(x, min(d, electionTimeout))
	inj.hold(d - time.Since(begun))
	inj.endAll(x)
}

// undo ends the faults that a failed script left active.
func (inj *injector) undo(ctx context.Context) error {
	now := inj.rec.Now()
	err := inj.env.Heal(ctx)
	inj.undoFailed = err != nil
	for _, x := range inj.open {
		x.record.End = now
		x.record.Ended = inj.ended(x)
		inj.rec.Fault(x.record)
	}
	inj.done = append(inj.done, inj.open...)
	inj.open = nil
	return err
}
