package replication

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"nsqraft/internal/api/replicaset"
)

const (
	// A primary waits for its replica to return for minGrace plus the time in which it would send
	// its backlog at graceRate messages per second, up to maxGrace.
	minGrace         = time.Second
	maxGrace         = 10 * time.Second
	maxGraceRefusing = 3 * time.Second // while publishes are refused
	graceRate        = 100_000

	// mostProbed is the number of the best candidates that are asked for their load. Each primary picks
	// its own sample, whose least loaded nsqd is nearly as good as the least loaded of all.
	mostProbed = 8
	// probedPerZone is the number of candidates that each zone and distance has in a sample at least,
	// because all of the best candidates may have failed together.
	probedPerZone = 2
)

// A candidate is an nsqd that may become the replica.
type candidate struct {
	replicaset.Node
	tier  int  // 0 for the best candidates; candidates of one tier are equally good
	holds bool // it is the recorded or the joining replica
}

// eligible returns the nodes that may store a copy of this nsqd's messages.
func (p *Primary) eligible(self replicaset.Node, nodes []replicaset.Node) []replicaset.Node {
	ids := make(map[string]int)
	for _, n := range nodes {
		ids[n.ID]++
	}
	// An ID that occurs twice belongs to a copied data directory, so it does not identify one holder.
	return slices.DeleteFunc(slices.Clone(nodes), func(n replicaset.Node) bool {
		isSelf := n.ID == p.o.ID || n.TCP == self.TCP
		ambiguous := n.ID != "" && ids[n.ID] > 1
		return isSelf || n.State != "" || ambiguous
	})
}

// candidates returns the candidates for a missing replica, the best first. nodes are the registered nsqds, and are
// empty if registryDown. mu is held.
//
// The previous replica needs only the messages that it has missed, whereas another nsqd needs a whole copy. The
// primary therefore waits for it, normally during a grace period (inGrace). awaited reports that this wait continues.
func (p *Primary) candidates(self replicaset.Node, nodes []replicaset.Node, registryDown bool) (best []candidate, awaited bool) {
	all := p.eligible(self, nodes)
	replica := p.registry.config.Replica.ID
	if replica == "" { // there is no replica to wait for; sample selects the best of the nodes
		return p.sample(self, all), false
	}
	isReplica := func(n replicaset.Node) bool { return n.ID == replica }

	// A replaceable replica gets no grace period once the registry has recorded its loss. A replica is replaceable if:
	//   - copies are required, so that the publishers' wait matters more than the cost of a new copy;
	//   - another nsqd is eligible and has not refused;
	//   - delivery is not held back, because a held delivery waits for the finishes of the recorded replica; and
	//   - the registry works, and so can record the successor.
	hasSuccessor := slices.ContainsFunc(all, func(n replicaset.Node) bool { return !isReplica(n) && !p.placement.failures[n.TCP].refused })
	replaceable := p.o.Required && hasSuccessor && !p.holding && !p.registryFails()

	if i := slices.IndexFunc(all, isReplica); i >= 0 {
		return p.candidatesWithReplica(self, all, i, replaceable)
	}

	if replaceable && p.lossRecorded() { // a successor can be recorded at once
		return p.sample(self, all), false
	}
	if slices.ContainsFunc(nodes, isReplica) {
		// The replica is registered but not eligible, for example because it drains. Waiting would not help.
		return p.sample(self, all), false
	}

	// The registry does not list the replica, but the replica may still be reachable at its last address. That address
	// is tried during the grace period, and also while the registry is down and so offers no other nsqd. A replaceable
	// replica is not tried, because it is given up as soon as its loss is recorded.
	last, usable := p.unlistedReplica()
	addressKnown := usable && last.ID == replica
	if addressKnown && !replaceable && (registryDown || p.inGrace()) {
		return []candidate{{Node: last}}, p.inGrace()
	}
	if p.inGrace() { // the replica may be restarting
		return nil, true
	}
	return p.sample(self, all), false
}

// candidatesWithReplica returns the candidates for a new main link, the best first, if eligible[i] is the recorded
// replica. That replica needs only the messages that it has missed, so it comes first during a grace period
// (inGrace). awaited reports that it comes first. replaceable means that copies are required and another nsqd could
// succeed the replica now; see Primary.candidates. The function modifies eligible. mu is held.
func (p *Primary) candidatesWithReplica(self replicaset.Node, eligible []replicaset.Node, i int, replaceable bool) (best []candidate, awaited bool) {
	replica := eligible[i]
	f := p.placement.failures[replica.TCP]

	// The replica is occupied if it has a session with another process that has this nsqd's ID. If this process
	// chose a second replica, both processes would acknowledge publishes, and their messages can have the same IDs.
	// An occupied replica therefore stays the first candidate, even after the grace period. The probe below does not
	// ask about sessions, so an occupied replica passes it like any other, and is replaced only if it fails.
	declined := false
	if occupied := servesOtherProcess(f.err); !occupied {
		if !p.inGrace() {
			return p.sample(self, eligible), false
		}
		// A replaceable replica loses its grace period if it has declined: it has refused the last link or is still
		// loading its copy. Only a registry with a quorum can record a successor, and lossRecorded shows that quorum.
		declined = f.refused || f.loading
		if declined && replaceable && p.lossRecorded() {
			return p.sample(self, eligible), false
		}
	}

	best = []candidate{{Node: replica, holds: true}}
	// A replica that has not declined may be dead, because a registration can outlast its host. If it is replaceable,
	// its possible successors are therefore probed together with it, in worse tiers. A successor is chosen only
	// if the replica fails that probe.
	if replaceable && !declined {
		others := slices.DeleteFunc(eligible, func(n replicaset.Node) bool { return n.ID == replica.ID })
		for _, c := range p.sample(self, others) {
			c.tier++
			best = append(best, c)
		}
	}
	return best, true
}

