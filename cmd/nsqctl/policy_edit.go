package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/ctxtime"
)

// conflictBackoff is the longest pause before a change is planned again after a concurrent change.
const conflictBackoff = 100 * time.Millisecond

// A policyEdit is one run of policy set, update or rm.
type policyEdit struct {
	plan     func(*clusterPolicies) (*clusterinfo.PolicyChange, error)
	yes, dry bool
	replaces bool // the user may not know that omitted settings are removed
}

// A policyResult is the output of policy set and policy rm.
type policyResult struct {
	Action       string                     `json:"action"` // set or delete
	Topic        string                     `json:"topic"`
	Channel      string                     `json:"channel"`
	Old          *policy.Policy             `json:"old"`
	New          *policy.Policy             `json:"new"`
	Overrides    []string                   `json:"overrides"`     // selectors of the less specific policies that overlap
	OverriddenBy []string                   `json:"overridden_by"` // selectors of the more specific ones
	Preview      *clusterinfo.PolicyPreview `json:"preview"`
	DryRun       bool                       `json:"dry_run"`
	Revision     uint64                     `json:"revision"` // after the change; with DryRun, the current one
	NSQDs        []clusterinfo.Enforcement  `json:"nsqds"`    // of Revision
}

// A policyPlan is a change together with the state that it was planned against.
type policyPlan struct {
	*clusterPolicies
	change   *clusterinfo.PolicyChange
	result   policyResult
	expanded bool     // see looksExpanded
	removed  []string // settings that policy set removes because they were omitted
	// orphaned lists the nsqds that still have the policies of a lost registry. The first change in a new
	// registry replaces those.
	orphaned []string

	authWarning string // see clusterinfo.Client.DeadLetterAuthWarning
}

// needsConfirmation reports whether the change may lose messages or policies, or may be a mistake.
func (plan *policyPlan) needsConfirmation() bool {
	return plan.result.Preview.Discards() || plan.expanded || plan.orphaned != nil
}

// losesSettings reports whether queues lose settings that the user may have meant to keep.
func (plan *policyPlan) losesSettings() bool {
	return len(plan.removed) > 0 || (len(plan.change.LostSettings()) > 0 && !plan.change.New.Exempt)
}

func (p *program) planPolicy(ctx context.Context, edit policyEdit) (*policyPlan, error) {
	cp, err := p.policies(ctx)
	if err != nil {
		return nil, err
	}
	change, err := edit.plan(cp)
	if err != nil {
		return nil, err
	}
	change.User = operatorName()

	selectors := func(policies []policy.Policy) []string {
		names := []string{}
		for _, one := range policies {
			names = append(names, one.String())
		}
		return names
	}
	broader, narrower := change.Overlaps()
	result := policyResult{
		Action: "set", Topic: change.Topic, Channel: change.Channel, Old: change.Old, New: change.New,
		Overrides: selectors(broader), OverriddenBy: selectors(narrower), Preview: change.Preview(cp.view), DryRun: edit.dry,
	}
	if change.New == nil {
		result.Action = "delete"
	}

	plan := &policyPlan{clusterPolicies: cp, change: change, result: result, expanded: looksExpanded(cp.view, change)}
	if edit.replaces {
		plan.removed = change.RemovedSettings()
	}
	plan.authWarning = p.daemons.client.DeadLetterAuthWarning(ctx, cp.view, change.New)
	if cp.doc.Revision == 0 {
		for _, e := range p.daemons.client.PolicyEnforcement(ctx, cp.doc, cp.view.Nodes, 0) {
			if e.State == clusterinfo.OtherCluster || e.State == clusterinfo.Untrusted {
				plan.orphaned = append(plan.orphaned, e.NSQD)
			}
		}
	}
	return plan, nil
}

// editPolicy plans, confirms and commits a change, and reports which nsqds enforce it. After a concurrent
// change it plans again until --timeout, unless the user has already been shown the plan.
func (p *program) editPolicy(ctx context.Context, edit policyEdit) error {
	for begun := time.Now(); ; {
		plan, err := p.planPolicy(ctx, edit)
		if err != nil {
			return err
		}

		mayAsk := !edit.yes && !edit.dry
		// Scripts rely on policy set to replace the whole policy, so only a terminal is asked about that.
		ask := mayAsk && (plan.needsConfirmation() || (plan.losesSettings() && p.console.interactive()))
		if ask {
			if err := p.confirmPolicy(ctx, plan); err != nil {
				return err
			}
		}

		doc, err := p.daemons.client.ApplyPolicyChange(ctx, plan.lookupds, plan.change, edit.dry)
		if errors.Is(err, clusterinfo.ErrPolicyConflict) && !ask &&
			time.Since(begun) < p.daemons.timeout && ctxtime.Sleep(ctx, rand.N(conflictBackoff)) {
			continue
		}
		if err != nil {
			return policyFailure(plan.result.Action+" the policy", err)
		}

		if edit.dry {
			doc = plan.doc
		}
		if !ask {
			if err := p.console.showPolicyPlan(plan); err != nil {
				return err
			}
		}
		plan.result.Revision = doc.Revision
		plan.result.NSQDs = p.enforcement(ctx, plan.view, doc)
		return p.console.showPolicyResult(plan)
	}
}

