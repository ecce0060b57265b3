// Package stored converts between replicaset.Config and its record in the registry.
package stored

import (
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/replicaset"
)

// The position of a value in these tables is its number in command.proto.
var (
	states = []replicaset.State{
		"", replicaset.InSync, replicaset.Degraded, replicaset.FailedOver, replicaset.Resuming, replicaset.Single,
	}
	completenesses = []replicaset.Completeness{"", replicaset.Complete, replicaset.Incomplete, replicaset.Unknown}
)

// Load returns the Config of the primary with that ID, or the zero Config if v has no record. Its
// times are in UTC.
func Load(v *fsm.View, primary string) replicaset.Config {
	s := v.ReplicaSet(primary)
	if s == nil {
		return replicaset.Config{}
	}
	c := replicaset.Config{
		Primary: loadMember(s.Primary), Instance: s.Instance, Epoch: s.Epoch, State: valueAt(states, int(s.State)),
		Stopped: s.Stopped, TakeoverAfter: time.Duration(s.TakeoverAfter),
		Replica: loadMember(s.Replica), Joining: loadMember(s.Joining), Backlog: s.Backlog,
		Created: loadTime(s.Created), Started: loadTime(s.Started), Changed: loadTime(s.Changed),
	}
	for _, f := range s.Former {
		c.Former = append(c.Former, replicaset.Former{Member: loadMember(f.Member), Since: loadTime(f.Since)})
	}
	for _, o := range s.Obsolete {
		c.Obsolete = append(c.Obsolete, replicaset.Obsolete{ID: o.Id, Session: o.Session})
	}
	if f := s.Failover; f != nil {
		c.Failover = replicaset.Failover{
			By: loadMember(f.By), At: loadTime(f.At), Completeness: valueAt(completenesses, int(f.Completeness)),
			HandedOver: f.HandedOver, Messages: f.Messages, Imported: f.Imported, Replicated: f.Replicated,
		}
	}
	return c
}

// Mutation returns the mutation that replaces the primary's record with next, or removes it if next
// is the zero Config. Its result is fsm.ResultStale unless the current record has the epoch before.
// That epoch is 0 if there is no record.
func Mutation(primary string, before uint64, next replicaset.Config) *fsmpb.Mutation {
	if next.Epoch == 0 {
		return fsm.SetReplicaSet(primary, before, nil)
	}
	s := &fsmpb.ReplicaSet{
		Primary: storeMember(next.Primary), Instance: next.Instance, Epoch: next.Epoch,
		State:   fsmpb.ReplicaSet_State(max(0, slices.Index(states, next.State))),
		Stopped: next.Stopped, TakeoverAfter: int64(next.TakeoverAfter),
		Replica: storeMember(next.Replica), Joining: storeMember(next.Joining), Backlog: next.Backlog,
		Created: storeTime(next.Created), Started: storeTime(next.Started), Changed: storeTime(next.Changed),
	}
	for _, f := range next.Former {
		s.Former = append(s.Former, &fsmpb.ReplicaSet_Former{Member: storeMember(f.Member), Since: storeTime(f.Since)})
	}
	for _, o := range next.Obsolete {
		s.Obsolete = append(s.Obsolete, &fsmpb.ReplicaSet_Obsolete{Id: o.ID, Session: o.Session})
	}
	if f := next.Failover; f != (replicaset.Failover{}) {
		s.Failover = &fsmpb.ReplicaSet_Failover{
			By: storeMember(f.By), At: storeTime(f.At),
			Completeness: fsmpb.ReplicaSet_Completeness(max(0, slices.Index(completenesses, f.Completeness))),
			HandedOver:   f.HandedOver, Messages: f.Messages, Imported: f.Imported, Replicated: f.Replicated,
		}
	}
	return fsm.SetReplicaSet(primary, before, s)
}

// valueAt returns table[i], or "" for a number that only a later version knows.
func valueAt[T ~string](table []T, i int) T {
	if i < 0 || i >= len(table) {
		return ""
	}
	return table[i]
}

func loadMember(m *fsmpb.ReplicaSet_Member) replicaset.Member {
	return replicaset.Member{ID: m.GetId(), Address: m.GetAddress()}
}

func storeMember(m replicaset.Member) *fsmpb.ReplicaSet_Member {
	if m == (replicaset.Member{}) {
		return nil
	}
	return &fsmpb.ReplicaSet_Member{Id: m.ID, Address: m.Address}
}

func loadTime(nanos *int64) time.Time {
	if nanos == nil {
		return time.Time{}
	}
	return time.Unix(0, *nanos).UTC()
}

func storeTime(t time.Time) *int64 {
	if t.IsZero() {
		return nil
	}
	return new(t.UnixNano())
}
