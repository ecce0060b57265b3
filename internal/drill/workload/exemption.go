package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/drill/env"
)

// enforcedWithin is the timeout for the nsqds to receive a policy. An nsqd that polls needs up to 15 s.
const enforcedWithin = 20 * time.Second

// maxPolicyReads limits the number of nsqds whose policies are read concurrently.
const maxPolicyReads = 32

// An Exemption is a policy that excludes the topics of a workload from the policies of the applications.
// Those would expire, drop or reject the workload's messages, or move them to the applications'
// dead-letter topics.
type Exemption struct {
	members []*daemon
	nsqds   []*daemon
	tag     string
	sent    bool // the registry may have the policy
}

// NewExemption returns the exemption of the workload that has Options.Tag set to tag. It does not change
// the cluster.
func NewExemption(e env.Env, tag string) *Exemption {
	return &Exemption{members: daemonsOf(e.Nodes()), nsqds: daemonsOf(e.NSQDs()), tag: tag}
}

// Pattern returns the topic pattern of the policy.
func (x *Exemption) Pattern() string { return x.tag + "*" }

// Set stores the policy, and waits until the nsqds enforce it. It changes nothing if no policy of the
// registry applies to the workload. Call Remove even if Set fails.
func (x *Exemption) Set(ctx context.Context) error {
	defer closeIdle(slices.Concat(x.members, x.nsqds))
	stored, err := policiesOf(ctx, x.members[0], "?consistent=true")
	if err != nil || !x.affectedBy(stored) {
		return err
	}
	if err := x.checkNSQDsFollow(ctx, stored); err != nil {
		return err
	}

	body, err := json.Marshal(policy.Policy{Selector: policy.Selector{Topic: x.Pattern()}, Exempt: true})
	if err != nil {
		return err
	}
	x.sent = true
	if err := postOK(ctx, x.members[0], "/policy/set?user=nsqdrill", string(body)); err != nil {
		return fmt.Errorf("set the policy %s at %s: %w", x.Pattern(), x.members[0].Name, err)
	}
	return x.awaitEnforced(ctx)
}

// A policyState is the status of the policies that an nsqd reports.
type policyState struct {
	enforced       policy.Document
	ignoresChanges bool // it has policies, and does not trust the registry
}

// checkFollows returns an error if a change of the registry's policies, stored, would have a lasting effect on
// the named nsqd. It would replace newer policies, and an nsqd that ignores it would stay outdated.
func (s policyState) checkFollows(nsqd string, stored policy.Document) error {
	switch {
	case s.enforced.Changed > stored.Changed:
		return fmt.Errorf("%s has newer policies than the registry; fix the problem that nsqctl status reports", nsqd)
	case s.ignoresChanges:
		return fmt.Errorf("%s ignores policy changes; %s", nsqd, cluster.TrustAdvice)
	}
	return nil
}

// checkNSQDsFollow applies checkFollows to the named and the registered nsqds.
func (x *Exemption) checkNSQDsFollow(ctx context.Context, stored policy.Document) error {
	for _, n := range x.nsqds {
		state, err := x.policyStateOf(ctx, n)
		if err != nil {
			return err
		}
		if err := state.checkFollows(n.Name, stored); err != nil {
			return err
		}
	}

	var registered cluster.Nodes
	if err := x.members[0].api.getJSON(ctx, "/nodes", maxListing, &registered); err != nil {
		return fmt.Errorf("list the nsqds at %s: %w", x.members[0].Name, err)
	}
	errs := make([]error, len(registered.Producers))
	slots := make(chan struct{}, maxPolicyReads)
	var wg sync.WaitGroup
	for i, p := range registered.Producers {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			addr := net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.HTTPPort))
			// A run requires access only to the named nsqds, so another that does not respond is no error.
			if state, err := x.policyStateAt(ctx, addr); err == nil {
				errs[i] = state.checkFollows(addr, stored)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// policyStateAt returns the state of the nsqd that advertises the HTTP address addr.
func (x *Exemption) policyStateAt(ctx context.Context, addr string) (policyState, error) {
	n := env.Node{Name: addr, HTTP: addr, MinTimeout: x.members[0].MinTimeout}
	n.Shown.TLS = x.members[0].Shown.TLS
	if len(x.nsqds) > 0 {
		n.Shown = x.nsqds[0].Shown
	}
	n = env.LocateNSQD(ctx, n)
	d := &daemon{n, newAPI(n)}
	defer d.api.close()
	return x.policyStateOf(ctx, d)
}

func (x *Exemption) policyStateOf(ctx context.Context, n *daemon) (policyState, error) {
	enforced, err := policiesOf(ctx, n, "")
	if err != nil || enforced.Revision == 0 {
		return policyState{}, err
	}
	stats, err := queueStatsOf(ctx, n, x.tag+messageTopic)
	if err != nil {
		return policyState{}, fmt.Errorf("read the statistics of %s: %w", n.Name, err)
	}
	coversPolicies := func(u cluster.UntrustedLookupd) bool { return !u.ReplicationOnly }
	return policyState{enforced: enforced, ignoresChanges: slices.ContainsFunc(stats.Untrusted, coversPolicies)}, nil
}

func (x *Exemption) awaitEnforced(ctx context.Context) error {
	for _, n := range x.nsqds {
		err := retry(ctx, n.Limit(enforcedWithin), func() error {
			enforced, err := policiesOf(ctx, n, "")
			if err == nil && x.affectedBy(enforced) {
				return fmt.Errorf("%s did not receive the policy %s within %s", n.Name, x.Pattern(), enforcedWithin)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// affectedBy reports whether a policy of d limits a queue of the workload.
func (x *Exemption) affectedBy(d policy.Document) bool {
	set := policy.StoredSet(d.Policies)
	return slices.ContainsFunc([]string{"", ownChannel, gonsqChannel}, func(channel string) bool {
		p := set.Resolve(x.tag+messageTopic, channel)
		return p != nil && !p.Exempt
	})
}

// Remove deletes the policy if Set may have stored it. Delete the workload's topics first.
func (x *Exemption) Remove(ctx context.Context) error {
	if !x.sent {
		return nil
	}
	defer closeIdle(x.members)
	err := retry(ctx, x.members[0].Limit(removeRetries), func() error {
		return postDeletion(ctx, x.members, "/policy/delete?user=nsqdrill&topic="+url.QueryEscape(x.Pattern()))
	})
	if err != nil {
		return fmt.Errorf("%w; to delete the policy, run: %s", err, x.RemoveCommand())
	}
	return nil
}

// RemoveCommand returns the command that deletes the policy, or "" if Set has not stored it.
func (x *Exemption) RemoveCommand() string {
	if !x.sent {
		return ""
	}
	return fmt.Sprintf("nsqctl policy rm '%s'", x.Pattern())
}

// policiesOf returns the policies of a member or an nsqd. A daemon without the feature has none.
func policiesOf(ctx context.Context, d *daemon, query string) (policy.Document, error) {
	var document policy.Document
	err := d.api.getJSON(ctx, "/policies"+query, maxListing, &document)
	if err != nil && !errors.Is(err, errNotFound) {
		return document, fmt.Errorf("read the policies of %s: %w", d.Name, err)
	}
	return document, nil
}