// confirmPolicy shows the plan and asks the user, unless the cluster would refuse the change anyway.
func (p *program) confirmPolicy(ctx context.Context, plan *policyPlan) error {
	_, err := p.daemons.client.ApplyPolicyChange(ctx, plan.lookupds, plan.change, true)
	if err != nil {
		return policyFailure(plan.result.Action+" the policy", interrupted(ctx, err))
	}
	if err := p.console.showPolicyPlan(plan); err != nil {
		return err
	}
	question := fmt.Sprintf("Change the policy of %s?", plan.change.Selector)
	if plan.result.Preview.Discards() {
		question += " Discarded messages cannot be recovered."
	}
	return p.console.confirm(ctx, false, question)
}

// showPolicyPlan prints the old and new settings if the output is a table, and notes the consequences
// on stderr in every format.
func (con *console) showPolicyPlan(plan *policyPlan) error {
	c := plan.change
	r := &plan.result
	if con.output == "table" || con.output == "wide" {
		err := con.write(&render.Page{Text: func(out *render.Writer) {
			out.Line(render.Heading, "Policy %s", c.Selector)
			if c.Unchanged() {
				out.Line(render.Plain, "  unchanged: %s", clusterinfo.PolicySettings(c.New))
				return
			}
			out.Line(render.Plain, "  old: %s", clusterinfo.PolicySettings(c.Old))
			out.Line(render.Plain, "  new: %s", clusterinfo.PolicySettings(c.New))
		}})
		if err != nil {
			return err
		}
	}

	if len(r.Overrides) > 0 && !c.New.Enforces() {
		con.note("note: Its queues may now be subject to %s.", format.List(r.Overrides))
	} else if len(r.Overrides) > 0 {
		con.note("note: This policy overrides %s where both match. Settings are not combined.", format.List(r.Overrides))
	}
	if len(r.OverriddenBy) > 0 && c.New.Enforces() {
		con.note("note: This policy is overridden by %s where both match. Settings are not combined.", format.List(r.OverriddenBy))
	}

	if plan.expanded {
		con.note("warning: %s is a file in this directory, and no such topic exists. "+
			"If you typed a pattern, the shell has replaced it; quote it, as in 'logs.*'.", c.Topic)
	} else if c.New != nil && !slices.ContainsFunc(plan.queuePolicyRows(c.Selector), func(r queuePolicyRow) bool { return r.Exists }) {
		con.note("note: No existing queue matches %s. The policy applies once one is created.", c.Selector)
	}
	if plan.orphaned != nil {
		con.note("warning: This change removes the policies of another registry from %s. "+
			"To keep them, first run nsqctl cluster restore.", format.List(plan.orphaned))
	}
	if len(plan.removed) > 0 {
		con.note("warning: This change removes %s. To keep the other settings, use nsqctl policy update.", format.FullList(plan.removed))
	}

	con.noteEach("warning", c.LostSettings())
	for _, warning := range c.DeadLetterWarnings() {
		con.note("warning: %s", warning)
	}
	if warning := clusterinfo.AttemptsWarning(c.New); warning != "" {
		con.note("warning: %s", warning)
	}
	if plan.authWarning != "" {
		con.note("warning: %s", plan.authWarning)
	}
	for _, sentence := range r.Preview.Sentences() {
		con.note("warning: %s", sentence)
	}
	return nil
}

// showPolicyResult prints which nsqds enforce the change. It returns a partial failure if a registered
// nsqd does not.
func (con *console) showPolicyResult(plan *policyPlan) error {
	r := plan.result
	others := notEnforcing(r.NSQDs)
	if r.DryRun {
		for _, e := range others {
			con.note("warning: nsqd %s may not enforce the change: %s", e.NSQD, e.Reason)
		}
		con.note("nothing was changed (--dry-run)")
	}

	err := con.write(&render.Page{Value: r, Rows: []policyResult{r}, Text: func(out *render.Writer) {
		if !r.DryRun {
			writeEnforcement(out, r.NSQDs)
		}
	}})
	if err != nil || r.DryRun {
		return err
	}

	var failed []string
	hint := "an nsqd applies it automatically once it is upgraded and connected; check with nsqctl policy ls"
	for _, e := range others {
		// An absent nsqd gets the policies when it registers again, and an upstream one has none to delete.
		if plan.view.Node(e.NSQD).GoneSince.IsZero() && (e.State != clusterinfo.Unsupported || r.New != nil) {
			failed = append(failed, e.NSQD)
		}
		if e.State == clusterinfo.Untrusted {
			hint = cluster.TrustAdvice + "; the change then applies automatically"
		}
	}
	if failed == nil {
		return nil
	}
	return &failure{exitPartial, fmt.Errorf("the change is stored, but is not confirmed on %s", strings.Join(failed, ", ")), hint}
}
