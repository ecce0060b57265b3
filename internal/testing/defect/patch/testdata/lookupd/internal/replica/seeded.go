package replica

import (
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/internal/testing/defect"
)

// seededDivergence reports whether the selected defect makes members diverge. nsqdrill must detect
// such a defect by its effects, so the member's own checks are disabled.
func seededDivergence() bool {
	return defect.On(defect.SameInstance) || defect.On(defect.NoSync) || defect.On(defect.SkipEntries)
}

// seededChangesEntries reports whether the selected defect changes log entries.
func seededChangesEntries() bool {
	return defect.On(defect.KeepClosed) || defect.On(defect.LoseRegistrations)
}

// seededVerify wraps verify to accept the results of seededEntry, which have no checksum.
func seededVerify(verify func(*raft.Log) error) func(*raft.Log) error {
	return func(entry *raft.Log) error {
		if len(entry.Extensions) == 0 && seededChangesEntries() {
			return nil
		}
		return verify(entry)
	}
}

// seededEntry returns entry with some mutations replaced by no-ops, if the selected defect requires
// that. The result is the same on every member.
func seededEntry(entry *raft.Log) *raft.Log {
	if !seededChangesEntries() {
		return entry
	}
	batch, err := fsm.Decode(entry.Data)
	if err != nil {
		return entry
	}
	for i, m := range batch.Mutations {
		if end := m.GetEndSession(); end != nil && end.Session%10 == 0 && defect.On(defect.KeepClosed) {
			batch.Mutations[i] = fsm.SetActive(end.Session, true)
		}
		if r := m.GetRegister(); r != nil && entry.Index%20 == 0 && defect.On(defect.LoseRegistrations) {
			batch.Mutations[i] = fsm.SetActive(r.Session, true)
		}
	}
	data, err := fsm.Encode(batch)
	if err != nil {
		panic(err) // a decoded batch can be encoded
	}
	return &raft.Log{Index: entry.Index, Term: entry.Term, Type: entry.Type, Data: data}
}
