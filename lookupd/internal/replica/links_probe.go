package replica

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/peernet"
	"nsqraft/lookupd/internal/waiting"
)

const (
	// Each link is probed every idleProbeInterval, and every linkTick for hurryPeriod after any link
	// or report has changed.
	idleProbeInterval = time.Second
	linkTick          = 250 * time.Millisecond
	hurryPeriod       = 3 * time.Second
	// minProbeTimeout allows for two TCP retransmissions. See quorum.probeTimeout.
	minProbeTimeout = 700 * time.Millisecond

	// routinePadding fills an Ethernet frame, and thoroughPadding a jumbo frame. The first padded
	// probe on each connection is thorough.
	routinePadding  = 2 << 10
	thoroughPadding = 16 << 10
)

var padding [thoroughPadding]byte

// A linkProber tests the links from this member to all others, and exchanges reports with them.
//
// Heartbeats cannot do that: they are small, and only the leader sends them. Probes have their own
// connections, because a padded request blocks its connection in an MTU black hole. When real work
// on a link fails, the prober reconnects. Its next probe then needs what the work needs: a new
// connection and full-sized packets.
type linkProber struct {
	// Read-only.
	quorum     *quorum
	workFailed func(raft.ServerID) time.Time // when a request to that member last failed
	sessions   Sessions
	waiting    *waiting.List
	epoch      func() uint64 // of this member's sessions
	started    time.Time
	tcp        string // this member's address for nsqds
	log        hclog.Logger
}

// A probeTarget is the prober's state for one peer at one address.
type probeTarget struct {
	server raft.Server
	busy   atomic.Bool // a probe is running

	working atomic.Bool   // conn is open
	shared  atomic.Uint64 // the version of the waiting list that conn has carried

	// Owned by linkProber.run.
	last    time.Time // start of the last probe
	summary linkSummary

	// Owned by the running probe.
	conn      *peernet.Conn // nil after a failure
	connected time.Time
	roundTrip time.Duration // duration of the last exchange on conn
}

// run probes the other members until ctx is done. Each probe has its own goroutine, so that a broken link delays
// no other, and at most one probe runs for each member.
func (p *linkProber) run(ctx context.Context) {
	targets := make(map[raft.Server]*probeTarget)
	var probes sync.WaitGroup
	defer func() {
		probes.Wait()
		for _, t := range targets {
			t.disconnect()
		}
	}()

	tick := time.NewTimer(cadence.Until(linkTick))
	defer tick.Stop()
	var changed time.Time // when any link or report last changed
	for {
		peers := p.quorum.linkPeers()
		now := time.Now()
		// quorum.links holds the results of the probes. track gives it the current peers and probe timeout, and
		// discards the results for the members that have left.
		p.quorum.links.track(peers, p.quorum.probeTimeout())

		// Drop the members that have left or moved. A running probe owns its connection, so its target stays until
		// a later tick.
		for s, t := range targets {
			if !slices.Contains(peers, s) && !t.busy.Load() {
				t.disconnect()
				delete(targets, s)
			}
		}

		// All links are observed before any is probed, because a change in one makes the probes of all due.
		for _, s := range peers {
			if targets[s] == nil {
				targets[s] = &probeTarget{server: s}
			}
			if p.observe(targets[s]) {
				changed = now
			}
		}

		// Each probe carries its sender's report of how well it is connected. The choice of the leader depends on these
		// reports, so every tick probes for a while after a change.
		hurry := now.Sub(changed) < hurryPeriod
		for _, s := range peers {
			t := targets[s]
			// Half a tick is subtracted, so that the jitter of the timer does not postpone a probe by a whole tick.
			intervalPassed := now.Sub(t.last) > idleProbeInterval-linkTick/2
			// A Raft or gRPC request that has failed since the last probe puts the link in doubt.
			due := hurry || intervalPassed || p.workFailed(s.ID).After(t.last) || p.hasNews(t)
			if due && t.busy.CompareAndSwap(false, true) {
				t.last = now
				probes.Go(func() {
					defer t.busy.Store(false)
					for p.probe(ctx, t); p.hasNews(t); {
						p.probe(ctx, t)
					}
				})
			}
		}

		select {
		case <-tick.C:
			tick.Reset(cadence.Until(linkTick))
		case <-p.waiting.Changed(): // a publish can follow a consumer's first poll at once
		case <-ctx.Done():
			return
		}
	}
}

