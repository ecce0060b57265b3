package fsm

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm/fsmpb"
)

func marshal(t testing.TB, m proto.Message) []byte {
	t.Helper()
	data, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// laterKind returns a mutation of a kind that this version does not know.
func laterKind() *fsmpb.Mutation {
	m := new(fsmpb.Mutation)
	m.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 999, protowire.BytesType), nil))
	return m
}

func TestDecodeAndEncodeRejectInvalidBatches(t *testing.T) {
	register := Register(1, "t", "")
	both := laterKind()
	both.Kind = register.Kind
	long := func(size int) string { return strings.Repeat("x", size) }

	for _, tt := range []struct {
		name  string
		batch *fsmpb.Batch
		err   error
		text  string
	}{
		{"empty", &fsmpb.Batch{}, nil, ""},
		{"session mutation", &fsmpb.Batch{Writer: "a", Mutations: []*fsmpb.Mutation{register}}, nil, ""},
		{"leader's decision", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{
			{Kind: &fsmpb.Mutation_OrphanNode{OrphanNode: &fsmpb.OrphanNode{Node: "a", Term: 1}}},
		}}, nil, ""},
		{"later kind", &fsmpb.Batch{Writer: "a", Mutations: []*fsmpb.Mutation{register, laterKind()}},
			ErrUnknownKind, `batch 0 of "a": mutation 2 of 2`},
		{"later kind together with a known one", &fsmpb.Batch{Writer: "a", Mutations: []*fsmpb.Mutation{both}}, ErrUnknownKind, ""},
		{"no kind", &fsmpb.Batch{Writer: "a", Mutations: []*fsmpb.Mutation{{}}}, ErrMalformed, "no kind"},
		{"no producer", &fsmpb.Batch{Writer: "a", Mutations: []*fsmpb.Mutation{
			{Kind: &fsmpb.Mutation_OpenSession{OpenSession: &fsmpb.OpenSession{Session: 1}}},
		}}, ErrMalformed, "without a producer"},
		{"OpenBeside without a producer", &fsmpb.Batch{Writer: "a", Mutations: []*fsmpb.Mutation{
			{Kind: &fsmpb.Mutation_OpenBeside{OpenBeside: &fsmpb.OpenBeside{Session: 1}}},
		}}, ErrMalformed, "without a producer"},
		{"no writer", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{register}}, ErrMalformed, "without a writer"},
		{"self-orphaning without a writer", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{
			{Kind: &fsmpb.Mutation_OrphanNode{OrphanNode: &fsmpb.OrphanNode{}}},
		}}, ErrMalformed, "without a writer"},
		{"notes of the maximum length", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{
			Record(long(MaxNoteID), []byte(long(MaxEntry))), Acknowledge(long(MaxNoteID), []byte(long(MaxNotice))), Acknowledge("p", nil),
		}}, nil, ""},
		{"entry without an ID", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{Record("", []byte("{}"))}}, ErrMalformed, "ID has an invalid length (0 bytes)"},
		{"entry without a text", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{Record("e", nil)}}, ErrMalformed, "has no text"},
		{"long ID", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{Record(long(MaxNoteID+1), []byte("{}"))}}, ErrMalformed, "ID has an invalid length (513 bytes)"},
		{"long entry", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{Record("e", []byte(long(MaxEntry+1)))}}, ErrMalformed, "4097 bytes, more than 4096"},
		{"notice without a problem", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{Acknowledge("", []byte("{}"))}}, ErrMalformed, "ID has an invalid length (0 bytes)"},
		{"replica set under another ID", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{SetReplicaSet("A", 0, &fsmpb.ReplicaSet{Epoch: 1})}}, ErrMalformed, `stored under ID "A"`},
		{"long replica set", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{replicaSetAt(long(maxReplicaSetSize), 0, 1)}}, ErrMalformed, "more than 32768"},
		{"incident without a kind", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{{Address: "a"}}})}}, ErrMalformed, "no kind"},
		{"policy without a topic", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{UpdatePolicies(&fsmpb.UpdatePolicies{Set: []*fsmpb.Policy{{}}})}}, ErrMalformed, "no topic"},
		{"long policy", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{UpdatePolicies(&fsmpb.UpdatePolicies{Set: []*fsmpb.Policy{{Topic: long(maxPolicySize)}}})}}, ErrMalformed, "more than 1024"},
		{"policy change with an empty entry", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{UpdatePolicies(&fsmpb.UpdatePolicies{Audit: &fsmpb.Record{Id: "e"}})}}, ErrMalformed, "has no text"},
		{"long notice", &fsmpb.Batch{Mutations: []*fsmpb.Mutation{Acknowledge("p", []byte(long(MaxNotice+1)))}}, ErrMalformed, "1025 bytes, more than 1024"},
	} {
		_, err := Decode(marshal(t, tt.batch))
		if !errors.Is(err, tt.err) || (err != nil && !strings.Contains(err.Error(), tt.text)) {
			t.Errorf("%s: decode: error %v, want %v with %q", tt.name, err, tt.err, tt.text)
		}
		// Encode rejects every batch that Decode rejects.
		if _, err := Encode(tt.batch); !errors.Is(err, tt.err) {
			t.Errorf("%s: encode: error %v, want %v", tt.name, err, tt.err)
		}
	}

	for _, data := range []string{"\xff", "\x0a\x05abc", "\x0a\x01\xff"} {
		if _, err := Decode([]byte(data)); !errors.Is(err, ErrMalformed) {
			t.Errorf("decode %q: error %v, want ErrMalformed", data, err)
		}
	}
	if _, err := Encode(&fsmpb.Batch{Writer: "\xff"}); !errors.Is(err, ErrMalformed) {
		t.Errorf("encode a writer that is not UTF-8: error %v, want ErrMalformed", err)
	}
}

func TestProducerIDIsTheHostAndBothPorts(t *testing.T) {
	p := &fsmpb.Producer{BroadcastAddress: "host", TcpPort: 4150, HttpPort: 4151}
	if got, want := ProducerID(p), "host:4150:4151"; got != want {
		t.Errorf("ProducerID is %q, want %q", got, want)
	}
}
