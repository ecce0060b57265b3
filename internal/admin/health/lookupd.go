package health

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/server/tlsconfig"
)

// LookupdState returns the health of an nsqlookupd as seen from this host at the given time.
func LookupdState(u *clusterinfo.Lookupd, at time.Time) State {
	switch {
	case u.State == clusterinfo.Up && u.Cluster != nil && u.Cluster.Role != "alone" && u.Cluster.Leader == "":
		return State{Degraded, false, "waiting", "it has no leader and serves lookups from its local registry"}
	case u.State == clusterinfo.Up && u.Cluster != nil && !u.Cluster.Ready:
		return State{Degraded, false, WordCatchingUp, "it is not in sync with the leader, so its lookups may be outdated"}
	case u.State == clusterinfo.Up:
		return State{Fine, false, WordUp, "responds in " + format.Span(u.RoundTrip)}
	case u.State == clusterinfo.Unknown:
		return State{Fine, true, "unknown", "not polled yet"}
	case u.Status() != nil:
		why, _ := NotReady(u.Status())
		return State{Degraded, false, WordNotReady, "it rejects lookups: " + why}
	case u.AnsweredAt.IsZero():
		return State{Down, false, WordDown, "has never responded"}
	case u.State == clusterinfo.Suspect:
		return State{Degraded, false, "suspect", "last response " + format.Span(at.Sub(u.AnsweredAt)) + " ago"}
	}
	return State{Down, false, WordDown, "last response " + format.Span(at.Sub(u.AnsweredAt)) + " ago"}
}

// Replicated reports whether any nsqlookupd in v is a member of a Raft cluster.
func Replicated(v *clusterinfo.View) bool {
	return slices.ContainsFunc(v.Lookupds, func(u *clusterinfo.Lookupd) bool { return u.Cluster != nil && u.Cluster.Role != "alone" })
}

// Standalone returns the number of reachable nsqlookupds that run without a cluster.
func Standalone(v *clusterinfo.View) int {
	ids := make(map[string]bool) // one process may be given under several addresses
	for _, u := range v.Lookupds {
		switch {
		case u.State != clusterinfo.Up:
		case u.Cluster == nil:
			ids[u.Address] = true
		case u.Cluster.Role == "alone":
			ids[u.Cluster.ClusterID] = true
		}
	}
	return len(ids)
}

// lookupds checks the reachability of each nsqlookupd and the problems that it reports about itself.
func (e *evaluation) lookupds() {
	var silent []*clusterinfo.Lookupd
	clusters := make(map[string][]string) // addresses by cluster ID
	for _, u := range e.view.Lookupds {
		c := u.Status()
		if u.State == clusterinfo.Suspect || u.State == clusterinfo.Down {
			silent = append(silent, u)
		}

		switch {
		case c != nil && c.RecoveredBy != "":
			p := Problem{Kind: KindLeftBehind, Severity: Degraded, Lookupd: u.Address,
				What: fmt.Sprintf("nsqlookupd %s has outdated data from a cluster that was recovered without it.", u.Address),
				Why:  "It serves lookups from that data and rejects registrations. The recovered cluster is at " + c.RecoveredBy + ".",
				Do:   joinRecovered}
			switch {
			case c.Leader != "":
				p.Why = "There are now two clusters, and they do not share registrations. " +
					"The recovered cluster is at " + c.RecoveredBy + "."
				p.Do = joinOneOfTwo
			case u.State != clusterinfo.Up:
				p.Why = "It rejects lookups and registrations. The recovered cluster is at " + c.RecoveredBy + "."
			}
			e.add(p)
		case c != nil && c.ClusterID != "":
			clusters[c.ClusterID] = append(clusters[c.ClusterID], u.Address)
		}

		if c != nil && c.Moving != "" {
			e.add(Problem{Kind: KindMemberMoving, Severity: Degraded, Lookupd: u.Address,
				What: fmt.Sprintf("The cluster has not accepted the new Raft address of nsqlookupd %s.", u.Address),
				Why:  capitalize(strings.TrimSuffix(c.Moving, ".")) + ".",
				Do:   "Start the other members, and check that they can reach its --raft-advertise address."})
		}
		if c != nil && c.DataPathLost {
			e.add(Problem{Kind: KindDataPathLost, Severity: Degraded, Lookupd: u.Address,
				What: fmt.Sprintf("The --data-path of nsqlookupd %s was deleted or replaced while it was running.", u.Address),
				Why:  "All of its data will be lost when it exits.",
				Do: "Restart it with an empty --data-path while the other members are running; they bring it up to date. " +
					"If there are no other members, only the registrations of running nsqds are restored."})
		}
	}

	e.leftBehind()
	e.formation()
	if e.unformed() {
		silent = slices.DeleteFunc(silent, func(u *clusterinfo.Lookupd) bool { return waitingError(u) != nil })
	}

	if len(silent) > 0 && len(silent) == len(e.view.Lookupds) {
		what, cause := "No nsqlookupd responds.", silent[0].Err
		if i := slices.IndexFunc(silent, func(u *clusterinfo.Lookupd) bool { return u.Status() != nil }); i >= 0 {
			what, cause = "No nsqlookupd serves lookups.", silent[i].Err
		}
		why, do := explainFailure(cause, "Start an nsqlookupd.")
		e.add(Problem{Kind: KindNoLookupd, Severity: Down, What: what,
			Why: sentence(why) + "Running consumers keep using the nsqds that they have discovered, but new consumers cannot discover any.",
			Do:  do})
		return
	}

	for _, u := range silent {
		e.unresponsiveLookupd(u)
	}

	if len(clusters) > 1 && Replicated(e.view) { // several standalone nsqlookupds are normal, as in upstream NSQ
		var parts []string
		for _, id := range slices.Sorted(maps.Keys(clusters)) {
			parts = append(parts, format.List(clusters[id]))
		}
		e.add(Problem{Kind: KindSeveralClusters, Severity: Degraded,
			What: fmt.Sprintf("The nsqlookupds belong to %d clusters: %s.", len(clusters), strings.Join(parts, "; ")),
			Why:  "Separate clusters do not share registrations.",
			Do:   "Configure nsqds, consumers, nsqctl and nsqadmin with the members of one cluster only."})
	}
}

