package replica

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/peerpb"
)

// oldestCommandSet is the command set of the oldest version that can run beside this one. The port refuses the members
// that are older; see peernet.CheckVersion.
const oldestCommandSet = 11

// commandSets tracks the command set (see fsm.CommandSet) of each member. A member sends its own
// with each lease renewal, and the response carries the leader's complete table. The next leader
// therefore knows the sets too, even those of members that are down. A member that has never
// reported is assumed to have oldestCommandSet.
//
// Each member also stores the table, because a member may stay down after all have restarted. The
// stored entry counts only once that member has been silent for a whole lease: if it is running, it
// may have been rolled back. A stored entry below oldestCommandSet does not count, because that member
// can return only after an upgrade.
type commandSets struct {
	oldest uint32 // oldestCommandSet, except in tests; read-only

	mu       sync.Mutex
	own      uint32            // 0 means fsm.CommandSet; tests set it to simulate an older version
	byServer map[string]uint32 // by server id
	stored   map[string]uint32 // byServer as it was before the restart
	leading  time.Time         // the first renewal that this member handled since it last followed

	announced map[string]uint32 // the result of lastKnown in the last call of announce
	changed   broadcast         // notified when the table to store has changed
}

// snapshot returns this member's command set and the table of all known sets, including its own.
func (c *commandSets) snapshot(self raft.ServerID) (own uint32, of map[string]uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	of = make(map[string]uint32, len(c.byServer)+1)
	maps.Copy(of, c.byServer)
	of[string(self)] = c.ownLocked()
	return c.ownLocked(), of
}

func (c *commandSets) ownLocked() uint32 {
	if c.own == 0 {
		return fsm.CommandSet
	}
	return c.own
}

// recordRenewal updates the leader's table from a lease renewal. The sender's own set always
// replaces the stored one. Its entries for other members only fill gaps.
func (c *commandSets) recordRenewal(req *peerpb.RenewRequest, members []raft.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leading.IsZero() {
		c.leading = time.Now()
	}
	of := make(map[string]uint32, len(members)) // drops former members
	for _, m := range members {
		id := string(m.ID)
		known, ok := c.byServer[id]
		if !ok {
			known, ok = req.CommandSets[id]
		}
		if !ok && time.Since(c.leading) >= leaseTTL {
			known, ok = c.stored[id], c.stored[id] >= c.oldest
		}
		if id == req.Server {
			known, ok = req.CommandSet, true
		}
		if ok {
			of[id] = known
		}
	}
	c.byServer = of
}

// replace replaces the table with the leader's. It ignores resp.CommandSet, which a leader of version 0.12.0
// reports as 1 until all members have renewed their leases.
func (c *commandSets) replace(resp *peerpb.RenewResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byServer = resp.CommandSets
	c.leading = time.Time{}
}

// lastKnown returns the table to store: the last known set of each of the other members.
func (c *commandSets) lastKnown(self raft.ServerID, members []raft.Server) (of map[string]uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range members {
		id := string(m.ID)
		if set := cmp.Or(c.byServer[id], c.stored[id]); set != 0 && m.ID != self {
			if of == nil {
				of = make(map[string]uint32, len(members))
			}
			of[id] = set
		}
	}
	return of
}

// announce notifies changed if the table to store differs from the one in the previous call. The table must be
// stored promptly: if all members crash first and one stays down, the others assume that it has the oldest set.
func (c *commandSets) announce(self raft.ServerID, members []raft.Server) {
	of := c.lastKnown(self, members)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !maps.Equal(of, c.announced) {
		c.announced = of
		c.changed.notify()
	}
}

// supportedByAll returns the newest command set that all members support, including this one.
func (c *commandSets) supportedByAll(self raft.ServerID, members []raft.Server) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	least := c.ownLocked()
	for _, m := range members {
		// A placeholder receives no entries, and a leader of version 0.12.0 reports set 1 for it.
		if m.ID != self && !isVacated(m) {
			least = min(least, cmp.Or(c.byServer[string(m.ID)], c.oldest))
		}
	}
	return least
}

// newestKinds is the newest command set that introduced a kind of mutation. A member that
// supports it can apply any log. Later sets only signal other capabilities.
var newestKinds = func() (newest uint32) {
	kinds := new(fsmpb.Mutation).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		m := new(fsmpb.Mutation).ProtoReflect()
		m.Set(kinds.Get(i), m.NewField(kinds.Get(i)))
		newest = max(newest, fsm.CommandSetOf(m.Interface().(*fsmpb.Mutation)))
	}
	return newest
}()

// compareMember returns the command set of member s, or 0 if s has not reported it, and the set
// that s needs to apply everything that the voters may have written.
func (c *commandSets) compareMember(s, self raft.ServerID, members []raft.Server) (set, voters uint32) {
	voters = c.supportedByAll(self, slices.DeleteFunc(slices.Clone(members), func(m raft.Server) bool { return m.Suffrage != raft.Voter }))
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byServer[string(s)], min(voters, newestKinds)
}
