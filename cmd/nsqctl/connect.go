package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/credentials"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/version"
)

// discoveryGrace is how long discover waits for the other nsqlookupds after the first has responded. It
// limits the delay that a dead address causes.
const discoveryGrace = 250 * time.Millisecond

// pollTimeout is the time limit for each request that builds a View, unless --timeout is
// shorter.
const pollTimeout = 2 * time.Second

// A daemonClient discovers the daemons and sends requests to them.
type daemonClient struct {
	lookupds []string      // addresses from the flag or the environment
	assumed  bool          // lookupds is the default, because the user gave none
	timeout  time.Duration // limit for requests to the daemons

	// Only tests set these.
	dialTCP    func(ctx context.Context, address string) (net.Conn, error) // replaces the network
	minTimeout time.Duration                                               // see limit

	// Set by program.configure.
	credentials credentials.Credentials
	client      *clusterinfo.Client
}

// limit returns the time limit d, raised to minTimeout.
func (dc *daemonClient) limit(d time.Duration) time.Duration { return max(d, dc.minTimeout) }

// newClient returns the client for requests to the daemons.
func (dc *daemonClient) newClient() *clusterinfo.Client {
	return clusterinfo.NewClient(clusterinfo.Options{
		ConnectTimeout: min(dc.limit(pollTimeout), dc.timeout),
		RequestTimeout: dc.timeout,
		TLS:            dc.credentials.TLS,
		UserAgent:      "nsqctl/" + version.Version,
		LookupdToken:   dc.credentials.LookupdToken,
		NSQDToken:      dc.credentials.NSQDToken,
		Hosts:          dc.hosts(),
		UseOrigins:     true,
		Dial:           dc.dialTCP,
	})
}

// hosts returns the distinct hosts of the configured nsqlookupds. The client tries them for
// daemons whose names do not resolve, because a host that publishes an nsqlookupd's port
// usually publishes the other daemons' ports too.
func (dc *daemonClient) hosts() []string {
	hosts := make([]string, len(dc.lookupds))
	for i, address := range dc.lookupds {
		hosts[i] = hostOf(address)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// A statusResponse is one nsqlookupd's response to a cluster status request.
type statusResponse struct {
	lookupd string // address as given
	cluster *clusterinfo.Cluster
	err     error
}

// discover returns the addresses of the configured nsqlookupds, followed by those of the other
// members of their clusters. answers holds the responses of the configured nsqlookupds. discover
// fails if none of them responds.
func (dc *daemonClient) discover(ctx context.Context) (addresses []string, answers []statusResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, dc.timeout)
	answers = dc.fetchStatuses(ctx, cancel, dc.lookupds)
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
		return nil, nil, unreachableError(answers)
	}

	addresses = append(addresses, dc.lookupds...)
	for _, a := range answers {
		if a.cluster == nil {
			continue
		}
		for _, m := range a.cluster.Members {
			key := a.cluster.ClusterID + "/" + m.ID
			// A configured member that has not responded is known only by its address.
			configured := slices.ContainsFunc(dc.lookupds, func(address string) bool {
				return authorityOf(address) == authorityOf(m.HTTPAddress)
			})
			if m.HTTPAddress != "" && !known[key] && !configured {
				known[key] = true
				addresses = append(addresses, m.HTTPAddress)
			}
		}
	}
	return addresses, answers, nil
}

// authorityOf returns the host and port of an address, which may be a URL.
func authorityOf(address string) string {
	if u, err := url.Parse(address); err == nil && u.Host != "" {
		return u.Host
	}
	return address
}

// fetchStatuses requests the cluster status from all lookupds concurrently and returns the
// answers in the same order. It calls cancel, which must cancel ctx, discoveryGrace after the first
// response of a cluster member. A node that is waiting to join does not count: it responds at once,
// while a member first waits for its unreachable peers.
func (dc *daemonClient) fetchStatuses(ctx context.Context, cancel func(), lookupds []string) []statusResponse {
	answers := make([]statusResponse, len(lookupds))
	var wg sync.WaitGroup
	var first sync.Once
	for i, address := range lookupds {
		wg.Go(func() {
			c, err := dc.client.Cluster(ctx, address)
			answers[i] = statusResponse{address, c, err}
			if err == nil && c.Voters > 0 {
				first.Do(func() { time.AfterFunc(dc.limit(discoveryGrace), cancel) })
			}
		})
	}
	wg.Wait()
	return answers
}

