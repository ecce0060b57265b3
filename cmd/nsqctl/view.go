package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/cli/command"
)

// view returns the current state of all nsqds. It queries one member of the nsqlookupd
// cluster, preferably the leader, whose registry includes the latest writes. It fails if no
// nsqlookupd responds.
func (p *program) view(ctx context.Context) (*clusterinfo.View, error) {
	addresses, answers, err := p.daemons.discoverLeader(ctx)
	if err != nil {
		return nil, err
	}
	return p.viewOf(ctx, sources(addresses, answers))
}

// channelView is view for commands that need every channel of the topic args[0], or of all
// topics if args is empty.
func (p *program) channelView(ctx context.Context, args ...string) (*clusterinfo.View, error) {
	v, err := p.view(ctx)
	if err != nil {
		return nil, err
	}
	topic := ""
	if len(args) > 0 {
		topic = args[0]
	}
	if v, err = p.daemons.client.CompleteChannels(ctx, v, topic); err != nil {
		return nil, interrupted(ctx, &failure{exitUnreachable, fmt.Errorf("read the registered channels: %w", err), "see nsqctl doctor"})
	}
	return v, nil
}

// searchTimeout limits the search for registry-only channels in commands that do not need all of them.
const searchTimeout = time.Second

// withRegistryOnly returns v with the registry-only channels that can be found within searchTimeout.
func (p *program) withRegistryOnly(ctx context.Context, v *clusterinfo.View) *clusterinfo.View {
	ctx, cancel := context.WithTimeout(ctx, p.daemons.limit(searchTimeout))
	defer cancel()
	v, err := p.daemons.client.FindRegistryOnly(ctx, v)
	if err != nil {
		p.console.note("some channels that only the registry has may be missing; nsqctl channel ls lists all")
	}
	return v
}

// noteUnread reports that channel counts taken from v may be too low.
func (con *console) noteUnread(v *clusterinfo.View) {
	unread := 0
	for _, l := range v.Lookupds {
		unread = max(unread, len(l.ChannelsUnread))
	}
	if unread > 0 {
		con.note("the channels of %s are not counted; nsqctl channel ls lists all", format.Count(unread, "inactive topic"))
	}
}

// viewAll is like view but queries every nsqlookupd, for commands that show each one's state.
func (p *program) viewAll(ctx context.Context) (*clusterinfo.View, error) {
	addresses, _, err := p.daemons.discover(ctx)
	if err != nil {
		return nil, err
	}
	return p.viewOf(ctx, addresses)
}

// sources returns the nsqlookupds to query: the member with the best answer, and every
// nsqlookupd outside its cluster. An nsqlookupd that did not respond is assumed to be in that
// cluster.
func sources(addresses []string, answers []statusResponse) []string {
	best := bestResponse(answers)
	if best.cluster == nil || best.cluster.ClusterID == "" {
		return addresses
	}
	list := []string{best.lookupd}
	for _, a := range answers {
		switch {
		case errors.Is(a.err, clusterinfo.ErrNotClustered), a.cluster != nil && a.cluster.ClusterID != best.cluster.ClusterID:
			list = append(list, a.lookupd)
		}
	}
	return list
}

// addNSQDs adds the --nsqd-http-address flag of status and doctor.
func addNSQDs(cmd *cobra.Command, nsqds *[]string) {
	cmd.Flags().Var((*command.List)(nsqds), "nsqd-http-address",
		"`<addr>:<port>` of an nsqd to check even if no nsqlookupd lists it; may be repeated")
}

// healthView is viewAll for health checks. It gives lagging members time to catch up, because brief
// lag is normal. It also adds, without topics, each address in nsqds that no nsqlookupd lists.
func (p *program) healthView(ctx context.Context, nsqds []string) (*clusterinfo.View, error) {
	nsqds = split(nsqds)
	if err := validAddresses("nsqd", nsqds); err != nil {
		return nil, err
	}

	v, err := p.settledView(ctx)
	if errors.Is(err, errNoLookupd) && p.daemons.assumed && p.daemons.useNoLookupd(ctx, nsqds) {
		return p.daemons.viewOfNSQDs(ctx, nsqds)
	}
	if err != nil {
		return nil, err
	}

	v = p.withRegistryOnly(ctx, v)
	settled := *v
	if len(nsqds) > 0 {
		unlisted, err := p.daemons.unlisted(ctx, v, nsqds)
		if err != nil {
			return nil, err
		}
		settled.Nodes = slices.Concat(v.Nodes, unlisted)
		slices.SortFunc(settled.Nodes, func(a, b *clusterinfo.Node) int { return strings.Compare(a.Address, b.Address) })
	}

	c, from := v.Cluster()
	if c == nil {
		return &settled, nil
	}
	witness := *from
	witness.Cluster = p.daemons.awaitCatchUp(ctx, from.Address, c)
	settled.Lookupds = slices.Clone(v.Lookupds)
	settled.Lookupds[slices.Index(v.Lookupds, from)] = &witness
	return &settled, nil
}

// settledView is viewAll, but gives the nsqds time to register the topics that are not listed yet.
func (p *program) settledView(ctx context.Context) (*clusterinfo.View, error) {
	v, err := p.viewAll(ctx)
	for _, pause := range []time.Duration{100 * time.Millisecond, health.ListingGrace} {
		if err != nil || !p.health.checker.Unsettled(v) {
			break
		}
		select {
		case <-ctx.Done():
			return nil, errInterrupted
		case <-time.After(pause):
		}
		v, err = p.viewAll(ctx)
	}
	return v, err
}

