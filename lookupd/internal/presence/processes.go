package presence

import (
	"cmp"
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/liveness"
)

// Pings reports which sessions still receive PINGs from their nsqds. The registry does not record PINGs, so the
// results come from this member's connections and from the reports of the other members. session.Table implements it.
type Pings interface {
	// LastPing returns when the session last sent PING or IDENTIFY, in Unix nanoseconds, or 0 if it is
	// not connected to this member.
	LastPing(fsm.SessionID) int64
	// HeardElsewhere reports whether the session belongs to another member, which has recently reported that
	// it receives the session's PINGs.
	HeardElsewhere(fsm.SessionID) bool
}

// Processes holds one description of each responsive nsqd process, by the ID of its data directory.
type Processes map[string][]*fsmpb.Producer

// Responsive returns the nsqd processes in v that have a data directory ID and count as running. A process counts as
// running if it has a session that is neither inactive nor orphaned, and that has not missed its PINGs. An orphaned
// session belongs to a member that has failed.
//
// Responsive examines sessions instead of producers, because several processes can share an address.
func Responsive(v *fsm.View, pings Pings, now time.Time) Processes {
	type process struct{ id, instance string }
	// A process may have several connections to this member, and the latest PING on any of them counts.
	lastPing := make(map[process]int64)
	var sessions []*fsm.Session
	for p := range v.Producers() {
		for _, id := range p.Sessions() {
			if s := v.Session(id); s.Info.DataId != "" {
				key := process{s.Info.DataId, s.Info.Instance}
				lastPing[key] = max(lastPing[key], pings.LastPing(id))
				sessions = append(sessions, s)
			}
		}
	}
	all := make(Processes)
	for _, s := range sessions {
		key := process{s.Info.DataId, s.Info.Instance}
		if slices.Contains(all.Instances(key.id), key.instance) {
			continue // another session has shown that the process is running
		}
		// The function running judges by the PINGs that this member has received. The PINGs that other members receive
		// count too. Otherwise one failed link to this member would let a clone of the data directory take over the
		// replication record of a running process.
		usable := !s.Inactive && !s.Orphaned // an inactive or orphaned session is no sign of life on any member
		if running(s.Inactive, s.Orphaned, lastPing[key], now) || (usable && pings.HeardElsewhere(s.ID)) {
			all[key.id] = append(all[key.id], s.Info)
		}
	}
	return all
}

func running(inactive, orphaned bool, lastPing int64, now time.Time) bool {
	facts := liveness.Facts{Stage: liveness.Connected, Inactive: inactive, Orphaned: orphaned}
	if lastPing != 0 {
		facts.Elapsed = now.Sub(time.Unix(0, lastPing))
	}
	return liveness.Decide(facts).Action == liveness.Keep
}

// Instances returns the instance IDs of the processes with the data directory ID id.
func (ps Processes) Instances(id string) (instances []string) {
	for _, p := range ps[id] {
		instances = append(instances, p.Instance)
	}
	return instances
}

// HasOther reports whether a process other than p has the data directory ID of p.
func (ps Processes) HasOther(p *fsmpb.Producer) bool {
	return slices.ContainsFunc(ps[p.DataId], func(other *fsmpb.Producer) bool { return other.Instance != p.Instance })
}

// Clones returns the IDs that several processes use, sorted.
func (ps Processes) Clones() (found []cluster.Clones) {
	for id, infos := range ps {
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