// Advice for a member of a cluster that was recovered without it. joinOneOfTwo applies when the old
// cluster may have a leader. It may never have lost its leader if the recovered member was only
// partitioned.
const (
	joinRecovered = "Restart it with an empty --data-path, and with --join instead of --initial-cluster."
	joinOneOfTwo  = joinRecovered + " Exception: if the old cluster never lost its leader, keep the old cluster " +
		"and restart the recovered member in this way."
)

// leftBehind reports the old members that a recovered cluster has detected. It skips members that
// respond to this host, because lookupds reports those from their own status.
func (e *evaluation) leftBehind() {
	reported := make(map[string]bool)
	for _, u := range e.view.Lookupds {
		if c := u.Status(); c != nil && c.RecoveredBy != "" {
			reported[c.NodeID] = true
		}
	}

	for _, u := range e.view.Lookupds {
		if u.State != clusterinfo.Up || u.Cluster == nil {
			continue
		}

		at := u.Address
		for _, m := range u.Cluster.Members {
			if m.ID == u.Cluster.NodeID {
				at = cmp.Or(m.Address, at)
			}
		}

		for _, id := range u.Cluster.LeftBehind {
			if reported[id] {
				continue
			}
			reported[id] = true
			reported[u.Cluster.NodeID] = true // id may report the same about u; only one of the two must be reset
			e.add(Problem{Kind: KindLeftBehind, Severity: Degraded, Lookupd: id,
				What: fmt.Sprintf("nsqlookupd %s is running with outdated data: this cluster was recovered without it.", id),
				Why: "If other old members are also running, there are now two clusters that do not share registrations. " +
					"The recovered cluster is at " + at + ".",
				Do: joinOneOfTwo})
		}
	}
}

func (e *evaluation) unresponsiveLookupd(u *clusterinfo.Lookupd) {
	m := memberAt(e.cluster, u.Address)
	why, do := explainFailure(u.Err, "Start it, or remove its address from the configuration.")
	p := Problem{Kind: KindLookupdSilent, Severity: Degraded, Lookupd: u.Address,
		What: fmt.Sprintf("nsqlookupd %s does not respond.", u.Address), Why: sentence(why), Do: do}

	own := u.Status()
	switch {
	case own != nil && own.RecoveredBy != "":
		return // reported as left behind
	case own != nil && e.unhealthyMember(own):
		return // reported by the cluster checks
	case e.awaitsReplacement(u):
		return // reported by the cluster checks
	case own != nil:
		p.What = fmt.Sprintf("nsqlookupd %s is running, but rejects lookups.", u.Address)
	case errors.Is(u.Err, clusterinfo.ErrRemoved):
		p.Kind = KindRemoved
		p.What = fmt.Sprintf("nsqlookupd %s was removed from its cluster, but is still running.", u.Address)
		p.Why = "It rejects nsqd connections and lookups."
		p.Do = "Stop it and remove it from every --lookupd-tcp-address and --lookupd-http-address. " +
			"To add it to the cluster again, restart it with an empty --data-path, and with --join instead of --initial-cluster."
	case errors.As(u.Err, new(*tlsconfig.RevokedError)): // whatever the other members report
	case m != nil && m.Healthy:
		p.Kind = KindNotReachedHere
		p.Severity = Note
		p.What = fmt.Sprintf("nsqlookupd %s is healthy, but is unreachable from this host.", u.Address)
		p.Why = sentence(why) + "nsqds and consumers also use this address."
		p.Do = "If nsqds and consumers can reach it, no action is needed. " +
			"Otherwise, allow access to this address, or set its --broadcast-address to an address that they can reach."
	case m != nil && e.cluster.Voters > 1:
		return // reported by the cluster checks
	case m == nil && e.cluster != nil && slices.ContainsFunc(e.cluster.Members, func(m *clusterinfo.Member) bool {
		return m.Role == "unreachable" && m.HTTPAddress == ""
	}):
		return // probably that member: the HTTP address of an unreachable member is unknown
	}

	e.add(p)
}

