package drill

import (
	"context"
	"slices"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
	"nsqraft/cmd/nsqdrill/drill/history"
)

const (
	// discoverWithin is how soon a surviving member must show a change.
	discoverWithin = 2 * time.Second
	// serveStaleAfter is nsqlookupd's default --serve-stale-after.
	serveStaleAfter = 10 * time.Second
	// reconnectWithin is nsqd's longest pause between two attempts to connect to a member.
	reconnectWithin = 5 * time.Second
	// probeTimeouts is a probe's timeout as a multiple of its bound. After a member's restart,
	// this covers the 30 s that an upstream nsqd needs to reconnect.
	probeTimeouts = 3
)

// A prober measures how soon one member shows changes, and records that with a fault.
type prober struct {
	*injector
	fault  *injectedFault
	member string
}

// await records the time from begin until want accepts the producers of topic.
func (p prober) await(name string, begin, bound time.Duration, topic string, want func([]string) bool) {
	limited, cancel := context.WithTimeout(p.ctx, probeTimeouts*bound)
	defer cancel()
	p.measure(limited, history.Probe{Name: name, Bound: bound, Begin: begin}, topic, want)
}

// measure completes and records probe when want accepts the producers of topic, or limited is done.
func (p prober) measure(limited context.Context, probe history.Probe, topic string, want func([]string) bool) {
	p.do(func(ctx context.Context) error {
		err := p.load.AwaitProducers(limited, p.member, topic, want)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		probe.End = p.rec.Now()
		if err != nil {
			probe.Error = err.Error()
		}
		p.fault.record.Probes = append(p.fault.record.Probes, probe)
		p.rec.Fault(p.fault.record)
		return nil
	})
}

func anyProducer(listed []string) bool { return len(listed) > 0 }
func noProducer(listed []string) bool  { return len(listed) == 0 }

// newProducer starts a simulated nsqd and waits until it is the only producer of topic.
func (p prober) newProducer(name, topic string) (stop func()) {
	begin := p.rec.Now()
	address, stop := p.load.StartProducer(p.ctx, topic, false)
	p.await(name, begin, discoverWithin, topic, func(listed []string) bool { return slices.Equal(listed, []string{address}) })
	return stop
}

// unaffectedMember returns a member that none of the faults hit, or "". A drill against upstream NSQ
// must ask this after the faults have begun, because begin may replace their targets.
func (b *injector) unaffectedMember(faults ...*injectedFault) string {
	for _, name := range b.nodes() {
		if !slices.ContainsFunc(faults, func(x *injectedFault) bool { return slices.Contains(x.fault.Targets, name) }) {
			return name
		}
	}
	return ""
}

// oneSurvivor hits all members but one with a fault of the given kind, optionally restarts
// the survivor, and probes discovery there. The new nsqds stay while the quorum returns.
func oneSurvivor(kind env.Kind, restart bool) func(*injector) {
	return func(b *injector) {
		nsqd := b.env.NSQDs()[0].Name // the same one in a run against upstream NSQ
		known, moving := b.load.NewTopic(), b.load.NewTopic()
		b.do(func(ctx context.Context) error { return b.load.CreateTopic(ctx, nsqd, known) })
		_, leaveOldAddress := b.load.StartProducer(b.ctx, moving, true)
		defer leaveOldAddress()
		b.hold(reconnectWithin) // the previous drill may have restarted the survivor
		b.listedEverywhere(known, moving)

		leader, members := b.leaderAndOthers()
		members = append(members, leader)
		b.rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		faults := b.eachOf(members[1:], kind, 0)
		p := prober{b, faults[0], b.unaffectedMember(faults...)}
		if restart {
			x := b.begin(env.Fault{Kind: env.Kill}, p.member)
			b.end(x)
			p.await("running nsqd listed after the restart", x.record.End, serveStaleAfter+discoverWithin, known, anyProducer)
		}

		fresh, begin := b.load.NewTopic(), b.rec.Now()
		b.do(func(ctx context.Context) error { return b.load.CreateTopic(ctx, nsqd, fresh) })
		p.await("new topic listed", begin, discoverWithin, fresh, anyProducer)

		added := b.load.NewTopic()
		defer p.newProducer("new nsqd listed", added)()
		leaveOldAddress()
		defer p.newProducer("moved nsqd listed at its new address only", moving)()

		dead := b.begin(env.Fault{Kind: env.Kill}, nsqd)
		p.await("killed nsqd dropped", dead.record.Begin, discoverWithin, known, noProducer)
		b.end(dead)
		b.hold(down)

		for _, x := range faults {
			b.end(x)
		}
		b.do(func(ctx context.Context) error { return b.load.Look(ctx, []string{added, moving}, down) })
		b.awaitRecovery()
		b.hold(brief) // the deadline of overlay/committed passes
		for _, topic := range []string{known, fresh} {
			b.do(func(ctx context.Context) error { return b.load.DeleteTopic(ctx, nsqd, topic) })
		}
	}
}

// listedEverywhere waits until every member lists a producer for each topic.
func (b *injector) listedEverywhere(topics ...string) {
	ctx, cancel := context.WithTimeout(b.ctx, recoveryTimeout)
	defer cancel()
	for _, member := range b.nodes() {
		for _, topic := range topics {
			b.do(func(context.Context) error { return b.load.AwaitProducers(ctx, member, topic, anyProducer) })
		}
	}
}

// slowElection delays each fsync of n running followers, and then kills the leader.
func slowElection(n int, delay time.Duration) func(*injector) {
	return func(b *injector) {
		leader, others := b.leaderAndOthers()
		slow := b.begin(env.Fault{Kind: env.SlowFsync, Amount: delay}, others[:n]...)
		b.hold(down)
		dead := b.begin(env.Fault{Kind: env.Kill}, leader)
		over := time.Now().Add(long)
		defer prober{b, dead, b.unaffectedMember(dead)}.newProducer("new nsqd listed", b.load.NewTopic())()
		b.awaitNewLeader(dead, time.Until(over))
		b.hold(time.Until(over))
		b.endAll(dead, slow)
	}
}

// poisonMessage consumes a backlog behind a message that always fails.
func poisonMessage(b *injector) {
	b.do(func(ctx context.Context) error {
		nsqd := b.env.NSQDs()[0].Name
		x := b.loadBegins("poison", nsqd, "one message is always requeued")
		probe, err := b.load.Poison(ctx, nsqd)
		x.record.End = b.rec.Now()
		if err == nil {
			x.record.Verified, x.record.Probes = true, []history.Probe{probe}
		}
		b.rec.Fault(x.record)
		return err
	})
	b.awaitRecovery()
}
