package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/command"
	"nsqraft/internal/judge"
	"nsqraft/internal/version"
)

// findGrace is how long find waits for the other nsqlookupds after the first has responded. It
// limits the delay that a dead address causes.
const findGrace = 250 * time.Millisecond

// askTimeout is the time limit for each request that builds a View, unless --timeout is
// shorter.
const askTimeout = 2 * time.Second

// newClient returns the client for requests to the daemons.
func (p *program) newClient() *clusterinfo.Client {
	return clusterinfo.NewClient(clusterinfo.Options{
		ConnectTimeout: min(askTimeout, p.timeout),
		RequestTimeout: p.timeout,
		TLS:            p.shown.TLS,
		UserAgent:      "nsqctl/" + version.Version,
		LookupdToken:   p.shown.LookupdToken,
		Hosts:          p.hosts(),
	})
}

// hosts returns the distinct hosts of the configured nsqlookupds. The client tries them for
// daemons whose names do not resolve, because a host that publishes an nsqlookupd's port
// usually publishes the other daemons' ports too.
func (p *program) hosts() []string {
	hosts := make([]string, len(p.lookupds))
	for i, address := range p.lookupds {
		hosts[i] = hostOf(address)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// An answer is one nsqlookupd's response to a cluster status request.
type answer struct {
	lookupd string // address as given
	cluster *clusterinfo.Cluster
	err     error
}

// find returns the addresses of the configured nsqlookupds, followed by those of the other
// members of their clusters. answers holds the responses of the configured nsqlookupds. find
// fails if none of them responds.
func (p *program) find(ctx context.Context) (addresses []string, answers []answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	answers = p.askClusters(ctx, cancel, p.lookupds)
	cancel()
	known := make(map[string]bool) // members that are already in addresses
	reached := false
	for _, a := range answers {
		if a.cluster != nil {
			known[a.cluster.ClusterID+"/"+a.cluster.NodeID] = true
		}
		reached = reached || a.cluster != nil || errors.Is(a.err, clusterinfo.ErrNotClustered)
	}
	if !reached {
		return nil, nil, unreachable(answers)
	}
	addresses = append(addresses, p.lookupds...)
	for _, a := range answers {
		if a.cluster == nil {
			continue
		}
		for _, m := range a.cluster.Members {
			key := a.cluster.ClusterID + "/" + m.ID
			if m.HTTPAddress != "" && !known[key] {
				known[key] = true
				addresses = append(addresses, m.HTTPAddress)
			}
		}
	}
	return addresses, answers, nil
}

// askClusters requests the cluster status from all lookupds concurrently and returns the
// answers in the same order. It calls cancel, which must cancel ctx, findGrace after the first
// success.
func (p *program) askClusters(ctx context.Context, cancel func(), lookupds []string) []answer {
	answers := make([]answer, len(lookupds))
	var wg sync.WaitGroup
	var first sync.Once
	for i, address := range lookupds {
		wg.Go(func() {
			c, err := p.client.Cluster(ctx, address)
			answers[i] = answer{address, c, err}
			if err == nil {
				first.Do(func() { time.AfterFunc(findGrace, cancel) })
			}
		})
	}
	wg.Wait()
	return answers
}

// The error that unreachable returns wraps one of these.
var (
	errSilent = errors.New("no nsqlookupd answers")
	errDenied = errors.New("nsqlookupd denied access") // other credentials are required
)

// unreachable returns the failure for answers that all failed, with a hint that matches the
// cause.
func unreachable(answers []answer) error {
	hint := "start an nsqlookupd, or specify a running one with --lookupd-http-address or NSQ_LOOKUPD_HTTP_ADDRESSES; the default HTTP port is 4161"
	problem := errSilent
	var texts []string
	for _, a := range answers {
		text := fmt.Sprint(a.err)
		if !strings.Contains(text, a.lookupd) {
			text = a.lookupd + ": " + text
		}
		texts = append(texts, text)
		if waiting, ok := errors.AsType[*clusterinfo.WaitingError](a.err); ok && waiting.Tries() {
			hint = "the nsqlookupd retries automatically until the cause is resolved"
		} else if ok {
			hint = "the nsqlookupd starts serving once all members in its configuration have started; if it runs with --join=wait, add it with nsqctl cluster add ADDRESS"
		}
		if notReady, ok := errors.AsType[*clusterinfo.NotReadyError](a.err); ok {
			why, do := judge.NotReady(notReady.Cluster)
			hint = why + ". " + do
		}
		if errors.As(a.err, new(*tls.CertificateVerificationError)) {
			hint = "pass the CA that signed the server's certificate to --tls-root-ca-file, and connect with a host name listed in the certificate; nsqctl tls show FILE checks a certificate"
		}
		if refusesCertificate(a.err) {
			problem = errDenied
			hint = "the nsqlookupd is running but rejected the client certificate from --tls-cert or NSQ_TLS_CERT; its log has the reason"
		}
		var status *clusterinfo.StatusError
		switch {
		case !errors.As(a.err, &status):
		case status.Status == http.StatusUnauthorized, status.Status == http.StatusForbidden:
			problem = errDenied
			hint = "use a different --tls-cert or --lookupd-token; the nsqlookupd's --auth-file defines the users and their roles"
		case status.Status == http.StatusNotFound:
			hint = a.lookupd + " is not an nsqlookupd; it may be an nsqd (default HTTP port 4151). The default HTTP port of nsqlookupd is 4161"
		}
	}
	return &failure{exitUnreachable, fmt.Errorf("%w: %s", problem, strings.Join(texts, "; ")), hint}
}

// refusesCertificate reports whether err is a TLS alert that rejects the client certificate.
// It excludes "certificate required", which an nsqlookupd's HTTP port never sends.
func refusesCertificate(err error) bool {
	var network *net.OpError
	if !errors.As(err, &network) || network.Op != "remote error" {
		return false
	}
	alert := network.Err.Error() // crypto/tls exports no type for it
	return strings.Contains(alert, "certificate") && !strings.Contains(alert, "certificate required")
}

// view returns the current state of all nsqds. It queries one member of the nsqlookupd
// cluster, preferably the leader, whose registry includes the latest writes. It fails if no
// nsqlookupd responds.
func (p *program) view(ctx context.Context) (*clusterinfo.View, error) {
	addresses, answers, err := p.findLeader(ctx)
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
	if v, err = p.client.CompleteChannels(ctx, v, topic); err != nil {
		return nil, interrupted(ctx, &failure{exitUnreachable, fmt.Errorf("read the registered channels: %w", err), "see nsqctl doctor"})
	}
	return v, nil
}

// noteUnread reports that channel counts taken from v may be too low.
func (p *program) noteUnread(v *clusterinfo.View) {
	unread := 0
	for _, l := range v.Lookupds {
		unread = max(unread, len(l.ChannelsUnread))
	}
	if unread > 0 {
		p.note("the channels of %s are not counted; nsqctl channel ls lists all", render.Plural(unread, "inactive topic"))
	}
}

// viewAll is like view but queries every nsqlookupd, for commands that show each one's state.
func (p *program) viewAll(ctx context.Context) (*clusterinfo.View, error) {
	addresses, _, err := p.find(ctx)
	if err != nil {
		return nil, err
	}
	return p.viewOf(ctx, addresses)
}

// sources returns the nsqlookupds to query: the member with the best answer, and every
// nsqlookupd outside its cluster. An nsqlookupd that did not respond is assumed to be in that
// cluster.
func sources(addresses []string, answers []answer) []string {
	best := bestOf(answers)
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
	cmd.Flags().Var((*command.List)(nsqds), "nsqd-http-address", "`<addr>:<port>` of an nsqd to check even if no nsqlookupd lists it; may be repeated")
}

// settledView is viewAll for health checks. It gives lagging members time to catch up, because
// brief lag is normal. It also adds those of nsqds that no nsqlookupd lists, without their
// topics.
func (p *program) settledView(ctx context.Context, nsqds []string) (*clusterinfo.View, error) {
	nsqds = split(nsqds)
	if err := validAddresses("nsqd", nsqds); err != nil {
		return nil, err
	}
	v, err := p.viewAll(ctx)
	if err != nil {
		return nil, err
	}
	settled := *v
	if len(nsqds) > 0 {
		unlisted, err := p.unlisted(ctx, v, nsqds)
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
	witness.Cluster = p.settled(ctx, from.Address, c)
	settled.Lookupds = slices.Clone(v.Lookupds)
	settled.Lookupds[slices.Index(v.Lookupds, from)] = &witness
	return &settled, nil
}

// unlisted polls nsqds and returns those that v does not contain under any address.
func (p *program) unlisted(ctx context.Context, v *clusterinfo.View, nsqds []string) ([]*clusterinfo.Node, error) {
	poller, stop, err := p.ask(ctx, clusterinfo.PollerOptions{NSQDs: nsqds, Interval: time.Minute})
	if err != nil {
		return nil, err
	}
	stop()
	return slices.DeleteFunc(slices.Clone(poller.View().Nodes), func(n *clusterinfo.Node) bool {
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

// ask starts a Poller and waits for its first round, in which requests may fail. The caller
// must call stop.
func (p *program) ask(ctx context.Context, o clusterinfo.PollerOptions) (poller *clusterinfo.Poller, stop func(), err error) {
	o.Timeout = min(askTimeout, p.timeout/2) // after a hung nsqlookupd, leave time to query the nsqds
	poller = clusterinfo.NewPoller(p.client, o, hclog.NewNullLogger())
	running, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { poller.Run(running) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	asking, done := context.WithTimeout(ctx, p.timeout)
	defer done()
	err = poller.Refresh(asking)
	if ctx.Err() != nil {
		stop()
		return nil, nil, err
	}
	// A timeout is not an error: the View shows which daemons did not respond.
	return poller, stop, nil
}

// poll calls ask for lookupds and their nsqds. It fails if no nsqlookupd responds.
func (p *program) poll(ctx context.Context, lookupds []string, interval time.Duration) (poller *clusterinfo.Poller, stop func(), err error) {
	poller, stop, err = p.ask(ctx, clusterinfo.PollerOptions{Lookupds: lookupds, Interval: interval})
	if err != nil {
		return nil, nil, err
	}
	var answers []answer
	v := poller.View()
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			if slices.ContainsFunc(v.Nodes, func(n *clusterinfo.Node) bool { return !n.GoneSince.IsZero() && n.Stats == nil }) {
				p.hearNotices(ctx) // a silenced, permanently lost nsqd must not count towards any topic
			}
			return poller, stop, nil
		}
		answers = append(answers, answer{lookupd: l.Address, err: cmp.Or(l.Err, errLate)})
	}
	stop()
	return nil, nil, unreachable(answers)
}

var errLate = errors.New("no response within --timeout")

// missing returns a partial failure if v lacks the statistics of some daemons, or nil if v is
// complete.
func missing(v *clusterinfo.View) error {
	var texts []string
	if c, _ := v.Cluster(); c == nil {
		// Without a cluster, each nsqlookupd may have registrations that the others lack.
		for _, l := range v.Lookupds {
			if l.State != clusterinfo.Up {
				texts = append(texts, fmt.Sprintf("nsqlookupd %s: %v", l.Address, cmp.Or(l.Err, errLate)))
			}
		}
	}
	for _, n := range v.Nodes {
		if n.Stale() && n.GoneSince.IsZero() {
			texts = append(texts, fmt.Sprintf("nsqd %s: %v", n.Address, cmp.Or(n.Err, errLate)))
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

// cluster returns the leader's view of the cluster and the leader's address. Without a leader,
// it uses the most up-to-date member.
func (p *program) cluster(ctx context.Context) (*clusterinfo.Cluster, string, error) {
	_, answers, err := p.findLeader(ctx)
	if err != nil {
		return nil, "", err
	}
	best := bestOf(answers)
	if best.cluster == nil {
		return nil, "", &failure{exitFailed, fmt.Errorf("%s: %w", p.lookupds[0], clusterinfo.ErrNotClustered),
			"nsqctl status and the topic, channel and nsqd commands work without a cluster"}
	}
	return best.cluster, best.lookupd, nil
}

// findLeader is like find, but if no configured nsqlookupd is the leader, answers also
// includes the responses of the other members.
func (p *program) findLeader(ctx context.Context) (addresses []string, answers []answer, err error) {
	addresses, answers, err = p.find(ctx)
	if err != nil {
		return nil, nil, err
	}
	best := bestOf(answers)
	if best.cluster == nil || best.cluster.Role == "leader" || best.cluster.Role == "alone" {
		return addresses, answers, nil
	}
	asking, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	return addresses, append(answers, p.askClusters(asking, cancel, addresses[len(p.lookupds):])...), nil
}

// bestOf returns the leader's answer or, without a leader, the answer with the highest term
// and applied index.
func bestOf(answers []answer) answer {
	var best answer
	for _, a := range answers {
		switch c := a.cluster; {
		case c == nil:
		case best.cluster == nil,
			c.Role == "leader" && (best.cluster.Role != "leader" || c.Term > best.cluster.Term),
			best.cluster.Role != "leader" && (c.Term > best.cluster.Term || c.Term == best.cluster.Term && c.AppliedIndex > best.cluster.AppliedIndex):
			best = a
		}
	}
	return best
}
