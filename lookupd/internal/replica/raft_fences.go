package replica

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/peerpb"
)

// This file keeps a delayed write from overriding a later change. The leader drops a fenced write if its log has a
// conflicting change at or after the fence. "Delayed writes" in lookupd/DESIGN.md has the argument.

// A change identifies a kind of change of one subject. It is a hash, and a collision only causes a retry.
type change uint16

type changeKind byte

const (
	nameUsed changeKind = iota // created, registered, paused or unpaused
	nameDeleted
	namePaused
	nameUnpaused
	silenceChanged
	silenceStored // any silence
	replicaSetChanged
	incidentsChanged
)

// of returns the change of the subject, which is a topic if channel is not empty.
func (k changeKind) of(subject, channel string) change {
	hash := xxhash.Sum64String(subject) + uint64(k)
	if channel != "" {
		hash += xxhash.Sum64String(channel) >> 32 // the shift distinguishes a/b from b/a
	}
	return change(hash)
}

func pauseKind(paused bool) changeKind {
	if paused {
		return namePaused
	}
	return nameUnpaused
}

// conflictsOf returns the changes that m would override if it were applied after them. The other kinds of HTTP writes
// have none: the FSM checks the fence of a creation, the revision of the policies and the index of an idle check, and
// an audit log entry replaces nothing.
func conflictsOf(m *fsmpb.Mutation) []change {
	switch k := m.GetKind().(type) {
	case *fsmpb.Mutation_DeleteTopic:
		return []change{nameUsed.of(k.DeleteTopic.GetTopic(), "")}
	case *fsmpb.Mutation_DeleteChannel:
		return []change{nameUsed.of(k.DeleteChannel.GetTopic(), k.DeleteChannel.GetChannel())}
	case *fsmpb.Mutation_Tombstone:
		return []change{nameUsed.of(k.Tombstone.GetTopic(), "")}
	case *fsmpb.Mutation_SetPaused:
		topic, channel := k.SetPaused.GetTopic(), k.SetPaused.GetChannel()
		opposite := pauseKind(!k.SetPaused.GetPaused())
		return []change{opposite.of(topic, channel), nameDeleted.of(topic, channel), nameDeleted.of(topic, "")}
	case *fsmpb.Mutation_Acknowledge:
		return []change{silenceChanged.of(k.Acknowledge.GetProblem(), "")}
	case *fsmpb.Mutation_SetReplicaSet: // its compare-and-set is insufficient, because epochs restart after a removal
		return []change{replicaSetChanged.of(k.SetReplicaSet.GetPrimary(), "")}
	case *fsmpb.Mutation_UpdateIncidents:
		return []change{incidentsChanged.of("", "")}
	}
	return nil
}

// A changeIndex has the last log index of each change. Every member keeps one, so that a new leader can check the
// writes that were sent to its predecessor. It is safe for concurrent use.
type changeIndex struct {
	mu    sync.Mutex
	first uint64          // the first entry that was applied since the start or the last snapshot; 0: none
	last  [1 << 16]uint64 // by change
}

// applying records the entry that is about to be applied to view.
func (c *changeIndex) applying(index uint64, b *fsmpb.Batch, view *fsm.View) {
	c.record(index, b, view)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.first = cmp.Or(c.first, index)
}

// restored records that a snapshot has replaced entries whose changes are unknown.
func (c *changeIndex) restored() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.first = 0
}

// record records the changes of b, the entry at index. view is a registry before that entry. If the entry is never
// committed, its changes only cause retries.
func (c *changeIndex) record(index uint64, b *fsmpb.Batch, view *fsm.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	set := func(kind changeKind, subject, channel string) {
		last := &c.last[kind.of(subject, channel)]
		*last = max(*last, index)
	}
	use := func(topic, channel string) {
		set(nameUsed, topic, "")
		if channel != "" {
			set(nameUsed, topic, channel)
		}
	}
	for _, m := range b.GetMutations() {
		switch k := m.GetKind().(type) {
		case *fsmpb.Mutation_Register:
			// Ephemeral channels can come and go so fast that no deletion or tombstone of their topic would pass.
			// They therefore count for the topic only if they may add the nsqd to it.
			topic, channel := k.Register.GetTopic(), k.Register.GetChannel()
			session := fsm.SessionID{Node: b.Writer, Epoch: b.Epoch, Serial: k.Register.GetSession()}
			if wire.Ephemeral(channel) && view.Holds(session, topic, "") && c.last[nameDeleted.of(topic, "")] <= view.Index() {
				set(nameUsed, topic, channel)
			} else {
				use(topic, channel)
			}
		case *fsmpb.Mutation_KeepName:
			use(k.KeepName.GetTopic(), k.KeepName.GetChannel())
		case *fsmpb.Mutation_CreateTopic:
			use(k.CreateTopic.GetTopic(), "")
		case *fsmpb.Mutation_CreateChannel:
			use(k.CreateChannel.GetTopic(), k.CreateChannel.GetChannel())
		case *fsmpb.Mutation_SetPaused:
			use(k.SetPaused.GetTopic(), k.SetPaused.GetChannel())
			set(pauseKind(k.SetPaused.GetPaused()), k.SetPaused.GetTopic(), k.SetPaused.GetChannel())
		case *fsmpb.Mutation_DeleteTopic:
			set(nameDeleted, k.DeleteTopic.GetTopic(), "")
		case *fsmpb.Mutation_DeleteChannel:
			set(nameDeleted, k.DeleteChannel.GetTopic(), k.DeleteChannel.GetChannel())
		case *fsmpb.Mutation_Acknowledge:
			set(silenceChanged, k.Acknowledge.GetProblem(), "")
			if len(k.Acknowledge.GetNotice()) > 0 {
				set(silenceStored, "", "")
			}
		case *fsmpb.Mutation_SetReplicaSet:
			set(replicaSetChanged, k.SetReplicaSet.GetPrimary(), "")
		case *fsmpb.Mutation_UpdateIncidents:
			set(incidentsChanged, "", "")
		}
	}
}

