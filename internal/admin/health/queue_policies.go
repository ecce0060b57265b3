package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/escape"
)

// An enforcement summarizes the policy status of one queue on the nsqds that respond.
type enforcement struct {
	applied                                  *policy.Policy // nil if no policy applies now
	deadLettered, expired, dropped, rejected recentCount

	rejecting    []string // addresses of the nsqds
	rejections   int64    // messages in their latest bursts
	rejectingFor time.Duration
	copyRejects  bool // the channel is a copy from the registry on one of those nsqds

	oversized      []string // addresses of the nsqds that reject publishes that an empty queue could not hold
	oversizedCount int64    // messages in their latest bursts
	oversizedFor   time.Duration

	losing bool // the channel's problem already reports the removals

	blocked    []string // addresses of the nsqds
	blockedBy  string
	blockedFor time.Duration
	pending    int64
}

// A recentCount sums a counter over the nsqds on which it rose within progress.RemovalReportedFor.
type recentCount struct {
	total      int64
	last, span time.Duration // since the last message, and since the start of the earliest latest burst
}

func (r *recentCount) add(c policy.Counter, now int64) {
	last := elapsed(c.Last, now)
	if c.Total == 0 || last >= progress.RemovalReportedFor {
		return
	}
	if r.total == 0 || last < r.last {
		r.last = last
	}
	r.total += int64(c.Total)
	r.span = max(r.span, elapsed(c.Since, now))
}

// elapsed returns the time between two Unix times in seconds, and at least 0.
func elapsed(from, to int64) time.Duration { return time.Duration(max(0, to-from)) * time.Second }

func (e *enforcement) add(n *clusterinfo.Node, s *policy.Status) {
	if s == nil || n.Stale() {
		return
	}

	now := n.Clock()
	e.applied = cmp.Or(e.applied, s.Applied)
	e.deadLettered.add(s.DeadLettered, now)
	e.expired.add(s.Expired, now)
	e.dropped.add(s.Dropped, now)

	if s.Oversized.Recent(now) {
		e.oversized = append(e.oversized, n.Address)
		e.oversizedCount += int64(s.Oversized.Burst)
		e.oversizedFor = max(e.oversizedFor, elapsed(s.Oversized.Since, now))
	}

	if progress.Rejecting(s, now) {
		e.rejecting = append(e.rejecting, n.Address)
		e.rejections += int64(s.Rejected.Burst)
		if s.Rejected.Total > 0 {
			e.rejectingFor = max(e.rejectingFor, elapsed(s.Rejected.Since, now))
		}
	} else if !s.Oversized.Recent(now) {
		e.rejected.add(s.Rejected, now)
	}

	if s.Blocked != "" {
		e.blocked = append(e.blocked, n.Address)
		e.blockedBy = s.Blocked
		e.pending += s.Pending
		e.blockedFor = max(e.blockedFor, elapsed(s.BlockedSince, now))
	}
}

// topicPolicy reports what a policy does to the topic's own queue. It returns st, or a worse state.
func (e *evaluation) topicPolicy(t *clusterinfo.Topic, st State) State {
	if t.Policy == nil {
		return st
	}
	var enf enforcement
	for _, on := range t.Nodes {
		enf.add(on.Node, on.Stats.Policy)
	}
	return e.enforced(Problem{Topic: t.Name}, &enf, st)
}

// channelPolicy is topicPolicy for a channel. losing tells whether it has the problem high-loss.
func (e *evaluation) channelPolicy(c *clusterinfo.Channel, st State, losing bool) State {
	if c.Policy == nil {
		return st
	}
	enf := enforcement{losing: losing}
	for _, on := range c.Nodes {
		enf.add(on.Node, on.Stats.Policy)
		enf.copyRejects = enf.copyRejects || (on.Stats.Copied && slices.Contains(enf.rejecting, on.Node.Address))
	}
	return e.enforced(Problem{Topic: c.Topic, Channel: c.Name}, &enf, st)
}

