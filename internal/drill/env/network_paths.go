package env

import (
	"cmp"
	"slices"
	"time"
)

// reorderDelay is the default delay of a reordered packet. It is long enough because busy
// members send a packet every few milliseconds.
const reorderDelay = 15 * time.Millisecond

// largePacket is the size in bytes from which a BlackHole drops packets.
const largePacket = 1400

// raftPort is the Raft port of members that have their own network address.
const raftPort = 4162

// clients is the path endpoint that represents everything except the members.
const clients = "clients"

// daemons is the path endpoint that represents all peers of a partitioned nsqd. Such a path
// covers both directions.
const daemons = "daemons"

// A path is one direction of traffic between two members, or between a node and clients.
type path struct{ From, To string }

// An effect describes how traffic on a path is impaired.
type effect struct {
	Cut           bool
	NoConnections bool // drop the sender's packets to the Raft port, but not its responses
	NoLarge       bool // drop packets of at least largePacket bytes
	Delay, Jitter time.Duration
	Rate          int // bits per second; 0 means unlimited
	// Percentages of packets.
	Loss, Reorder int
	Behind        time.Duration // delay of a reordered packet
}

// effects returns the combined effect of faults on each path. Paths that are not in the result
// are unimpaired. nodes are the names of all members.
func effects(faults []Fault, nodes []string) map[path]effect {
	all := make(map[path]effect)
	for _, f := range faults {
		for _, p := range pathsOf(f, nodes) {
			all[p] = all[p].and(f)
		}
	}
	return all
}

// and returns e combined with the effect of f.
func (e effect) and(f Fault) effect {
	switch f.Kind {
	case Delay:
		e.Delay += f.Amount
		e.Jitter += f.Jitter
	case Inbound, OneWay:
		e.NoConnections = true
	case BlackHole:
		e.NoLarge = true
	case Thin:
		e.Rate = f.Rate
	case Loss:
		e.Loss = max(e.Loss, f.Percent)
	case Reorder:
		e.Reorder = max(e.Reorder, f.Percent)
		e.Behind = max(e.Behind, cmp.Or(f.Amount, reorderDelay))
	default:
		e.Cut = true
	}
	return e
}

// pathsOf returns the paths that f affects, or nil if f is not a network fault.
func pathsOf(f Fault, nodes []string) []path {
	hit := func(node string) bool { return slices.Contains(f.Targets, node) }
	var paths []path
	between := func(concerns func(from, to string) bool) {
		for _, from := range nodes {
			for _, to := range nodes {
				if from != to && concerns(from, to) {
					paths = append(paths, path{from, to})
				}
			}
		}
	}

	switch f.Kind {
	case Cut, OneWay:
		return []path{{f.Targets[0], f.Targets[1]}}
	case Deaf, Inbound:
		between(func(_, to string) bool { return hit(to) })
	case Mute, BlackHole, Loss, Reorder:
		between(func(from, _ string) bool { return hit(from) })
	case Split:
		between(func(from, to string) bool { return hit(from) != hit(to) })
	case Isolate, Delay, Thin:
		between(func(from, to string) bool { return hit(from) || hit(to) })
	case CutOff:
		for _, t := range f.Targets {
			paths = append(paths, path{t, daemons})
		}
	case Unreach:
		for _, t := range f.Targets {
			paths = append(paths, path{clients, t}, path{t, clients})
		}
	}
	return paths
}

// ofNetwork reports whether k is a network fault.
func ofNetwork(k Kind) bool {
	switch k {
	case Isolate, Cut, Deaf, Mute, Inbound, OneWay, BlackHole, Split, Delay, Thin, Loss, Reorder, CutOff, Unreach:
		return true
	}
	return false
}
