package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"

	"nsqraft/fsm/fsmpb"
)

// A Registry is the replicated map from topics and channels to the nsqd
// producers that serve them; replicas that applied the same log hold equal
// Registries.
//
// One goroutine at a time may call Apply, Advance and Restore. View may be
// called by any goroutine at any time.
type Registry struct {
	state // owned by the goroutine that applies
	view  atomic.Pointer[View]
}

// state is the registry at one index. The applying goroutine modifies its state by
// copy-on-write. The state in a View is immutable.
//
// The maps are persistent: copying one is O(1), and a change of the copy leaves
// the original as it was. Only the applier copies a btree.Map, because copying
// writes to the original's header.
//
// Each object in the maps has an owner field: the index of the batch that created this copy,
// or 0 if it was restored from a snapshot. An object is owned if that batch is the one being
// applied, and only owned objects may be modified. All others are published and immutable. The
// mutable... methods copy an object unless it is already owned.
//
// The field facts is the sum of the hashes of all elements of the state; see hash.go. Code that changes an
// element subtracts its old hash and adds its new one, and keeps counts up to date in the same way.
type state struct {
	index, term uint64
	now         int64 // the time of the latest batch; not in snapshots, and read only by that batch and by a Fork

	nodes      *btree.Map[string, *node]     // by node id
	topics     tree[string, *Topic]          // by name
	producers  *btree.Map[string, *producer] // by ProducerID
	tombstoned *btree.Set[string]            // names of the topics that have tombstones
	deletions  deletions
	strays     []Stray
	paused     *btree.Set[string]       // by pairKey(topic, channel): see paused.go
	copies     *btree.Map[string, Copy] // by owner
	history    *settingsChange          // see settings.go

	lifeCycleSince uint64 // index of the first EnableLifeCycle, or 0
	abandonment    bool   // EnableAbandonment was applied
	deleted        deletedNames
	absent         *btree.Map[string, queue] // the channels of absent holders, by absentKey

	replicaSets     *btree.Map[string, *fsmpb.ReplicaSet] // by the primary's ID
	incidents       []*fsmpb.Incident                     // replaced as a whole on every change
	importedThrough uint64
	exits           []string // oldest first; replaced as a whole on every change

	policies *fsmpb.SnapshotPolicies // replaced as a whole on every change; nil before the first

	idleCheck *fsmpb.IdleCheck // replaced as a whole on every change; nil before the first

	journal        []Note // oldest first, like notices
	journalBytes   int
	notices        []Note
	noticesChanged uint64

	names         *nameList // of topics
	topicsChanged uint64
	nodesChanged  uint64
	facts         uint64 // sum of the hashes of all facts: see hash.go
	counts        Counts
}

// New returns an empty Registry at index 0.
func New() *Registry {
	r := new(Registry)
	r.state = emptyState()
	r.publish()
	return r
}

func emptyState() state {
	return state{
		nodes:       new(btree.Map[string, *node]),
		producers:   new(btree.Map[string, *producer]),
		tombstoned:  new(btree.Set[string]),
		deletions:   newDeletions(),
		names:       new(nameList),
		paused:      new(btree.Set[string]),
		copies:      new(btree.Map[string, Copy]),
		replicaSets: new(btree.Map[string, *fsmpb.ReplicaSet]),
		absent:      new(btree.Map[string, queue]),
		history:     new(settingsChange),
	}
}

// View returns the registry as of the last Apply, Advance or Restore. It is
// never nil.
func (r *Registry) View() *View { return r.view.Load() }

// publish makes the state visible to readers.
func (r *Registry) publish() {
	v := &View{state: r.state}
	v.nodes = r.nodes.Copy()
	v.producers = r.producers.Copy()
	v.tombstoned = r.tombstoned.Copy()
	v.deletions = r.deletions.clone()
	v.paused = r.paused.Copy()
	v.absent = r.absent.Copy()
	v.copies = r.copies.Copy()
	v.replicaSets = r.replicaSets.Copy()
	r.view.Store(v)
}

// A Result is the outcome of one mutation. Its values are part of the snapshot format.
type Result uint8

const (
	ResultOK        Result = iota + 1
	ResultNoSession        // the session does not exist; its connection must be closed
	ResultNotFound         // the topic or channel of a DeleteChannel or SetPaused does not exist
	ResultStale            // the mutation was decided in another term, its precondition no longer holds, or its fence rejects it
)

func (r Result) String() string {
	switch r {
	case ResultOK:
		return "ok"
	case ResultNoSession:
		return "no-session"
	case ResultNotFound:
		return "not-found"
	case ResultStale:
		return "stale"
	}
	return "result-" + strconv.Itoa(int(r))
}

// A Status is the outcome of a batch as a whole.
type Status uint8

const (
	StatusApplied Status = iota + 1 // applied now or earlier; a duplicate gets the recorded outcome
	StatusGap                       // the sequence is neither the writer's next nor its last: nothing was changed
	StatusFenced                    // a later epoch of the writer exists: nothing was changed
)

