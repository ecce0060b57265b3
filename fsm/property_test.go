package fsm

import (
	"bufio"
	"bytes"
	"flag"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/testing/seeded"
)

// The test applies random logs with duplicates, gaps, stale epochs and stale terms to a Registry
// and to the reference model. They must never differ. A second Registry that is restored from
// snapshots at random must also agree, and no View may change after it was taken.
func TestRegistryMatchesTheReferenceModel(t *testing.T) {
	// Rare interactions need more than rapid's usual hundred logs. A second check would repeat the logs
	// of the first, because it has the same seed.
	checks := flag.Lookup("rapid.checks").Value
	usual, err := strconv.Atoi(checks.String())
	if err != nil {
		t.Fatal(err)
	}
	if err := checks.Set(strconv.Itoa(7 * usual)); err != nil {
		t.Fatal(err)
	}
	defer checks.Set(strconv.Itoa(usual))
	seeded.Check(t, compareWithModel)
}

func compareWithModel(t *rapid.T) {
	g := &logGenerator{t: t, epochs: make(map[string]uint64), sequences: make(map[string]uint64)}
	g.legacyUntil = rapid.SampledFrom([]uint64{0, 20, 100}).Draw(t, "entries without EnableAbandonment")
	g.expiryOnly = rapid.IntRange(0, 2).Draw(t, "focus") == 2
	r, restored := New(), New()
	w := newModel()
	var views []*View
	var dumps []dump

	entries := rapid.Uint64Range(1, 100).Draw(t, "entries")
	for index := uint64(1); index <= entries; index++ {
		b := g.batch()
		// Encode and decode the batch, as the log does.
		data, err := Encode(b)
		if err != nil {
			t.Fatalf("entry %d: %v", index, err)
		}
		b, err = Decode(data)
		if err != nil {
			t.Fatalf("entry %d: %v", index, err)
		}

		term := rapid.Uint64Range(1, 2).Draw(t, "term")
		want := w.apply(index, term, b)
		got := r.Apply(index, term, b)
		g.note(b, got)
		g.revision, g.index, g.released = w.policyRevision, index, w.cycle.released
		g.idleCheck = w.idleCheck.GetIndex()
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("entry %d: %v\noutcome %+v\nthe model has %+v", index, b, got, want)
		}
		if got := restored.Apply(index, term, b); !reflect.DeepEqual(got, want) {
			t.Fatalf("entry %d: outcome after a restore %+v, without %+v", index, got, want)
		}

		v := r.View()
		actual := dumpOf(v)
		if want := w.dump(); !reflect.DeepEqual(actual, want) {
			t.Fatalf("entry %d: %v\nregistry:\n%vmodel:\n%v", index, b, actual, want)
		}
		checkChanged(t, v, w, b)
		views, dumps = append(views, v), append(dumps, actual)

		if rapid.IntRange(0, 4).Draw(t, "restore") == 0 {
			replacement := New()
			if err := replacement.Restore(bytes.NewReader(snapshotOf(t, restored.View()))); err != nil {
				t.Fatalf("entry %d: %v", index, err)
			}
			restored = replacement
		}
		if got, want := restored.View().Hash(), v.Hash(); got != want {
			t.Fatalf("entry %d: hash %x after restores, %x without\nafter:\n%v", index, got, want, dumpOf(restored.View()))
		}
		if got := dumpOf(restored.View()); !reflect.DeepEqual(got, actual) {
			t.Fatalf("entry %d: after restores\n%vwithout\n%v", index, got, actual)
		}
		if !bytes.Equal(snapshotOf(t, restored.View()), snapshotOf(t, v)) {
			t.Fatalf("entry %d: equal registries have unequal snapshots", index)
		}
	}
	for i, v := range views {
		if got := dumpOf(v); !reflect.DeepEqual(got, dumps[i]) {
			t.Fatalf("the view at index %d changed from\n%vto\n%v", v.Index(), dumps[i], got)
		}
	}
}