// observe reports whether the link to t has changed since the last call, and logs when it breaks or
// recovers.
func (p *linkProber) observe(t *probeTarget) (changed bool) {
	before := t.summary
	now := p.quorum.links.summary(t.server.ID)
	t.summary = now
	switch node := nodeOf(t.server.ID); {
	case now.outbound == before.outbound:
	case now.outbound == peerpb.LinkState_LINK_UNREACHABLE:
		p.log.Warn("cannot reach the raft port of another member", "member", node, "address", t.server.Address)
	case now.outbound == peerpb.LinkState_LINK_STALLED:
		p.log.Warn("small requests reach another member but large ones do not; check the MTU of the network path",
			"member", node, "address", t.server.Address)
	case isBroken(before.outbound):
		p.log.Info("the link to another member works again", "member", node)
	}
	return now != before
}

// probe tests the link to t once and records the result. On a new connection, an unpadded request
// comes first. It distinguishes a stalled link from an unreachable member, and carries the reports
// across a stalled link.
func (p *linkProber) probe(ctx context.Context, t *probeTarget) {
	id := t.server.ID
	began := time.Now()
	if p.workFailed(id).After(t.connected) {
		t.disconnect()
	}
	var err error
	size := routinePadding
	failure := peerpb.LinkState_LINK_UNREACHABLE // what an error would mean
	if t.conn == nil {
		if err = p.connect(ctx, t); err == nil {
			err = p.exchange(ctx, t, 0)
		}
		if err == nil {
			size = thoroughPadding
			failure = peerpb.LinkState_LINK_STALLED
		}
	}
	sent := time.Now()
	if err == nil {
		err = p.exchange(ctx, t, size)
	}
	if err != nil {
		t.disconnect()
		p.quorum.links.recordFailure(id, began, failure)
		return
	}
	p.quorum.links.recordSuccess(id, sent)
}

func (p *linkProber) connect(ctx context.Context, t *probeTarget) error {
	began := time.Now()
	conn, err := p.quorum.peers.Connect(ctx, t.server, p.quorum.probeTimeout())
	if err != nil {
		return err
	}
	t.conn = conn
	t.shared.Store(0) // the peer may have restarted
	t.working.Store(true)
	t.connected = began
	t.roundTrip = time.Since(began)
	return nil
}

func (t *probeTarget) disconnect() {
	if t.conn != nil {
		t.conn.Close()
		t.conn = nil
		t.working.Store(false)
	}
}

// exchange sends this member's report with size bytes of padding, and records the peer's report.
func (p *linkProber) exchange(ctx context.Context, t *probeTarget, size int) error {
	ctx, cancel := context.WithTimeout(ctx, p.quorum.probeTimeout()+2*t.roundTrip)
	defer cancel()
	req := &peerpb.ProbeRequest{Report: p.reportFor(t.server.ID), Padding: padding[:size]}
	shared := t.shared.Load()
	if size > 0 {
		req.Silent = p.silenceReport()
		req.Waiting, shared = p.waitsFor(t)
	}
	began := time.Now()
	report, err := t.conn.Probe(ctx, req)
	if err != nil {
		return err
	}
	p.quorum.links.recordReport(report, false)
	t.roundTrip = time.Since(began)
	t.shared.Store(shared)
	return nil
}

// handleProbe answers the probe of another member.
func (p *linkProber) handleProbe(req *peerpb.ProbeRequest) *peerpb.LinkReport {
	p.quorum.links.recordReport(req.Report, len(req.Padding) > 0)
	from := raft.ServerID(req.Report.GetServer())
	p.recordSilence(from, req.Silent)
	p.recordWaits(req.Waiting)
	return p.reportFor(from)
}

// reportFor returns this member's report for the peer id.
func (p *linkProber) reportFor(id raft.ServerID) *peerpb.LinkReport {
	own := p.quorum.links.own()
	if p.quorum.stopping.Load() {
		own.confirmed = 0 // it must not attract leadership
	}
	return &peerpb.LinkReport{
		Server: string(p.quorum.self), Started: p.started.UnixNano(), Link: p.quorum.links.outbound(id),
		Voters: uint32(len(p.quorum.voterIDs())), Confirmed: uint32(own.confirmed), Possible: uint32(own.possible),
		TcpAddress: p.tcp,
	}
}
