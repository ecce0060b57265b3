package nsqd

import "time"

// With --enable-experiment=topology-aware-consumption, a message goes to a ready consumer in the
// nsqd's zone, or else to one in its region, or else to any consumer.

// distance is the topological distance of a consumer from the server.
type distance int

const (
	sameZone distance = iota
	sameRegion
	elsewhere
)

// distance returns the consumer's distance. It is always sameZone if the experiment is disabled.
func (s *Server) distance(co *consumer) distance {
	switch {
	case !s.zoneAware:
		return sameZone
	case s.opts.TopologyZone != "" && co.zone == s.opts.TopologyZone:
		return sameZone
	case s.opts.TopologyRegion != "" && co.region == s.opts.TopologyRegion:
		return sameRegion
	default:
		return elsewhere
	}
}

// sendPatience is how long distant consumers defer to a nearer consumer that is blocked writing to
// its client.
const sendPatience = 50 * time.Millisecond

// mayTake reports whether no nearer consumer is ready for messages. A nearer consumer wakes the
// others when it reaches its RDY limit. mu is held.
func (c *Channel) mayTake(co *consumer) bool {
	nearer := 0
	for _, n := range c.roomy[:co.distance] {
		nearer += n
	}
	if nearer == 0 {
		return true
	}
	now := c.server.clock()
	for _, other := range c.consumers {
		if other.room() == 0 || other.distance >= co.distance {
			continue
		}
		if patience := other.sending + int64(sendPatience); other.sending == 0 || now < patience {
			if other.sending != 0 {
				c.arm(patience)
			}
			return false
		}
	}
	return true
}

// countLocality counts n messages delivered to the consumer. mu is held.
func (c *Channel) countLocality(co *consumer, n uint64) {
	if !c.server.zoneAware {
		return
	}
	switch co.distance {
	case sameZone:
		c.zoneLocal += n
	case sameRegion:
		c.regionLocal += n
	default:
		c.further += n
	}
}
