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
	// healWithin is how long a cluster may take to be well after the last fault of a
	// drill has ended, and to have a leader that can be hit. Checkers have sharper
	// bounds; this one only ends the waiting.
	healWithin = 60 * time.Second
	// electWithin is how long a new leader is looked for after one was hit.
	electWithin = 5 * time.Second
)

// errNoLeader is returned when a script wants to hit the leader and there is none.
var errNoLeader = errors.New("the drill requires a leader, and the cluster has none")

// A breaker does what a drill's script wants, and records it. When something fails, or
// the run ends, it notes why and does nothing more: scripts need not look.
type breaker struct {
	ctx    context.Context
	env    env.Env
	health *health
	rec    *history.Recorder
	rng    *rand.Rand
	screen *screen
	load   load
	crowd  int // topics of a large registry

	err   error // why the drill was not made to its end
	drill string
	like  *victims // of another run; nil: none
	id    int      // of the last fault of the run
	open  []*broken
	done  []*broken // ended, not yet healed

	failed []string // drills, as history.Header has them
}

// A broken is a fault that was begun.
type broken struct {
	fault  env.Fault
	record history.Fault
	pids   map[string]int // of targets when it was begun; 0: unknown
}

// stopped reports whether nothing more is to be done.
func (b *breaker) stopped() bool {
	if b.err == nil {
		b.err = b.ctx.Err()
	}
	return b.err != nil
}

// do does something else than to break or to mend.
func (b *breaker) do(f func(context.Context) error) {
	if !b.stopped() {
		b.err = f(b.ctx)
	}
}

// nodes returns the names of all nodes.
func (b *breaker) nodes() []string { return names(b.env.Nodes()) }

