package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
)

func newPolicyShowCommand(p *program) *cobra.Command {
	cmd := &cobra.Command{
		Use: "show TOPIC [CHANNEL]", Short: "Show the effective policy and the counters of a topic's queues",
		Example: examples(
			"nsqctl policy show orders",
			"nsqctl policy show orders --channel=billing -o json",
			"nsqctl policy show 'logs.*'",
		),
		Long: "Shows the policy that applies to each queue of TOPIC, the policies that it\n" +
			"overrides, and the nsqds that do not enforce it. TOPIC may be a pattern, or a\n" +
			"topic that does not exist yet.\n\n" +
			"The counters are sums over the nsqds, and restart with each nsqd. The channel -\n" +
			"is the topic's own queue, which is used while it is paused or has no channel.",
		Args: oneSelector, ValidArgsFunction: p.completeOneTopic,
		RunE: func(cmd *cobra.Command, args []string) error {
			selector, err := selectorOf(cmd, args[0])
			if err != nil {
				return err
			}
			return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) { return p.policyPage(ctx, selector) })
		},
	}

	p.addSelectorFlag(cmd, "show only the channel with this `name`")
	return cmd
}

// A queuePolicyRow is the effective policy of one queue, with its policy.Status summed over the nsqds.
type queuePolicyRow struct {
	Topic      string          `json:"topic"`
	Channel    string          `json:"channel"` // empty for the topic's own queue
	Exists     bool            `json:"exists"`
	Selector   string          `json:"selector"` // of Policy; empty if none applies
	Policy     *policy.Policy  `json:"policy"`
	Overridden []policy.Policy `json:"overridden"` // the most specific first

	Depth        int64  `json:"depth"`
	Bytes        int64  `json:"bytes"`
	DeadLettered int64  `json:"dead_lettered"`
	Expired      int64  `json:"expired"`
	ExpiredMoved int64  `json:"expired_moved"`
	Dropped      int64  `json:"dropped"`
	Rejected     int64  `json:"rejected"`
	Full         bool   `json:"full"`
	Pending      int64  `json:"pending"`
	Blocked      string `json:"blocked"`

	// The health limits that policies give the channel. Zero is the default.
	DelayLimit policy.Duration `json:"delay_limit,omitempty"`
	LossLimit  int             `json:"loss_limit,omitempty"`

	applying []*policy.Policy // see policy.Set.Applying
	applied  *policy.Policy   // as an nsqd reports it
}

func newQueuePolicyRow(set *policy.Set, q queue, exists bool) queuePolicyRow {
	r := queuePolicyRow{Topic: q.Topic, Channel: q.Channel, Exists: exists, Overridden: []policy.Policy{}, Depth: q.depth}
	r.DelayLimit, r.LossLimit = set.HealthLimits(q.Topic, q.Channel)
	r.applying = set.Applying(q.Topic, q.Channel)
	for matching := range set.Matching(q.Topic, q.Channel) {
		if r.Policy == nil {
			r.Policy, r.Selector = matching, matching.String()
		} else {
			r.Overridden = append(r.Overridden, *matching)
		}
	}
	if s := q.status; s != nil {
		r.Bytes = s.Bytes
		r.Full = s.Full
		r.Pending = s.Pending
		r.Blocked = s.Blocked
		r.applied = s.Applied
		r.DeadLettered = int64(s.DeadLettered.Total)
		r.Expired = int64(s.Expired.Total)
		r.ExpiredMoved = int64(s.ExpiredMoved)
		r.Dropped = int64(s.Dropped.Total)
		r.Rejected = int64(s.Rejected.Total)
	}
	return r
}

func (r queuePolicyRow) name() string {
	return policy.Selector{Topic: r.Topic, Channel: r.Channel}.String()
}

var queuePolicyColumns = []render.Column[queuePolicyRow]{
	{Name: "TOPIC", Cell: func(r queuePolicyRow) render.Cell { return render.Cell{Text: r.Topic} }},
	{Name: "CHANNEL", Cell: func(r queuePolicyRow) render.Cell { return render.Cell{Text: format.OrDash(r.Channel)} }},
	{Name: "POLICY", Cell: func(r queuePolicyRow) render.Cell { return render.Cell{Text: format.OrDash(r.Selector)} }},
	{Name: "STATE", Cell: func(r queuePolicyRow) render.Cell {
		switch {
		case !r.Exists:
			return render.Cell{Text: "not created", Tone: render.Faint}
		case r.Blocked != "":
			return render.Cell{Text: "blocked", Tone: render.Bad}
		case r.Full:
			return render.Cell{Text: "full", Tone: render.Bad}
		}
		return render.Cell{Text: "ok", Tone: render.Good}
	}},
	{Name: "DEPTH", Right: true, Cell: number(func(r queuePolicyRow) int64 { return r.Depth })},
	{Name: "BYTES", Right: true, Cell: func(r queuePolicyRow) render.Cell { return render.Cell{Text: format.CompactSize(r.Bytes)} }},
	{Name: "DEAD LETTERS", Right: true, Cell: number(func(r queuePolicyRow) int64 { return r.DeadLettered })},
	{Name: "PENDING", Right: true, Wide: true, Cell: number(func(r queuePolicyRow) int64 { return r.Pending })},
	{Name: "EXPIRED", Right: true, Cell: number(func(r queuePolicyRow) int64 { return r.Expired })},
	{Name: "EXPIRED MOVED", Right: true, Wide: true, Cell: number(func(r queuePolicyRow) int64 { return r.ExpiredMoved })},
	{Name: "DROPPED", Right: true, Cell: number(func(r queuePolicyRow) int64 { return r.Dropped })},
	{Name: "REJECTED", Right: true, Cell: number(func(r queuePolicyRow) int64 { return r.Rejected })},
}

