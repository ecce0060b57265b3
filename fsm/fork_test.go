package fsm

import (
	"bytes"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"nsqraft/fsm/fsmpb"
)

// A Fork and the applier change the same objects concurrently. Neither may affect the other or
// the forked View.
func TestForkIsIsolatedFromTheRegistry(t *testing.T) {
	encode := func(v *View) string {
		var b bytes.Buffer
		if err := v.WriteSnapshot(&b); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	apply := func(r *Registry, index uint64, mutations ...*fsmpb.Mutation) {
		r.Apply(index, 1, &fsmpb.Batch{Writer: "n1", Epoch: 1, Sequence: index, Mutations: mutations})
	}
	forked, control := New(), New()
	for _, r := range []*Registry{forked, control} {
		apply(r, 1, OpenSession(1, &fsmpb.Producer{BroadcastAddress: "a"}), Register(1, "t", "c"), Register(1, "u", ""))
	}
	base := forked.View()
	before := encode(base)

	var applier sync.WaitGroup
	applier.Go(func() {
		for index := uint64(2); index < 200; index++ {
			apply(forked, index, Register(1, "t", fmt.Sprint("committed", index)))
			apply(control, index, Register(1, "t", fmt.Sprint("committed", index)))
		}
	})
	var revisions atomic.Uint64
	seen := make(map[uint64]bool)
	for range 200 {
		f := base.Fork("n1", 1, &revisions)
		f.Apply(Register(1, "t", "pending"))
		first := f.View()
		f.Apply(EndSession(1))
		if topic := first.Topic("t"); fmt.Sprint(topic.Channels()) != "[c pending]" || len(topic.Producers()) != 1 || first.Index() != 1 || seen[topic.Changed()] {
			t.Errorf("the fork shows %v, %v at index %d, change %d; want [c pending], one producer, index 1 and a new change number", topic.Channels(), topic.Producers(), first.Index(), topic.Changed())
		}
		seen[first.Topic("t").Changed()] = true
		if n := f.View().Counts().Producers; n != 0 {
			t.Errorf("%d producers after the session ended, want 0", n)
		}
	}
	applier.Wait()
	if encode(base) != before || encode(forked.View()) != encode(control.View()) {
		t.Error("a fork changed the registry")
	}
}
