package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
)

// An Answer is the result of a Check.
type Answer string

const (
	Healthy  Answer = "healthy"
	Impaired Answer = "degraded"
	Failing  Answer = "down"
	Unknown  Answer = "unknown" // no problem was found, but data is missing
)

// A Check is one of the general questions about a deployment. Every problem belongs to one Check.
type Check struct {
	Name     string `json:"name"` // publish, discovery, progress, durability or resources
	Title    string `json:"title"`
	Answer   Answer `json:"state"`
	Evidence string `json:"evidence"`

	partial bool // the Answer is Failing, but some daemons still provide the function
}

// Heading returns the name of the check for people. It differs from the Title of the check discovery, which is a
// released JSON value: that check also fails if only the registry's writes are unavailable.
func (c Check) Heading() string {
	if c.Name == "discovery" {
		return "Registry"
	}
	return c.Title
}

// Label returns the Answer as text for people. The Answer follows the worst problem, which may affect only
// one daemon, topic or client.
func (c Check) Label() string {
	if c.partial {
		return "partly-down" // one word, like the other values of its column
	}
	return string(c.Answer)
}

// checks lists the questions. kinds are the kinds of their problems, and basis returns the answer and the
// evidence in the absence of problems. works reports whether a part of the function is available despite
// its problems. It is nil for a check that names no function, or has no problem of severity Down.
var checks = []struct {
	name, title string
	kinds       []Kind
	basis       func(*evaluation) (Answer, string)
	works       func(*evaluation, []Problem) bool
}{
	{"publish", "Publishing", []Kind{
		KindNoNSQD, KindNoNSQDYet, KindAllDraining, KindNSQDSilent, KindNSQDWrongAnswer, KindNSQDNotReachedHere,
		KindNSQDIll, KindDiskHung, KindNSQDCrashes, KindPublishesRefused, KindQueueFull, KindExceedsLimit,
		KindAuthFails, KindClientRefused, KindClientRevoked, KindClientDenied, KindUnknownClients, KindDraining,
		KindVersions,
	}, (*evaluation).publishBasis, (*evaluation).acceptsPublishes},
	{"discovery", "Discovery", []Kind{
		KindChannelElsewhere, KindConsumersElsewhere, KindNoLookupd, KindLookupdSilent, KindUnregistered, KindOrphaned,
		KindPartlyRegistered, KindNamesakes, KindNSQDDeaf, KindTopicUnlisted, KindSlowDisk, KindDataPathLost,
		KindNoLeader, KindMemberDown, KindLinkBroken, KindNoTolerance, KindElections, KindRegistriesDiffer,
		KindMemberBehind, KindMemberMoving, KindNotReachedHere, KindRemoved, KindNotReplicated, KindOneVoter,
		KindTwoVoters, KindSeveralClusters, KindLeftBehind, KindClock, KindDrillRunning,
	}, (*evaluation).discoveryBasis, (*evaluation).servesLookups},
	{"progress", "Channel progress", []Kind{
		KindNoChannel, KindNoConsumer, KindConsumersCrash, KindConsumersFail, KindTimeOuts, KindNotReady, KindHighLoss,
		KindPoison, KindDelayed, KindGrows, KindStuck, KindPaused, KindPartlyPaused, KindTopicPaused,
		KindTopicPartlyPaused, KindPausedInRegistry, KindPauseIgnored, KindRegistryOnly, KindDeadLetters,
		KindDeadLettersBlocked,
	}, (*evaluation).progressBasis, nil},
	{"durability", "Data safety", []Kind{
		KindNSQDGone, KindNoCopies, KindOneCopy, KindReplicaNotReplicated, KindReplicationUntrusted, KindCopiesLeft,
		KindFailoverUnfinished, KindDiskFailed, KindClones, KindMessagesLost, KindMessagesMissing, KindMessagesDamaged,
		KindBadFiles, KindNSQDCrashed, KindPolicyRemovals, KindChannelExpiring, KindNSQDAwaited, KindReplicaRefused,
		KindRetentionAborted,
	}, (*evaluation).durabilityBasis, nil},
	{"resources", "Resources", []Kind{
		KindLittleDisk, KindDiskFills, KindNoRoom, KindNSQDFull, KindCertificate, KindClientCertificate,
		KindReloadFailed, KindRestartRequired, KindFlagsIgnored, KindPoliciesNotEnforced,
	}, (*evaluation).resourceBasis, nil},
}

