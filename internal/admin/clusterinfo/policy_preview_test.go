package clusterinfo

import (
	"errors"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
)

func TestPolicyPreviewEstimatesTheEffects(t *testing.T) {
	// Each nsqd has 100 ready, 10 deferred and 10 in-flight messages of 100 bytes. The oldest has
	// waited for an hour.
	node := func(address string, state State) *Node {
		channel := &ChannelStats{Name: "c", Depth: 100, DeferredCount: 10, InFlightCount: 10,
			Progress: &progress.Channel{Queue: progress.Queue{OldestAge: 3600, Bytes: 12000}}}
		return &Node{Address: address, State: state, Stats: &NodeStats{Refusals: new(progress.Refusals),
			Topics: []*TopicStats{{Name: "logs", Channels: []*ChannelStats{channel}}}}}
	}
	view := &View{Nodes: []*Node{node("a", Up), node("b", Up), node("down", Down)}}

	logs, all := policy.Selector{Topic: "logs"}, policy.Selector{Topic: "*"}
	drop := func(s policy.Selector, depth, bytes int64) policy.Policy {
		return policy.Policy{Selector: s, MaxDepth: depth, MaxBytes: bytes, Overflow: policy.DropOldest}
	}
	age := func(d time.Duration, deadLetters string) policy.Policy {
		return policy.Policy{Selector: logs, MaxAge: policy.Duration(d), DeadLetterTopic: deadLetters}
	}
	exempt := policy.Policy{Selector: logs, Exempt: true}
	for _, tt := range []struct {
		name    string
		before  []policy.Policy
		set     policy.Policy // zero: delete the policy of logs
		want    QueueEffect
		unknown bool
	}{
		{"depth", nil, drop(logs, 60, 0), QueueEffect{Dropped: 100}, true},
		{"bytes", nil, drop(logs, 60, 1000), QueueEffect{Dropped: 200}, true},
		{"within the limit", nil, drop(logs, 110, 1<<62), QueueEffect{}, true},
		{"looser limit", []policy.Policy{drop(logs, 10, 0)}, drop(logs, 60, 0), QueueEffect{}, false},
		{"reject", nil, policy.Policy{Selector: logs, MaxDepth: 110}, QueueEffect{FullOn: 2}, false},
		{"reject becomes drop", []policy.Policy{{Selector: logs, MaxDepth: 60}}, drop(logs, 60, 0), QueueEffect{Dropped: 100}, true},
		{"expiry", nil, age(time.Minute, ""), QueueEffect{Expired: 220}, true},
		{"only deferred messages can be old", nil, age(2*time.Hour, ""), QueueEffect{Expired: 20}, true},
		{"expiry with dead letters", nil, age(time.Minute, "dead"), QueueEffect{ExpiredMoved: 220}, false},
		{"dead letters removed", []policy.Policy{age(time.Minute, "dead")}, age(time.Minute, ""), QueueEffect{Expired: 220}, true},
		{"overridden", []policy.Policy{exempt}, drop(all, 1, 0), QueueEffect{}, true},
		{"a broader policy takes over", []policy.Policy{exempt, drop(all, 60, 0)}, policy.Policy{}, QueueEffect{Dropped: 100}, true},
		{"no policy takes over", []policy.Policy{exempt, drop(policy.Selector{Topic: "x*"}, 1, 0)}, policy.Policy{}, QueueEffect{}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			doc := &policy.Document{Policies: tt.before}
			change, err := PlanPolicySet(doc, tt.set)
			if tt.set == (policy.Policy{}) {
				change, err = PlanPolicyDelete(doc, logs)
			}
			if err != nil {
				t.Fatal(err)
			}
			var want []QueueEffect
			if tt.want != (QueueEffect{}) {
				tt.want.Topic, tt.want.Channel = "logs", "c"
				want = append(want, tt.want)
			}
			got := change.Preview(view)
			if !slices.Equal(got.Effects, want) || slices.Equal(got.Unknown, []string{"down"}) != tt.unknown {
				t.Errorf("got %+v, want %+v and unknown = %v", got, want, tt.unknown)
			}
			if want := tt.unknown || tt.want.Dropped+tt.want.Expired > 0; got.Discards() != want {
				t.Errorf("Discards() = %v, want %v", got.Discards(), want)
			}
		})
	}
}

