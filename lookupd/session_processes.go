package lookupd

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/replica"
)

// processes holds one description of each responsive nsqd process, by the ID of its data directory.
type processes map[string][]*fsmpb.Producer

// responsive returns the nsqd processes in v that have a data directory ID, are active on a live
// member, and have not missed their PINGs on this member. Being registered is not enough: after a
// power failure, the connections of a process stay open.
//
// It examines sessions instead of producers, because several processes can share an address.
func (t *sessions) responsive(v *fsm.View) processes {
	type process struct{ id, instance string }
	lastPing := make(map[process]int64)
	all := make(processes)
	for p := range v.Producers() {
		for _, id := range p.Sessions() {
			s := v.Session(id)
			key := process{s.Info.DataId, s.Info.Instance}
			if key.id == "" {
				continue
			}
			lastPing[key] = max(lastPing[key], t.lastUpdate(id))
			if !s.Inactive && !s.Orphaned && !slices.Contains(all.instances(key.id), key.instance) {
				all[key.id] = append(all[key.id], s.Info)
			}
		}
	}
	for key, last := range lastPing {
		if last != 0 && time.Since(time.Unix(0, last)) > missedPings {
			all[key.id] = slices.DeleteFunc(all[key.id], func(p *fsmpb.Producer) bool { return p.Instance == key.instance })
		}
	}
	maps.DeleteFunc(all, func(_ string, infos []*fsmpb.Producer) bool { return len(infos) == 0 })
	return all
}

func (all processes) instances(id string) (instances []string) {
	for _, p := range all[id] {
		instances = append(instances, p.Instance)
	}
	return instances
}

// clones returns the IDs that several processes use, sorted.
func (all processes) clones() (found []cluster.Clones) {
	for id, infos := range all {
		if len(infos) < 2 {
			continue
		}
		c := cluster.Clones{ID: id}
		for _, p := range infos {
			c.NSQDs = append(c.NSQDs, replica.Announced(p))
		}
		slices.Sort(c.NSQDs)
		found = append(found, c)
	}
	slices.SortFunc(found, func(a, b cluster.Clones) int { return cmp.Compare(a.ID, b.ID) })
	return found
}

// probePredecessors enables fast keep-alive probes on the connections of other processes with the
// data directory ID of info. A process that lost power then stops counting as a clone in seconds.
func (t *sessions) probePredecessors(info *fsmpb.Producer) {
	if info.DataId == "" {
		return
	}
	var conns []net.Conn
	t.mu.Lock()
	for _, s := range t.live {
		if s.info.DataId == info.DataId && s.info.Instance != info.Instance {
			conns = append(conns, s.conn)
		}
	}
	t.mu.Unlock()
	for _, conn := range conns {
		if tcp, ok := acceptedConn(conn).(*net.TCPConn); ok {
			tcp.SetKeepAliveConfig(probeKeepAlive)
		}
	}
}
