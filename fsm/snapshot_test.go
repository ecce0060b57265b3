package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"nsqraft/fsm/fsmpb"
)

// sample returns a registry with incarnations, sessions, registrations, a tombstone and a deletion.
func sample(t testing.TB) *Registry {
	t.Helper()
	r := New()
	open := func(serial uint64, host, version string) *fsmpb.Mutation {
		return OpenSession(serial, &fsmpb.Producer{
			BroadcastAddress: host, TcpPort: 4150, HttpPort: 4151, Hostname: host, Version: version,
			RemoteAddress: "10.0.0.1:50000", TopologyZone: "z", TopologyRegion: "r",
		})
	}
	register := func(serial uint64, topic, channel string) *fsmpb.Mutation {
		return Register(serial, topic, channel)
	}
	for i, b := range []*fsmpb.Batch{
		{Writer: "a", Epoch: 1, Sequence: 1, Mutations: []*fsmpb.Mutation{
			open(1, "nsqd1", "v1"),
			register(1, "orders", "archive"),
			register(1, "orders", "tail#ephemeral"),
			open(2, "nsqd2", "v1"),
			register(2, "orders", ""),
		}},
		{Writer: "a", Epoch: 2, Sequence: 1, Mutations: []*fsmpb.Mutation{
			open(1, "nsqd1", "v1"),
			register(1, "payments", ""),
			{Kind: &fsmpb.Mutation_FinishReplay{FinishReplay: &fsmpb.FinishReplay{Session: 9}}},
		}},
		{Writer: "b", Epoch: 7, Sequence: 1, Time: int64(10 * time.Second), Mutations: []*fsmpb.Mutation{
			open(1, "nsqd2", "v2"),
			{Kind: &fsmpb.Mutation_FinishReplay{FinishReplay: &fsmpb.FinishReplay{Session: 1}}},
			open(2, "nsqd3", "v1"),
			register(2, "orders", "archive"),
			{Kind: &fsmpb.Mutation_SetActive{SetActive: &fsmpb.SetActive{Session: 2}}},
			{Kind: &fsmpb.Mutation_Tombstone{Tombstone: &fsmpb.Tombstone{Topic: "orders", Node: "nsqd3:4151"}}},
			{Kind: &fsmpb.Mutation_CreateChannel{CreateChannel: &fsmpb.CreateChannel{Topic: "payments", Channel: "old"}}},
			{Kind: &fsmpb.Mutation_DeleteChannel{DeleteChannel: &fsmpb.DeleteChannel{Topic: "payments", Channel: "old"}}},
			{Kind: &fsmpb.Mutation_CreateTopic{CreateTopic: &fsmpb.CreateTopic{Topic: "empty"}}},
		}},
	} {
		r.Apply(uint64(10*(i+1)), 3, b)
	}
	return r
}

// withNotes returns a sample with audit log entries and a silence.
func withNotes(t testing.TB) *Registry {
	t.Helper()
	r := sample(t)
	r.Apply(40, 3, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{
		Record("e1", []byte(`{"text":"ann created topic orders"}`)), Record("e2", []byte(`{"text":"b leads"}`)),
		Acknowledge("orders/archive", []byte(`{"by":"ann"}`)),
	}})
	return r
}

// withPauses returns a sample with a paused topic, a paused channel and a draining nsqd.
func withPauses(t testing.TB) *Registry {
	t.Helper()
	r := sample(t)
	l := r.View().Lives()[0]
	for s := range r.View().Sessions(l.Node, l.Epoch) {
		r.Apply(40, 3, &fsmpb.Batch{Writer: l.Node, Epoch: l.Epoch, Sequence: l.Sequence + 1, Mutations: []*fsmpb.Mutation{SetState(s.ID.Serial, "draining")}})
		break
	}
	r.Apply(50, 3, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{SetPaused("payments", "", true), SetPaused("orders", "archive", true)}})
	return r
}

// withCopies returns a sample with the replica assignments of version 0.4.0.
func withCopies(t testing.TB) *Registry {
	t.Helper()
	r := sample(t)
	r.Apply(40, 3, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{
		SetCopy(&fsmpb.Copy{Owner: "0CQ5", Nsqd: "nsqd1:4151", Keeper: "nsqd2:4151", Since: 7e9}, 0),
		SetCopy(&fsmpb.Copy{Owner: "0AX2", Nsqd: "nsqd3:4151", Keeper: "nsqd1:4151", Since: 8e9, Taken: true}, 0),
	}})
	return r
}

