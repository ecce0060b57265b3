package replicaset

// A Distance is the set of levels at which two nsqds are known to be separate. A wider level
// outweighs all narrower ones.
type Distance uint8

// The levels of a Distance, the narrowest first.
const (
	OtherHost Distance = 1 << iota
	OtherDomain
	OtherZone
	OtherRegion
)

// Distance returns the distance from n to other.
//
// Zones and regions count only if both nsqds have one. Otherwise, all replicas would move to the
// first nsqd that an operator has labelled. A zone's name applies within its region.
func (n Node) Distance(other Node) Distance {
	var d Distance
	if differ(n.Region, other.Region) {
		d = OtherRegion | OtherZone
	} else if differ(n.Zone, other.Zone) {
		d = OtherZone
	}

	switch {
	case differ(n.Domain, other.Domain):
		d |= OtherDomain | OtherHost
	case n.Hostname == other.Hostname:
	case n.Domain == "" || other.Domain == "": // the host then stands for the failure domain
		d |= OtherDomain | OtherHost
	default:
		d |= OtherHost
	}
	return d
}

// maxDistance returns the greatest distance that any nsqd can have from n.
func (n Node) maxDistance() Distance {
	switch {
	case n.Region != "":
		return OtherRegion | OtherZone | OtherDomain | OtherHost
	case n.Zone != "":
		return OtherZone | OtherDomain | OtherHost
	}
	return OtherDomain | OtherHost
}

// A Preference orders the candidates for one primary's replica. The greater one is better.
type Preference uint8

// inOwnRegion outweighs every Distance.
const inOwnRegion = Preference(OtherRegion) << 1

// Preference returns how much n prefers other as its replica. It follows the Distance, except that ownRegion
// (--copies-prefer-own-region) puts the other zones and failure domains of n's region before other regions.
func (n Node) Preference(other Node, ownRegion bool) Preference {
	d := n.Distance(other)
	if ownRegion && n.Region != "" && d >= OtherDomain && d < OtherRegion {
		return inOwnRegion | Preference(d)
	}
	return Preference(d)
}

// Ideal reports whether no nsqd can have a greater Preference than other.
func (n Node) Ideal(other Node, ownRegion bool) bool {
	if ownRegion && n.Region != "" {
		return other.Region == n.Region && n.Distance(other) == Node{Zone: n.Zone}.maxDistance()
	}
	return n.Distance(other) == n.maxDistance()
}

func differ(a, b string) bool { return a != "" && b != "" && a != b }
