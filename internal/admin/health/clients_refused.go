package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/progress"
)

const renewClient = "Issue a new certificate with the same name, for example with `nsqctl tls issue`. " +
	"Install it, then restart the application and reload its proxy."

// refusalKinds describes the problem of each kind. what contains %s for the client's name.
var refusalKinds = map[Kind]struct {
	severity Severity
	what, do string
}{
	KindClientRefused: {Down, "Client %s cannot connect with its certificate.", renewClient},
	KindClientRevoked: {Degraded, "Client %s keeps presenting a revoked certificate.",
		"If the client is still trusted, issue and install a new certificate. Otherwise, stop it or block its address."},
	KindClientDenied: {Degraded, "Client %s is denied access to a topic.",
		"Give the client the role and the topic in the --auth-file of every nsqd, or correct the application's topic or credentials."},
}

// refusalReasons has the explanation of each reason, and the kind of its problem if the name is verified.
var refusalReasons = map[cluster.RefusalReason]struct {
	kind Kind
	why  string
}{
	cluster.CertificateExpired:     {KindClientRefused, "The certificate has expired"},
	cluster.CertificateNotYetValid: {KindClientRefused, "The certificate is not yet valid by the daemon's clock"},
	cluster.CertificateCARemoved:   {KindClientRefused, "The certificate's CA is no longer trusted"},
	cluster.CertificateRevoked:     {KindClientRevoked, "The certificate was revoked"},
	cluster.PublishDenied:          {KindClientDenied, "The client may not publish"},
	cluster.SubscribeDenied:        {KindClientDenied, "The client may not subscribe"},
	cluster.TokenUnknown:           {KindClientDenied, "A publish had an unknown token"},
	cluster.CertificateUnknownCA:   {"", "No trusted CA signed the certificate"},
	cluster.CertificateInvalid:     {"", "The certificate is not valid for a client"},
	cluster.CertificateMissing:     {"", "The client presented no certificate"},
	cluster.TLSRequired:            {"", "A lookup used plain HTTP, but the members require TLS"},
}

// A clientReport holds the records of one daemon, whose name includes its program.
type clientReport struct {
	daemon string
	*cluster.ClientAccess
}

// A refusedAt is one daemon's record of a refused client.
type refusedAt struct {
	daemon string
	cluster.RefusedClient
}

// clients reports the refused clients and the expiring client certificates. Each client has one problem for
// all daemons, because a proxy spreads its attempts over them.
func (e *evaluation) clients() {
	var nsqds, lookupds []clientReport
	for _, n := range e.view.Nodes {
		if !n.Stale() && n.Stats != nil && n.Stats.ClientAccess != nil {
			nsqds = append(nsqds, clientReport{"nsqd " + n.Address, n.Stats.ClientAccess})
		}
	}
	for _, u := range e.view.Lookupds {
		if c := u.Status(); c != nil && c.ClientAccess != nil {
			lookupds = append(lookupds, clientReport{"nsqlookupd " + u.Address, c.ClientAccess})
		}
	}

	e.refusedClients(slices.Concat(nsqds, lookupds))
	e.clientCertificates(nsqds, lookupds)
}

// refusedClients reports the ongoing refusals.
func (e *evaluation) refusedClients(reports []clientReport) {
	type key struct {
		kind   Kind
		client string
	}
	verified := make(map[key][]refusedAt)
	var unverified []refusedAt
	for _, report := range reports {
		for _, r := range report.Refused {
			switch {
			case !r.Ongoing:
			case r.Verified:
				k := key{cmp.Or(refusalReasons[r.Reason].kind, KindClientDenied), r.Name} // a newer daemon may have other reasons
				verified[k] = append(verified[k], refusedAt{report.daemon, r})
			default:
				unverified = append(unverified, refusedAt{report.daemon, r})
			}
		}
	}

	byName := func(a, b key) int { return cmp.Or(cmp.Compare(a.client, b.client), cmp.Compare(a.kind, b.kind)) }
	for _, k := range slices.SortedFunc(maps.Keys(verified), byName) {
		kind := refusalKinds[k.kind]
		// The messages of a denied consumer stay queued, but those of a denied publisher are not stored.
		if slices.ContainsFunc(verified[k], func(r refusedAt) bool {
			return r.Reason == cluster.PublishDenied || r.Reason == cluster.TokenUnknown
		}) {
			kind.severity = Down
		}
		e.addRefusals(Problem{Kind: k.kind, Severity: kind.severity, Client: k.client,
			What: fmt.Sprintf(kind.what, k.client), Do: kind.do}, verified[k])
	}
	if unverified != nil {
		e.addRefusals(Problem{Kind: KindUnknownClients, Severity: Note,
			What: "Unidentified clients are being refused.", Do: unverifiedAdvice(unverified)}, unverified)
	}
}

// unverifiedAdvice returns the fix for each cause among the records of unidentified clients.
func unverifiedAdvice(records []refusedAt) string {
	lacksTLS := func(r refusedAt) bool { return r.Reason == cluster.TLSRequired }
	lacksUsage := func(r refusedAt) bool { return r.Reason == cluster.CertificateInvalid }
	var advice []string
	if slices.ContainsFunc(records, lacksUsage) {
		advice = append(advice, "A trusted CA signed a certificate that is not valid for a client. "+
			"Issue it again with the extended key usage clientAuth, which nsqds and members need too.")
	}
	if slices.ContainsFunc(records, lacksTLS) {
		advice = append(advice, "Consumers that look up over plain HTTP find no nsqd. "+
			"Give them the members' addresses with https://. "+
			"If their library cannot use HTTPS, as with nsq-j, set --tls-required=false on the members; "+
			"the roles in --auth-file still apply.")
	}
	if slices.ContainsFunc(records, func(r refusedAt) bool { return !lacksTLS(r) && !lacksUsage(r) }) {
		advice = append(advice, "If they are your applications, give each a certificate from the cluster's CA or a valid token. "+
			"Otherwise, no action is needed.")
	}
	return strings.Join(advice, " ")
}

// addRefusals adds p with the evidence and the start time of its records.
func (e *evaluation) addRefusals(p Problem, records []refusedAt) {
	byReason := make(map[cluster.RefusalReason][]refusedAt)
	var longest float64
	for _, r := range records {
		byReason[r.Reason] = append(byReason[r.Reason], r)
		longest = max(longest, r.SinceFirst)
	}

	var evidence []string
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		evidence = append(evidence, describeRefusals(byReason[reason]))
	}
	p.Why = strings.Join(evidence, " ")
	p.Since = e.ago(progress.Duration(longest))
	e.add(p)
}

// describeRefusals summarizes records that have the same reason and are grouped by daemon. The reason comes
// first, because nsqadmin's lists show only the start of the text.
func describeRefusals(records []refusedAt) string {
	var count int64
	var daemons []string
	for _, r := range records {
		count += int64(r.Count)
		daemons = append(daemons, r.daemon)
	}

	last := slices.MinFunc(records, func(a, b refusedAt) int { return cmp.Compare(a.SinceLast, b.SinceLast) })
	text := cmp.Or(refusalReasons[last.Reason].why, "The reason is "+string(last.Reason))
	if last.Topic != "" {
		text += " (topic " + last.Topic + ")"
	}
	text += fmt.Sprintf(". %s failed at %s. The last came from %s",
		format.Count(count, "attempt"), format.List(slices.Compact(daemons)), last.Address)
	if !last.Verified && last.Name != "" {
		text += fmt.Sprintf(" with the unverified name %q", last.Name)
	}
	return text + "."
}
