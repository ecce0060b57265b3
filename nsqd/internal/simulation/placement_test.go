//go:build invariants

package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"nsqraft/internal/ctxtime"
)

// This file has the locations of the hosts, and checks the choice of replicas.

// A location has the topology flags of one host. The name of a zone applies within its region.
type location struct {
	Region, Zone, Domain string
	OwnRegion            bool // --copies-prefer-own-region
}

// The distances between locations. They deliberately do not use replicaset.Distance, which they check.
const (
	sameDomain = iota
	sameZone
	sameRegion
	otherRegion
)

func (l location) distance(other location) int {
	switch {
	case l.Region != other.Region:
		return otherRegion
	case l.Zone != other.Zone:
		return sameRegion
	case l.Domain != other.Domain:
		return sameZone
	}
	return sameDomain
}

// preference returns a number that is greater for a better location of the replica.
func (l location) preference(replica location) int {
	if l.OwnRegion {
		return slices.Index([]int{sameDomain, otherRegion, sameZone, sameRegion}, l.distance(replica))
	}
	return l.distance(replica)
}

// zoneSizes lists the numbers of hosts per zone. At least two hosts survive the loss of any zone.
var zoneSizes = [][]int{{3, 2}, {3, 3}, {4, 2}, {2, 2, 1}, {3, 1, 1}, {2, 2, 2}}

// newLocations returns the locations of five or six hosts, ordered by zone.
func newLocations(rng *rand.Rand) (all []location) {
	sizes, hasRegions, perDomain := pick(rng, zoneSizes...), rng.IntN(2) == 0, pick(rng, 1, 1, 2)
	ownRegionShare := pick(rng, 0, 0.5, 1)
	for zone, size := range sizes {
		l := location{Zone: fmt.Sprint("zone", zone)}
		if hasRegions && zone == len(sizes)-1 {
			l = location{Region: "west", Zone: "zone0"}
		} else if hasRegions {
			l.Region = "east"
		}

		for i := range size {
			l.Domain = fmt.Sprintf("rack%d.%d", zone, i/perDomain)
			l.OwnRegion = hasRegions && rng.Float64() < ownRegionShare
			all = append(all, l)
		}
	}
	return all
}

func (h *host) location() location {
	if h.w.Locations == nil {
		return location{Domain: h.name}
	}
	return h.w.Locations[h.number]
}

func (h *host) distance(other *host) int { return h.location().distance(other.location()) }

// splitZone returns the hosts in the zone of h, and all others.
func (w *world) splitZone(h *host) (zone, others []*host) {
	for _, other := range w.hosts {
		if h.distance(other) <= sameZone {
			zone = append(zone, other)
		} else {
			others = append(others, other)
		}
	}
	return zone, others
}

// replicaAmong returns the host's replica, or an error unless that is in sync and one of the hosts.
func (h *host) replicaAmong(hosts []*host) (*host, error) {
	p := h.serving()
	if p == nil || !p.prepared.Load() {
		return nil, fmt.Errorf("progress: %v is not running", h)
	}
	own := p.server.Replication.Status()
	at := slices.IndexFunc(hosts, func(other *host) bool { return other.httpAddress() == own.Keeper })
	if at < 0 || !own.Complete {
		return nil, fmt.Errorf("progress: %v is not in sync with any of %v: %+v", h, hosts, *own)
	}
	return hosts[at], nil
}

// bestReplica is like replicaAmong, but also returns an error if another of the hosts is better placed.
func (h *host) bestReplica(hosts []*host) (*host, error) {
	replica, err := h.replicaAmong(hosts)
	if err != nil {
		return nil, err
	}
	for _, other := range hosts {
		if at := h.location(); at.preference(other.location()) > at.preference(replica.location()) {
			return nil, fmt.Errorf("placement: %v %v replicates to %v %v, although %v %v is better placed",
				h, h.location(), replica, replica.location(), other, other.location())
		}
	}
	return replica, nil
}

// bestReplicas returns the bestReplica of each host.
func bestReplicas(hosts []*host) (replicas []*host, err error) {
	for _, h := range hosts {
		replica, err := h.bestReplica(hosts)
		if err != nil {
			return nil, err
		}
		replicas = append(replicas, replica)
	}
	return replicas, nil
}

// placementTime bounds the time from the end of a fault until all replicas have moved.
const placementTime = time.Minute

// awaitPlacement waits until each of the hosts has the best placed of them as its replica. No replica may then move
// for the duration still.
func (w *world) awaitPlacement(hosts []*host, still time.Duration) error {
	var settled []*host
	err := w.await(placementTime, func() (err error) {
		settled, err = bestReplicas(hosts)
		return err
	})
	if err != nil {
		return err
	}
	w.record("the replicas of %v are %v", hosts, settled)

	for end := time.Now().Add(still); time.Now().Before(end) && ctxtime.Sleep(w.running, observeInterval); {
		replicas, err := bestReplicas(hosts)
		if err != nil && slices.ContainsFunc(hosts, (*host).repairsLate) {
			return w.awaitPlacement(hosts, time.Until(end))
		} else if err != nil {
			return fmt.Errorf("stability: a replica has changed without a fault: %w", err)
		} else if !slices.Equal(replicas, settled) {
			return fmt.Errorf("stability: the replicas of %v have moved from %v to %v without a fault", hosts, settled, replicas)
		}
	}
	return nil
}

// repairsLate reports whether the host is out of sync because a read has just met the damage of an earlier crash.
// See lateRepair.
func (h *host) repairsLate() bool {
	p := h.serving()
	return p != nil && time.Since(time.Unix(0, p.skipped.Load())) <= 2*observeInterval && !p.server.Replication.Status().Complete
}

// checkPlacement checks the replicas of a recovered cluster with zones.
func (w *world) checkPlacement() error {
	if w.Locations == nil {
		return nil
	}

	// Repeated faults delay a move by up to 5 minutes ("Moving a replica" in the manual). The primary must announce that.
	began := time.Now()
	for announced := began; time.Since(began) < 5*time.Minute && time.Since(announced) < 10*time.Second; {
		if _, err := bestReplicas(w.hosts); err == nil || !ctxtime.Sleep(w.running, time.Second) {
			break
		}
		if slices.ContainsFunc(w.hosts, (*host).delaysMove) {
			announced = time.Now()
		}
	}
	return w.awaitPlacement(w.hosts, 25*time.Second)
}

// delaysMove reports whether the host announces a move that waits for its retry delay.
func (h *host) delaysMove() bool {
	p := h.serving()
	if p == nil {
		return false
	}
	move := p.server.Replication.Status().Move
	return move != nil && move.In > 0
}
