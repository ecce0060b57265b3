package web

import (
	"net/http"
	"net/url"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/policy"
	"nsqraft/nsqadmin/internal/backend"
)

// A policiesPage is the list of policies.
type policiesPage struct {
	Unavailable string // why there is no list; "": there is one
	List        part
	Rows        []policyRow
	Unenforced  []clusterinfo.Enforcement
}

type policyRow struct {
	*policy.Policy
	Queues int // existing queues to which it applies
}

// policyURL returns the query of the policies page with which verb, such as "edit", applies to s.
func policyURL(verb, value string, s policy.Selector) string {
	q := url.Values{verb: {value}, "topic": {s.Topic}}
	if s.Channel != "" {
		q.Set("channel", s.Channel)
	}
	return "?" + q.Encode()
}

// EditQuery and DeleteQuery return the queries of the row's links.
func (r policyRow) EditQuery() string   { return policyURL("edit", "1", r.Selector) }
func (r policyRow) DeleteQuery() string { return policyURL("confirm", "delete", r.Selector) }

// policySettings returns the settings of p, each as "name=value".
func policySettings(p *policy.Policy) []string {
	settings := strings.Fields(clusterinfo.PolicySettings(p))
	for i, flag := range settings {
		settings[i] = strings.TrimPrefix(flag, "--")
	}
	return settings
}

func (p *Pages) policies(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.view(r)
	q := r.URL.Query()
	switch {
	case q.Has("edit"):
		return p.editPolicy(r, v)
	case q.Get("confirm") == "delete":
		return p.changePolicy(r, v, "delete", policyFormOf(q), false)
	case q.Has("confirm"):
		return nil, backend.ErrInvalidAction
	}
	data := &policiesPage{Unavailable: backend.PoliciesUnavailable(v)}
	pg := &page{Template: "policies", Title: "Policies", Nav: "policies", JSON: "/api/policies", Data: data}
	if data.Unavailable != "" {
		return pg, nil
	}
	stored := v.Policies()
	queues := countQueues(v, stored.Set)
	for i := range stored.Policies {
		data.Rows = append(data.Rows, policyRow{&stored.Policies[i], queues[stored.Policies[i].Selector]})
	}
	data.List, data.Rows = partOf(q, data.Rows, func(r policyRow) []string { return []string{r.String(), r.DeadLetterTopic} })
	data.Unenforced = backend.Unenforced(v)
	return pg, nil
}

// countQueues returns the number of channels, and of topics without channels, to which each policy applies.
func countQueues(v *clusterinfo.View, set *policy.Set) map[policy.Selector]int {
	counts := make(map[policy.Selector]int)
	count := func(topic, channel string) {
		for _, p := range set.Applying(topic, channel) {
			counts[p.Selector]++
		}
	}
	for _, t := range v.Topics {
		if len(t.Receivers()) == 0 {
			count(t.Name, "")
		}
		for _, c := range t.Receivers() {
			count(t.Name, c.Name)
		}
	}
	return counts
}

// A queuePolicy holds the policies of a topic's own queue or of a channel, and its counters.
type queuePolicy struct {
	Channel  string           // "" for the topic's own queue
	Applying []*policy.Policy // see applyingPolicies; empty if it only had a policy earlier
	policy.Status
}

// DeadLetterTopic returns the queue's dead-letter topic, or "".
func (q queuePolicy) DeadLetterTopic() string {
	if len(q.Applying) == 0 {
		return ""
	}
	return q.Applying[0].DeadLetterTopic
}

// applyingPolicies returns the policy that nsqd enforces in a queue, if any, followed by the policies that only
// supply a health limit. The registry's stored policies decide which ones apply. Without them, or if the
// registry never had a policy, the nsqds' report in s does. stored and s may be nil.
func applyingPolicies(stored *clusterinfo.RegistryPolicies, topic, channel string, s *policy.Status) []*policy.Policy {
	switch {
	case stored != nil && stored.Revision > 0:
		return stored.Set.Applying(topic, channel)
	case s != nil && s.Applied != nil:
		return []*policy.Policy{s.Applied}
	}
	return nil
}

// appendQueuePolicy appends the policies of a queue to list, unless it has neither a policy nor counts. s is
// the nsqds' report, which may be nil.
func appendQueuePolicy(list []queuePolicy, v *clusterinfo.View, topic, channel string, s *policy.Status) []queuePolicy {
	q := queuePolicy{Channel: channel, Applying: applyingPolicies(v.Policies(), topic, channel, s)}
	if s != nil {
		q.Status = *s
	}
	if len(q.Applying) == 0 && q.DeadLettered.Total+q.Expired.Total+q.Dropped.Total+q.Rejected.Total == 0 && q.Pending == 0 {
		return list
	}
	return append(list, q)
}

// hasOwnPolicy reports whether the registry stores a policy for exactly this topic or channel.
func hasOwnPolicy(v *clusterinfo.View, topic, channel string) bool {
	stored := v.Policies()
	return stored != nil && stored.Set.Get(policy.Selector{Topic: topic, Channel: channel}) != nil
}

// newPolicyQuery returns the query of the form for a queue's own policy, or "" if it cannot have one.
func newPolicyQuery(v *clusterinfo.View, topic, channel string) string {
	s := policy.Selector{Topic: topic, Channel: channel}
	if v.Policies() == nil || s.Validate() != nil {
		return ""
	}
	return policyURL("edit", "1", s)
}
