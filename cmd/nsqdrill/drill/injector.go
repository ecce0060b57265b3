package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
	"nsqraft/cmd/nsqdrill/drill/history"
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
)

// errNoLeader is returned when a script targets the leader and the cluster has none.
var errNoLeader = errors.New("the drill requires a leader, and the cluster has none")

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
func (b *injector) stopped() bool {
	if b.err == nil {
		b.err = b.ctx.Err()
	}
	return b.err != nil
}

// do runs a script step that is not a fault, and stores its error. It does nothing if the
// injector has stopped.
func (b *injector) do(f func(context.Context) error) {
	if !b.stopped() {
		b.err = f(b.ctx)
	}
}

// nodes returns the names of all members.
func (b *injector) nodes() []string { return names(b.env.Nodes()) }

// nsqd returns the name of a random nsqd. The cluster must have at least one.
func (b *injector) nsqd() string {
	all := names(b.env.NSQDs())
	return all[b.rng.IntN(len(all))]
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
func (b *injector) leader() string {
	if b.health.stock {
		all := b.nodes()
		return all[b.rng.IntN(len(all))]
	}
	name := b.health.awaitLeader(b.ctx, recoveryTimeout, "")
	if name == "" && !b.stopped() {
		b.err = errNoLeader
	}
	return name
}

// leaderAndOthers returns the leader, and the other members in random order. others is padded to at
// least two entries with "", which no fault accepts as a target.
func (b *injector) leaderAndOthers() (leader string, others []string) {
	leader = b.leader()
	others = slices.DeleteFunc(b.nodes(), func(name string) bool { return name == leader })
	b.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return leader, append(others, make([]string, max(0, 2-len(others)))...)
}

// follower returns the name of a random follower.
func (b *injector) follower() string {
	_, others := b.leaderAndOthers()
	return others[0]
}

// begin injects f into targets and records it. If the leader is a target, the record names it
// as OldLeader.
func (b *injector) begin(f env.Fault, targets ...string) *injectedFault {
	if b.stopped() {
		return new(injectedFault)
	}

	b.id++
	f.Targets = targets
	f.Targets = b.like.targetsFor(b.drill, f)
	x := &injectedFault{fault: f, record: history.Fault{
		ID: b.id, Drill: b.drill, Kind: string(f.Kind), Target: strings.Join(f.Targets, ","), Detail: detail(f),
	}}
	if !b.health.stock {
		if leader := b.health.leader(b.ctx); slices.Contains(f.Targets, leader) {
			x.record.OldLeader = leader
		}
	}
	x.pids = b.pids(f.Targets)
	x.record.Held, x.record.Note = b.memoryBacklog(f)

	x.record.Begin = b.rec.Now()
	b.rec.Fault(x.record)
	b.open = append(b.open, x)
	b.screen.begins(x.record)

	verified, err := b.env.Begin(b.ctx, f)
	x.record.Began, x.record.Verified = b.rec.Now(), verified
	if err != nil {
		x.record.Note = err.Error()
		b.err = fmt.Errorf("%s %s: %w", f.Kind, x.record.Target, err)
	}
	b.rec.Fault(x.record)
	return x
}

// memoryBacklog returns the in-memory message counts of the nsqds among f's targets, if f may destroy
// their memory. If an nsqd does not respond, its counts are omitted and why gives the reason.
func (b *injector) memoryBacklog(f env.Fault) (all []history.Held, why string) {
	if f.Kind != env.Kill && f.Kind != env.Wipe && f.Kind != env.PowerCut && f.Kind != env.Custom {
		return nil, ""
	}
	nsqds := names(b.env.NSQDs())
	for _, target := range f.Targets {
		if slices.Contains(nsqds, target) {
			held, err := b.load.Held(b.ctx, target)
			if err != nil {
				why = fmt.Sprintf("could not count the messages in the memory of %s: %v", target, err)
			}
			all = append(all, held...)
		}
	}
	return all, why
}

// pids returns the PID of each target, by name.
func (b *injector) pids(targets []string) map[string]int {
	all := make(map[string]int)
	for _, n := range slices.Concat(b.env.Nodes(), b.env.NSQDs()) {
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
func (b *injector) ended(x *injectedFault) string {
	var all []string
	now := b.pids(x.fault.Targets)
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
func (b *injector) awaitNewLeader(x *injectedFault, limit time.Duration) {
	if x.record.OldLeader == "" || b.stopped() {
		return
	}
	if name := b.health.awaitLeader(b.ctx, limit, x.record.OldLeader); name != "" {
		x.record.NewLeader = name
		b.rec.Fault(x.record)
		b.screen.succeeds(x.record)
	}
}

// loadBegins records a fault that consists of client behaviour and leaves the environment alone.
func (b *injector) loadBegins(kind, target, detail string) *injectedFault {
	b.id++
	x := &injectedFault{record: history.Fault{
		ID: b.id, Drill: b.drill, Kind: kind, Target: target, Detail: detail, Begin: b.rec.Now(),
	}}
	x.record.Began = x.record.Begin
	b.rec.Fault(x.record)
	b.done = append(b.done, x)
	b.screen.begins(x.record)
	return x
}

// hold sleeps for d, or until the run is canceled.
func (b *injector) hold(d time.Duration) {
	if b.stopped() {
		return
	}
	select {
	case <-b.ctx.Done():
	case <-time.After(d):
	}
}

// awaitStableLeader waits until one member has been the leader for d without interruption. It gives up
// after a minute.
func (b *injector) awaitStableLeader(d time.Duration) {
	begun, since, term := time.Now(), time.Now(), uint64(0)
	for time.Since(since) < d && time.Since(begun) < time.Minute && !b.stopped() {
		if _, now := b.health.leads(b.ctx); now != term || now == 0 {
			since, term = time.Now(), now
		}
		b.hold(d / 50)
	}
}

// end undoes a fault.
func (b *injector) end(x *injectedFault) {
	if b.stopped() {
		return
	}
	x.record.End = b.rec.Now()
	b.open = slices.DeleteFunc(b.open, func(other *injectedFault) bool { return other == x })
	b.done = append(b.done, x)
	err := b.env.End(b.ctx, x.fault)
	x.record.Ended = b.ended(x)
	if err != nil {
		x.record.Note = err.Error()
		b.err = fmt.Errorf("end %s %s: %w", x.fault.Kind, x.record.Target, err)
	}
	b.rec.Fault(x.record)
	b.screen.ends(x.record)
}

// endAll ends the faults in order without pausing, and waits until the cluster is healthy.
func (b *injector) endAll(all ...*injectedFault) {
	for _, x := range all {
		b.end(x)
	}
	b.awaitRecovery()
}

// awaitRecovery waits until the cluster is healthy, and records that time in the ended faults. All
// faults must have ended, because the health check applies the limits of a cluster without faults.
func (b *injector) awaitRecovery() {
	if b.stopped() {
		return
	}
	if len(b.open) > 0 {
		b.err = fmt.Errorf("cannot check the recovery while the fault %s is active", b.open[0].fault)
		return
	}

	ok := await(b.ctx, recoveryTimeout, b.health.healthy)
	if b.stopped() {
		return
	}
	now := b.rec.Now()
	for _, x := range b.done {
		if ok {
			x.record.Healed = now
		} else {
			x.record.Note = fmt.Sprintf(history.NotWell+"%s after the fault ended", recoveryTimeout)
		}
		b.rec.Fault(x.record)
	}
	b.done = nil
	if !ok {
		b.err = fmt.Errorf("the cluster is still unhealthy %s after the last fault ended", recoveryTimeout)
	}
}

// awaitReconnections waits until the nsqlookupds list all nsqds again if d may have removed
// registrations, so that its effect is not attributed to the next drill. Upstream nsqlookupds lose
// registrations at every restart, and nsqraft only in a rollback.
func (b *injector) awaitReconnections(d *Drill) {
	if b.stopped() || !b.health.stock && !d.rollsBack() {
		return
	}
	var asked time.Time
	if !await(b.ctx, recoveryTimeout, func(ctx context.Context) bool {
		// The run against upstream NSQ measures how long its nsqds take to reconnect by themselves.
		if !b.health.stock && time.Since(asked) >= reconnectInterval {
			asked = time.Now()
			b.load.Reconnect()
		}
		return b.load.Complete(ctx)
	}) {
		b.screen.say("  some nsqds are still missing from lookups %s after %s ended", recoveryTimeout, b.drill)
	}
}

// injectFor injects f into targets for d, and then waits until the cluster is healthy.
func (b *injector) injectFor(f env.Fault, d time.Duration, targets ...string) {
	x := b.begin(f, targets...)
	begun := time.Now()
	b.awaitNewLeader(x, min(d, electionTimeout))
	b.hold(d - time.Since(begun))
	b.endAll(x)
}

// undo ends the faults that a failed script left active.
func (b *injector) undo(ctx context.Context) error {
	now := b.rec.Now()
	err := b.env.Heal(ctx)
	for _, x := range b.open {
		x.record.End, x.record.Ended = now, b.ended(x)
		b.rec.Fault(x.record)
	}
	b.done = append(b.done, b.open...)
	b.open = nil
	return err
}