func (s Status) String() string {
	switch s {
	case StatusApplied:
		return "applied"
	case StatusGap:
		return "gap"
	case StatusFenced:
		return "fenced"
	}
	return "status-" + strconv.Itoa(int(s))
}

// An Outcome is the result of applying a batch. Results is shared and must not be modified.
type Outcome struct {
	Status  Status
	Index   uint64   // index at which the batch was first applied; 0 unless StatusApplied
	Results []Result // one per mutation, if StatusApplied

	// The writer's newest epoch, and the last sequence number applied in that epoch, after
	// this entry. Both are 0 if the writer is unknown or the batch has no writer.
	Epoch, Sequence uint64
}

// Apply applies b, the log entry at index that was committed in term, and publishes a new
// View. The effect depends only on the registry and the arguments.
//
// Apply retains the Producer messages, notes and records of b, so the caller must not modify them
// afterwards. It panics if index is not greater than the previous index, or if a mutation has
// an unknown kind, which Decode rejects. It cannot fail otherwise.
func (r *Registry) Apply(index, term uint64, b *fsmpb.Batch) Outcome {
	if index <= r.index {
		panic(fmt.Sprintf("fsm: entry %d applied after entry %d", index, r.index))
	}
	r.index = index
	r.term = term
	out := r.applyOnce(b)
	r.publish()
	return out
}

// Advance moves the registry to the index and term of an entry of the log that
// is not a batch. An index that is not greater than the registry's is ignored.
func (r *Registry) Advance(index, term uint64) {
	if index <= r.index {
		return
	}
	r.index = index
	r.term = term
	r.publish()
}

// applyOnce applies b if it is the next batch of its writer, the member that proposed it. A writer resends
// a batch whose outcome it does not know, so the log can hold a batch twice. A writer has only one batch in
// flight, so the outcome of its last batch is all that a duplicate can need.
func (r *Registry) applyOnce(b *fsmpb.Batch) Outcome {
	if b.GetWriter() == "" { // the batch has no sequence number, and no outcome is recorded
		return Outcome{Status: StatusApplied, Index: r.index, Results: r.mutate(b)}
	}

	inc := r.newestIncarnation(b.Writer)
	if inc == nil || b.Epoch > inc.epoch {
		// The writer has begun a new epoch, whose batches are numbered from 1.
		if b.Sequence != 1 {
			return rejectedOutcome(StatusGap, inc)
		}
		r.beginIncarnation(b.Writer, b.Epoch)
		return r.applyNext(b)
	}

	switch {
	case b.Epoch < inc.epoch: // a later incarnation has replaced the sender
		return rejectedOutcome(StatusFenced, inc)
	case b.Sequence == inc.sequence: // a duplicate
		return inc.outcome()
	case b.Sequence == inc.sequence+1:
		return r.applyNext(b)
	}
	return rejectedOutcome(StatusGap, inc)
}

// applyNext applies the next batch of a writer's newest incarnation and records its outcome.
func (r *Registry) applyNext(b *fsmpb.Batch) Outcome {
	results := r.mutate(b)
	inc := r.mutableIncarnation(b.Writer, b.Epoch)
	r.facts -= inc.fact()
	inc.sequence = b.Sequence
	inc.results = results
	inc.applied = r.index
	r.facts += inc.fact()
	return inc.outcome()
}

// rejectedOutcome returns the Outcome of a rejected batch. inc is the writer's newest incarnation, or
// nil.
func rejectedOutcome(s Status, inc *incarnation) Outcome {
	out := Outcome{Status: s}
	if inc != nil {
		out.Epoch, out.Sequence = inc.epoch, inc.sequence
	}
	return out
}

// mutate applies the mutations of b in order, and returns their results. A rejected mutation does not
// prevent the later ones, because a batch combines the commands of unrelated clients.
func (r *Registry) mutate(b *fsmpb.Batch) []Result {
	r.now = b.GetTime()
	results := make([]Result, len(b.GetMutations()))
	for i, m := range b.GetMutations() {
		results[i] = r.mutateOne(b, m)
	}
	return results
}

