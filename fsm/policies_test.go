package fsm

import (
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"nsqraft/fsm/fsmpb"
)

// A member that does not know a setting would serve the policy without it. The command set keeps the
// setting out of that member's log, and the version makes it refuse the snapshot.
func TestEveryPolicyFieldHasACommandSetAndSnapshotVersion(t *testing.T) {
	// The highest field number of fsmpb.Policy in each command set. Released rows never change.
	formats := []struct {
		set, version uint32
		lastField    protoreflect.FieldNumber
	}{
		{8, 7, 9},
		{9, 8, 9},
		{10, 9, 12},
		{11, 10, 12},
	}
	if last := formats[len(formats)-1]; last.set != CommandSet || last.version != snapshotVersion {
		t.Fatalf("the last row is %+v, but CommandSet is %d and snapshotVersion is %d", last, CommandSet, snapshotVersion)
	}
	if !slices.IsSorted(newestKinds[:]) {
		t.Errorf("newestKinds lacks a command set: %v", newestKinds)
	}

	fields := new(fsmpb.Policy).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		field, row := fields.Get(i), 0
		for row < len(formats) && formats[row].lastField < field.Number() {
			row++
		}
		if row == len(formats) || (row > 0 && (formats[row].set <= formats[row-1].set || formats[row].version <= formats[row-1].version)) {
			t.Errorf("%s needs a row with a new command set and a new snapshot version", field.Name())
			continue
		}

		p, want := policyWith(t, field), formats[row]
		if set := commandSetOfPolicies(p); set != want.set {
			t.Errorf("%s has command set %d, want %d; see policyCommandSet", field.Name(), set, want.set)
		}

		// The newest setting decides, within a policy and among several.
		p.LossLimit = math.MaxUint32
		if set := commandSetOfPolicies(p, &fsmpb.Policy{Topic: "z", MaxIdle: 1}); set != max(want.set, 11) {
			t.Errorf("%s with other settings has command set %d", field.Name(), set)
		}
	}
}

// policyWith returns a policy with a topic and the given field, which is a string, an integer or a bool.
func policyWith(t *testing.T, field protoreflect.FieldDescriptor) *fsmpb.Policy {
	encoded := protowire.AppendVarint(protowire.AppendTag(nil, field.Number(), protowire.VarintType), 1)
	if field.Kind() == protoreflect.StringKind {
		encoded = protowire.AppendString(protowire.AppendTag(nil, field.Number(), protowire.BytesType), "x")
	}
	p := new(fsmpb.Policy)
	if err := proto.Unmarshal(encoded, p); err != nil || !p.ProtoReflect().Has(field) {
		t.Fatalf("cannot set %s: %v", field.Name(), err)
	}
	p.Topic = "t"
	return p
}

// commandSetOfPolicies returns the command set of the mutation that sets the policies.
func commandSetOfPolicies(policies ...*fsmpb.Policy) uint32 {
	return CommandSetOf(UpdatePolicies(&fsmpb.UpdatePolicies{Set: policies}))
}
