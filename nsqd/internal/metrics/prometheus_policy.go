package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
	"nsqraft/nsqd/internal/queue"
)

// policyMetrics are the series of each queue that has or had a policy. The label channel is empty for a
// topic's own queue.
var policyMetrics = []struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*policy.Status) float64
}{
	{policyDesc("dead_lettered_total", "Messages that were moved to the dead-letter topic after their last attempt."),
		prometheus.CounterValue, func(s *policy.Status) float64 { return float64(s.DeadLettered.Total) }},
	{policyDesc("expired_total", "Messages that reached max-age, and were discarded or moved to the dead-letter topic."),
		prometheus.CounterValue, func(s *policy.Status) float64 { return float64(s.Expired.Total) }},
	{policyDesc("dropped_total", "Messages that drop-oldest discarded."),
		prometheus.CounterValue, func(s *policy.Status) float64 { return float64(s.Dropped.Total) }},
	{policyDesc("rejected_total", "Messages in publishes that a size limit refused."),
		prometheus.CounterValue, func(s *policy.Status) float64 { return float64(s.Rejected.Total) }},
	{policyDesc("oversized_total", "The part of nsqd_policy_rejected_total that an empty queue could not hold either."),
		prometheus.CounterValue, func(s *policy.Status) float64 { return float64(s.Oversized.Total) }},
	{policyDesc("full", "1 from a rejected publish until the queue has space for it."),
		prometheus.GaugeValue, func(s *policy.Status) float64 { return boolValue(s.Full) }},
	{policyDesc("pending_dead_letters", "Messages that wait for the dead-letter topic."),
		prometheus.GaugeValue, func(s *policy.Status) float64 { return float64(s.Pending) }},
	{policyDesc("dead_letter_blocked", "1 while the dead-letter topic is full or cannot be written."),
		prometheus.GaugeValue, func(s *policy.Status) float64 { return boolValue(s.Blocked != "") }},
}

var (
	descPolicyRevision  = describe("policy_revision", "Revision of the policies that nsqd enforces; 0 if it has none. Compare it with nsqlookupd_policy_revision.")
	descPolicyProblem   = describe("policy_problem", "1 while the queue has the problem queue-full, exceeds-limit or policy-removals on this nsqd; otherwise 0.", "topic", "channel", "kind")
	descDeadLetterTopic = describe("policy_dead_letter_topic", "1 for each topic that is the dead-letter topic of a policy.", "topic")
)

func policyDesc(name, help string) *prometheus.Desc {
	return describe("policy_"+name, help, "topic", "channel")
}

func describePolicies(ch chan<- *prometheus.Desc) {
	ch <- descPolicyRevision
	ch <- descDeadLetterTopic
	ch <- descPolicyProblem
	for _, m := range policyMetrics {
		ch <- m.desc
	}
}

// policies emits the series of the enforced document. It omits dead-letter topics that do not exist.
func (g gatherer) policies(doc *policy.Document, queues *queue.Broker) {
	g.gauge(descPolicyRevision, float64(doc.Revision))
	emitted := make(map[string]bool)
	for _, p := range doc.Policies {
		if name := p.DeadLetterTopic; !emitted[name] && queues.FindTopic(name) != nil {
			emitted[name] = true
			g.gauge(descDeadLetterTopic, 1, name)
		}
	}
}

// policy emits the series of one queue. status may be nil.
func (g gatherer) policy(status *policy.Status, topic, channel string) {
	if status == nil {
		return
	}
	for _, m := range policyMetrics {
		g <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(status), topic, channel)
	}
	now := time.Now().Unix()
	g.gauge(descPolicyProblem, boolValue(progress.Rejecting(status, now)), topic, channel, "queue-full")
	g.gauge(descPolicyProblem, boolValue(status.Oversized.Recent(now)), topic, channel, "exceeds-limit")
	g.gauge(descPolicyProblem, boolValue(progress.RemovedRecently(status, now)), topic, channel, "policy-removals")
}
