package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/stats"
)

// A cause explains one reason for refusals.
type cause struct{ because, do string }

var publishCauses = map[string]cause{
	progress.TooLarge: {"a message or batch was too large",
		"Publish smaller messages, or raise nsqd's --max-msg-size and --max-body-size."},
	progress.Invalid: {"the request was invalid",
		"Check the producer's log for the error. " +
			"Common causes are an invalid topic name, an empty message and a connection without TLS."},
	progress.Unauthorized: {"the producer was not authorized", "Check the producer's secret, and its permissions on the auth server."},
	progress.NotReplicated: {"no replica confirmed the messages, which --copies-required=2 demands",
		"Run `nsqctl nsqd replication` to see why it has no replica in sync. " +
			"A replica must be another nsqraft nsqd that is reachable and has disk space. " + progress.ReplicaRemedies},
	progress.WriteFailed: {"the messages could not be written",
		"Check the free space and the health of the disk that holds its --data-path."},
}

var authCauses = map[string]cause{
	progress.QueryFailed: {"the auth server rejected the secret or did not respond",
		"Check that the server at nsqd's --auth-http-address is running and accepts the clients' secrets. nsqd logs its responses."},
	progress.NoAuth:       {"the client did not send AUTH", "Configure the client with its auth secret."},
	progress.Unauthorized: {"the client lacked the permission", "Check the client's permissions on the auth server."},
}

// roleCause replaces an entry of authCauses for progress.Refused.ByRole. Only message replication requires
// a role over TCP.
var roleCause = cause{"the client lacked the role nsqd, which message replication requires",
	"Give that client's certificate the role nsqd in this nsqd's --auth-file."}

// refusals reports the publishes and authentications that n keeps refusing, each for its most frequent
// reason.
func (e *evaluation) refusals(n *clusterinfo.Node) {
	if !n.Measures() {
		return
	}
	all := n.Stats.Refusals
	report := func(p Problem, r progress.Refused, noun, verb string, c cause) {
		p.NSQD = n.Address
		p.Since = e.ago(progress.Duration(r.For))
		p.Size = int64(r.Run)
		p.Do = c.do
		p.Why = fmt.Sprintf("%s %s because %s. The last came from %s", format.Count(p.Size, noun), verb, c.because, r.Client)
		if r.Topic != "" {
			p.Why += " for topic " + r.Topic
		}
		p.Why += "."
		e.add(p)
	}
	var worst string
	for _, reason := range slices.Sorted(maps.Keys(publishCauses)) {
		if problem, _ := all.PublishProblem(reason); problem && all.Publishes[reason].Run > all.Publishes[worst].Run {
			worst = reason
		}
	}
	// A proxy sends nothing to an nsqd that is not ready, so its state counts before its latest refusals.
	unready := n.Replication() != nil && n.Replication().Refusing && !e.young(n)
	if unready && !progress.ServerFault(worst) {
		worst = ""
	}
	p := Problem{Kind: KindPublishesRefused, Severity: Degraded,
		What: fmt.Sprintf("nsqd %s is refusing publishes.", n.Address), reason: cmp.Or(worst, progress.NotReplicated)}
	if _, total := all.PublishProblem(worst); total || unready {
		p.Severity = Down
	}
	if worst != "" {
		c := publishCauses[worst]
		if own := n.Replication(); worst == progress.NotReplicated && own != nil && own.Complete {
			p.What = fmt.Sprintf("nsqd %s has recently refused publishes.", n.Address)
			c.do = "Its replica is in sync now, so producers can publish again. If the refusals continue, check its log."
		}
		report(p, all.Publishes[worst], "publish request", "failed", c)
	} else if unready {
		c := publishCauses[progress.NotReplicated]
		p.NSQD = n.Address
		p.Why = "It runs with --copies-required=2, and no replica has all of its messages."
		p.Do = c.do
		e.add(p)
	}

	worst = ""
	for _, reason := range slices.Sorted(maps.Keys(authCauses)) {
		if r := all.Auths[reason]; r.Persistent() && r.Run > all.Auths[worst].Run {
			worst = reason
		}
	}
	if worst != "" {
		p := Problem{Kind: KindAuthFails, Severity: Degraded, What: fmt.Sprintf("Clients of nsqd %s fail to authenticate.", n.Address)}
		c := authCauses[worst]
		if all.Auths[worst].ByRole {
			c = roleCause
		}
		report(p, all.Auths[worst], "attempt", "failed", c)
	}
}