// Check returns the name of the check that p belongs to. A kind without a constant, which only a stored silence
// can have, belongs to discovery.
func (p *Problem) Check() string {
	for _, c := range checks {
		if slices.Contains(c.kinds, p.Kind) {
			return c.name
		}
	}
	return "discovery"
}

// checks answers each question from the problems, which must be sorted. Silences do not affect the answers.
func (e *evaluation) checks() (all []Check) {
	for _, c := range checks {
		answer, evidence := c.basis(e)
		found := slices.DeleteFunc(slices.Clone(e.verdict.Problems), func(p Problem) bool {
			return p.Severity == Note || p.Check() != c.name
		})
		if len(found) > 0 {
			answer = map[Severity]Answer{Degraded: Impaired, Down: Failing}[found[0].Severity]
			evidence = found[0].What
		}
		if len(found) > 1 {
			evidence += " " + format.Count(len(found)-1, "more problem") + "."
		}
		partial := answer == Failing && c.works != nil && c.works(e, found)
		all = append(all, Check{c.name, c.title, answer, evidence, partial})
	}
	return all
}

// acceptsPublishes reports whether a running nsqd is free of the problems that stop all its publishes.
func (e *evaluation) acceptsPublishes(problems []Problem) bool {
	return slices.ContainsFunc(e.verdict.NSQDs, func(n *clusterinfo.Node) bool {
		stops := func(p Problem) bool { return p.Severity == Down && p.NSQD == n.Address }
		return n.State == clusterinfo.Up && !unhealthy(n) && !slices.ContainsFunc(problems, stops)
	})
}

// servesLookups reports whether an nsqlookupd responds to lookups, which needs no quorum.
func (e *evaluation) servesLookups([]Problem) bool {
	return slices.ContainsFunc(e.view.Lookupds, func(u *clusterinfo.Lookupd) bool { return u.State == clusterinfo.Up })
}

// countNSQDs returns the number of expected nsqds for which is returns true.
func (e *evaluation) countNSQDs(is func(*clusterinfo.Node) bool) (count int) {
	for _, n := range e.verdict.NSQDs {
		if is(n) && (responds(n) || !e.delivered(n)) {
			count++
		}
	}
	return count
}

// missingData returns why the nsqds' statistics cannot support a healthy answer, or "". lacks tells
// whether a responding nsqd omits what the check needs, which is named by what.
func (e *evaluation) missingData(what string, lacks func(*clusterinfo.Node) bool) string {
	stale := e.countNSQDs((*clusterinfo.Node).Stale)
	old := e.countNSQDs(func(n *clusterinfo.Node) bool { return !n.Stale() && lacks(n) })
	switch {
	case stale > 0:
		return fmt.Sprintf("%s %s not respond.", format.Count(stale, "nsqd"), format.Verb(stale, "does", "do"))
	case e.countNSQDs(responds) == 0:
		return "No nsqd is running."
	case old > 0:
		return fmt.Sprintf("%s %s not report %s.", format.Count(old, "nsqd"), format.Verb(old, "does", "do"), what)
	}
	return ""
}

func responds(n *clusterinfo.Node) bool   { return !n.Stale() }
func unmeasured(n *clusterinfo.Node) bool { return !n.Measures() }

func (e *evaluation) publishBasis() (Answer, string) {
	if why := e.missingData("refused publishes", unmeasured); why != "" {
		return Unknown, why
	}
	n := e.countNSQDs(func(n *clusterinfo.Node) bool { return n.State == clusterinfo.Up })
	if n == 0 {
		return Unknown, "The last nsqd is exiting."
	}
	return Healthy, fmt.Sprintf("%s %s publishes.", format.Count(n, "nsqd"), format.Verb(n, "accepts", "accept"))
}