// withReplicaSets returns a sample with replica sets and incidents.
func withReplicaSets(t testing.TB) *Registry {
	t.Helper()
	r := sample(t)
	member := func(id string) *fsmpb.ReplicaSet_Member {
		return &fsmpb.ReplicaSet_Member{Id: id, Address: id + ":4151"}
	}
	r.Apply(40, 3, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{
		replicaSetAt("0CQ5", 0, 1),
		SetReplicaSet("0AX2", 0, &fsmpb.ReplicaSet{
			Primary: member("0AX2"), Instance: "i", Epoch: 9, State: fsmpb.ReplicaSet_FAILED_OVER, Stopped: true, TakeoverAfter: 1e9,
			Replica: member("B"), Joining: member("C"), Former: []*fsmpb.ReplicaSet_Former{{Member: member("D"), Since: new(int64(2e9))}},
			Obsolete: []*fsmpb.ReplicaSet_Obsolete{{Id: "E", Session: 3}}, Backlog: 4,
			Failover: &fsmpb.ReplicaSet_Failover{By: member("B"), At: new(int64(5e9)), Completeness: fsmpb.ReplicaSet_COMPLETE, HandedOver: true, Messages: 6, Imported: true, Replicated: true},
			Created:  new(int64(7e9)), Started: new(int64(8e9)), Changed: new(int64(9e9)),
		}),
		UpdateIncidents(&fsmpb.UpdateIncidents{ImportedThrough: 30, Set: []*fsmpb.Incident{
			{Kind: fsmpb.Incident_ABSENCE, DataId: "0AX2", Address: "nsqd4:4151", Instance: "i", Since: 4e9},
			{Kind: fsmpb.Incident_LOSS, Address: "nsqd1:4151", Since: 5e9, Messages: 7},
		}}),
	}})
	return r
}

// withPolicies returns a sample with queue policies.
func withPolicies(t testing.TB) *Registry {
	t.Helper()
	r := sample(t)
	r.Apply(40, 3, &fsmpb.Batch{Time: 7e9, Mutations: []*fsmpb.Mutation{UpdatePolicies(&fsmpb.UpdatePolicies{Set: []*fsmpb.Policy{
		{Topic: "orders", Channel: "billing", MaxAttempts: 5, DeadLetterTopic: "orders.dead"},
		{Topic: "logs.*", MaxDepth: 1000, MaxBytes: 1 << 30, Overflow: "drop-oldest", MaxAge: 60e9},
		{Topic: "logs.audit", Exempt: true},
	}})}})
	return r
}

// withLifeCycle returns a sample with deleted names, a dormant topic, an unused channel, a declared one
// and an absent holder.
func withLifeCycle(t testing.TB) *Registry {
	t.Helper()
	r := sample(t)
	r.Apply(40, 3, &fsmpb.Batch{Writer: "z", Epoch: 1, Sequence: 1, Time: 7e9, Mutations: []*fsmpb.Mutation{
		EnableLifeCycle(),
		DeleteTopic("retired"), DeleteChannel("invoices", "legacy"),
		OpenSession(1, &fsmpb.Producer{BroadcastAddress: "nsqd9", TcpPort: 4150, HttpPort: 4151, DataId: "0AX9"}),
		Register(1, "invoices", "absent"), Register(1, "invoices", "unused"), Register(1, "brief#ephemeral", "durable"),
		CreateChannel("invoices", "declared"), Withdraw(1, "invoices", "unused"), EndSession(1),
	}})
	return r
}

// withAbandonment continues withLifeCycle with an abandoned channel and an exit.
func withAbandonment(t testing.TB) *Registry {
	t.Helper()
	r := withLifeCycle(t)
	r.Apply(50, 3, &fsmpb.Batch{Writer: "z", Epoch: 1, Sequence: 2, Time: 8e9, Mutations: []*fsmpb.Mutation{
		EnableAbandonment(), RecordExit("I1"),
		OpenSession(2, &fsmpb.Producer{BroadcastAddress: "nsqd8", TcpPort: 4150, HttpPort: 4151}),
		Register(2, "invoices", "abandoned"), Withdraw(2, "invoices", "abandoned"),
	}})
	return r
}