// crashes reports an nsqd that restarted without having exited gracefully. Outside a crash loop this is a
// note, because no message or an unknown number of them was lost. There is no note if the loss was counted, or if
// the messages are replicated.
func (e *evaluation) crashes(n *clusterinfo.Node) {
	if n.Stats == nil || n.Stats.Crashes.Count == 0 {
		return
	}

	c := n.Stats.Crashes
	if !c.Looping() {
		restart := e.ago(progress.Duration(c.Since))
		counted := e.checker.lost[n.Address].at.After(restart.Add(-startTolerance))
		if progress.Duration(c.Since) < crashReportedFor && !counted && n.Replication() == nil {
			p := Problem{Kind: KindNSQDCrashed, Severity: Note, NSQD: n.Address, Since: restart,
				What: fmt.Sprintf("nsqd %s restarted after a crash.", n.Address),
				Why:  "Any messages that were only in memory are lost. Their number is unknown.",
				Do:   "Check its log for the cause." + syncAdvice(n.Stats)}
			if c.Synced {
				p.Why = "It had synced every acknowledged message. Recently finished messages can be delivered again."
			} else if n.Stats.Durability == stats.Written {
				p.Why = "If its host lost power, the messages that it had not synced yet are lost."
			}
			e.add(p)
		}
		return
	}

	why := fmt.Sprintf("It restarted %d times in %s without a graceful exit.",
		c.Count, format.Span(progress.Duration(c.For).Round(time.Second)))
	if n.Replication() == nil && losesAtKill(n.Stats) {
		why += " Each crash loses the messages that are only in memory."
	}
	e.add(Problem{Kind: KindNSQDCrashes, Severity: Degraded, NSQD: n.Address, Since: e.ago(progress.Duration(c.For)),
		What: fmt.Sprintf("nsqd %s keeps crashing.", n.Address),
		Why:  why,
		Do:   "Check its log, and check whether a memory limit or a liveness probe kills it."})
}

// losesAtKill reports whether an nsqd may keep acknowledged messages only in memory. That includes one that does not
// report its durability, such as upstream's. It is false for nil, because the default settings lose nothing.
func losesAtKill(s *clusterinfo.NodeStats) bool {
	return s != nil && s.Durability != stats.Synced && s.Durability != stats.Written
}

// syncAdvice returns a sentence with a leading space for an nsqd that does not sync its publishes, or else "".
func syncAdvice(s *clusterinfo.NodeStats) string {
	if s.Durability == stats.Synced {
		return ""
	}
	return " To keep messages across a crash, run nsqraft's nsqd with --sync-every=1, which is its default."
}

// allDraining reports that every responding nsqd is draining, so that none accepts publishes. An nsqd that
// may be unreachable only from this host might accept them.
func (e *evaluation) allDraining() {
	draining := false
	for _, n := range e.view.Nodes {
		_, local := failedLocally(n)
		if n.State == clusterinfo.Up || n.State == clusterinfo.Unknown || (local && n.GoneSince.IsZero()) {
			return
		}
		draining = draining || (n.State == clusterinfo.Draining && !e.exiting(n))
	}
	if draining {
		e.add(Problem{Kind: KindAllDraining, Severity: Down, What: "No nsqd accepts publishes.", Why: "All responding nsqds are draining.",
			Do: "Start another nsqd, unless the whole deployment is being shut down."})
	}
}

// silentSinceStart reports whether the requests to n have all failed, with no sign that the cause is local to
// this host. A new observer cannot wait for more polls, which would make n Down.
func silentSinceStart(n *clusterinfo.Node) bool {
	_, local := failedLocally(n)
	return n.State == clusterinfo.Suspect && n.StatsAt.IsZero() && !local && !clusterinfo.Answered(n.Err)
}

// noNSQD reports that nothing can be published. Without any trace of an nsqd, the cluster is new.
func (e *evaluation) noNSQD() {
	var lost, listed bool
	for _, n := range e.view.Nodes {
		if !n.Stale() || n.State == clusterinfo.Unknown {
			return
		}
		registered := n.GoneSince.IsZero()
		down := registered && (NSQDState(n, e.view.At).Severity == Down || silentSinceStart(n))
		listed = listed || registered
		lost = lost || down || (e.absent(n) && !e.isSilenced(n))
	}
	switch {
	case lost:
		e.add(Problem{Kind: KindNoNSQD, Severity: Down, What: "No nsqd responds.",
			Why: "Messages can be neither published nor consumed.",
			Do:  "Restore the nsqds. See the problem reported for each of them."})
	case listed || !slices.ContainsFunc(e.view.Lookupds, func(u *clusterinfo.Lookupd) bool { return u.State == clusterinfo.Up }):
	case slices.ContainsFunc(e.view.Topics, func(t *clusterinfo.Topic) bool { return t.Registered }):
		e.add(Problem{Kind: KindNoNSQD, Severity: Down, What: "No nsqd responds.",
			Why: "The registry has topics, but no nsqd is registered. Messages can be neither published nor consumed.",
			Do:  "Start nsqd with --lookupd-tcp-address."})
	default:
		e.add(Problem{Kind: KindNoNSQDYet, Severity: Note, What: "No nsqd is registered.", Do: "Start nsqd with --lookupd-tcp-address."})
	}
}
