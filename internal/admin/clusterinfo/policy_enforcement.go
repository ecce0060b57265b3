package clusterinfo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/ctxtime"
)

// An EnforcementState tells whether an nsqd enforces the registry's policies.
type EnforcementState string

const (
	Enforcing    EnforcementState = "enforcing"
	Unsupported  EnforcementState = "unsupported"   // upstream NSQ, or an nsqd that lacks a setting
	Unreachable  EnforcementState = "unreachable"   // the request failed, so the state is unknown
	Outdated     EnforcementState = "outdated"      // it enforces an earlier revision
	OtherCluster EnforcementState = "other-cluster" // it enforces the policies of another cluster
	Untrusted    EnforcementState = "untrusted"     // it has other policies, and ignores those of this unauthenticated registry
)

// An Enforcement is the EnforcementState of one nsqd.
type Enforcement struct {
	NSQD   string           `json:"nsqd"` // HTTP address
	State  EnforcementState `json:"state"`
	Reason string           `json:"reason,omitempty"` // empty for Enforcing
}

// HasOtherPolicies reports whether the nsqd is known to enforce other policies than the registry's.
func (e Enforcement) HasOtherPolicies() bool {
	return e.State == Outdated || e.State == OtherCluster || e.State == Untrusted
}

// EnforcementOf compares the registry's policies with the results of NSQDPolicies. An nsqd with a later
// revision counts as Enforcing, because the registry may have changed since it was read.
func EnforcementOf(registry *policy.Document, nsqd string, enforced *policy.Document, err error) Enforcement {
	if e, ok := errors.AsType[*DaemonError](err); ok {
		err = e.Err
	}

	switch {
	case errors.Is(err, ErrNoPolicies):
		return Enforcement{nsqd, Unsupported, "it runs upstream NSQ or a version without policies; upgrade it"}
	case err != nil:
		return Enforcement{nsqd, Unreachable, err.Error()}
	case exemptsInstead(registry, enforced):
		return Enforcement{nsqd, Unsupported, "its version lacks a setting or value of some policies, " +
			"so it enforces no policy in their queues; upgrade it"}
	case len(registry.Policies) == 0 && len(enforced.Policies) == 0:
	case enforced.Revision == registry.Revision && enforced.Changed == registry.Changed: // a recovery changes only the cluster ID
	case enforced.Cluster != "" && enforced.Cluster != registry.Cluster:
		return Enforcement{nsqd, OtherCluster, fmt.Sprintf("it has the policies of cluster %s; "+
			"check its --lookupd-tcp-address, or restore a backup if the registry was rebuilt", enforced.Cluster)}
	case enforced.Revision <= registry.Revision:
		return Enforcement{nsqd, Outdated, fmt.Sprintf("it has revision %d of the policies instead of %d; "+
			"check its connection to nsqlookupd", enforced.Revision, registry.Revision)}
	}
	return Enforcement{NSQD: nsqd, State: Enforcing}
}

// exemptsInstead reports whether an nsqd has the registry's revision, but an exemption in place of one of its
// policies. That is how nsqd treats a policy with any setting or value that it does not know.
func exemptsInstead(registry, enforced *policy.Document) bool {
	if enforced.Revision != registry.Revision || enforced.Changed != registry.Changed {
		return false
	}
	return slices.ContainsFunc(enforced.Policies, func(p policy.Policy) bool {
		if !p.Exempt {
			return false
		}
		i, found := slices.BinarySearchFunc(registry.Policies, p.Selector, policy.Policy.Compare)
		return found && registry.Policies[i] != p
	})
}

// enforcementRetry is the interval at which an nsqd that lags behind the registry is asked again.
const enforcementRetry = 50 * time.Millisecond

// PolicyEnforcement asks each of nodes for its policies, and returns the results in the same order.
// It gives nsqds with other policies up to wait to apply those of registry. It sends no request to
// an nsqd whose last poll failed.
func (c *Client) PolicyEnforcement(ctx context.Context, registry *policy.Document, nodes []*Node, wait time.Duration) []Enforcement {
	results := make([]Enforcement, len(nodes))
	deadline := time.Now().Add(wait)
	var wg sync.WaitGroup
	for i, n := range nodes {
		if n.Stale() && n.Err != nil {
			results[i] = EnforcementOf(registry, n.Address, nil, n.Err)
			continue
		}
		wg.Go(func() {
			for {
				enforced, err := c.NSQDPolicies(ctx, n.Address)
				results[i] = EnforcementOf(registry, n.Address, enforced, err).explainedBy(n.Stats, registry.Cluster)
				state := results[i].State
				settled := err != nil || state == Enforcing || state == Untrusted
				if settled || !time.Now().Before(deadline) || !ctxtime.Sleep(ctx, enforcementRetry) {
					return
				}
			}
		})
	}
	wg.Wait()
	return results
}
