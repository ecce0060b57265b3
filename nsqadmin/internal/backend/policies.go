package backend

import (
	"context"
	"slices"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/policy"
)

// NoResponseText explains why no data is available before the first response.
const NoResponseText = "No daemon has responded since nsqadmin started."

// PoliciesUnavailable returns why v has no policies, or "" if it has them.
func PoliciesUnavailable(v *clusterinfo.View) string {
	up := func(l *clusterinfo.Lookupd) bool { return l.State == clusterinfo.Up }
	switch {
	case v.Policies() != nil:
		return ""
	case v.At.IsZero():
		return NoResponseText
	case len(v.Lookupds) == 0:
		return "Policies are stored in nsqlookupd. Start nsqadmin with --lookupd-http-address to manage them."
	case !slices.ContainsFunc(v.Lookupds, up):
		return "No nsqlookupd responds. The nsqds continue to enforce the policies that they last received."
	case !slices.ContainsFunc(v.Lookupds, func(l *clusterinfo.Lookupd) bool { return l.Cluster != nil }):
		return "Upstream nsqlookupd cannot store policies. They require the nsqlookupd and nsqd of nsqraft."
	}
	return "This version of nsqlookupd does not support policies. Upgrade all members of the cluster."
}

// Unenforced returns the nsqds that are known not to enforce the policies in v, or that cannot be asked.
func Unenforced(v *clusterinfo.View) []clusterinfo.Enforcement {
	list := []clusterinfo.Enforcement{}
	stored := v.Policies()
	for _, n := range v.Nodes {
		e := n.Enforcement
		if n.Stale() {
			e = clusterinfo.Enforcement{NSQD: n.Address, State: clusterinfo.Unreachable, Reason: "it does not respond"}
		}
		notYetKnown := e.State == "" || n.State == clusterinfo.Unknown
		departed := n.Stale() && !n.GoneSince.IsZero()
		switch {
		case notYetKnown, departed, e.State == clusterinfo.Enforcing:
		case len(stored.Policies) > 0 || e.HasOtherPolicies():
			list = append(list, e)
		}
	}
	return list
}

func (x *executor) changePolicy(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	return timed("cluster", "nsqlookupd", func() error {
		_, err := x.client.ApplyPolicyChange(ctx, x.policySources(v), a.Policy, false)
		return err
	})
}

// policySources returns the nsqlookupds to ask about policies, starting with the member that
// supplied v's policies.
func (x *executor) policySources(v *clusterinfo.View) []string {
	lookupds := x.monitor.Lookupds()
	if _, from := v.Cluster(); from != nil {
		return append([]string{from.Address}, lookupds...)
	}
	return lookupds
}

// CurrentPolicies reads the policies from the registry, because v may predate a change. If that fails, it
// returns v's policies, so v.Policies() must not be nil. The registry refuses a change that is based on
// outdated policies.
func (x *executor) CurrentPolicies(ctx context.Context, v *clusterinfo.View) *policy.Document {
	ctx, cancel := context.WithTimeout(ctx, x.requestTimeout)
	defer cancel()
	if doc, err := x.client.Policies(ctx, x.policySources(v)); err == nil {
		return doc
	}
	return &v.Policies().Document
}
