package fsm

import (
	"cmp"
	"sync/atomic"

	"github.com/tidwall/btree"

	"nsqraft/fsm/fsmpb"
)

// A Fork is a private, writable copy of a View. A member without a quorum uses one to
// preview the changes of its own sessions. Nothing in a Fork reaches the Registry, the log
// or a snapshot. It is not safe for concurrent use, but its Views are.
//
// The sessions of all other incarnations are orphaned in a Fork, because the member receives no
// news of them. The commands that an nsqd sends to this member therefore override them.
type Fork struct {
	registry  Registry
	base      uint64
	writer    *fsmpb.Batch
	revisions *atomic.Uint64
}

// forkRevision is set in the change indexes of a Fork, so that none equals a log index.
const forkRevision = 1 << 63

// Fork returns a Fork of v for the sessions of one incarnation. It shares all unchanged data with v.
//
// revisions numbers the changes. Forks that share it never report the same change index
// (Topic.Changed, TopicsChanged, NodesChanged) for different content.
func (v *View) Fork(node string, epoch uint64, revisions *atomic.Uint64) *Fork {
	f := &Fork{base: v.index, writer: &fsmpb.Batch{Writer: node, Epoch: epoch}, revisions: revisions}
	r := &f.registry
	r.state = v.state
	r.nodes = cloneMap(v.nodes)
	r.producers = cloneMap(v.producers)
	r.copies = cloneMap(v.copies)
	r.tombstoned = cloneSet(v.tombstoned)
	r.paused = cloneSet(v.paused)
	r.replicaSets = cloneMap(v.replicaSets)
	r.absent = cloneMap(v.absent)
	r.deletions = deletions{cloneMap(v.deletions.byName), cloneSet(v.deletions.byTime)}
	f.nextRevision()
	for _, life := range v.Lives() {
		r.setOrphaned(r.incarnation(life.Node, life.Epoch), life.Node != node || life.Epoch != epoch)
	}
	if r.incarnation(node, epoch) == nil {
		r.beginIncarnation(node, epoch)
	}
	return f
}

// nextRevision gives the Fork a new index. No existing object is owned afterwards, so the next change
// copies what a View shares.
func (f *Fork) nextRevision() { f.registry.index = forkRevision | f.revisions.Add(1) }

// Apply applies m if it concerns sessions or creates a name. It ignores other mutations.
func (f *Fork) Apply(m *fsmpb.Mutation) {
	switch k := m.GetKind().(type) {
	case *fsmpb.Mutation_CreateChannel:
		// Topic.Declared reports log indexes, which a Fork does not have.
		if c := k.CreateChannel; !f.registry.fencedOut(c.Topic, c.Channel, c.Fence) {
			f.registry.createChannel(f.registry.createTopic(c.Topic), c.Channel)
		}
	case *fsmpb.Mutation_OpenSession, *fsmpb.Mutation_OpenBeside, *fsmpb.Mutation_EndSession, *fsmpb.Mutation_EndProducer,
		*fsmpb.Mutation_Register, *fsmpb.Mutation_Unregister, *fsmpb.Mutation_Withdraw, *fsmpb.Mutation_SetAside,
		*fsmpb.Mutation_FinishReplay, *fsmpb.Mutation_SetActive, *fsmpb.Mutation_SetState,
		*fsmpb.Mutation_CreateTopic, *fsmpb.Mutation_KeepName:
		f.registry.mutateOne(f.writer, m)
	}
}

// HasSession reports whether the Fork's own incarnation has a session with that serial number.
func (f *Fork) HasSession(serial uint64) bool {
	return f.registry.batchSession(f.writer, serial) != nil
}

// View returns the current state of the Fork. Its Index is that of the forked View.
func (f *Fork) View() *View {
	f.registry.publish()
	v := f.registry.View()
	v.index = f.base
	f.nextRevision()
	return v
}

// cloneMap copies a published map. Map.Copy writes to its receiver, which would be a data
// race between the applier and a Fork.
func cloneMap[K cmp.Ordered, V any](m *btree.Map[K, V]) *btree.Map[K, V] {
	header := *m
	return header.Copy()
}

// cloneSet copies a published set; see cloneMap.
func cloneSet(s *btree.Set[string]) *btree.Set[string] {
	header := *s
	return header.Copy()
}
