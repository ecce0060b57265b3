package queue

import "time"

// distance is the topological distance of a consumer from the server.
type distance int

const (
	sameZone distance = iota
	sameRegion
	elsewhere
)

// distance returns the consumer's distance. It is always sameZone if the experiment is disabled.
func (e *queueEnv) distance(co *Consumer) distance {
	switch {
	case !e.zoneAware:
		return sameZone
	case e.opts.TopologyZone != "" && co.zone == e.opts.TopologyZone:
		return sameZone
	case e.opts.TopologyRegion != "" && co.region == e.opts.TopologyRegion:
		return sameRegion
	default:
		return elsewhere
	}
}

// blockedSendTimeout is how long distant consumers defer to a nearer consumer that is blocked
// writing to its client.
const blockedSendTimeout = 50 * time.Millisecond

// mayTakeLocked reports whether no nearer consumer is ready for messages. A nearer consumer wakes the
// others when it reaches its RDY limit.
func (c *Channel) mayTakeLocked(co *Consumer) bool {
	nearer := 0
	for _, n := range c.backlog.ready.consumers[:co.distance] {
		nearer += n
	}
	if nearer == 0 {
		return true
	}
	now := c.env.clock()
	for _, other := range c.consumers {
		if other.freeSlots() == 0 || other.distance >= co.distance {
			continue
		}
		if patience := other.sending + int64(blockedSendTimeout); other.sending == 0 || now < patience {
			if other.sending != 0 {
				c.armLocked(patience)
			}
			return false
		}
	}
	return true
}

// countLocalityLocked counts n messages delivered to the consumer.
func (c *Channel) countLocalityLocked(co *Consumer, n uint64) {
	if !c.env.zoneAware {
		return
	}
	switch co.distance {
	case sameZone:
		c.zoneLocal += n
	case sameRegion:
		c.regionLocal += n
	default:
		c.global += n
	}
}