// An upstream nsqd applies the policies to its backlog when it is upgraded.
func TestPolicyPreviewCoversUpstreamNSQDs(t *testing.T) {
	for _, tt := range []struct {
		name      string
		published int64 // messages of 70 bytes since nsqd started
		set       policy.Policy
		want      QueueEffect
	}{
		{"depth", 100, policy.Policy{MaxDepth: 10, Overflow: policy.DropOldest}, QueueEffect{Dropped: 90}},
		{"within the limit", 100, policy.Policy{MaxDepth: 100, MaxBytes: 10_000, Overflow: policy.DropOldest}, QueueEffect{}},
		{"bytes", 100, policy.Policy{MaxBytes: 2000, Overflow: policy.DropOldest}, QueueEffect{Dropped: 80}},
		{"unknown size", 0, policy.Policy{MaxBytes: 10_000, Overflow: policy.DropOldest}, QueueEffect{Dropped: 100}},
		{"unknown age", 100, policy.Policy{MaxAge: policy.Duration(time.Hour)}, QueueEffect{Expired: 100}},
		{"reject", 100, policy.Policy{MaxDepth: 10}, QueueEffect{}},
	} {
		topic := &TopicStats{Name: "t", MessageCount: tt.published, MessageBytes: 70 * tt.published, Channels: []*ChannelStats{{Name: "c", Depth: 100}}}
		tt.set.Topic = "t"
		change, err := PlanPolicySet(new(policy.Document), tt.set)
		if err != nil {
			t.Fatal(err)
		}
		var want []QueueEffect
		if tt.want != (QueueEffect{}) {
			tt.want.Topic, tt.want.Channel = "t", "c"
			want = append(want, tt.want)
		}
		got := change.Preview(&View{Nodes: []*Node{{Address: "upstream", State: Up, Stats: &NodeStats{Topics: []*TopicStats{topic}}}}})
		if !slices.Equal(got.Effects, want) || got.Discards() != (want != nil) || len(got.AfterUpgrade) != len(want) {
			t.Errorf("%s: got %+v, want %+v", tt.name, got, want)
		}
	}
}

// Overlaps must agree with the order in which policy.Set matches policies.
func TestPolicyOverlapsAgreeWithPrecedence(t *testing.T) {
	doc := new(policy.Document)
	for _, topic := range []string{"*", "a*", "ab*", "b*", "a", "ab", "abc"} {
		for _, channel := range []string{"", "x", "yy"} {
			doc.Policies = append(doc.Policies, policy.Policy{Selector: policy.Selector{Topic: topic, Channel: channel}, Exempt: true})
		}
	}
	set, err := policy.NewSet(doc.Policies)
	if err != nil {
		t.Fatal(err)
	}
	overrides := make(map[[2]policy.Selector]bool)
	for _, topic := range []string{"a", "ab", "abc", "b"} {
		for _, channel := range []string{"x", "yy"} {
			matching := slices.Collect(set.Matching(topic, channel))
			for i, winner := range matching {
				for _, loser := range matching[i+1:] {
					overrides[[2]policy.Selector{winner.Selector, loser.Selector}] = true
				}
			}
		}
	}
	for _, p := range doc.Policies {
		change, err := PlanPolicySet(doc, p)
		if err != nil {
			t.Fatal(err)
		}
		broader, narrower := change.Overlaps()
		for _, other := range doc.Policies {
			if slices.Contains(broader, other) != overrides[[2]policy.Selector{p.Selector, other.Selector}] ||
				slices.Contains(narrower, other) != overrides[[2]policy.Selector{other.Selector, p.Selector}] {
				t.Errorf("%s and %s: broader %v, narrower %v", p, other, broader, narrower)
			}
		}
	}
}

func TestEnforcementComparesRevisionsAndClusters(t *testing.T) {
	some := []policy.Policy{{Selector: policy.Selector{Topic: "t"}, Exempt: true}}
	doc := func(cluster string, revision uint64, policies []policy.Policy) *policy.Document {
		return &policy.Document{Cluster: cluster, Revision: revision, Policies: policies}
	}
	for i, tt := range []struct {
		registry, nsqd *policy.Document
		err            error
		want           EnforcementState
	}{
		{doc("a", 5, some), doc("a", 5, some), nil, Enforcing},
		{doc("a", 5, some), doc("a", 6, nil), nil, Enforcing},
		{doc("recovered", 5, some), doc("a", 5, some), nil, Enforcing},
		{doc("a", 5, nil), doc("", 0, nil), nil, Enforcing},
		{doc("a", 5, some), doc("", 0, nil), nil, Outdated},
		{doc("a", 5, nil), doc("a", 4, some), nil, Outdated},
		{doc("a", 5, some), doc("b", 9, some), nil, OtherCluster},
		{doc("a", 5, some), nil, wrapDaemonError("n", ErrNoPolicies), Unsupported},
		{doc("a", 5, some), nil, errors.New("refused"), Unreachable},
	} {
		if got := EnforcementOf(tt.registry, "n", tt.nsqd, tt.err); got.State != tt.want || (got.Reason == "") != (tt.want == Enforcing) {
			t.Errorf("case %d: got %+v, want %s", i, got, tt.want)
		}
	}
}