// The golden files are snapshots that the releases have written. They are never written again. A snapshot of the
// current version must also equal the file.
func TestSnapshotsOfAllVersionsAreRestored(t *testing.T) {
	for path, r := range map[string]*Registry{"testdata/snapshot.golden": sample(t), "testdata/snapshot-3.golden": withNotes(t), "testdata/snapshot-4.golden": withPauses(t), "testdata/snapshot-5.golden": withCopies(t), "testdata/snapshot-6.golden": withReplicaSets(t), "testdata/snapshot-7.golden": withPolicies(t), "testdata/snapshot-8.golden": withLifeCycle(t), "testdata/snapshot-9.golden": withIdleCheck(t), "testdata/snapshot-10.golden": withAbandonment(t)} {
		written := snapshotOf(t, r.View())
		golden, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if path == fmt.Sprintf("testdata/snapshot-%d.golden", snapshotVersion) && !bytes.Equal(written, golden) {
			t.Errorf("the snapshot of %d bytes differs from the %d bytes of %s", len(written), len(golden), path)
		}
		restored := New()
		if err := restored.Restore(bytes.NewReader(golden)); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(snapshotOf(t, restored.View()), written) {
			t.Errorf("%s: the restored registry writes another snapshot than the original", path)
		}
		if got, want := dumpOf(restored.View()), dumpOf(r.View()); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: restored\n%vwant\n%v", path, got, want)
		}
		if got, want := restored.View().Hash(), r.View().Hash(); got != want {
			t.Errorf("%s: hash %x, want %x", path, got, want)
		}
		index := r.View().Index()
		if v := restored.View(); v.Index() != index || v.Term() != 3 {
			t.Errorf("%s: restored index %d, term %d, want %d, 3", path, v.Index(), v.Term(), index)
		}
		for _, name := range restored.View().TopicNames() {
			if got := restored.View().Topic(name).Changed(); got != index {
				t.Errorf("%s: topic %s changed at %d, want the snapshot's index %d", path, name, got, index)
			}
		}
	}
}

// The version that wrote testdata/snapshot-1.golden did not record which entry orphaned an
// incarnation.
func TestSnapshotOfAnEarlierVersionHasTheSameHash(t *testing.T) {
	earlier, err := os.ReadFile("testdata/snapshot-1.golden")
	if err != nil {
		t.Fatal(err)
	}
	r := New()
	if err := r.Restore(bytes.NewReader(earlier)); err != nil {
		t.Fatal(err)
	}
	if got, want := r.View().Hash(), sample(t).View().Hash(); got != want {
		t.Errorf("hash %x, want %x", got, want)
	}
	if l := r.View().Lives()[0]; !l.Orphaned || l.OrphanedAt != 0 {
		t.Errorf("got %+v, want it orphaned at an unknown index", l)
	}
}