// nsqd returns the name of one nsqd, by chance. A drill of nsqds is made where there is one.
func (b *breaker) nsqd() string {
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

// leader returns the name of the leader, waiting for one if need be. Of stock, which has
// none, it is any node.
func (b *breaker) leader() string {
	if b.health.stock {
		all := b.nodes()
		return all[b.rng.IntN(len(all))]
	}
	name := b.health.awaitLeader(b.ctx, healWithin, "")
	if name == "" && !b.stopped() {
		b.err = errNoLeader
	}
	return name
}

// sides returns the leader and the other nodes, those in an order by chance. Of those there
// are two at least: one that is called "" is not there, and cannot be hit.
func (b *breaker) sides() (leader string, others []string) {
	leader = b.leader()
	others = slices.DeleteFunc(b.nodes(), func(name string) bool { return name == leader })
	b.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return leader, append(others, make([]string, max(0, 2-len(others)))...)
}

// follower returns the name of a node that does not lead, by chance.
func (b *breaker) follower() string {
	_, others := b.sides()
	return others[0]
}

// begin breaks something. A leader that is hit is noted, and who comes after it.
func (b *breaker) begin(f env.Fault, targets ...string) *broken {
	if b.stopped() {
		return new(broken)
	}
	b.id++
	f.Targets = targets
	f.Targets = b.like.instead(b.drill, f)
	x := &broken{fault: f, record: history.Fault{
		ID: b.id, Drill: b.drill, Kind: string(f.Kind), Target: strings.Join(f.Targets, ","), Detail: detail(f),
	}}
	if !b.health.stock {
		if leader := b.health.leader(b.ctx); slices.Contains(f.Targets, leader) {
			x.record.OldLeader = leader
		}
	}
	x.pids = b.pids(f.Targets)
	x.record.Held, x.record.Note = b.held(f)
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

// held returns what the nsqds among f's targets have in memory, if f takes that. One that
// does not say is not held to it.
func (b *breaker) held(f env.Fault) (all []history.Held, why string) {
	if f.Kind != env.Kill && f.Kind != env.Wipe && f.Kind != env.PowerCut {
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

// pids returns those of targets, by name.
func (b *breaker) pids(targets []string) map[string]int {
	all := make(map[string]int)
	for _, n := range slices.Concat(b.env.Nodes(), b.env.NSQDs()) {
		if slices.Contains(targets, n.Name) {
			all[n.Name] = n.PID
		}
	}
	return all
}

// mayEnd are the kinds over which a node may end, rather than go on with what it cannot
// keep.
var mayEnd = []env.Kind{env.DiskFull, env.DiskHang, env.SlowFsync}

// ended names the targets of x that have ended over it by themselves, once it has ended
// and they may run again.
func (b *breaker) ended(x *broken) string {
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

// succeeded looks for the leader after one that was hit, for at most limit, and notes it.
func (b *breaker) succeeded(x *broken, limit time.Duration) {
	if x.record.OldLeader == "" || b.stopped() {
		return
	}
	begun := time.Now()
	if name := b.health.awaitLeader(b.ctx, limit, x.record.OldLeader); name != "" {
		x.record.NewLeader = name
		b.rec.Fault(x.record)
		b.screen.succeeds(x.record, time.Since(begun))
	}
}

// loadBegins records a fault that consists of client behaviour and leaves the environment alone.
func (b *breaker) loadBegins(kind, target, detail string) *broken {
	b.id++
	x := &broken{record: history.Fault{
		ID: b.id, Drill: b.drill, Kind: kind, Target: target, Detail: detail, Begin: b.rec.Now(),
	}}
	x.record.Began = x.record.Begin
	b.rec.Fault(x.record)
	b.done = append(b.done, x)
	b.screen.begins(x.record)
	return x
}

// hold lets d pass.
func (b *breaker) hold(d time.Duration) {
	if b.stopped() {
		return
	}
	select {
	case <-b.ctx.Done():
	case <-time.After(d):
	}
}

// steady lets time pass until one node has led for d without a break, but no more than a
// minute.
func (b *breaker) steady(d time.Duration) {
	begun, since, term := time.Now(), time.Now(), uint64(0)
	for time.Since(since) < d && time.Since(begun) < time.Minute && !b.stopped() {
		if _, now := b.health.leads(b.ctx); now != term || now == 0 {
			since, term = time.Now(), now
		}
		b.hold(d / 50)
	}
}

// end undoes a fault.
func (b *breaker) end(x *broken) {
	if b.stopped() {
		return
	}
	x.record.End = b.rec.Now()
	b.open = slices.DeleteFunc(b.open, func(other *broken) bool { return other == x })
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

// endAll ends faults one right after the other, and waits until all is well.
func (b *breaker) endAll(all ...*broken) {
	for _, x := range all {
		b.end(x)
	}
	b.healed()
}

// healed waits until all is well, and notes that of the faults that have ended.
func (b *breaker) healed() { b.healedWithin(healWithin) }

func (b *breaker) healedWithin(limit time.Duration) {
	if b.stopped() {
		return
	}
	ok := await(b.ctx, limit, b.health.well)
	if b.stopped() {
		return
	}
	now := b.rec.Now()
	for _, x := range b.done {
		if ok {
			x.record.Healed = now
		} else {
			x.record.Note = fmt.Sprintf(history.NotWell+"%s after the fault ended", limit)
		}
		b.rec.Fault(x.record)
	}
	b.done = nil
	if !ok {
		b.err = fmt.Errorf("the cluster is still unhealthy %s after the last fault ended", limit)
	}
}

// settle waits until stock's nodes list again what they have forgotten, so that what
// a drill costs is not taken for the cost of the next. A cluster of ours does not forget.
func (b *breaker) settle() {
	if b.health.stock && !b.stopped() && !await(b.ctx, healWithin, b.load.Complete) {
		b.screen.say("  some nsqds are still missing from lookups %s after %s ended", healWithin, b.drill)
	}
}

// one makes one fault that lasts for d, and waits until it is healed.
func (b *breaker) one(f env.Fault, d time.Duration, targets ...string) {
	x := b.begin(f, targets...)
	begun := time.Now()
	b.succeeded(x, min(d, electWithin))
	b.hold(d - time.Since(begun))
	b.endAll(x)
}

// undo ends what a script that failed has left broken.
func (b *breaker) undo(ctx context.Context) error {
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
