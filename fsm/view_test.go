package fsm

import (
	"testing"
	"time"

	"nsqraft/fsm/fsmpb"
)

// After a mutation that changes nothing, readers keep the same Topic, its computed results and its
// cached response.
func TestMutationWithoutAChangeKeepsCachedResults(t *testing.T) {
	r := sample(t)
	sequence := uint64(1)
	apply := func(mutations ...*fsmpb.Mutation) *View {
		t.Helper()
		sequence++
		out := r.Apply(r.index+1, 3, &fsmpb.Batch{Writer: "b", Epoch: 7, Sequence: sequence,
			Time: int64(10 * time.Second), Mutations: mutations})
		for i, result := range out.Results {
			if result != ResultOK {
				t.Fatalf("mutation %d: %v", i, result)
			}
		}
		return r.View()
	}
	register := func(topic, channel string) *fsmpb.Mutation {
		return Register(2, topic, channel)
	}
	before := r.View()
	topic := before.Topic("orders")
	rendering := any("rendering")
	topic.Memo().Store(&rendering)
	producers, channels, names := topic.Producers(), topic.Channels(), before.TopicNames()

	after := apply(
		register("orders", ""),
		register("orders", "archive"),
		Unregister(2, "orders", "tail#ephemeral"),
		SetActive(2, false),
		SetTombstone("orders", "nsqd3:4151"),
		CreateTopic("orders"),
		CreateChannel("orders", "archive"),
		&fsmpb.Mutation{Kind: &fsmpb.Mutation_ClearTombstone{ClearTombstone: &fsmpb.ClearTombstone{Topic: "orders", Producer: "nsqd3:4150:4151"}}},
		DeleteTopic("unknown"),
	)
	if after.Topic("orders") != topic {
		t.Error("the topic was copied")
	}
	if after.TopicsChanged() != before.TopicsChanged() || after.NodesChanged() != before.NodesChanged() {
		t.Errorf("topics changed at %d and nodes at %d, want %d and %d",
			after.TopicsChanged(), after.NodesChanged(), before.TopicsChanged(), before.NodesChanged())
	}
	if &after.TopicNames()[0] != &names[0] {
		t.Error("the topic names were computed again")
	}

	// A registration that does not change any lookup copies the topic but keeps its cached results.
	after = apply(register("orders", "tail#ephemeral"))
	topic = after.Topic("orders")
	if !after.Holds(SessionID{"b", 7, 2}, "orders", "tail#ephemeral") {
		t.Error("the registration was lost")
	}
	if topic.Memo().Load() != &rendering || &topic.Producers()[0] != &producers[0] || &topic.Channels()[0] != &channels[0] {
		t.Error("the unchanged results were computed again")
	}

	after = apply(register("orders", "new"))
	topic = after.Topic("orders")
	if topic.Memo().Load() != nil || topic.Changed() != after.Index() {
		t.Errorf("a new channel: memo %v, changed at %d, want none and %d", topic.Memo().Load(), topic.Changed(), after.Index())
	}
}

func TestQueriesForUnknownNamesReturnNothing(t *testing.T) {
	v := sample(t).View()
	if v.Topic("unknown") != nil {
		t.Error("Topic returns an unknown topic, want nil")
	}
	for _, id := range []SessionID{{"c", 1, 1}, {"a", 3, 1}, {"a", 2, 9}} {
		if v.Session(id) != nil || v.Holds(id, "orders", "") {
			t.Errorf("the unknown session %v exists or has a registration", id)
		}
	}
	for s := range v.Sessions("c", 1) {
		t.Errorf("an unknown incarnation has the session %v", s.ID)
	}
	known := SessionID{"b", 7, 2}
	for _, pair := range [][2]string{{"payments", ""}, {"unknown", ""}, {"orders", "unknown"}} {
		if v.Holds(known, pair[0], pair[1]) {
			t.Errorf("%v holds %q of %q, want no such registration", known, pair[1], pair[0])
		}
	}
}

// An iterator that continued after a break would panic.
func TestIteratorsStopAtBreak(t *testing.T) {
	v := sample(t).View()
	for p := range v.Producers() {
		for range p.Topics() {
			break
		}
		break
	}
	for range v.Tombstones() {
		break
	}
	for range v.Sessions("a", 1) {
		break
	}
	for range v.Topic("orders").Registrations() {
		break
	}
	for channel := range v.Topic("orders").Registrations() {
		if channel != "" {
			break
		}
	}
}
