package replicaset

// A Distance is the set of levels at which two nsqds are known to be separate. A wider level
// outweighs all narrower ones, so the nsqd at the greater Distance is the better replica.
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
	case n.Domain == "" || other.Domain == "": // the host of an earlier version is its failure domain
		d |= OtherDomain | OtherHost
	default:
		d |= OtherHost
	}
	return d
}

// MaxDistance returns the greatest distance that any nsqd can have from n.
func (n Node) MaxDistance() Distance {
	switch {
	case n.Region != "":
		return OtherRegion | OtherZone | OtherDomain | OtherHost
	case n.Zone != "":
		return OtherZone | OtherDomain | OtherHost
	}
	return OtherDomain | OtherHost
}

func differ(a, b string) bool { return a != "" && b != "" && a != b }
