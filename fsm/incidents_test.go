package fsm

import (
	"bytes"
	"slices"
	"strconv"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm/fsmpb"
)

// A member of an older version keeps data_id and failure_domain as unknown fields. It must hash and
// store the same bytes.
func TestOlderMembersHashTheSameProducer(t *testing.T) {
	older := &fsmpb.Producer{BroadcastAddress: "one", TcpPort: 4150, HttpPort: 4151, Instance: "i"}
	newer := proto.CloneOf(older)
	newer.DataId, newer.FailureDomain = "A", "rack"
	unknown := protowire.AppendString(protowire.AppendTag(nil, 10, protowire.BytesType), "A")
	older.ProtoReflect().SetUnknown(protowire.AppendString(protowire.AppendTag(unknown, 11, protowire.BytesType), "rack"))
	viewOf := func(p *fsmpb.Producer) *View {
		r := New()
		r.Apply(1, 1, &fsmpb.Batch{Writer: "a", Epoch: 1, Sequence: 1, Mutations: []*fsmpb.Mutation{OpenSession(1, p)}})
		return r.View()
	}
	a, b := viewOf(older), viewOf(newer)
	if a.Hash() != b.Hash() || !bytes.Equal(snapshotOf(t, a), snapshotOf(t, b)) {
		t.Errorf("hashes %x and %x; want equal hashes and snapshots", a.Hash(), b.Hash())
	}
}

func TestIncidentsAreBounded(t *testing.T) {
	u := new(fsmpb.UpdateIncidents)
	for i := range maxIncidents + 2 {
		u.Set = append(u.Set, &fsmpb.Incident{Kind: fsmpb.Incident_LOSS, Address: strconv.Itoa(i)})
	}
	r := New()
	r.Apply(1, 1, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{UpdateIncidents(u)}})
	if got := r.View().Incidents(); !slices.Equal(got, u.Set[2:]) {
		t.Errorf("%d incidents from %v, want the newest %d", len(got), got[0], maxIncidents)
	}
	if err := New().Restore(bytes.NewReader(snapshotOf(t, r.View()))); err != nil {
		t.Error(err)
	}
}