func (e *evaluation) discoveryBasis() (Answer, string) {
	up := 0
	for _, u := range e.view.Lookupds {
		if u.State == clusterinfo.Up {
			up++
		}
	}
	if up == 0 {
		return Unknown, "No nsqlookupd was queried successfully."
	}
	listed := e.countNSQDs(func(n *clusterinfo.Node) bool { return len(n.Lookupds) > 0 })
	return Healthy, fmt.Sprintf("%s %s %s.", format.Count(up, "nsqlookupd"), format.Verb(up, "lists", "list"), format.Count(listed, "nsqd"))
}

func (e *evaluation) progressBasis() (Answer, string) {
	estimated := e.view.At.Sub(e.checker.firstAt) >= estimateAfter
	why := e.missingData("progress; to estimate it, run nsqctl status --watch or nsqadmin for "+format.Span(estimateAfter),
		func(n *clusterinfo.Node) bool { return !n.Measures() && !estimated })
	if why != "" {
		return Unknown, why
	}

	var active int
	var delay time.Duration
	for _, t := range e.view.Topics {
		for _, c := range t.Channels {
			if len(c.Nodes) > 0 && !c.Paused {
				active++
				if !t.Paused && !e.deadLetterTopics[t.Name] {
					delay = max(delay, c.Delay())
				}
			}
		}
	}

	evidence := format.Count(active, "active channel") + " checked"
	if delay >= notableAge {
		evidence += "; the oldest message has waited " + format.Span(delay.Round(notableAge))
	}
	return Healthy, evidence + "."
}

func (e *evaluation) durabilityBasis() (Answer, string) {
	if why := e.missingData("", func(*clusterinfo.Node) bool { return false }); why != "" {
		return Unknown, why
	}
	if e.countNSQDs(diskHangs) > 0 {
		return Unknown, "The disk of an nsqd hangs."
	}
	if e.countNSQDs(func(n *clusterinfo.Node) bool { return ReplicationState(n).Severity == Degraded }) > 0 {
		return Unknown, "Not every replicating nsqd has a replica in sync."
	}
	if n := e.countNSQDs(func(n *clusterinfo.Node) bool { return n.Replication() != nil }); n > 0 {
		return Healthy, fmt.Sprintf("%d of %s %s a replica in sync.",
			n, format.Count(e.countNSQDs(responds), "nsqd"), format.Verb(n, "has", "have"))
	}
	return Healthy, "No nsqd is missing. Message replication is off."
}

func (e *evaluation) resourceBasis() (Answer, string) {
	if why := e.missingData("free disk space", func(n *clusterinfo.Node) bool { return n.DiskFreeBytes < 0 }); why != "" {
		return Unknown, why
	}
	running := slices.DeleteFunc(slices.Clone(e.verdict.NSQDs), (*clusterinfo.Node).Stale)
	least := slices.MinFunc(running, func(a, b *clusterinfo.Node) int { return cmp.Compare(a.DiskFreeBytes, b.DiskFreeBytes) })
	return Healthy, "Every nsqd has at least " + format.Size(least.DiskFreeBytes) + " of free disk space."
}

// Headline returns the overall status line for the case that no open problem needs attention. well is
// true only if nothing serious is silenced and every check is healthy. The text has no final period.
func (v *Verdict) Headline(known []Silenced) (text string, well bool) {
	text, well = quietHeadline(known)
	if !well {
		return text, false
	}
	if slices.ContainsFunc(v.Problems, func(p Problem) bool { return p.Kind == KindNoNSQDYet }) {
		return "No problems found; no nsqd is registered yet", false
	}
	var unknown []string
	for _, c := range v.Checks {
		if c.Answer == Unknown {
			unknown = append(unknown, strings.ToLower(c.Heading()))
		}
	}
	if unknown != nil {
		return "No problems found; not fully checked: " + strings.Join(unknown, ", "), false
	}
	return text, true
}