// enforced reports the problems in enf for the subject of queue. It returns st, or a worse state.
func (e *evaluation) enforced(queue Problem, enf *enforcement, st State) State {
	name := "topic " + queue.name()
	if queue.Channel != "" {
		name = "channel " + queue.name()
	}

	report := func(word Word, p Problem) {
		if p.Severity.Rank() > st.Severity.Rank() {
			st = State{p.Severity, false, word, p.Why}
		}
		p.Topic = queue.Topic
		p.Channel = queue.Channel
		p.Why = capitalize(p.Why) + "."
		p.Command = cmp.Or(p.Command, e.nsqctl("policy show"+channelFlag(queue.Channel), queue.Topic))
		e.add(p)
	}

	if enf.rejecting != nil {
		why := fmt.Sprintf("it reached %s on nsqd %s", sizeLimit(enf.applied), format.List(enf.rejecting))
		if enf.rejections > 0 {
			why += "; " + format.Count(enf.rejections, "message") + " rejected"
		}
		do := "While it is full, no channel of the topic receives new messages from that nsqd. " +
			"Start or add consumers, or raise the limit with `nsqctl policy update`."
		p := Problem{Kind: KindQueueFull, Severity: Degraded, Since: e.ago(enf.rejectingFor), Size: enf.rejections,
			What: capitalize(name) + " is rejecting publishes.", Why: why, Do: do}
		if what, do := e.publishOutage(e.view.Topic(queue.Topic)); what != "" {
			p.Severity = Down
			p.What = what
			p.Do = do
			p.Why = name + strings.TrimPrefix(why, "it")
		}
		if enf.copyRejects {
			p.Do += " " + stopCopying
		}
		report(WordFull, p)
	}

	if enf.oversized != nil {
		report("publishes too large", Problem{Kind: KindExceedsLimit, Severity: Degraded,
			Since: e.ago(enf.oversizedFor), Size: enf.oversizedCount,
			What: "Publishes are larger than the size limit of " + name + ".",
			Why: fmt.Sprintf("%s rejected on nsqd %s, because a single publish exceeded %s",
				format.Count(enf.oversizedCount, "message"), format.List(enf.oversized), sizeLimit(enf.applied)),
			Do: "Retrying does not help. Publish smaller messages or batches, or raise the limit with `nsqctl policy update`."})
	}

	if enf.blocked != nil {
		p := Problem{Kind: KindDeadLettersBlocked, Severity: Degraded, Since: e.ago(enf.blockedFor), Size: enf.pending,
			What: "The dead-letter topic of " + name + " accepts no messages.",
			Why:  fmt.Sprintf("on nsqd %s: %s", format.List(enf.blocked), enf.blockedBy),
			Do: "No message is lost. " +
				"Consume or redrive the dead letters, raise the dead-letter topic's limit, or free up disk space. " + redriveAccess}
		if enf.pending > 0 {
			p.Why += "; " + format.Count(enf.pending, "dead letter") + " pending"
		}
		if enf.applied != nil && enf.applied.DeadLetterTopic != "" {
			p.Command = e.nsqctl("policy show", enf.applied.DeadLetterTopic)
		}
		report("dead letters blocked", p)
	}

	if word, why, all := enf.removals(); all.total > 0 && !enf.losing {
		report(word, Problem{Kind: KindPolicyRemovals, Severity: Note, Since: e.ago(all.span), Size: all.total,
			What: "A policy has removed or rejected messages of " + name + ".", Why: why,
			Do: "No action is needed if this is intended. Otherwise, check the consumers or change the policy."})
	}
	return st
}

// removals describes the recent counts. word is the state word of the latest, and all is their sum.
func (e *enforcement) removals() (word Word, why string, all recentCount) {
	var parts []string
	for _, c := range []struct {
		recentCount
		verb string
	}{{e.deadLettered, "dead-lettered"}, {e.expired, "expired"}, {e.dropped, "dropped"}, {e.rejected, "rejected"}} {
		if c.total == 0 {
			continue
		}
		if word == "" || c.last < all.last {
			word = Word("messages " + c.verb)
			all.last = c.last
		}
		all.total += c.total
		all.span = max(all.span, c.span)
		parts = append(parts, fmt.Sprintf("%s %s, the last %s ago",
			format.Count(c.total, "message"), c.verb, format.Span(max(time.Second, c.last))))
	}
	return word, "since nsqd started: " + strings.Join(parts, "; "), all
}

// sizeLimit names the size limit of p, which is nil or has none if the limit was just removed.
func sizeLimit(p *policy.Policy) string {
	if p == nil || !p.Limited() {
		return "its former size limit"
	}
	var limits []string
	if p.MaxDepth > 0 {
		limits = append(limits, format.Count(p.MaxDepth, "message"))
	}
	if p.MaxBytes > 0 {
		limits = append(limits, format.Size(p.MaxBytes))
	}
	return fmt.Sprintf("the limit of %s (policy %s)", strings.Join(limits, " or "), p.Selector)
}

func channelFlag(channel string) string {
	if channel == "" {
		return ""
	}
	return " " + escape.ShellWord("--channel="+channel)
}

// unenforced reports a responding nsqd that does not enforce the registry's policies.
func (e *evaluation) unenforced(n *clusterinfo.Node) {
	stored := e.view.Policies()
	if stored == nil || n.Stale() {
		return
	}

	do := "Until it does, size limits, expiry and dead letters may not apply to its queues. " +
		"It needs a version that supports policies, and a connection to the cluster. " +
		"With an auth server or roles, it also needs secured nsqlookupds or --lookupd-trust-unauthenticated."
	switch n.Enforcement.State {
	case clusterinfo.Untrusted:
		do = "It keeps the policies that it has stored. " +
			"Anyone may have changed the registry's, so check them with `nsqctl policy ls`. " +
			"Then " + cluster.TrustAdvice + "."
	case clusterinfo.Unsupported:
		if len(stored.Policies) == 0 {
			return
		}
	case clusterinfo.Outdated, clusterinfo.OtherCluster:
		if n.StatsAt.Sub(time.Unix(0, stored.Changed)).Abs() <= policyGrace || e.young(n) {
			return
		}
	default:
		return
	}

	e.add(Problem{Kind: KindPoliciesNotEnforced, Severity: Degraded, NSQD: n.Address, Command: e.nsqctl("policy ls"),
		What: "nsqd " + n.Address + " does not enforce the current policies.",
		Why:  capitalize(strings.TrimSuffix(n.Enforcement.Reason, "; "+cluster.TrustAdvice)) + ".",
		Do:   do})
}

// removedBy returns the number of messages that a policy has removed from a queue. s may be nil.
func removedBy(s *policy.Status) int64 {
	if s == nil {
		return 0
	}
	return int64(s.DeadLettered.Total + s.Expired.Total + s.Dropped.Total)
}
