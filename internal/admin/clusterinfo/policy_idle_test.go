package clusterinfo

import (
	"slices"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
)

func TestPolicyPreviewNamesTheIdleChannels(t *testing.T) {
	node := new(Node)
	view := &View{Topics: []*Topic{
		{Name: "held", Channels: []*Channel{{Name: "locally", Paused: true}, {Name: "centrally", PausedInRegistry: true}}},
		{Name: "held.centrally", PausedInRegistry: true, Channels: []*Channel{{Name: "c"}}},
		{Name: "held.locally", Nodes: []*TopicOnNode{{Node: node, Stats: &TopicStats{Paused: true}}}, Channels: []*Channel{{Name: "c", Nodes: []*ChannelOnNode{{Node: node}}}}},
		{Name: "dead", Channels: []*Channel{{Name: "review", Depth: 7}}},
		{Name: "orders", Channels: []*Channel{{Name: "billing", Clients: 1}, {Name: "tail#ephemeral"}, {Name: "trial", Depth: 2, Deferred: 1}}},
	}}
	idle := func(topic string) policy.Policy {
		return policy.Policy{Selector: policy.Selector{Topic: topic}, MaxIdle: policy.Duration(time.Hour)}
	}
	jobs := policy.Policy{Selector: policy.Selector{Topic: "jobs"}, MaxAttempts: 1, DeadLetterTopic: "dead"}
	for _, tt := range []struct {
		name   string
		before []policy.Policy
		set    policy.Policy
		want   []string
	}{
		{"a pattern spares dead letters", []policy.Policy{jobs}, idle("*"), []string{"Unless a consumer subscribes within 1h, max-idle deletes 1 channel with all messages (3 messages now): orders/trial."}},
		{"a named dead-letter topic", []policy.Policy{jobs}, idle("dead"), []string{"Unless a consumer subscribes within 1h, max-idle deletes 1 channel with all messages (7 messages now): dead/review."}},
		{"the same period", []policy.Policy{idle("*")}, idle("orders"), nil},
	} {
		change, err := PlanPolicySet(&policy.Document{Policies: tt.before}, tt.set)
		if err != nil {
			t.Fatal(err)
		}
		if preview := change.Preview(view); !slices.Equal(preview.Sentences(), tt.want) || preview.Discards() != (tt.want != nil) {
			t.Errorf("%s: discards %t and says %q, want %q", tt.name, preview.Discards(), preview.Sentences(), tt.want)
		}
	}
}

func TestNSQDThatIgnoresMaxIdleIsUnsupported(t *testing.T) {
	orders := policy.Selector{Topic: "orders"}
	registry := &policy.Document{Revision: 3, Policies: []policy.Policy{{Selector: orders, MaxDepth: 1, MaxIdle: policy.Duration(time.Hour)}}}
	older := &policy.Document{Revision: 3, Policies: []policy.Policy{{Selector: orders, Exempt: true}}}
	if got, current := EnforcementOf(registry, "a", older, nil), EnforcementOf(registry, "b", registry, nil); got.State != Unsupported || current.State != Enforcing {
		t.Errorf("the nsqd without max-idle is %+v and the one with it %+v", got, current)
	}
}