// queuePolicyRows returns the existing queues that selector matches. For a topic name, it adds the
// missing queues that the selector or a policy of that topic names.
func (cp *clusterPolicies) queuePolicyRows(selector policy.Selector) []queuePolicyRow {
	rows := []queuePolicyRow{}
	for _, t := range cp.view.Topics {
		if !selector.MatchesTopic(t.Name) {
			continue
		}
		for _, q := range queuesOf(t) {
			if selector.Channel == "" || selector.Channel == q.Channel {
				rows = append(rows, newQueuePolicyRow(cp.set, q, true))
			}
		}
	}

	if strings.HasSuffix(selector.Topic, "*") {
		return rows
	}
	if len(rows) == 0 {
		rows = append(rows, newQueuePolicyRow(cp.set, queue{Selector: selector}, false))
	}
	for _, one := range cp.set.All() {
		listed := func(r queuePolicyRow) bool { return r.Channel == one.Channel }
		if selector.Channel == "" && one.Topic == selector.Topic && one.Channel != "" && !slices.ContainsFunc(rows, listed) {
			rows = append(rows, newQueuePolicyRow(cp.set, queue{Selector: one.Selector}, false))
		}
	}
	return rows
}

// policyPage returns the output of policy show.
func (p *program) policyPage(ctx context.Context, selector policy.Selector) (*render.Page, error) {
	cp, err := p.policies(ctx)
	if err != nil {
		return nil, err
	}

	rows := cp.queuePolicyRows(selector)
	enforcement := p.enforcement(ctx, cp.view, cp.doc)
	value := struct {
		Revision uint64                    `json:"revision"`
		Queues   []queuePolicyRow          `json:"queues"`
		NSQDs    []clusterinfo.Enforcement `json:"nsqds"`
	}{cp.doc.Revision, rows, enforcement}

	return &render.Page{Value: value, Rows: rows, Err: incompleteError(cp.view), Text: func(out *render.Writer) {
		if len(rows) == 0 {
			out.Line(render.Faint, "No existing queue matches %s. nsqctl policy ls lists the policies.", selector)
			return
		}

		render.Table(out, queuePolicyColumns, rows)
		out.Blank()
		for _, r := range rows {
			writePendingDeadLetters(out, r.name(), r.Pending, r.Blocked)
		}

		applies := writeEffectivePolicies(out, rows)
		differs := slices.ContainsFunc(enforcement, clusterinfo.Enforcement.HasOtherPolicies)
		if !applies && !differs {
			out.Line(render.Faint, "No policy applies.")
			return
		}
		if !applies {
			out.Line(render.Plain, "No policy in the registry applies.")
		}
		for _, r := range rows {
			if a := r.applied; differs && a != nil && (r.Policy == nil || *a != *r.Policy) {
				out.Line(render.Warning, "An nsqd still applies policy %s to %s: %s", a.Selector, r.name(), clusterinfo.PolicySettings(a))
			}
		}
		writeEnforcement(out, enforcement)
	}}, nil
}

// writeEffectivePolicies writes the settings of each policy that applies to one of rows, followed by
// those of the policies that it overrides there. It reports whether any policy applies.
func writeEffectivePolicies(out *render.Writer, rows []queuePolicyRow) bool {
	var effective []*policy.Policy
	overridden := make(map[*policy.Policy][]policy.Policy)
	for _, r := range rows {
		for _, one := range r.applying {
			if !slices.Contains(effective, one) {
				effective = append(effective, one)
			}
		}
		for _, other := range r.Overridden {
			if !slices.Contains(overridden[r.Policy], other) {
				overridden[r.Policy] = append(overridden[r.Policy], other)
			}
		}
	}
	for _, one := range effective {
		out.Line(render.Plain, "Policy %s: %s", one.Selector, clusterinfo.PolicySettings(one))
		for _, other := range overridden[one] {
			out.Line(render.Faint, "  overrides %s: %s", other.Selector, clusterinfo.PolicySettings(&other))
		}
	}
	return effective != nil
}