// checkChanged compares the indexes of the last changes with the model's. The registry may also
// count a batch that replaced a session with a new one, even if the response is the same
// afterwards.
func checkChanged(t *rapid.T, v *View, w *model, b *fsmpb.Batch) {
	reopened := slices.ContainsFunc(b.Mutations, func(m *fsmpb.Mutation) bool { return m.GetOpenSession() != nil || m.GetOpenBeside() != nil })
	check := func(what string, got uint64, want *uint64) {
		if got == v.Index() && reopened {
			*want = got
		}
		if got != *want {
			t.Fatalf("entry %d: %v\n%s changed at %d, want %d", v.Index(), b, what, got, *want)
		}
	}
	check("the set of topics", v.TopicsChanged(), &w.topicsChanged)
	check("/nodes", v.NodesChanged(), &w.nodesChanged)
	check("the journal", v.JournalChanged(), &w.journalChanged)
	check("the notices", v.NoticesChanged(), &w.noticesChanged)
	for _, name := range v.TopicNames() {
		want := w.changed[name]
		check("topic "+name, v.Topic(name).Changed(), &want)
		w.changed[name] = want
	}
}

// snapshotWriters spares WriteSnapshot from allocating its own buffer, which is far larger than the
// snapshots of most tests.
var snapshotWriters = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, snapshotBuffer) }}

func snapshotOf(t interface{ Fatalf(string, ...any) }, v *View) []byte {
	var file bytes.Buffer
	w := snapshotWriters.Get().(*bufio.Writer)
	defer snapshotWriters.Put(w)
	w.Reset(&file)
	if err := v.WriteSnapshot(w); err != nil {
		t.Fatalf("index %d: %v", v.Index(), err)
	}
	return file.Bytes()
}

func TestEveryMutationKindIsGenerated(t *testing.T) {
	tried := make(map[protoreflect.FieldNumber]bool)
	mutations := rapid.Custom(func(t *rapid.T) *fsmpb.Mutation {
		return (&logGenerator{t: t}).mutation(&fsmpb.Batch{Writer: "a", Epoch: 1})
	})
	for i := range 2000 {
		tried[mutations.Example(i).ProtoReflect().WhichOneof(mutationKinds).Number()] = true
	}
	for i := range mutationKinds.Fields().Len() {
		f := mutationKinds.Fields().Get(i)
		if f.Number() > newestKinds[CommandSet-1] {
			t.Errorf("%s belongs to no command set: increment CommandSet, and add to newestKinds", f.Name())
		}
		if !tried[f.Number()] {
			t.Errorf("no test generates %s: add it to logGenerator.mutation, model.mutateOne and transcript.mutation, and add a transcript to testdata", f.Name())
		}
	}
}

// A logGenerator draws random batches. It uses few names, so that the mutations interact.
type logGenerator struct {
	t         *rapid.T
	epochs    map[string]uint64 // the latest epoch of each writer
	sequences map[string]uint64
	revision  uint64 // of the policies
	index     uint64 // of the last entry
	released  map[queue]int64
	idleCheck uint64 // its index

	legacyUntil uint64 // index before which there is no EnableAbandonment
	expiryOnly  bool   // draw only what affects expiry, because other logs rarely abandon a channel
}

// note records the writer's epoch and sequence from an outcome.
func (g *logGenerator) note(b *fsmpb.Batch, out Outcome) {
	if out.Epoch != 0 {
		g.epochs[b.Writer], g.sequences[b.Writer] = out.Epoch, out.Sequence
	}
}

func (g *logGenerator) node() string {
	return rapid.SampledFrom([]string{"a", "b", "c"}).Draw(g.t, "node")
}

func (g *logGenerator) batch() *fsmpb.Batch {
	writer := g.node()
	epoch := max(g.epochs[writer], 1)
	sequence := g.sequences[writer] + 1
	switch rapid.IntRange(0, 19).Draw(g.t, "order") {
	case 0: // a duplicate
		sequence--
	case 1: // a gap or an old sequence number
		sequence = rapid.Uint64Range(0, 9).Draw(g.t, "sequence")
	case 2: // an earlier incarnation
		epoch--
	case 3, 4: // the next incarnation
		epoch, sequence = epoch+1, 1
	case 5: // a batch of the leader
		writer, epoch, sequence = "", 0, 0
	}
	b := &fsmpb.Batch{
		Writer:   writer,
		Epoch:    epoch,
		Sequence: sequence,
		Time:     int64(rapid.IntRange(0, 12).Draw(g.t, "time")) * int64(time.Second),
	}
	for range rapid.IntRange(0, 8).Draw(g.t, "mutations") {
		b.Mutations = append(b.Mutations, g.mutation(b))
	}
	return b
}

