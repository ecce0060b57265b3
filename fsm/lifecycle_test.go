package fsm

import (
	"bytes"
	"slices"
	"strconv"
	"testing"

	"nsqraft/fsm/fsmpb"
)

// lifeCycleRegistry returns a registry with the life cycle enabled, and a function that applies one
// batch and returns its last result.
func lifeCycleRegistry() (*Registry, func(...*fsmpb.Mutation) Result) {
	r := New()
	apply := func(mutations ...*fsmpb.Mutation) Result {
		results := r.Apply(r.index+1, 1, &fsmpb.Batch{Writer: "a", Epoch: 1, Sequence: r.index + 1, Mutations: mutations}).Results
		return results[len(results)-1]
	}
	apply(EnableLifeCycle())
	return r, apply
}

// restart replaces the state of r with that of its snapshot, whose hash Restore verifies.
func restart(t *testing.T, r *Registry) {
	t.Helper()
	if err := r.Restore(bytes.NewReader(snapshotOf(t, r.View()))); err != nil {
		t.Fatal(err)
	}
}

func TestFenceOlderThanTheRecordCreatesNothing(t *testing.T) {
	r, apply := lifeCycleRegistry()
	apply(OpenSession(1, &fsmpb.Producer{BroadcastAddress: "nsqd"}), CreateChannel("t", "existing"))
	old := r.View().Fence()
	apply(DeleteChannel("t", "deleted"))
	recent := r.View().Fence()
	var flood []*fsmpb.Mutation
	for i := range maxDeleted {
		flood = append(flood, DeleteTopic(strconv.Itoa(i)))
	}
	apply(flood...)
	restart(t, r)
	if got := r.deleted.byName.Len(); got != maxDeleted {
		t.Errorf("the record has %d names, want %d", got, maxDeleted)
	}
	for _, tt := range []struct {
		m    *fsmpb.Mutation
		want Result
	}{
		{Fenced(Register(1, "t", "deleted"), old), ResultStale},
		{Fenced(CreateChannel("t", "deleted"), old), ResultStale},
		{KeepName("t", "deleted", "nsqd", old), ResultStale},
		{Fenced(Register(1, "t", "existing"), old), ResultOK},
		{Fenced(Register(1, "t", "deleted"), recent), ResultOK},
	} {
		if got := apply(tt.m); got != tt.want {
			t.Errorf("%v returned %v, want %v", tt.m, got, tt.want)
		}
	}
}

func TestChannelWithTooManyAbsentHoldersNeverExpires(t *testing.T) {
	for _, nsqds := range []int{maxAbsentHolders, maxAbsentHolders + 1} {
		r, apply := lifeCycleRegistry()
		open := func(i int) *fsmpb.Mutation { return OpenSession(1, &fsmpb.Producer{DataId: strconv.Itoa(i)}) }
		for i := range nsqds {
			apply(open(i), Register(1, "t", "c"), EndSession(1))
		}
		restart(t, r)
		for i := range nsqds {
			apply(open(i), Fenced(FinishReplay(1), r.View().Fence()), EndSession(1))
		}
		restart(t, r)
		got := slices.Collect(r.View().UnregisteredChannels())
		if len(got) != 1 || got[0].Unused.IsZero() != (nsqds > maxAbsentHolders) || r.absent.Len() > 0 {
			t.Errorf("after %d nsqds returned without the channel: %+v, %d absent holders; want one channel that is unused only within the limit, and no absent holder", nsqds, got, r.absent.Len())
		}
	}
}

func TestCreateChannelDeclaresARegisteredChannelOnce(t *testing.T) {
	r, apply := lifeCycleRegistry()
	apply(OpenSession(1, &fsmpb.Producer{BroadcastAddress: "nsqd"}), Register(1, "t", "c"))
	apply(KeepName("t", "kept", "nsqd", r.View().Fence()))
	before := r.View()
	apply(CreateChannel("t", "c"))
	want := r.View().Index()
	apply(CreateChannel("t", "c"))
	if topic := r.View().Topic("t"); topic.Declared("c") != want || topic.Declared("kept") != 0 || before.Topic("t").Declared("c") != 0 {
		t.Errorf("c is declared at %d, want %d; kept at %d, want 0", topic.Declared("c"), want, topic.Declared("kept"))
	}
	if changed, _ := r.View().SettingsChanged(before); !slices.Contains(changed, "t") {
		t.Error("SettingsChanged does not report the declaration")
	}
}

func TestNameFromBeforeAnUnrecordedDeletionIsNotKept(t *testing.T) {
	r := New()
	for _, m := range []*fsmpb.Mutation{CreateTopic("existing"), DeleteTopic("t"), CreateTopic("u"), EnableLifeCycle()} {
		r.Apply(r.index+1, 1, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{m}})
	}
	if v := r.View(); v.MayKeepName("t", "", 2) || !v.MayKeepName("t", "", 3) || !v.MayKeepName("existing", "", 2) {
		t.Error("want t to be kept only after its deletion at index 2, and an existing topic always")
	}
	restart(t, r)
	if v := r.View(); v.MayKeepName("t", "", 4) || !v.MayKeepName("t", "", 5) {
		t.Error("after a restore, want t to be kept only after EnableLifeCycle at index 4")
	}
}

func TestOldestExitIsEvicted(t *testing.T) {
	r, apply := lifeCycleRegistry()
	for i := range maxExits + 1 {
		apply(RecordExit(strconv.Itoa(i)))
	}
	restart(t, r)
	if v := r.View(); v.Exited("0") || !v.Exited("1") || !v.Exited(strconv.Itoa(maxExits)) {
		t.Errorf("the registry has %d exits from %s on, want %d from 1 on", len(v.exits), v.exits[0], maxExits)
	}
}