// awaitsReplacement reports whether u is waiting to join in place of an unreachable member of the checked
// cluster.
func (e *evaluation) awaitsReplacement(u *clusterinfo.Lookupd) bool {
	err := waitingError(u)
	if err == nil || e.cluster == nil || e.cluster.RecoveredBy != "" {
		return false
	}
	_, _, waiting := e.missing(e.cluster, e.brokenLinks(e.cluster))
	return slices.Contains(waiting, err.NodeID)
}

// unhealthyMember reports whether the checked cluster lists the member that reported own as unhealthy.
func (e *evaluation) unhealthyMember(own *clusterinfo.Cluster) bool {
	return e.cluster != nil && e.cluster.ClusterID == own.ClusterID &&
		slices.ContainsFunc(e.cluster.Members, func(m *clusterinfo.Member) bool { return m.ID == own.NodeID && !m.Healthy })
}

// memberAt returns the member with the given HTTP address, or nil.
func memberAt(c *clusterinfo.Cluster, address string) *clusterinfo.Member {
	if c == nil {
		return nil
	}
	if i := slices.IndexFunc(c.Members, func(m *clusterinfo.Member) bool { return m.HTTPAddress == address }); i >= 0 {
		return c.Members[i]
	}
	return nil
}

// explainFailure explains why a request to a daemon failed with err. do is advice specific to err, or
// otherwise if there is none. A nil err means that no response arrived in time; why is then empty.
func explainFailure(err error, otherwise string) (why, do string) {
	var dns *net.DNSError
	var certificate *tls.CertificateVerificationError
	var revoked *tlsconfig.RevokedError
	var waiting *clusterinfo.WaitingError
	var notReady *clusterinfo.NotReadyError

	switch {
	case err == nil:
		return "", otherwise
	case errors.As(err, &revoked):
		return revoked.Error(),
			"If the daemon is still trusted, issue and install a new certificate. Otherwise, stop it and remove it from the cluster."
	case tlsconfig.RejectedByPeer(err):
		return "it is running, but requires a client certificate that it trusts (" + reason(err) + ")",
			"Specify a valid client certificate: use --tls-cert and --tls-key for nsqctl, " +
				"and --http-client-tls-cert and --http-client-tls-key for nsqadmin."
	case clusterinfo.CertificateUnused(err):
		return "it is running, but denied a request over plain HTTP, which cannot present the client certificate",
			"Enable TLS on the daemon, and write its address as https://HOST:PORT."
	case clusterinfo.DeniedRole(err):
		return "it is running, but " + reason(err),
			"Give nsqctl or nsqadmin a certificate or token that has a role in the daemon's --auth-file."
	case errors.As(err, &certificate):
		do = "The daemon may be running normally. Give it a certificate that is currently valid and includes this host name."
		if errors.As(err, new(x509.UnknownAuthorityError)) {
			do = "The daemon may be running normally. Specify the CA that signed its certificate: " +
				"use --tls-root-ca-file for nsqctl, and --http-client-tls-root-ca-file for nsqadmin."
		}
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			do = "Check this host's clock. If it is correct, renew the daemon's certificate, for example with `nsqctl tls issue`."
		}
		return "its certificate failed verification (" + certificate.Err.Error() + ")", do
	case errors.As(err, &waiting) && waiting.Tries():
		return waiting.Error(), "It retries automatically, and joins the cluster once the cause is fixed."
	case errors.As(err, &waiting):
		return waiting.Error(),
			"The cluster forms once all members in its --initial-cluster have started. " +
				"If it runs with --join=wait, add it with `nsqctl cluster add`."
	case errors.As(err, &notReady):
		return NotReady(notReady.Cluster)
	case errors.As(err, new(*clusterinfo.LoopbackError)):
		return clusterinfo.Cause(err),
			"If consumers can reach it, nothing is wrong: run this check from their host or from the nsqd's network. " +
				"Otherwise, correct its --broadcast-address."
	case errors.As(err, &dns):
		return "the host name " + dns.Name + " cannot be resolved",
			"Correct the host name in the configuration, or make it resolvable from this host."
	case errors.Is(err, syscall.ECONNREFUSED):
		return "the connection was refused", otherwise
	}
	return reason(err), otherwise
}

// sentence capitalizes why and appends ". ", so that another sentence can follow. It returns "" for
// "".
func sentence(why string) string {
	if why == "" {
		return ""
	}
	return capitalize(why) + ". "
}

// reason returns the text of err without the daemon's address, as one line truncated to 200
// characters.
func reason(err error) string {
	var daemon *clusterinfo.DaemonError
	if errors.As(err, &daemon) {
		err = daemon.Err
	}
	text := strings.TrimSuffix(strings.Join(strings.Fields(err.Error()), " "), ".")
	if runes := []rune(text); len(runes) > 200 {
		text = string(runes[:200]) + "…"
	}
	return text
}
