package fsm

import (
	"errors"
	"strings"

	"nsqraft/fsm/fsmpb"
)

// The registry records which topics and channels are paused. nsqds subscribe to these pauses.

// setPaused pauses or unpauses a topic or channel. It returns ResultNotFound if that does not
// exist.
func (r *Registry) setPaused(m *fsmpb.SetPaused) Result {
	topic, name := m.GetTopic(), m.GetChannel()
	if !r.exists(topic, name) {
		return ResultNotFound
	}
	if r.paused.Contains(pairKey(topic, name)) == m.GetPaused() {
		return ResultOK
	}
	t := r.mutableTopic(topic)
	if m.GetPaused() {
		r.paused.Insert(pairKey(topic, name))
		r.facts += pausedFact(topic, name)
	} else {
		r.forgetPaused(topic, name)
	}
	r.invalidateQueries(t)
	r.settingsChanged(topic, name)
	return ResultOK
}

// forgetPaused removes the pause of a channel, or of the topic if name is empty, if there is
// one.
func (r *Registry) forgetPaused(topic, name string) {
	if r.paused.Len() > 0 && r.paused.Contains(pairKey(topic, name)) {
		r.paused.Delete(pairKey(topic, name))
		r.facts -= pausedFact(topic, name)
	}
}

// Paused returns the sorted names of the topic's paused channels. It includes "" if the topic
// itself is paused.
func (v *View) Paused(topic string) (names []string) {
	first := pairKey(topic, "")
	v.paused.Ascend(first, func(key string) bool {
		name, ours := strings.CutPrefix(key, first)
		if ours {
			names = append(names, name)
		}
		return ours
	})
	return names
}

func pausedRecords(v *View) (records []*fsmpb.SnapshotPaused) {
	v.topics.Scan(func(topic string, _ *Topic) bool {
		for _, name := range v.Paused(topic) {
			records = append(records, &fsmpb.SnapshotPaused{Topic: topic, Channel: name})
		}
		return len(records) < v.paused.Len()
	})
	return records
}

func (r *restorer) addPaused(records []*fsmpb.SnapshotPaused) error {
	last := ""
	for _, rec := range records {
		topic, name := rec.GetTopic(), rec.GetChannel()
		t, known := r.topics.Get(topic)
		if known && name != "" {
			_, known = t.channels.Get(name)
		}
		key := pairKey(topic, name)
		if !known || key <= last {
			return errors.New("a paused topic or channel is unknown or out of order")
		}
		last = key
		r.paused.Insert(key)
		r.facts += pausedFact(topic, name)
	}
	return nil
}
