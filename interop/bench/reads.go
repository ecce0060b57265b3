package main

import "fmt"

const (
	// Each topic has this many nsqds and channels, so that a lookup response has the same size
	// in the small and the large registry.
	nsqdsPerTopic    = 10
	channelsPerTopic = 10

	// idle keeps simulated nsqds visible although they send no PINGs. grace keeps the sessions
	// of a killed member from expiring.
	idle  = "--inactive-producer-timeout=1h"
	grace = "--session-grace=1h"
)

// measureReads loads small registries and reads them.
func measureReads(b *bench) error {
	small := b.filled(nsqdsPerTopic, 10*channelsPerTopic, func(_, i int) string {
		return fmt.Sprintf("REGISTER topic-%d channel-%d", i/channelsPerTopic, i%channelsPerTopic)
	})
	if err := b.lookups("small registry", small); err != nil {
		return err
	}
	b.killAll()

	wide := b.filled(200, 100, func(_, i int) string { return fmt.Sprintf("REGISTER topic-%d", i) })
	const what = "`/nodes`, 200 nsqds × 100 topics, 4 clients"
	if o, ok := b.try(b.reading(what, "/nodes", 4, wide)); ok {
		b.addRate(what, o.ours[0], stockRegistry, o.peers[1][0], 100, "")
		b.addRate(what, o.ours[0], bareHandler, o.peers[0][0], 0, "the upper bound for a Go server with a response of this size")
	}
	return nil
}

// addRate adds a row that compares two rates. goal is the lowest acceptable ratio, or 0.
func (b *bench) addRate(what string, ours rates, against side, peer rates, goal float64, note string) {
	r := duel{what: what, sides: [2]side{1: against}, goal: goal, note: note}.row([2]rates{ours, peer})
	r.Group = b.group
	b.report.add(r)
}

// filled returns a function that returns a node of each side's registry. The first call for a side
// starts the registry and fills it.
func (b *bench) filled(nsqds, per int, line func(nsqd, i int) string) func(side) (*node, error) {
	return perSide(func(s side) (*node, error) {
		c, err := b.startRegistry(s, 1, idle)
		if err != nil {
			return nil, err
		}
		conns, _, err := fill(c[0].tcp, nsqds, per, line)
		b.hold(conns)
		return c[0], err
	})
}

// bareHandler is the side that replays nsqraft's response.
var bareHandler = side{name: "bare handler", overhead: true}

// reading returns the trial of the request rate for target. Its peers are the bare handler and
// upstream.
func (b *bench) reading(what, target string, clients int, nodeOf func(side) (*node, error)) trial {
	address := perSide(func(s side) (string, error) {
		if s == bareHandler {
			n, err := nodeOf(ourRegistry)
			if err != nil {
				return "", err
			}
			return b.startBare(n.http, target)
		}
		n, err := nodeOf(s)
		if err != nil {
			return "", err
		}
		return n.http, nil
	})
	return trial{
		figures: []figure{{what: what}}, ours: ourRegistry, peers: []side{bareHandler, stockRegistry}, warmUp: true,
		measure: func(s side) ([]float64, error) {
			addr, err := address(s)
			if err != nil {
				return nil, err
			}
			rate, err := load(addr, target, clients, b.window)
			return []float64{rate}, err
		},
	}
}

// lookupTarget is the lookup that the benchmarks request.
const lookupTarget = "/lookup?topic=topic-7"

// lookupFigure identifies the row that compares the rate of lookups with upstream's.
const lookupFigure = "lookups"

// lookups measures one /lookup on nsqraft, on upstream, and on a bare handler.
func (b *bench) lookups(registry string, nodeOf func(side) (*node, error)) error {
	what := fmt.Sprintf("`/lookup`, %s, %d clients", registry, b.clients)
	t := b.reading(what, lookupTarget, b.clients, func(s side) (*node, error) {
		n, err := nodeOf(s)
		if err != nil {
			return nil, err
		}
		return n, eventually(n.id+" lists the nsqds of the topic", func() error {
			if got, err := producers(n.http, lookupTarget); err != nil || got != nsqdsPerTopic {
				return fmt.Errorf("it lists %d, not %d: %v", got, nsqdsPerTopic, err)
			}
			return nil
		})
	})
	if !b.selects(t) {
		return nil
	}
	ours, err := nodeOf(ourRegistry)
	if err != nil {
		return err
	}
	return b.profile(b.group+"-read", cluster{ours}, nil, func() error {
		if o, ok := b.try(t); ok {
			b.addRate(what, o.ours[0], bareHandler, o.peers[0][0], 0.9, "")
			r := duel{what: what, sides: [2]side{1: stockRegistry}}.row([2]rates{o.ours[0], o.peers[1][0]})
			r.Group, r.Figure = b.group, lookupFigure
			b.report.add(r)
		}
		return nil
	})
}
