package fsm

import (
	"errors"

	"nsqraft/fsm/fsmpb"
)

// The life cycle of names comprises fences (fences.go), the expiry of channels (expiry.go) and
// dormant topics. It changes the effect of other mutations, and all members must change their rules at
// the same log index. It is therefore off until EnableLifeCycle or EnableAbandonment.
//
// A dormant topic is an ephemeral topic that has lost its last registration and still has durable
// channels. As in upstream NSQ, lookups do not find the topic, but an nsqd that creates it again
// starts with those channels.

// LifeCycleEnabled reports whether EnableLifeCycle has been applied.
func (v *View) LifeCycleEnabled() bool { return v.lifeCycleSince > 0 }

// TopicOrDormant is like Topic, but also returns an ephemeral topic of which only the durable
// channels remain.
func (v *View) TopicOrDormant(name string) *Topic {
	t, _ := v.topics.Get(name)
	return t
}

func (r *Registry) enableLifeCycle() Result {
	if r.lifeCycleSince == 0 {
		r.lifeCycleSince = r.index
		r.facts += r.lifeCycleFact()
	}
	return ResultOK
}

// retireTopic removes an ephemeral topic that has lost its last registration, or makes it dormant.
// t must be owned.
func (r *Registry) retireTopic(t *Topic) {
	if r.lifeCycleSince == 0 {
		r.dropTopic(t)
		return
	}
	r.forgetPaused(t.name, "")
	for _, name := range t.channels.Keys() {
		r.forgetPaused(t.name, name)
		if ephemeral(name) {
			r.dropChannel(t, name)
		}
	}
	if t.channels.Len() == 0 {
		r.dropTopic(t)
		return
	}
	r.setDormant(t, true)
}

// setDormant changes whether t is dormant. t must be owned.
func (r *Registry) setDormant(t *Topic, dormant bool) {
	if t.dormant == dormant {
		return
	}
	t.dormant = dormant
	if dormant {
		r.facts += dormantFact(t.name)
		r.counts.Topics--
	} else {
		r.facts -= dormantFact(t.name)
		r.counts.Topics++
	}
	r.invalidateQueries(t)
	r.settingsChanged(t.name, "")
	r.topicSetChanged()
}

func lifeCycleRecord(v *View) *fsmpb.SnapshotLifeCycle {
	if v.lifeCycleSince == 0 {
		return nil
	}
	return &fsmpb.SnapshotLifeCycle{
		Since:       v.lifeCycleSince,
		Evicted:     v.deleted.evicted,
		Deleted:     deletedRecords(v),
		Abandonment: v.abandonment,
	}
}

// addLifeCycle restores the state of the life cycle: the index at which it was enabled, the expiry rule and the record
// of deleted names. rec is nil if EnableLifeCycle was never applied. The topics must have been restored, because
// addLifeCycle checks that the expiry rule allows their state.
func (r *restorer) addLifeCycle(rec *fsmpb.SnapshotLifeCycle) error {
	if rec == nil {
		if r.needsLifeCycle {
			return errors.New("a topic has life cycle state, but the life cycle is not enabled")
		}
		r.deleted.unrecorded = r.index // no deletion up to the snapshot's index was recorded
		return nil
	}

	// Since and Evicted are log indexes, so neither can be after the snapshot. Since is the index of EnableLifeCycle,
	// which cannot be 0.
	if rec.GetSince() == 0 || rec.Since > r.index || rec.GetEvicted() > r.index {
		return errors.New("the life cycle has an invalid index")
	}
	r.lifeCycleSince = rec.Since
	r.deleted.unrecorded = rec.Since // all later deletions were recorded
	r.deleted.evicted = rec.Evicted
	r.facts += r.lifeCycleFact()

	// Abandonment selects the expiry rule.
	r.abandonment = rec.Abandonment
	var fitsRule bool
	if r.abandonment {
		fitsRule = r.version >= 10 && r.absent.Len() == 0 // the current rule came with version 10, and has no absent holders
	} else {
		fitsRule = !r.needsAbandonment // the rule of absent holders has no abandoned channels
	}
	if !fitsRule {
		return errors.New("the expiry rule does not match the channels or the snapshot's version")
	}
	if r.abandonment {
		r.facts += abandonmentFact()
	}
	return r.addDeletedNames(rec.GetDeleted())
}

// addDormant marks the restored topic t as dormant.
func (r *restorer) addDormant(t *Topic) error {
	if !ephemeral(t.name) || t.listings.Len() > 0 || t.channels.Len() == 0 {
		return errors.New("dormant, but durable, registered or without channels")
	}
	t.dormant = true
	r.needsLifeCycle = true
	r.facts += dormantFact(t.name)
	r.counts.Topics--
	return nil
}
