package main

import (
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

// rates computes the messages per second of topics and channels from consecutive responses of
// each nsqd. It is not safe for concurrent use.
type rates struct {
	seen map[queueKey]*sample
}

// A queueKey is a topic, or a channel, on one nsqd.
type queueKey struct{ node, topic, channel string }

// A sample holds an nsqd's latest counters for a place, and the rates since the previous
// response.
type sample struct {
	at      time.Time // time of the response
	in, out int64     // total messages published and finished
	inRate  float64   // messages per second
	outRate float64
	known   bool  // whether the rates are valid
	kept    bool  // the place is in the newest View
	start   int64 // start time of the nsqd
}

// observe updates the rates from v. v may be unchanged, or have new responses from only some
// nsqds.
func (r *rates) observe(v *clusterinfo.View) {
	if r.seen == nil {
		r.seen = make(map[queueKey]*sample)
	}
	for _, s := range r.seen {
		s.kept = false
	}

	for _, t := range v.Topics {
		for _, n := range t.Nodes {
			if n.Node.Stats != nil {
				r.add(queueKey{n.Node.Address, t.Name, ""}, n.Node, n.Stats.MessageCount, 0)
			}
		}
		for _, c := range t.Channels {
			for _, n := range c.Nodes {
				s := n.Stats
				r.add(queueKey{n.Node.Address, t.Name, c.Name}, n.Node, s.MessageCount, s.Finished())
			}
		}
	}

	for p, s := range r.seen {
		if !s.kept {
			delete(r.seen, p)
		}
	}
}

func (r *rates) add(p queueKey, node *clusterinfo.Node, in, out int64) {
	s := r.seen[p]
	if s == nil {
		r.seen[p] = &sample{at: node.StatsAt, in: in, out: out, kept: true, start: node.Stats.StartTime}
		return
	}
	s.kept = true
	switch elapsed := node.StatsAt.Sub(s.at); {
	case node.Stale():
		s.known = false // no current statistics
	case elapsed <= 0:
		return // no new response
	case node.Stats.StartTime != s.start || in < s.in:
		s.known = false // the counters were reset
	default:
		s.known = true
		s.inRate = clusterinfo.Rate(s.in, in, elapsed)
		s.outRate = clusterinfo.Rate(s.out, out, elapsed)
	}
	s.at = node.StatsAt
	s.in = in
	s.out = out
	s.start = node.Stats.StartTime
}

// A flow is the sum of the rates of several places.
type flow struct {
	in, out float64
	known   bool // whether at least one place has valid rates
}

func (f *flow) add(r *rates, p queueKey) {
	if s := r.seen[p]; s != nil && s.known {
		f.in += s.inRate
		f.out += s.outRate
		f.known = true
	}
}
