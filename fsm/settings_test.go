package fsm

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"testing"

	"nsqraft/fsm/fsmpb"
)

func TestSettingsChangedReportsChannelsAndPauses(t *testing.T) {
	r := New()
	apply := func(m *fsmpb.Mutation) {
		r.Apply(r.index+1, 1, &fsmpb.Batch{Writer: "a", Epoch: 1, Sequence: r.index + 1, Mutations: []*fsmpb.Mutation{m}})
	}
	for _, step := range []struct {
		m        *fsmpb.Mutation
		changed  bool
		declared uint64 // of channel c afterwards
	}{
		{OpenSession(1, &fsmpb.Producer{BroadcastAddress: "nsqd"}), false, 0},
		{Register(1, "t", "c"), true, 0},
		{CreateChannel("t", "c"), false, 0},
		{DeleteChannel("t", "c"), true, 0},
		{CreateChannel("t", "c"), true, 5},
		{Register(1, "t", "c"), false, 5},
		{Register(1, "t", "e#ephemeral"), false, 5},
		{SetPaused("t", "c", true), true, 5},
		{SetPaused("t", "", true), true, 5},
		{SetPaused("t", "", false), true, 5},
		{EndSession(1), false, 5},
		{DeleteTopic("t"), true, 0},
	} {
		before := r.View()
		apply(step.m)
		if topics, ok := r.View().SettingsChanged(before); !ok || slices.Contains(topics, "t") != step.changed {
			t.Errorf("%v: changed %v, %v; want a change: %v", step.m, topics, ok, step.changed)
		}
		if topic := r.View().Topic("t"); topic != nil && topic.Declared("c") != step.declared {
			t.Errorf("%v: declared at %d, want %d", step.m, topic.Declared("c"), step.declared)
		}
		restored := New()
		if err := restored.Restore(bytes.NewReader(snapshotOf(t, r.View()))); err != nil {
			t.Fatal(err)
		}
		if topic := restored.View().Topic("t"); topic != nil && topic.Declared("c") != step.declared {
			t.Errorf("%v: declared at %d after a restore, want %d", step.m, topic.Declared("c"), step.declared)
		}
	}

	before := r.View()
	if _, ok := New().View().SettingsChanged(before); ok {
		t.Error("unrelated views share a history")
	}
	for i := range maxHistory {
		apply(CreateChannel("t", strconv.Itoa(i)))
	}
	if _, ok := r.View().SettingsChanged(before); ok {
		t.Error("the history is not bounded")
	}
}

func TestStoredSnapshotHasDeclarations(t *testing.T) {
	const path = "testdata/snapshot-declared.golden"
	r := New()
	for _, m := range []*fsmpb.Mutation{OpenSession(1, &fsmpb.Producer{BroadcastAddress: "nsqd"}), Register(1, "t", "registered"), CreateChannel("t", "declared")} {
		r.Apply(r.index+1, 1, &fsmpb.Batch{Writer: "a", Epoch: 1, Sequence: r.index + 1, Mutations: []*fsmpb.Mutation{m}})
	}
	if *update {
		if err := os.WriteFile(path, snapshotOf(t, r.View()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(stored)); err != nil {
		t.Fatal(err)
	}
	if topic := restored.View().Topic("t"); topic.Declared("declared") != 3 || topic.Declared("registered") != 0 {
		t.Errorf("declared at %d and %d, want 3 and 0", topic.Declared("declared"), topic.Declared("registered"))
	}
}
