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

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/command"
	"nsqraft/internal/version"
)

// findGrace is how long find waits for other nsqlookupds once one has answered. So a dead
// one among those given costs no more than that.
const findGrace = 250 * time.Millisecond

// askTimeout bounds each question that a View is made of, unless --timeout is less.
const askTimeout = 2 * time.Second

// newClient returns what asks the daemons.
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

// hosts returns those of the given nsqlookupds, each once. Where their ports are published
// those of others are, too.
func (p *program) hosts() []string {
	hosts := make([]string, len(p.lookupds))
	for i, address := range p.lookupds {
		hosts[i] = hostOf(address)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// An answer is what one nsqlookupd says of its cluster.
type answer struct {
	lookupd string // address as given
	cluster *clusterinfo.Cluster
	err     error
}

// find returns the addresses of all nsqlookupds, each once: those given, and the other
// members of their clusters. answers are those of the given ones that came in time. It
// fails if no given one answers.
func (p *program) find(ctx context.Context) (addresses []string, answers []answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	answers = p.askClusters(ctx, cancel, p.lookupds)
	cancel()
	known := make(map[string]bool) // members that were given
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

// askClusters asks each of lookupds for its cluster and returns, in their order, the
// answers that came until findGrace after the first that was good.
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

// One of these is in the chain of the failure of having reached no nsqlookupd.
var (
	errSilent = errors.New("no nsqlookupd answers")
	errDenied = errors.New("nsqlookupd denied access") // who asks has to show something else
)

// unreachable is the failure of having reached no nsqlookupd.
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

// refusesCertificate tells whether err is that the other side, by way of TLS, has refused the
// certificate it was shown. One that misses a certificate is no nsqlookupd's HTTP port.
func refusesCertificate(err error) bool {
	var network *net.OpError
	if !errors.As(err, &network) || network.Op != "remote error" {
		return false
	}
	alert := network.Err.Error() // crypto/tls exports no type for it
	return strings.Contains(alert, "certificate") && !strings.Contains(alert, "certificate required")
}

// view returns what all nsqds say now. Of each cluster of nsqlookupds it asks one member,
// the leader if there is one: its copy of the registry is the newest, and has what was
// just written. It fails if no nsqlookupd answers.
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
		p.note("the channels of %s are not counted; nsqctl channel ls lists all", plural(unread, "inactive topic"))
	}
}

// viewAll is view, but asks all nsqlookupds, for commands that show how each of them is.
func (p *program) viewAll(ctx context.Context) (*clusterinfo.View, error) {
	addresses, _, err := p.find(ctx)
	if err != nil {
		return nil, err
	}
	return p.viewOf(ctx, addresses)
}

// sources returns the addresses to ask: of the cluster with the best answer only the
// member that gave it, and all nsqlookupds that are not in that cluster. One that does
// not answer counts as in it.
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

// addNSQDs adds the flag for nsqds that status and doctor look at too.
func addNSQDs(cmd *cobra.Command, nsqds *[]string) {
	cmd.Flags().Var((*command.List)(nsqds), "nsqd-http-address", "`<addr>:<port>` of an nsqd to check even if no nsqlookupd lists it; may be repeated")
}

// settledView is viewAll for commands that judge. It gives members that lag a moment to
// catch up, because that is no fault. It also has those of nsqds that no nsqlookupd
// lists, without their topics.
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

// unlisted returns those of nsqds that v does not have under any address.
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

// ask returns a Poller that has asked all daemons once, whether they answered or not, and
// stop, which ends it.
func (p *program) ask(ctx context.Context, o clusterinfo.PollerOptions) (poller *clusterinfo.Poller, stop func(), err error) {
	o.Timeout = min(askTimeout, p.timeout/2) // one that hangs leaves time for what the others say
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
	// Short of time is no failure: the View says who has not answered.
	return poller, stop, nil
}

// poll is ask for lookupds and their nsqds. It fails if no nsqlookupd answers.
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
				p.hearNotices(ctx) // what is gone for good is in no topic
			}
			return poller, stop, nil
		}
		answers = append(answers, answer{lookupd: l.Address, err: cmp.Or(l.Err, errLate)})
	}
	stop()
	return nil, nil, unreachable(answers)
}

var errLate = errors.New("no response within --timeout")

// missing is the failure of a page from which the numbers of some daemons are missing;
// nil if it is complete.
func missing(v *clusterinfo.View) error {
	var texts []string
	if c, _ := v.Cluster(); c == nil {
		// Without replication no nsqlookupd answers for another.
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

// targets returns the nsqlookupds that an action on topics is sent to, whether they
// answer or not: one of each cluster, and each that is in none.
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
			// Most likely a member, and the others act for it.
		case from == nil || l.Address != from.Address:
			lookupds = append(lookupds, l.Address)
		}
	}
	return lookupds
}

// cluster returns the cluster as its leader describes it, and the address of the leader.
// Without a leader it is the member that knows most.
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

// findLeader is find. If none of the given nsqlookupds leads, answers also has those of
// the other members.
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

// bestOf returns the leader's answer or, without one, that of the newest term and log.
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