func (g *logGenerator) mutation(b *fsmpb.Batch) *fsmpb.Mutation {
	kinds := []int{7, 8, 9, 11, 12, 12, 13, 14, 15, 18, 20, 21, 21, 23, 23, 24, 24, 25, 25, 26, 26, 26, 27, 28, 28, 29, 30, 31, 31, 32, 33, 33, 34, 35, 36}
	if b.Writer != "" {
		// Mutations that add state are more frequent than those that remove it.
		kinds = append(kinds, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 3, 3, 3, 4, 5, 6, 6, 10, 10, 16, 17, 17, 17, 19, 22)
	}
	session := rapid.Uint64Range(1, 3).Draw(g.t, "session")
	topic := rapid.SampledFrom([]string{"t", "u", "e#ephemeral"}).Draw(g.t, "topic")
	channel := rapid.SampledFrom([]string{"", "c", "d", "x#ephemeral"}).Draw(g.t, "channel")
	if g.expiryOnly && b.Writer != "" {
		kinds = []int{2, 17, 1, 35, 2, 17, 2, 3, 4, 6, 23, 29, 30, 31}
		session, topic = 1, rapid.SampledFrom([]string{"t", "t", "t", "e#ephemeral"}).Draw(g.t, "topic")
	}
	node, epoch := g.node(), rapid.Uint64Range(1, 3).Draw(g.t, "epoch")
	if known := g.epochs[node]; known > 0 && rapid.Bool().Draw(g.t, "newest") {
		epoch = known
	}
	term := rapid.Uint64Range(1, 2).Draw(g.t, "decided in term")
	if node == b.Writer && rapid.Bool().Draw(g.t, "self-orphaning") {
		term = 0
	}

	fence := rapid.SampledFrom([]uint64{0, g.index + 1, g.index + 1, g.index, g.index / 2}).Draw(g.t, "fence")

	switch rapid.SampledFrom(kinds).Draw(g.t, "kind") {
	case 1:
		return OpenSession(session, g.producer())
	case 2:
		return Fenced(Register(session, topic, channel), fence)
	case 3:
		return Unregister(session, topic, channel)
	case 4:
		return EndSession(session)
	case 5:
		return Fenced(FinishReplay(session), fence)
	case 6:
		return SetActive(session, rapid.Bool().Draw(g.t, "active"))
	case 7:
		return Fenced(CreateTopic(topic), fence)
	case 8:
		return DeleteTopic(topic)
	case 9:
		return Fenced(CreateChannel(topic, channel), fence)
	case 10:
		return DeleteChannel(topic, channel)
	case 11:
		return SetTombstone(topic, nodeAddress(g.producer()))
	case 12:
		return OrphanNode(node, epoch, term)
	case 13:
		return ReclaimNode(node, epoch, term)
	case 14:
		return EndNode(node, epoch, term, rapid.Uint32Range(0, 2).Draw(g.t, "limit"))
	case 16:
		return OpenBeside(session, g.producer())
	case 17:
		return Withdraw(session, topic, channel)
	case 19:
		return SetAside(session)
	case 18:
		return EndProducer(ProducerID(g.producer()))
	case 20:
		return Record(topic+node, []byte(channel+"."))
	case 21:
		return Acknowledge(topic, []byte(channel))
	case 22:
		return SetState(session, rapid.SampledFrom([]string{"", "draining", "failing"}).Draw(g.t, "state"))
	case 23:
		return SetPaused(topic, channel, rapid.Bool().Draw(g.t, "paused"))
	case 24:
		after := rapid.Uint64Range(0, 30).Draw(g.t, "after")
		return SetCopy(&fsmpb.Copy{Owner: node, Nsqd: topic, Keeper: "k", Since: int64(term), Taken: epoch > 1}, after)
	case 25:
		return replicaSetAt(node, rapid.Uint64Range(0, 2).Draw(g.t, "before"), rapid.Uint64Range(0, 2).Draw(g.t, "next"))
	case 26:
		incidents := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) *fsmpb.Incident {
			p := (&logGenerator{t: t}).producer()
			return &fsmpb.Incident{
				Kind: fsmpb.Incident_Kind(rapid.Int32Range(1, 2).Draw(t, "kind")), DataId: p.DataId, Address: nodeAddress(p), Instance: p.Instance,
				Since: rapid.Int64Range(0, 1).Draw(t, "since"), Messages: rapid.Int64Range(0, 1).Draw(t, "messages"),
			}
		}), 0, 2)
		return UpdateIncidents(&fsmpb.UpdateIncidents{
			Remove: incidents.Draw(g.t, "remove"), Set: incidents.Draw(g.t, "set"),
			ImportedAfter: rapid.Uint64Range(0, 2).Draw(g.t, "after"), ImportedThrough: rapid.Uint64Range(0, 2).Draw(g.t, "through"),
		})
	case 27:
		return RemoveCopy(node, rapid.Uint64Range(0, 30).Draw(g.t, "after"))
	case 28:
		policies := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) *fsmpb.Policy {
			return &fsmpb.Policy{
				Topic: rapid.SampledFrom([]string{"t", "t*", "*"}).Draw(t, "topic"), Channel: rapid.SampledFrom([]string{"", "c"}).Draw(t, "channel"),
				MaxDepth: rapid.Int64Range(1, 2).Draw(t, "depth"),
			}
		}), 0, 2)
		return UpdatePolicies(&fsmpb.UpdatePolicies{
			Before: rapid.SampledFrom([]uint64{g.revision, g.revision, epoch}).Draw(g.t, "before"),
			Remove: policies.Draw(g.t, "remove"), Set: policies.Draw(g.t, "set"),
			Audit: rapid.SampledFrom([]*fsmpb.Record{nil, {Id: topic + node, Entry: []byte("{}")}}).Draw(g.t, "audit"),
		})
	case 29:
		return EnableLifeCycle()
	case 30:
		return KeepName(topic, channel, HolderID(g.producer()), fence)
	case 31:
		released := rapid.SampledFrom([]int64{g.released[queue{topic, channel}], b.Time}).Draw(g.t, "released")
		return ExpireChannel(topic, channel, time.Unix(0, released))
	case 32:
		return StartIdleCheck(g.idleCheck, g.revision, []*fsmpb.IdleCheck_Channel{{Topic: topic, Channel: channel}, {Topic: "t", Channel: "c"}})
	case 33:
		waits := rapid.SampledFrom([][]int64{{0, 0}, {0, 0}, {0, 1}, {2, 0}, {0}}).Draw(g.t, "waits")
		return AnswerIdleCheck(g.idleCheck, rapid.SampledFrom([]string{"i1", "i2"}).Draw(g.t, "instance"), waits, []int64{3, 4}[:len(waits)])
	case 34:
		return finishAll(g.idleCheck, int(epoch))
	case 35:
		if g.index < g.legacyUntil {
			return EnableLifeCycle()
		}
		return EnableAbandonment()
	case 36:
		return RecordExit(rapid.SampledFrom([]string{"i1", "i3"}).Draw(g.t, "instance"))
	default:
		return &fsmpb.Mutation{Kind: &fsmpb.Mutation_ClearTombstone{ClearTombstone: &fsmpb.ClearTombstone{
			Topic:    topic,
			Producer: ProducerID(g.producer()),
			Time:     int64(rapid.IntRange(0, 12).Draw(g.t, "time")) * int64(time.Second)}}}
	}
}