// dropConflicts replaces each fenced mutation of b that conflicts with a change at or after the fence, or that
// may evict a silence. The index must have the entries between view and b, unless complete is false. If a change may
// be unknown, all fenced mutations are replaced.
func (c *changeIndex) dropConflicts(b *fsmpb.Batch, fence *peerpb.Fence, view *fsm.View, complete bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The changes are known from the first applied entry, or else from the first unapplied one.
	known := complete && (fence.Index > view.Index() || (c.first != 0 && fence.Index >= c.first))
	changedSince := func(conflict change) bool { return c.last[conflict] >= fence.Index }
	freeSilences := view.NoticeCapacity()
	if c.last[silenceStored.of("", "")] > view.Index() {
		freeSilences = 0 // the number is unknown until that entry is applied, so the writer must try again
	}
	for i, m := range b.Mutations {
		evicts := false
		if addsSilence(m, view) {
			freeSilences--
			evicts = freeSilences < 0
		}
		if slices.Contains(fence.Mutations, uint32(i)) && (!known || evicts || slices.ContainsFunc(conflictsOf(m), changedSince)) {
			b.Mutations[i] = fsm.Unregister(0, "", "") // no session has the number 0; see resultDropped
		}
	}
}

// addsSilence reports whether m stores a silence for a problem that has none in view.
func addsSilence(m *fsmpb.Mutation, view *fsm.View) bool {
	a := m.GetAcknowledge()
	return len(a.GetNotice()) > 0 && !slices.ContainsFunc(view.Notices(), func(n fsm.Note) bool { return n.ID == a.GetProblem() })
}

// resultDropped is the result of a fenced mutation that the leader has dropped. Its replacement has no effect in any
// version. No mutation with conflicts has this result otherwise, because none belongs to a session.
const resultDropped = fsm.ResultNoSession

// fencePrefix begins the Extensions of a new entry that has a fence. It is longer than the checksum in the Extensions
// of a replicated entry, so a follower cannot take one for the other.
const fencePrefix = "fence:"

// newEntry returns the entry that a leader passes to Raft for an encoded batch. fence may be nil.
func newEntry(batch []byte, fence *peerpb.Fence) (entry raft.Log, err error) {
	entry.Data = batch
	if fence != nil {
		entry.Extensions, err = proto.MarshalOptions{}.MarshalAppend([]byte(fencePrefix), fence)
	}
	return entry, err
}

// A fencedLog is the log that Raft writes. It checks the fences of a leader's new entries.
//
// A check before raft.Apply would leave a gap in which another entry, or a whole term, could intervene. StoreLogs runs
// on Raft's main goroutine when the entry has its index, and before any member can have it.
type fencedLog struct {
	*raftLog
	local *localRegistry
}

// StoreLogs implements raft.LogStore. It removes the fences and the conflicting writes from the entries in place.
func (l fencedLog) StoreLogs(entries []*raft.Log) error {
	for i, entry := range entries {
		if fence, fenced := bytes.CutPrefix(entry.Extensions, []byte(fencePrefix)); fenced {
			if err := l.check(entry, fence, entries[:i]); err != nil {
				return fmt.Errorf("check the fence of log entry %d: %w", entry.Index, err)
			}
		}
	}
	return l.raftLog.StoreLogs(entries)
}

// check applies an encoded fence to entry. unstored has the entries between the end of the log and entry.
func (l fencedLog) check(entry *raft.Log, encoded []byte, unstored []*raft.Log) error {
	fence := new(peerpb.Fence)
	if err := proto.Unmarshal(encoded, fence); err != nil {
		return err
	}
	batch, err := fsm.Decode(entry.Data)
	if err != nil {
		return err
	}
	view := l.local.view()
	// A read can fail because the entry has been applied and compacted meanwhile. The writer then tries again.
	complete := l.recordUnapplied(view, entry.Index, unstored) == nil
	l.local.changes.dropConflicts(batch, fence, view, complete)
	entry.Extensions = nil
	entry.Data, err = fsm.Encode(batch)
	return err
}

// recordUnapplied records the changes of the entries after view and before the index end. unstored has the last ones.
func (l fencedLog) recordUnapplied(view *fsm.View, end uint64, unstored []*raft.Log) error {
	firstUnstored := end - uint64(len(unstored))
	for index := view.Index() + 1; index < end; index++ {
		entry := new(raft.Log)
		if index >= firstUnstored {
			entry = unstored[index-firstUnstored]
		} else if err := l.GetLog(index, entry); err != nil {
			return err
		}
		if entry.Type != raft.LogCommand {
			continue
		}
		batch, err := fsm.Decode(entry.Data)
		if err != nil {
			return err
		}
		l.local.changes.record(index, batch, view)
	}
	return nil
}
