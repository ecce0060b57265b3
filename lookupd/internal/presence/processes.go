package presence

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
)

// MissedPings is the idle time that means two missed PINGs; nsqd sends one every 15 s.
const MissedPings = 31 * time.Second

// Pings has the times of the PINGs that this member has received. They are not replicated.
type Pings interface {
	// LastPing returns when the session last sent PING or IDENTIFY, in Unix nanoseconds, or 0 if it is
	// not connected to this member.
	LastPing(fsm.SessionID) int64
}

// Processes holds one description of each responsive nsqd process, by the ID of its data directory.
type Processes map[string][]*fsmpb.Producer

// Responsive returns the nsqd processes in v that have a data directory ID, are active on a live
// member, and have not missed their PINGs on this member. Being registered is not enough: after a
// power failure, the connections of a process stay open.
//
// It examines sessions instead of producers, because several processes can share an address.
func Responsive(v *fsm.View, pings Pings, now time.Time) Processes {
	type process struct{ id, instance string }
	lastPing := make(map[process]int64)
	all := make(Processes)
	for p := range v.Producers() {
		for _, id := range p.Sessions() {
			s := v.Session(id)
			key := process{s.Info.DataId, s.Info.Instance}
			if key.id == "" {
				continue
			}
			lastPing[key] = max(lastPing[key], pings.LastPing(id))
			if !s.Inactive && !s.Orphaned && !slices.Contains(all.Instances(key.id), key.instance) {
				all[key.id] = append(all[key.id], s.Info)
			}
		}
	}
	for key, last := range lastPing {
		if last != 0 && now.Sub(time.Unix(0, last)) > MissedPings {
			all[key.id] = slices.DeleteFunc(all[key.id], func(p *fsmpb.Producer) bool { return p.Instance == key.instance })
		}
	}
	maps.DeleteFunc(all, func(_ string, infos []*fsmpb.Producer) bool { return len(infos) == 0 })
	return all
}

// Instances returns the instance IDs of the processes with the data directory ID id.
func (all Processes) Instances(id string) (instances []string) {
	for _, p := range all[id] {
		instances = append(instances, p.Instance)
	}
	return instances
}

// Clones returns the IDs that several processes use, sorted.
func (all Processes) Clones() (found []cluster.Clones) {
	for id, infos := range all {
		if len(infos) < 2 {
			continue
		}
		c := cluster.Clones{ID: id}
		for _, p := range infos {
			c.NSQDs = append(c.NSQDs, Address(p))
		}
		slices.Sort(c.NSQDs)
		found = append(found, c)
	}
	slices.SortFunc(found, func(a, b cluster.Clones) int { return cmp.Compare(a.ID, b.ID) })
	return found
}