// A Producer field of a later version survives in the state and in snapshots.
func TestUnknownProducerFieldIsKept(t *testing.T) {
	p := &fsmpb.Producer{BroadcastAddress: "nsqd1", TcpPort: 4150, HttpPort: 4151}
	p.ProtoReflect().SetUnknown([]byte{15<<3 | 2, 3, 'n', 'e', 'w'})
	data, err := Encode(&fsmpb.Batch{Writer: "a", Epoch: 1, Sequence: 1, Mutations: []*fsmpb.Mutation{
		{Kind: &fsmpb.Mutation_OpenSession{OpenSession: &fsmpb.OpenSession{Session: 1, Producer: p}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	b, err := Decode(data)
	if err != nil {
		t.Fatal(err)
	}
	r, restored := New(), New()
	r.Apply(1, 1, b)
	if err := restored.Restore(bytes.NewReader(snapshotOf(t, r.View()))); err != nil {
		t.Fatal(err)
	}
	s := restored.View().Session(SessionID{"a", 1, 1})
	if got, want := s.Info.ProtoReflect().GetUnknown(), p.ProtoReflect().GetUnknown(); !bytes.Equal(got, want) {
		t.Errorf("unknown fields %q, want %q", got, want)
	}
}

// Restore detects every flipped bit and every truncation, and leaves the registry unchanged.
func TestRestoreDetectsEveryFlippedBitAndTruncation(t *testing.T) {
	whole := snapshotOf(t, sample(t).View())
	r := sample(t)
	r.Advance(99, 4)
	before := dumpOf(r.View())
	try := func(what string, at int, file []byte) {
		err := r.Restore(bytes.NewReader(file))
		if !errors.Is(err, ErrCorruptSnapshot) && !errors.Is(err, ErrSnapshotVersion) {
			t.Fatalf("%s %d: got %v, want ErrCorruptSnapshot or ErrSnapshotVersion", what, at, err)
		}
		if r.View().Index() != 99 {
			t.Fatalf("%s %d: the failed Restore changed the registry", what, at)
		}
	}
	for i := range whole {
		try("truncated at byte", i, whole[:i])
		for bit := range 8 {
			damaged := bytes.Clone(whole)
			damaged[i] ^= 1 << bit
			try("flipped bit", 8*i+bit, damaged)
		}
	}
	try("an extra byte at", len(whole), append(bytes.Clone(whole), 0))
	if after := dumpOf(r.View()); !reflect.DeepEqual(after, before) {
		t.Errorf("the registry is\n%vwant\n%v", after, before)
	}
}

// A read error must not be mistaken for corruption.
func TestRestoreReturnsReadErrorsUnchanged(t *testing.T) {
	whole := snapshotOf(t, sample(t).View())
	broken := errors.New("broken disk")
	err := New().Restore(io.MultiReader(bytes.NewReader(whole[:len(whole)/2]), iotest.ErrReader(broken)))
	if !errors.Is(err, broken) || errors.Is(err, ErrCorruptSnapshot) {
		t.Errorf("got %v, want %v without ErrCorruptSnapshot", err, broken)
	}
	if err := New().Restore(iotest.OneByteReader(bytes.NewReader(whole))); err != nil {
		t.Errorf("byte by byte: %v", err)
	}
}

// frame returns a snapshot that contains records, with valid framing.
func frame(t testing.TB, records ...*fsmpb.SnapshotRecord) []byte {
	t.Helper()
	var file bytes.Buffer
	file.WriteString(snapshotMagic)
	for _, rec := range records {
		data := marshal(t, rec)
		framed := append(binary.AppendUvarint(nil, uint64(len(data))), data...)
		file.Write(binary.LittleEndian.AppendUint32(framed, crc32.Checksum(framed, castagnoli)))
	}
	return file.Bytes()
}

func TestRestoreRejectsInconsistentRecords(t *testing.T) {
	header := &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Header{Header: &fsmpb.SnapshotHeader{
		Version: 1, Index: 10, Term: 1}}}
	header2 := &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Header{Header: &fsmpb.SnapshotHeader{
		Version: 2, Index: 10, Term: 1}}}
	aside := func(aside ...*fsmpb.SnapshotAside) *fsmpb.SnapshotRecord {
		return &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Session{Session: &fsmpb.SnapshotSession{
			Node: "a", Epoch: 1, Producer: &fsmpb.Producer{BroadcastAddress: "h"}, Aside: aside}}}
	}
	life := func(id string, epoch uint64, orphaned bool) *fsmpb.SnapshotRecord {
		return &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Node{Node: &fsmpb.SnapshotNode{
			Id: id, Epoch: epoch, Orphaned: orphaned, Sequence: 1, Index: 1}}}
	}
	session := func(node string, epoch, serial uint64, host string, place uint32) *fsmpb.SnapshotRecord {
		return &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Session{Session: &fsmpb.SnapshotSession{
			Node: node, Epoch: epoch, Session: serial, Producer: &fsmpb.Producer{BroadcastAddress: host}, Place: place}}}
	}
	topic := func(rec *fsmpb.SnapshotTopic) *fsmpb.SnapshotRecord {
		return &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Topic{Topic: rec}}
	}
	deletion := func(topic, channel string, nodes ...string) *fsmpb.SnapshotRecord {
		return &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Deletion{Deletion: &fsmpb.SnapshotDeletion{
			Topic: topic, Channel: channel, Nodes: nodes}}}
	}
	trailer := func(records, hash uint64) *fsmpb.SnapshotRecord {
		return &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Trailer{Trailer: &fsmpb.SnapshotTrailer{
			Records: records, Hash: hash}}}
	}
	header3 := &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Header{Header: &fsmpb.SnapshotHeader{
		Version: 3, Index: 10, Term: 1}}}
	notes := func(journal, notices []*fsmpb.SnapshotNote) *fsmpb.SnapshotRecord {
		return &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Trailer{Trailer: &fsmpb.SnapshotTrailer{
			Records: 1, Journal: journal, Notices: notices}}}
	}
	note := func(index uint64, id string) []*fsmpb.SnapshotNote {
		return []*fsmpb.SnapshotNote{{Index: index, Id: id, Text: []byte("{}")}}
	}
	type records []*fsmpb.SnapshotRecord
	policies := func(version uint32, revision uint64, all ...*fsmpb.Policy) records {
		return records{
			{Kind: &fsmpb.SnapshotRecord_Header{Header: &fsmpb.SnapshotHeader{Version: version, Index: 10, Term: 1}}},
			{Kind: &fsmpb.SnapshotRecord_Trailer{Trailer: &fsmpb.SnapshotTrailer{Records: 1, Policies: &fsmpb.SnapshotPolicies{Revision: revision, Policies: all}}}},
		}
	}
	for _, tt := range []struct {
		name    string
		records records
		want    string
	}{
		{"policies in version 6", policies(6, 1), "policy revision 1 is invalid in a snapshot of version 6"},
		{"policy revision after the snapshot", policies(7, 11), "policy revision 11 is invalid"},
		{"policy without a topic", policies(7, 1, &fsmpb.Policy{}), "policy has no topic"},
		{"one policy twice", policies(7, 1, &fsmpb.Policy{Topic: "t"}, &fsmpb.Policy{Topic: "t"}), "out of order"},
		{"no header", records{life("a", 1, false)}, "record 1 at offset 8: corrupt snapshot: missing header"},
		{"version 0", records{{Kind: &fsmpb.SnapshotRecord_Header{Header: &fsmpb.SnapshotHeader{}}}}, "missing header"},
		{"two headers", records{header, header}, "unexpected record type"},
		{"no kind", records{header, {}}, "unexpected record type"},
		{"kinds out of order", records{header, topic(&fsmpb.SnapshotTopic{Name: "t"}), life("a", 1, false)}, "after one of kind"},
		{"node without an ID", records{header, life("", 1, false)}, "has no ID"},
		{"nodes out of order", records{header, life("b", 1, false), life("a", 1, false)}, "comes after"},
		{"epochs out of order", records{header, life("a", 2, true), life("a", 2, false)}, "comes after"},
		{"unknown result", records{header, {Kind: &fsmpb.SnapshotRecord_Node{Node: &fsmpb.SnapshotNode{
			Id: "a", Results: []byte{9}}}}}, "result code 9"},
		{"batch index after the snapshot", records{header, {Kind: &fsmpb.SnapshotRecord_Node{Node: &fsmpb.SnapshotNode{
			Id: "a", Index: 11}}}}, "index 11, after snapshot index 10"},
		{"orphaning index after the snapshot", records{header, {Kind: &fsmpb.SnapshotRecord_Node{Node: &fsmpb.SnapshotNode{
			Id: "a", Orphaned: true, OrphanedAt: 11}}}}, "orphaning index 11 in a snapshot at index 10"},
		{"orphaning index without the flag", records{header, {Kind: &fsmpb.SnapshotRecord_Node{Node: &fsmpb.SnapshotNode{
			Id: "a", OrphanedAt: 9}}}}, "orphaning index 9 in a snapshot at index 10 (orphaned: false)"},
		{"old incarnation not orphaned", records{header, life("a", 1, false), life("a", 2, false),
			session("a", 1, 1, "h", 0), trailer(4, 0)}, "is superseded, but is not orphaned or has no sessions"},
		{"old incarnation without sessions", records{header, life("a", 1, true), life("a", 2, false), trailer(3, 0)},
			"is superseded, but is not orphaned or has no sessions"},
		{"session without an incarnation", records{header, session("a", 1, 1, "h", 0)}, "refers to unknown epoch"},
		{"session without producer", records{header, life("a", 1, false),
			{Kind: &fsmpb.SnapshotRecord_Session{Session: &fsmpb.SnapshotSession{Node: "a", Epoch: 1}}}}, "has no producer"},
		{"sessions out of order", records{header, life("a", 1, false), session("a", 1, 2, "h", 0), session("a", 1, 1, "i", 0)},
			"session a/1/1 comes after a/1/2"},
		{"one producer twice", records{header, life("a", 1, false), session("a", 1, 1, "h", 0), session("a", 1, 2, "h", 1),
			trailer(4, 0)}, "the same node, epoch and producer"},
		{"empty set-aside record", records{header2, life("a", 1, false), aside(&fsmpb.SnapshotAside{Topic: "t"})}, "set-aside registrations are empty or not sorted"},
		{"set aside twice", records{header2, life("a", 1, false), aside(&fsmpb.SnapshotAside{Topic: "t", Channels: []string{"", ""}})},
			"set-aside registrations are empty or not sorted"},
		{"set aside out of order", records{header2, life("a", 1, false), aside(&fsmpb.SnapshotAside{Topic: "u", Channels: []string{""}},
			&fsmpb.SnapshotAside{Topic: "t", Channels: []string{""}})}, "set-aside registrations are empty or not sorted"},
		{"gap in the session positions", records{header, life("a", 1, false), life("b", 1, false), session("a", 1, 1, "h", 0),
			session("b", 1, 1, "h", 2), trailer(5, 0)}, "position 2 among its producer's sessions, expected 1"},
		{"topics out of order", records{header, topic(&fsmpb.SnapshotTopic{Name: "t"}), topic(&fsmpb.SnapshotTopic{Name: "t"})},
			`topic "t": out of order after topic "t"`},
		{"channels out of order", records{header, topic(&fsmpb.SnapshotTopic{Name: "t", Channels: []string{"c", "c"}})},
			"channels are not in order"},
		{"channel without name", records{header, topic(&fsmpb.SnapshotTopic{Name: "t", Channels: []string{"", "c"}})},
			"channels are not in order"},
		{"registration of an unknown session", records{header, topic(&fsmpb.SnapshotTopic{Name: "t",
			Holdings: []*fsmpb.SnapshotHolding{{Session: 0}}})}, "session 0, but there are only 0 sessions"},
		{"registrations out of order", records{header, life("a", 1, false), session("a", 1, 1, "h", 0),
			topic(&fsmpb.SnapshotTopic{Name: "t", Holdings: []*fsmpb.SnapshotHolding{{}, {}}})}, "registrations are not in order"},
		{"registration of an unknown channel", records{header, life("a", 1, false), session("a", 1, 1, "h", 0),
			topic(&fsmpb.SnapshotTopic{Name: "t", Holdings: []*fsmpb.SnapshotHolding{{Channels: []uint32{0}}}})}, "channel 0 of 0"},
		{"channel twice", records{header, life("a", 1, false), session("a", 1, 1, "h", 0),
			topic(&fsmpb.SnapshotTopic{Name: "t", Channels: []string{"c"},
				Holdings: []*fsmpb.SnapshotHolding{{Channels: []uint32{0, 0}}}})}, "out of order"},
		{"tombstone of an unknown producer", records{header, topic(&fsmpb.SnapshotTopic{Name: "t",
			Tombstones: []*fsmpb.SnapshotTombstone{{Producer: "h:0:0"}}})}, "has not registered"},
		{"tombstone twice", records{header, life("a", 1, false), session("a", 1, 1, "h", 0),
			topic(&fsmpb.SnapshotTopic{Name: "t", Holdings: []*fsmpb.SnapshotHolding{{}},
				Tombstones: []*fsmpb.SnapshotTombstone{{Producer: "h:0:0"}, {Producer: "h:0:0"}}})}, "tombstones are not in order"},
		{"deletion of a known channel", records{header, topic(&fsmpb.SnapshotTopic{Name: "t", Channels: []string{"c"}}),
			deletion("t", "c", "a")}, "both existing and deleted"},
		{"deletions out of order", records{header, deletion("t", "c", "a"), deletion("t", "b", "a")}, "out of order"},
		{"deletion without members", records{header, deletion("t", "c")}, "not in order"},
		{"deletion with a duplicate member", records{header, deletion("t", "c", "a", "a")}, "not in order"},
		{"journal in an early version", records{header2, notes(note(1, "e"), nil)}, "audit log: too many notes (1) for a snapshot of version 2"},
		{"entry after the snapshot", records{header3, notes(note(11, "e"), nil)}, `note "e" at index 11 is duplicated, empty, out of order or newer than the snapshot`},
		{"entries out of order", records{header3, notes(append(note(2, "e"), note(1, "f")...), nil)}, `note "f" at index 1 is duplicated, empty, out of order`},
		{"entry twice", records{header3, notes(append(note(1, "e"), note(2, "e")...), nil)}, `note "e" at index 2 is duplicated`},
		{"notice without a problem", records{header3, notes(nil, note(1, ""))}, "silences: note ID has an invalid length (0 bytes)"},
		{"notice without a text", records{header3, notes(nil, []*fsmpb.SnapshotNote{{Index: 1, Id: "p"}})}, "is duplicated, empty"},
		{"too many notices", records{header3, notes(nil, slices.Repeat(note(1, "p"), 1001))}, "silences: too many notes (1001)"},
		{"records missing", records{header, trailer(2, 0)}, "read 1 records, but the trailer reports 2"},
		{"wrong hash", records{header, trailer(1, 1)}, "has hash 0000000000000000"},
		{"data after the trailer", records{header, trailer(1, 0), trailer(1, 0)}, "after the trailer"},
		{"no trailer", records{header}, "record 2 at offset"},
	} {
		err := New().Restore(bytes.NewReader(frame(t, tt.records...)))
		if !errors.Is(err, ErrCorruptSnapshot) || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: error %v, want one with %q", tt.name, err, tt.want)
		}
	}

	newer := &fsmpb.SnapshotRecord{Kind: &fsmpb.SnapshotRecord_Header{Header: &fsmpb.SnapshotHeader{Version: snapshotVersion + 1}}}
	err := New().Restore(bytes.NewReader(frame(t, newer)))
	if !errors.Is(err, ErrSnapshotVersion) || errors.Is(err, ErrCorruptSnapshot) {
		t.Errorf("a later version: error %v, want only ErrSnapshotVersion", err)
	}
	if err := New().Restore(bytes.NewReader(frame(t, header, trailer(1, 0)))); err != nil {
		t.Errorf("the empty registry: %v", err)
	}
}

