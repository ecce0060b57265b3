package fsm

import (
	"fmt"
	"iter"

	"google.golang.org/protobuf/proto"

	"nsqraft/fsm/fsmpb"
)

// A replica set is the replication record of one primary nsqd. The proposer computes each
// transition (see internal/api/replicaset), and the registry only orders them by their epochs.

// maxReplicaSetSize is the maximum encoded size of a replica set in bytes.
const maxReplicaSetSize = 32 << 10

// ReplicaSet returns the record of the primary with that data directory ID, or nil.
func (v *View) ReplicaSet(primary string) *fsmpb.ReplicaSet {
	s, _ := v.replicaSets.Get(primary)
	return s
}

// ReplicaSets yields all records, sorted by the primary's ID.
func (v *View) ReplicaSets() iter.Seq[*fsmpb.ReplicaSet] {
	return func(yield func(*fsmpb.ReplicaSet) bool) {
		v.replicaSets.Scan(func(_ string, s *fsmpb.ReplicaSet) bool { return yield(s) })
	}
}

// ReplicaSetCount returns the number of records.
func (v *View) ReplicaSetCount() int { return v.replicaSets.Len() }

// setReplicaSet returns ResultStale if the epoch of the current record differs from m.Before.
func (r *Registry) setReplicaSet(m *fsmpb.SetReplicaSet) Result {
	current, known := r.replicaSets.Get(m.GetPrimary())
	if current.GetEpoch() != m.GetBefore() {
		return ResultStale
	}
	if known {
		r.facts -= replicaSetFact(current)
		r.replicaSets.Delete(m.GetPrimary())
	}
	if next := m.GetNext(); next != nil {
		r.facts += replicaSetFact(next)
		r.replicaSets.Set(m.GetPrimary(), next)
	}
	return ResultOK
}

// checkReplicaSet validates s as the record of primary.
func checkReplicaSet(primary string, s *fsmpb.ReplicaSet) error {
	switch size := proto.Size(s); {
	case size > maxReplicaSetSize:
		return fmt.Errorf("replica set has %d bytes, more than %d", size, maxReplicaSetSize)
	case primary == "" || s.GetPrimary().GetId() != primary:
		return fmt.Errorf("replica set of primary %q is stored under ID %q", s.GetPrimary().GetId(), primary)
	case s.GetEpoch() == 0:
		return fmt.Errorf("replica set of primary %q has no epoch", primary)
	}
	return nil
}

func (r *restorer) addReplicaSet(s *fsmpb.ReplicaSet) error {
	primary := s.GetPrimary().GetId()
	if err := checkReplicaSet(primary, s); err != nil {
		return err
	}
	if last, _, _ := r.replicaSets.Max(); primary <= last {
		return fmt.Errorf("replica set of primary %q is out of order", primary)
	}
	r.replicaSets.Load(primary, s)
	r.facts += replicaSetFact(s)
	return nil
}
