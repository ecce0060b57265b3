package policies

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
)

func TestEverySettingSurvivesTheLogAndASnapshot(t *testing.T) {
	for _, s := range policy.Settings {
		t.Run(s.Name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			want := policy.Policy{Selector: policy.Selector{Topic: "t", Channel: "c"}}
			check(s.Parse(&want, s.Example))

			stored := Stored(want)
			field := stored.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(s.Key()))
			if field == nil || !stored.ProtoReflect().Has(field) {
				t.Fatalf("the message Policy in command.proto lacks %s, or Stored does not set it", s.Key())
			}

			update := fsm.UpdatePolicies(&fsmpb.UpdatePolicies{Set: []*fsmpb.Policy{stored}})
			entry, err := fsm.Encode(&fsmpb.Batch{Mutations: []*fsmpb.Mutation{update}})
			check(err)
			batch, err := fsm.Decode(entry)
			check(err)
			applied, restored := fsm.New(), fsm.New()
			applied.Apply(1, 1, batch)

			var snapshot bytes.Buffer
			check(applied.View().WriteSnapshot(&snapshot))
			check(restored.Restore(&snapshot))
			if got := Of(restored.View()); !slices.Equal(got, []policy.Policy{want}) {
				t.Errorf("Of returns %#v, want %#v", got, want)
			}
		})
	}
}
