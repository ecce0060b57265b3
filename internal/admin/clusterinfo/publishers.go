package clusterinfo

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"
)

// leastUnattributed is the share of a topic's new messages from which Publishers reports those that belong to
// no connection. nsqd reads the counters of topics and connections at slightly different times.
const leastUnattributed = 0.05

// UnattributedPublishers is the displayed name of a Publisher without a Client.
const UnattributedPublishers = "HTTP and others"

// A Publisher is a TCP connection that has published to a topic on one nsqd.
type Publisher struct {
	NSQD string // HTTP address
	// Client is nil for the sum of the other sources, such as HTTP requests, closed connections and dead letters.
	Client    *ClientStats
	Messages  int64   // since the client connected; 0 without Client
	PerSecond float64 // NaN: unknown
}

// Publishers returns the publishers of topic in now, the statistics of nsqd with clients. The rates are
// measured from before, which was read elapsed earlier. They are unknown if before is nil or precedes a restart.
func Publishers(nsqd, topic string, before, now *NodeStats, elapsed time.Duration) (publishers []Publisher) {
	type connection struct {
		remote string
		since  int64
	}
	measured := before != nil && before.StartTime == now.StartTime && elapsed > 0
	earlier := make(map[connection]int64)
	if measured {
		for _, c := range before.Producers {
			earlier[connection{c.RemoteAddress, c.ConnectTime}] = c.published(topic)
		}
	}

	var attributed float64
	for _, c := range now.Producers {
		p := Publisher{NSQD: nsqd, Client: c, Messages: c.published(topic), PerSecond: math.NaN()}
		if p.Messages == 0 {
			continue
		}
		if measured {
			p.PerSecond = Rate(earlier[connection{c.RemoteAddress, c.ConnectTime}], p.Messages, elapsed)
			attributed += p.PerSecond
		}
		publishers = append(publishers, p)
	}

	if !measured {
		return publishers
	}
	if all := Rate(before.published(topic), now.published(topic), elapsed); all-attributed > all*leastUnattributed {
		publishers = append(publishers, Publisher{NSQD: nsqd, PerSecond: all - attributed})
	}
	return publishers
}

// SortPublishers sorts publishers by rate and then by number of messages, the highest first.
func SortPublishers(publishers []Publisher) {
	slices.SortStableFunc(publishers, func(a, b Publisher) int {
		return cmp.Or(cmp.Compare(b.PerSecond, a.PerSecond), cmp.Compare(b.Messages, a.Messages), strings.Compare(a.NSQD, b.NSQD))
	})
}

func (c *ClientStats) published(topic string) int64 {
	for _, p := range c.PubCounts {
		if p.Topic == topic {
			return int64(p.Count)
		}
	}
	return 0
}

func (s *NodeStats) published(topic string) int64 {
	for _, t := range s.Topics {
		if t.Name == topic {
			return t.MessageCount
		}
	}
	return 0
}