// useNoLookupd reports whether there are nsqds and each reports that it has no nsqlookupd configured.
// Only then is a missing nsqlookupd not a fault.
func (dc *daemonClient) useNoLookupd(ctx context.Context, nsqds []string) bool {
	const most = 64 << 10
	ctx, cancel := context.WithTimeout(ctx, dc.timeout)
	defer cancel()
	return len(nsqds) > 0 && !slices.ContainsFunc(nsqds, func(nsqd string) bool {
		if _, err := dc.client.Advertised(ctx, nsqd); err != nil { // also discovers its TLS port and token for fetch
			return true
		}
		var lookupds []string
		f, err := dc.fetch(ctx, nsqd, "/config/nsqlookupd_tcp_addresses", most)
		return err != nil || json.Unmarshal(f.body, &lookupds) != nil || len(lookupds) > 0
	})
}

// viewOfNSQDs returns the current state of nsqds, without asking any nsqlookupd.
func (dc *daemonClient) viewOfNSQDs(ctx context.Context, nsqds []string) (*clusterinfo.View, error) {
	poller, stop, err := dc.startPoller(ctx, clusterinfo.PollerOptions{NSQDs: nsqds, Interval: time.Minute})
	if err != nil {
		return nil, err
	}
	stop()
	return poller.View(), nil
}

// unlisted polls nsqds and returns those that v does not contain under any address.
func (dc *daemonClient) unlisted(ctx context.Context, v *clusterinfo.View, nsqds []string) ([]*clusterinfo.Node, error) {
	polled, err := dc.viewOfNSQDs(ctx, nsqds)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(polled.Nodes), func(n *clusterinfo.Node) bool {
		return v.Node(n.Address) != nil || v.Node(n.HTTPAddress()) != nil
	}), nil
}

func (p *program) viewOf(ctx context.Context, lookupds []string) (*clusterinfo.View, error) {
	poller, stop, err := p.poll(ctx, lookupds, time.Minute)
	if err != nil {
		return nil, err
	}
	stop()
	return poller.View(), nil
}

// startPoller starts a Poller and waits for its first round, in which requests may fail. The caller
// must call stop.
func (dc *daemonClient) startPoller(ctx context.Context, o clusterinfo.PollerOptions) (poller *clusterinfo.Poller, stop func(), err error) {
	o.Timeout = min(dc.limit(pollTimeout), dc.timeout/2) // after a hung nsqlookupd, leave time to query the nsqds
	poller = clusterinfo.NewPoller(dc.client, o, hclog.NewNullLogger())
	running, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { poller.Run(running) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	asking, done := context.WithTimeout(ctx, dc.timeout)
	defer done()
	err = poller.Refresh(asking)
	if ctx.Err() != nil {
		stop()
		return nil, nil, errInterrupted
	}
	// A timeout is not an error: the View shows which daemons did not respond.
	return poller, stop, nil
}

// poll calls startPoller for lookupds and their nsqds. It fails if no nsqlookupd responds.
func (p *program) poll(
	ctx context.Context, lookupds []string, interval time.Duration,
) (poller *clusterinfo.Poller, stop func(), err error) {
	poller, stop, err = p.daemons.startPoller(ctx, clusterinfo.PollerOptions{Lookupds: lookupds, Interval: interval})
	if err != nil {
		return nil, nil, err
	}
	var answers []statusResponse
	v := poller.View()
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			if slices.ContainsFunc(v.Nodes, func(n *clusterinfo.Node) bool { return !n.GoneSince.IsZero() && n.Stats == nil }) {
				p.health.loadSilences(ctx) // a silenced, permanently lost nsqd must not count towards any topic
			}
			return poller, stop, nil
		}
		answers = append(answers, statusResponse{lookupd: l.Address, err: cmp.Or(l.Err, errTimeout)})
	}
	stop()
	return nil, nil, unreachableError(answers)
}

var errTimeout = errors.New("no response within --timeout")

// incompleteError returns a partial failure if v lacks the statistics of some daemons, or nil if v is
// complete.
func incompleteError(v *clusterinfo.View) error {
	var texts []string
	if c, _ := v.Cluster(); c == nil {
		// Without a cluster, each nsqlookupd may have registrations that the others lack.
		for _, l := range v.Lookupds {
			if l.State != clusterinfo.Up {
				texts = append(texts, fmt.Sprintf("nsqlookupd %s: %v", l.Address, cmp.Or(l.Err, errTimeout)))
			}
		}
	}
	for _, n := range v.Nodes {
		if n.Stale() && n.GoneSince.IsZero() {
			texts = append(texts, fmt.Sprintf("nsqd %s: %v", n.Address, cmp.Or(n.Err, errTimeout)))
		}
	}
	if texts == nil {
		return nil
	}
	return &failure{exitPartial, fmt.Errorf("the output is incomplete: %s", strings.Join(texts, "; ")),
		"run nsqctl doctor to diagnose these daemons"}
}

// targets returns the nsqlookupds that a topic or channel action is sent to: one member of the
// cluster, and each nsqlookupd outside it, even if that is unreachable.
func targets(v *clusterinfo.View) []string {
	cluster, from := v.Cluster()
	var lookupds []string
	if from != nil {
		lookupds = append(lookupds, from.Address)
	}
	for _, l := range v.Lookupds {
		switch {
		case l.Cluster != nil && cluster != nil && l.Cluster.ClusterID == cluster.ClusterID && cluster.ClusterID != "":
		case l.State != clusterinfo.Up && cluster != nil && cluster.Voters > 1:
			// This is probably a member, so the action is replicated to it.
		case from == nil || l.Address != from.Address:
			lookupds = append(lookupds, l.Address)
		}
	}
	return lookupds
}
