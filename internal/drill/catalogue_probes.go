package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

const (
	// discoverWithin is how soon a surviving member must show a change.
	discoverWithin = 2 * time.Second
	// serveStaleAfter is nsqlookupd's default --serve-stale-after.
	serveStaleAfter = 10 * time.Second
	// reconnectWithin is nsqd's longest pause between two attempts to connect to a member.
	reconnectWithin = 5 * time.Second
	// learnMembersWithin covers the 3 s that nsqd needs to learn the members after a change, according
	// to docs/reference/nsqd.md.
	learnMembersWithin = 3500 * time.Millisecond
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
	p.probe(p.fault, probe, func() error { return p.load.AwaitProducers(limited, p.member, topic, want) })
}

// effectiveFrom returns the time from which a probe measures the reaction to x. A fault command may take
// seconds to reach its host, and the cluster must not be blamed for that time.
func (inj *injector) effectiveFrom(x *injectedFault) time.Duration {
	if _, byCommand := inj.health.env.(*env.Hooks); byCommand {
		return x.record.Began
	}
	return x.record.Begin
}

// probe calls wait, completes probe with its result, and records it with x.
func (inj *injector) probe(x *injectedFault, probe history.Probe, wait func() error) {
	inj.do(func(ctx context.Context) error {
		err := wait()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		probe.End = inj.rec.Now()
		if err != nil {
			probe.Error = err.Error()
		}
		x.record.Probes = append(x.record.Probes, probe)
		inj.rec.Fault(x.record)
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
func (inj *injector) unaffectedMember(faults ...*injectedFault) string {
	for _, name := range inj.nodes() {
		if !slices.ContainsFunc(faults, func(x *injectedFault) bool { return slices.Contains(x.fault.Targets, name) }) {
			return name
		}
	}
	return ""
}

// oneSurvivor hits all members but one with a fault of the given kind, optionally restarts
// the survivor, and probes discovery there. The new nsqds stay while the quorum returns.
func oneSurvivor(kind env.Kind, restart bool) func(*injector) {
	return func(inj *injector) {
		nsqd := inj.env.NSQDs()[0].Name // the same one in a run against upstream NSQ
		known, moving := inj.load.NewTopic(), inj.load.NewTopic()
		inj.do(func(ctx context.Context) error { return inj.load.CreateTopic(ctx, nsqd, known) })
		_, leaveOldAddress := inj.load.StartProducer(inj.ctx, moving, true)
		defer leaveOldAddress()
		inj.hold(reconnectWithin) // the previous drill may have restarted the survivor
		inj.listedEverywhere(known, moving)

		leader, members := inj.leaderAndOthers()
		members = append(members, leader)
		inj.rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		faults := inj.eachOf(members[1:], kind, 0)
		p := prober{inj, faults[0], inj.unaffectedMember(faults...)}
		if restart {
			x := inj.begin(env.Fault{Kind: env.Kill}, p.member)
			inj.end(x)
			p.await("running nsqd listed after the restart", x.record.End, serveStaleAfter+discoverWithin, known, anyProducer)
		}

		fresh := inj.load.NewTopic()
		begin := inj.rec.Now()
		inj.do(func(ctx context.Context) error { return inj.load.CreateTopic(ctx, nsqd, fresh) })
		p.await("new topic listed", begin, discoverWithin, fresh, anyProducer)

		added := inj.load.NewTopic()
		defer p.newProducer("new nsqd listed", added)()
		leaveOldAddress()
		defer p.newProducer("moved nsqd listed at its new address only", moving)()

		dead := inj.beginOnBacklog(env.Fault{Kind: env.Kill}, nsqd)
		p.await("killed nsqd dropped", inj.effectiveFrom(dead), discoverWithin, known, noProducer)
		inj.end(dead)
		inj.hold(down)

		for _, x := range faults {
			inj.end(x)
		}
		inj.do(func(ctx context.Context) error { return inj.load.Look(ctx, []string{added, moving}, down) })
		inj.awaitRecovery()
		inj.hold(brief) // the deadline of overlay/committed passes
		for _, topic := range []string{known, fresh} {
			inj.do(func(ctx context.Context) error { return inj.load.DeleteTopic(ctx, nsqd, topic) })
		}
	}
}

// singleAddress configures an nsqd with one follower, and kills that follower. A new topic shows
// whether the nsqd falls back, long before its other registrations would expire.
func singleAddress(inj *injector) {
	inj.hold(learnMembersWithin) // a member may have joined just before the drill
	leader, others := inj.leaderAndOthers()
	nsqd := inj.nsqd()
	known := inj.load.NewTopic()
	fresh := inj.load.NewTopic()
	defer func() { inj.err = errors.Join(inj.err, inj.load.SetLookupds(inj.ctx, nsqd, inj.nodes()...)) }()
	inj.do(func(ctx context.Context) error { return inj.load.SetLookupds(ctx, nsqd, others[0]) })
	inj.do(func(ctx context.Context) error { return inj.load.CreateTopic(ctx, nsqd, known) })
	inj.listedEverywhere(known)

	x := inj.begin(env.Fault{Kind: env.Kill}, others[0])
	inj.do(func(ctx context.Context) error { return inj.load.CreateTopic(ctx, nsqd, fresh) })
	for _, member := range []string{leader, others[1]} {
		prober{inj, x, member}.await("new topic listed", x.record.Begin, discoverWithin, fresh, anyProducer)
	}
	inj.end(x)

	returning, cancel := context.WithTimeout(inj.ctx, reconnectWithin)
	defer cancel()
	if inj.load.AwaitProducers(returning, leader, known, noProducer) == nil {
		probe := history.Probe{Name: "nsqd listed while its member returns", Bound: reconnectWithin, Begin: x.record.End}
		inj.probe(x, probe, func() error { return fmt.Errorf("%s omitted %s from %s", leader, nsqd, known) })
	}
	inj.awaitRecovery()
	for _, topic := range []string{known, fresh} {
		inj.do(func(ctx context.Context) error { return inj.load.DeleteTopic(ctx, nsqd, topic) })
	}
}

// listedEverywhere waits until every member lists a producer for each topic.
func (inj *injector) listedEverywhere(topics ...string) {
	ctx, cancel := context.WithTimeout(inj.ctx, recoveryTimeout)
	defer cancel()
	for _, member := range inj.nodes() {
		for _, topic := range topics {
			inj.do(func(context.Context) error { return inj.load.AwaitProducers(ctx, member, topic, anyProducer) })
		}
	}
}

// slowElection delays each fsync of n running followers, and then kills the leader.
func slowElection(n int, delay time.Duration) func(*injector) {
	return func(inj *injector) {
		leader, others := inj.leaderAndOthers()
		slow := inj.begin(env.Fault{Kind: env.SlowFsync, Amount: delay}, others[:n]...)
		inj.hold(down)
		dead := inj.begin(env.Fault{Kind: env.Kill}, leader)
		over := time.Now().Add(long)
		defer prober{inj, dead, inj.unaffectedMember(dead)}.newProducer("new nsqd listed", inj.load.NewTopic())()
		inj.awaitNewLeader(dead, time.Until(over))
		inj.hold(time.Until(over))
		inj.endAll(dead, slow)
	}
}

// poisonMessage consumes a backlog behind a message that always fails.
func poisonMessage(inj *injector) {
	inj.do(func(ctx context.Context) error {
		nsqd := inj.env.NSQDs()[0].Name
		x := inj.loadBegins("poison", nsqd, "one message is always requeued")
		probe, err := inj.load.Poison(ctx, nsqd)
		x.record.End = inj.rec.Now()
		if err == nil {
			x.record.Verified = true
			x.record.Probes = []history.Probe{probe}
		}
		inj.rec.Fault(x.record)
		return err
	})
	inj.awaitRecovery()
}
