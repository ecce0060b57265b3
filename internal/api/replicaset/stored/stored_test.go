package stored

import (
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/replicaset"
)

func commit(t *testing.T, r *fsm.Registry, m *fsmpb.Mutation) fsm.Result {
	t.Helper()
	data, err := fsm.Encode(&fsmpb.Batch{Mutations: []*fsmpb.Mutation{m}})
	if err != nil {
		t.Fatal(err)
	}
	b, err := fsm.Decode(data)
	if err != nil {
		t.Fatal(err)
	}
	return r.Apply(r.View().Index()+1, 1, b).Results[0]
}

// fill gives every field a distinct value, so that a field that is added to Config but not stored
// fails the test.
func fill(t *testing.T, v reflect.Value, n *int) {
	*n++
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(*n), 1).UTC()))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(t, v.Field(i), n)
		}
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(t, v.Index(0), n)
		fill(t, v.Index(1), n)
	case v.Kind() == reflect.String:
		v.SetString(string(rune('A' + *n)))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(int64(*n))
	case v.CanUint():
		v.SetUint(uint64(*n))
	default:
		t.Fatalf("cannot fill a %v", v.Type())
	}
}

func TestRecordsSurviveTheRegistryUnchanged(t *testing.T) {
	var full replicaset.Config
	fill(t, reflect.ValueOf(&full).Elem(), new(int))
	configs := []replicaset.Config{{Primary: replicaset.Member{ID: "A"}, Epoch: 1, Created: time.Unix(0, 0).UTC()}}
	for i, state := range []replicaset.State{replicaset.InSync, replicaset.Degraded, replicaset.FailedOver, replicaset.Resuming, replicaset.Single} {
		full.State, full.Failover.Completeness = state, []replicaset.Completeness{replicaset.Complete, replicaset.Incomplete, replicaset.Unknown}[i%3]
		configs = append(configs, full)
	}
	for _, want := range configs {
		r, id := fsm.New(), want.Primary.ID
		for _, step := range []struct {
			before       uint64
			next, stored replicaset.Config
			result       fsm.Result
		}{
			{1, want, replicaset.Config{}, fsm.ResultStale},
			{0, want, want, fsm.ResultOK},
			{0, replicaset.Config{}, want, fsm.ResultStale},
			{want.Epoch, replicaset.Config{}, replicaset.Config{}, fsm.ResultOK},
		} {
			result := commit(t, r, Mutation(id, step.before, step.next))
			if diff := cmp.Diff(step.stored, Load(r.View(), id)); result != step.result || diff != "" {
				t.Errorf("from epoch %d to %d: %v, want %v; record (-want +got):\n%s", step.before, step.next.Epoch, result, step.result, diff)
			}
		}
	}
}