// mutateOne applies m, one mutation of b, by calling the method for its kind. command.proto documents the
// kinds. b supplies the time, and the writer and epoch to which the session numbers in m refer.
//
// It panics at an unknown kind. Decode rejects those, and skipping one would make this replica diverge.
func (r *Registry) mutateOne(b *fsmpb.Batch, m *fsmpb.Mutation) Result {
	switch k := m.GetKind().(type) {
	// Sessions and their registrations.
	case *fsmpb.Mutation_OpenSession:
		return r.openSession(b, k.OpenSession, false) // ends the producer's other sessions in this incarnation
	case *fsmpb.Mutation_OpenBeside:
		return r.openSession(b, k.OpenBeside, true) // keeps the producer's other sessions
	case *fsmpb.Mutation_Register:
		return r.register(b, k.Register)
	case *fsmpb.Mutation_Unregister:
		return r.unregister(b, k.Unregister)
	case *fsmpb.Mutation_SetAside:
		return r.setAside(b, k.SetAside)
	case *fsmpb.Mutation_Withdraw:
		return r.withdraw(b, k.Withdraw)
	case *fsmpb.Mutation_EndSession:
		return r.endSession(b, k.EndSession)
	case *fsmpb.Mutation_EndProducer:
		return r.endProducer(k.EndProducer)
	case *fsmpb.Mutation_FinishReplay:
		return r.finishReplay(b, k.FinishReplay)
	case *fsmpb.Mutation_SetActive:
		return r.setActive(b, k.SetActive)
	case *fsmpb.Mutation_SetState:
		return r.setState(b, k.SetState)

	// Pauses, replication records, incidents and policies.
	case *fsmpb.Mutation_SetPaused:
		return r.setPaused(k.SetPaused)
	case *fsmpb.Mutation_SetCopy:
		return r.setCopy(k.SetCopy)
	case *fsmpb.Mutation_RemoveCopy:
		return r.removeCopy(k.RemoveCopy)
	case *fsmpb.Mutation_SetReplicaSet:
		return r.setReplicaSet(k.SetReplicaSet)
	case *fsmpb.Mutation_UpdateIncidents:
		return r.updateIncidents(k.UpdateIncidents)
	case *fsmpb.Mutation_UpdatePolicies:
		return r.updatePolicies(b, k.UpdatePolicies)

	// Requests of operators for topics and channels.
	case *fsmpb.Mutation_CreateTopic:
		return r.declare(queue{topic: k.CreateTopic.GetTopic()}, k.CreateTopic.GetFence())
	case *fsmpb.Mutation_DeleteTopic:
		return r.deleteTopic(k.DeleteTopic.GetTopic())
	case *fsmpb.Mutation_CreateChannel:
		return r.declare(queue{k.CreateChannel.GetTopic(), k.CreateChannel.GetChannel()}, k.CreateChannel.GetFence())
	case *fsmpb.Mutation_DeleteChannel:
		return r.deleteChannel(b, k.DeleteChannel.GetTopic(), k.DeleteChannel.GetChannel())

	// Idle channels.
	case *fsmpb.Mutation_StartIdleCheck:
		return r.startIdleCheck(k.StartIdleCheck)
	case *fsmpb.Mutation_AnswerIdleCheck:
		return r.answerIdleCheck(k.AnswerIdleCheck)
	case *fsmpb.Mutation_FinishIdleCheck:
		return r.finishIdleCheck(k.FinishIdleCheck)

	// The life cycle of names, and the exits of nsqds.
	case *fsmpb.Mutation_EnableLifeCycle:
		return r.enableLifeCycle()
	case *fsmpb.Mutation_EnableAbandonment:
		return r.enableAbandonment()
	case *fsmpb.Mutation_RecordExit:
		return r.recordExit(k.RecordExit.GetInstance())
	case *fsmpb.Mutation_KeepName:
		return r.keepName(k.KeepName)
	case *fsmpb.Mutation_ExpireChannel:
		return r.expireChannel(k.ExpireChannel)

	// Tombstones.
	case *fsmpb.Mutation_Tombstone:
		return r.setTombstones(b, k.Tombstone)
	case *fsmpb.Mutation_ClearTombstone:
		return r.clearTombstone(k.ClearTombstone)

	// Incarnations of members.
	case *fsmpb.Mutation_OrphanNode:
		return r.orphanNode(b, k.OrphanNode)
	case *fsmpb.Mutation_ReclaimNode:
		return r.reclaimNode(k.ReclaimNode)
	case *fsmpb.Mutation_EndNode:
		return r.endNode(b, k.EndNode)

	// The audit log and silences.
	case *fsmpb.Mutation_Record:
		return r.record(k.Record)
	case *fsmpb.Mutation_Acknowledge:
		return r.acknowledge(k.Acknowledge)
	}
	panic(fmt.Sprintf("fsm: entry %d holds a mutation of unknown kind %T", r.index, m.GetKind()))
}

// A nameList caches the sorted keys of a map. It is computed on first use, and replaced when
// the keys change.
type nameList struct {
	once  sync.Once
	names []string
}

// insertSorted returns a copy of sorted with v inserted. sorted must not contain v.
func insertSorted(sorted []string, v string) []string {
	i, _ := slices.BinarySearch(sorted, v)
	return inserted(sorted, i, v)
}

// removeSorted returns a copy of sorted without v. sorted must contain v.
func removeSorted(sorted []string, v string) []string {
	i, _ := slices.BinarySearch(sorted, v)
	if len(sorted) == 1 {
		return nil
	}
	return removed(sorted, i)
}

func containsSorted(sorted []string, v string) bool {
	_, found := slices.BinarySearch(sorted, v)
	return found
}
