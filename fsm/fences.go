package fsm

import (
	"errors"
	"fmt"

	"nsqraft/fsm/fsmpb"
)

// A command can reach the log long after a member received it, or reach it twice. A mutation that
// creates a name therefore carries a fence: the first log index that the member had not applied when
// it received the command. A deletion at or after the fence may be later than the command, so the
// mutation is rejected. The fence 0 disables the check.

// maxDeleted is the number of deleted names that the registry records. It evicts the oldest.
const maxDeleted = 8192

// A queue names a channel of a topic, or the topic itself if channel is empty.
type queue struct{ topic, channel string }

// deletedNames records the latest delete request for each name.
type deletedNames struct {
	byName  tree[string, uint64] // the log index, by pairKey(topic, channel)
	byIndex tree[string, queue]  // by timeKey(index, key in byName)
	evicted uint64               // the highest index that was evicted

	// unrecorded is the highest index at which a deletion may have preceded EnableLifeCycle. It is local
	// to a process, and higher after a Restore, so no mutation may depend on it.
	unrecorded uint64
}

// Fence returns the fence for a command that is received while v is the member's registry.
func (v *View) Fence() uint64 { return v.index + 1 }

// Fenced sets the fence of m and returns m, which must not have been submitted yet. It panics unless
// m is a Register, FinishReplay, CreateTopic or CreateChannel.
func Fenced(m *fsmpb.Mutation, fence uint64) *fsmpb.Mutation {
	switch k := m.GetKind().(type) {
	case *fsmpb.Mutation_Register:
		k.Register.Fence = fence
	case *fsmpb.Mutation_FinishReplay:
		k.FinishReplay.Fence = fence
	case *fsmpb.Mutation_CreateTopic:
		k.CreateTopic.Fence = fence
	case *fsmpb.Mutation_CreateChannel:
		k.CreateChannel.Fence = fence
	default:
		panic(fmt.Sprintf("fsm: %T has no fence", k))
	}
	return m
}

// fencedOut reports whether a command with that fence could undo a deletion of the name. If the
// record no longer reaches back to the fence, that applies to every name that does not exist.
func (s *state) fencedOut(topic, channel string, fence uint64) bool {
	if fence == 0 || s.deleted.byName.Len() == 0 {
		return false
	}
	if at, _ := s.deleted.byName.Get(pairKey(topic, "")); at >= fence {
		return true
	}
	if at, _ := s.deleted.byName.Get(pairKey(topic, channel)); at >= fence {
		return true
	}
	return fence <= s.deleted.evicted && !s.exists(topic, channel)
}

// DeletedAt returns the log index of the latest recorded request to delete the channel, or 0. The channel may
// have been created again since.
func (v *View) DeletedAt(topic, channel string) uint64 { return v.deletedAt(topic, channel) }

func (s *state) deletedAt(topic, channel string) uint64 {
	if s.deleted.byName.Len() == 0 {
		return 0
	}
	index, _ := s.deleted.byName.Get(pairKey(topic, channel))
	return index
}

// exists reports whether the registry has the channel, or the topic if channel is empty.
func (s *state) exists(topic, channel string) bool {
	t, known := s.topics.Get(topic)
	if !known {
		return false
	}
	return (channel == "" && !t.dormant) || t.channels.Contains(channel)
}

// recordDeleted records a request to delete a name. The name need not exist, because it may be
// pending on another member.
func (r *Registry) recordDeleted(n queue) {
	if r.lifeCycleSince == 0 {
		r.deleted.unrecorded = r.index
		return
	}
	r.forgetDeleted(n)
	r.addDeleted(r.index, n, r.index)
	if r.deleted.byName.Len() <= maxDeleted {
		return
	}
	var oldest queue
	r.deleted.byIndex.Scan(func(_ string, n queue) bool {
		oldest = n
		return false
	})
	r.facts -= r.lifeCycleFact()
	r.deleted.evicted = r.forgetDeleted(oldest)
	r.facts += r.lifeCycleFact()
}

func (s *state) addDeleted(owner uint64, n queue, index uint64) {
	key := pairKey(n.topic, n.channel)
	s.deleted.byName.Set(owner, key, index)
	s.deleted.byIndex.Set(owner, timeKey(int64(index), key), n)
	s.facts += deletedFact(n, index)
}

// forgetDeleted removes the record of a name, and returns its index, or 0 if there was none.
func (r *Registry) forgetDeleted(n queue) uint64 {
	key := pairKey(n.topic, n.channel)
	index, recorded := r.deleted.byName.Delete(r.index, key)
	if recorded {
		r.deleted.byIndex.Delete(r.index, timeKey(int64(index), key))
		r.facts -= deletedFact(n, index)
	}
	return index
}

// MayKeepName reports whether a KeepName with that fence is safe to propose. It is not if the name may
// have been deleted after the fence and before EnableLifeCycle, which v must include.
func (v *View) MayKeepName(topic, channel string, fence uint64) bool {
	return fence > v.deleted.unrecorded || v.exists(topic, channel)
}

// keepName creates a name that an nsqd registered on a connection that has closed since.
func (r *Registry) keepName(m *fsmpb.KeepName) Result {
	topic, channel := m.GetTopic(), m.GetChannel()
	if r.lifeCycleSince == 0 || r.fencedOut(topic, channel, m.GetFence()) {
		return ResultStale
	}
	r.createChannel(r.createTopic(topic), channel)
	r.cancelExpiry(queue{topic, channel})
	r.addAbsentHolder(topic, channel, m.GetNsqd())
	return ResultOK
}

func deletedRecords(v *View) (records []*fsmpb.SnapshotDeletedName) {
	v.deleted.byIndex.Scan(func(key string, n queue) bool {
		index, _ := keyTime(key)
		records = append(records, &fsmpb.SnapshotDeletedName{Topic: n.topic, Channel: n.channel, Index: uint64(index)})
		return true
	})
	return records
}

func (r *restorer) addDeletedNames(records []*fsmpb.SnapshotDeletedName) error {
	if len(records) > maxDeleted {
		return fmt.Errorf("%d deleted names, more than %d", len(records), maxDeleted)
	}
	last := ""
	for _, rec := range records {
		key := pairKey(rec.GetTopic(), rec.GetChannel())
		position := timeKey(int64(rec.GetIndex()), key)
		validIndex := rec.GetIndex() > 0 && rec.Index <= r.index
		if position <= last || !validIndex || r.deleted.byName.Contains(key) {
			return errors.New("a deleted name is repeated, is out of order or has an invalid index")
		}
		last = position
		r.addDeleted(restored, queue{rec.GetTopic(), rec.GetChannel()}, rec.Index)
	}
	return nil
}
