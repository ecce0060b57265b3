package backend

import (
	"cmp"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/progress"
)

// A Delay is how long the oldest unfinished message of a topic or channel has been due. The zero value is
// an unknown delay.
type Delay struct {
	longest    time.Duration // on the nsqds that measure it
	measured   bool          // at least one nsqd measures it
	incomplete bool          // an nsqd that does not measure it, such as upstream's, may hold messages
}

// channelDelay returns the delay of c.
func channelDelay(c *clusterinfo.Channel) Delay {
	d := Delay{longest: c.Delay()}
	for _, on := range c.Nodes {
		d.include(on.Node, on.Stats.Depth+on.Stats.InFlightCount+on.Stats.DeferredCount)
	}
	return d
}

// topicDelay returns the longest delay of t's own queue and of its channels.
func topicDelay(t *clusterinfo.Topic, channels []ChannelHealth) (d Delay) {
	for _, on := range t.Nodes {
		d.include(on.Node, on.Stats.Depth)
		if p := on.Stats.Progress; p != nil {
			d.longest = max(d.longest, progress.Duration(p.OldestAge))
		}
	}
	for i := range channels {
		c := channels[i].Delay
		d.longest = max(d.longest, c.longest)
		d.incomplete = d.incomplete || c.incomplete
	}
	return d
}

// include records whether the delay of the messages on n is measured.
func (d *Delay) include(n *clusterinfo.Node, messages int64) {
	if n.Measures() {
		d.measured = true
	} else if messages > 0 || n.Stats == nil {
		d.incomplete = true
	}
}

// Value returns the delay in whole seconds. It is a lower bound if only some nsqds measure it. ok is false
// if nothing is known, which includes a lower bound of zero.
func (d Delay) Value() (delay time.Duration, ok bool) {
	if d.longest >= time.Second {
		delay = d.longest.Round(time.Second)
	}
	return delay, d.measured && (delay > 0 || !d.incomplete)
}

// String formats the delay, such as "4m10s". A lower bound starts with "≥".
func (d Delay) String() string {
	delay, ok := d.Value()
	switch {
	case !ok:
		return format.Unknown
	case d.incomplete:
		return "≥ " + format.Span(delay)
	}
	return format.Span(delay)
}

// Compare orders delays by length, with unknown ones as the least.
func (d Delay) Compare(other Delay) int { return cmp.Compare(d.rank(), other.rank()) }

func (d Delay) rank() time.Duration {
	if delay, ok := d.Value(); ok {
		return delay
	}
	return -1
}