// producer draws one of four producers, in one of two versions. Two of them share each HTTP
// address.
func (g *logGenerator) producer() *fsmpb.Producer {
	tcpPort := rapid.SampledFrom([]uint32{4150, 4150, 4150, 5150}).Draw(g.t, "TCP port")
	host := rapid.SampledFrom([]string{"one", "one", "two"}).Draw(g.t, "host")
	version := rapid.SampledFrom([]string{"v1", "v2"}).Draw(g.t, "version")
	instance := rapid.SampledFrom([]string{"", "", "i1", "i2"}).Draw(g.t, "instance")
	id := rapid.SampledFrom([]string{"", "", "A", "B"}).Draw(g.t, "data ID")
	return &fsmpb.Producer{BroadcastAddress: host, TcpPort: tcpPort, HttpPort: 4151, Version: version, Instance: instance, DataId: id}
}

// replicaSetAt changes the epoch of a replica set. The epoch 0 stands for no record.
func replicaSetAt(primary string, before, next uint64) *fsmpb.Mutation {
	if next == 0 {
		return SetReplicaSet(primary, before, nil)
	}
	return SetReplicaSet(primary, before, &fsmpb.ReplicaSet{Primary: &fsmpb.ReplicaSet_Member{Id: primary}, Epoch: next})
}