// lossRecorded reports whether a working quorum knows that the replica is not in sync. mu is held.
func (p *Primary) lossRecorded() bool {
	return p.registry.config.State != replicaset.InSync && !p.registryFails()
}

// inGrace reports whether the lost replica is still awaited. A larger backlog is worth a longer wait. mu is held.
func (p *Primary) inGrace() bool {
	longest := maxGrace
	if p.o.Required {
		longest = maxGraceRefusing
	}
	return p.o.Now().Sub(p.placement.lostAt) < min(longest, minGrace+time.Duration(p.ledger.count())*(time.Second/graceRate))
}

// sample sorts the nodes, and returns those to ask for their load, the best first. These are up to mostProbed of
// the best tier, and a few of each zone in case the best have failed together. The result has at most twice
// mostProbed candidates. mu is held.
func (p *Primary) sample(self replicaset.Node, nodes []replicaset.Node) (sample []candidate) {
	// Nodes without a failure come first, and then those with the oldest one, so that a preferred node that keeps
	// failing does not exclude the others. Nodes that compare as equal form a tier. Within a tier, rank gives each
	// primary its own order.
	compare := func(a, b replicaset.Node) int {
		return cmp.Or(p.placement.failures[a.TCP].at.Compare(p.placement.failures[b.TCP].at), p.prefer(self, a, b))
	}
	slices.SortFunc(nodes, func(a, b replicaset.Node) int { return cmp.Or(compare(a, b), cmp.Compare(p.rank(a), p.rank(b))) })

	type zone struct {
		region, name string
		distance     replicaset.Distance
	}
	sampled := make(map[zone]int)
	tier := 0
	for i, n := range nodes {
		if i > 0 && compare(nodes[i-1], n) != 0 {
			tier++
		}
		// An nsqd that has no ID or has failed is asked only if it is in the best tier.
		// Both kinds sort after all other nodes, so the loop can end at the first one outside that tier.
		lastResort := n.ID == "" || p.placement.failures[n.TCP].err != nil
		if len(sample) == 2*mostProbed || (tier > 0 && lastResort) {
			break
		}

		z := zone{n.Region, n.Zone, self.Distance(n)}
		amongBest := tier == 0 && i < mostProbed
		if amongBest || sampled[z] < probedPerZone {
			sampled[z]++
			sample = append(sample, candidate{n, tier, p.records(n.ID)})
		}
	}
	return sample
}

// prefer orders candidates by location, and then puts those first that have a part of the backlog. An nsqd
// without an ID comes last, because the record cannot name it. mu is held.
func (p *Primary) prefer(self, a, b replicaset.Node) int {
	return cmp.Or(
		trueFirst(a.ID != "", b.ID != ""),
		cmp.Compare(self.Preference(b, p.o.OwnRegion), self.Preference(a, p.o.OwnRegion)),
		trueFirst(p.o.OwnRegion && a.Region == self.Region, p.o.OwnRegion && b.Region == self.Region),
		trueFirst(a.Zone != self.Zone, b.Zone != self.Zone), // an nsqd without a label may be in another zone
		trueFirst(a.ID == p.registry.config.Replica.ID, b.ID == p.registry.config.Replica.ID),
		trueFirst(a.ID == p.registry.config.Joining.ID, b.ID == p.registry.config.Joining.ID),
	)
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// rank is a pseudo-random order of candidates that is specific to this nsqd.
func (p *Primary) rank(n replicaset.Node) uint64 {
	return xxhash.Sum64String(p.o.ID + " " + n.ID + " " + n.TCP)
}

// probe returns the least loaded of the best candidates that respond and have space for that many bytes. If
// there is none, it returns the first candidate and false. mu is not held.
func (p *Primary) probe(ctx context.Context, candidates []candidate, bytes int64, urgent bool) (replicaset.Node, bool) {
	probes := make([]Probe, len(candidates))
	for i, c := range candidates {
		probes[i] = Probe{Address: c.TCP, Bytes: bytes, Preferred: c.tier == 0}
		if c.holds { // only the greeting accounts for the existing copy
			probes[i].Bytes = 0
		}
	}
	loads := p.o.Network.Loads(ctx, probes, urgent)

	best := 0
	for i, load := range loads {
		if load < loads[best] && (loads[best] == math.MaxInt || candidates[i].tier == candidates[best].tier) {
			best = i
		}
	}
	return candidates[best].Node, loads[best] < math.MaxInt
}