// Restore must not allocate a record's declared length before its bytes have arrived.
func TestRestoreDoesNotTrustRecordLengths(t *testing.T) {
	announced := binary.AppendUvarint([]byte(snapshotMagic), maxRecord)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err := New().Restore(bytes.NewReader(announced))
	runtime.ReadMemStats(&after)
	if !errors.Is(err, ErrCorruptSnapshot) {
		t.Errorf("got %v, want ErrCorruptSnapshot", err)
	}
	if used := after.TotalAlloc - before.TotalAlloc; used > 1<<20 {
		t.Errorf("%d bytes were allocated for a record without data, want at most 1 MiB", used)
	}
	err = New().Restore(bytes.NewReader(binary.AppendUvarint([]byte(snapshotMagic), maxRecord+1)))
	if !errors.Is(err, ErrCorruptSnapshot) || !strings.Contains(err.Error(), "exceeds the limit") {
		t.Errorf("a length above the limit: %v, want ErrCorruptSnapshot that names the limit", err)
	}
}

// A small snapshot fails at the final flush, and a large one while it is written.
func TestWriteSnapshotReturnsWriteErrors(t *testing.T) {
	full := errors.New("disk full")
	if err := sample(t).View().WriteSnapshot(failingWriter{full}); !errors.Is(err, full) {
		t.Errorf("a small snapshot: got %v, want %v", err, full)
	}
	b := &fsmpb.Batch{}
	for i := range 10_000 {
		b.Mutations = append(b.Mutations, CreateTopic(fmt.Sprintf("topic-%d", i)))
	}
	r := New()
	r.Apply(1, 1, b)
	if err := r.View().WriteSnapshot(failingWriter{full}); !errors.Is(err, full) {
		t.Errorf("a large snapshot: got %v, want %v", err, full)
	}
}

type failingWriter struct{ err error }

func (w failingWriter) Write([]byte) (int, error) { return 0, w.err }