// The error that unreachableError returns wraps one of these.
var (
	errNoLookupd = errors.New("no nsqlookupd answers")
	errDenied    = errors.New("nsqlookupd denied access") // other credentials are required
)

// unreachableError returns the failure for answers that all failed, with a hint that matches the
// cause.
func unreachableError(answers []statusResponse) error {
	hint := "start an nsqlookupd, or specify a running one with --lookupd-http-address or NSQ_LOOKUPD_HTTP_ADDRESSES; " +
		"the default HTTP port is 4161"
	problem := errNoLookupd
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
			hint = "the nsqlookupd starts serving once all members in its configuration have started; " +
				"if it runs with --join=wait, add it with nsqctl cluster add ADDRESS"
		}
		if notReady, ok := errors.AsType[*clusterinfo.NotReadyError](a.err); ok {
			why, do := health.NotReady(notReady.Cluster)
			hint = why + ". " + do
		}
		if errors.As(a.err, new(*tls.CertificateVerificationError)) {
			hint = "pass the CA that signed the server's certificate to --tls-root-ca-file, " +
				"and connect with a host name listed in the certificate; " +
				"nsqctl tls show FILE checks a certificate"
		}
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](a.err); ok && invalid.Reason == x509.Expired {
			hint = "the nsqlookupd is running, but its certificate or CA has expired or is not yet valid; " +
				"check this host's clock, then renew the certificate with nsqctl tls issue and install it; the daemon reloads it"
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
			hint = cmp.Or(deniedHint(a.err, hint), hint)
		case status.Status == http.StatusNotFound:
			hint = a.lookupd + " is not an nsqlookupd; it may be an nsqd (default HTTP port 4151). " +
				"The default HTTP port of nsqlookupd is 4161"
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

// cluster returns the leader's view of the cluster and the leader's address. Without a leader,
// it uses the most up-to-date member.
func (dc *daemonClient) cluster(ctx context.Context) (*clusterinfo.Cluster, string, error) {
	_, answers, err := dc.discoverLeader(ctx)
	if err != nil {
		return nil, "", err
	}
	best := bestResponse(answers)
	if best.cluster == nil {
		return nil, "", &failure{exitFailed, fmt.Errorf("%s: %w", dc.lookupds[0], clusterinfo.ErrNotClustered),
			"nsqctl status and the topic, channel and nsqd commands work without a cluster"}
	}
	return best.cluster, best.lookupd, nil
}

// discoverLeader is like discover, but if no configured nsqlookupd is the leader, answers also
// includes the responses of the other members.
func (dc *daemonClient) discoverLeader(ctx context.Context) (addresses []string, answers []statusResponse, err error) {
	addresses, answers, err = dc.discover(ctx)
	if err != nil {
		return nil, nil, err
	}
	best := bestResponse(answers)
	if best.cluster == nil || best.cluster.Role == "leader" || best.cluster.Role == "alone" {
		return addresses, answers, nil
	}
	asking, cancel := context.WithTimeout(ctx, dc.timeout)
	defer cancel()
	return addresses, append(answers, dc.fetchStatuses(asking, cancel, addresses[len(dc.lookupds):])...), nil
}

// bestResponse returns the leader's answer or, without a leader, the answer with the highest term
// and applied index. Before a cluster exists, it returns the answer with the first node ID. That member
// forms the cluster and reports the obstacle, while the others may only report that they wait for it.
func bestResponse(answers []statusResponse) statusResponse {
	var best statusResponse
	for _, a := range answers {
		switch c := a.cluster; {
		case c == nil:
		case best.cluster == nil,
			best.cluster.Voters == 0 && (c.Voters > 0 || c.NodeID < best.cluster.NodeID),
			c.Role == "leader" && (best.cluster.Role != "leader" || c.Term > best.cluster.Term),
			best.cluster.Role != "leader" &&
				(c.Term > best.cluster.Term || (c.Term == best.cluster.Term && c.AppliedIndex > best.cluster.AppliedIndex)):
			best = a
		}
	}
	return best
}
