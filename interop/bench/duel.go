package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A duel describes one row that compares two sides, by default nsqraft and upstream.
type duel struct {
	what    string
	goal    float64 // of the ratio; 0: none
	smaller bool    // the smaller number is the better one
	show    func(rates) string
	turns   int // 0: the -turns flag, capped at 3
	measure func(side) (float64, error)
	note    string

	group string  // empty: nsqd
	sides [2]side // zero: nsqraft and upstream
	cpu   float64 // goal for the CPU ratio in costly; 0: none
}

// duel measures both sides alternately, each time with a new nsqd, and adds the row.
func (b *bench) duel(d duel) error {
	turns := d.turns
	if turns == 0 {
		turns = min(b.turns, 3)
	}
	d = b.complete(d)
	var measured [2]rates
	for turn := range turns {
		for i, s := range d.sides {
			if turn%2 == 1 { // alternate which side runs first
				i = 1 - i
				s = d.sides[i]
			}
			rate, err := d.measure(s)
			if err != nil {
				return fmt.Errorf("%s: %s: %w", d.what, s.name, err)
			}
			measured[i] = append(measured[i], rate)
		}
	}
	b.report.add(d.row(measured))
	return nil
}

// complete fills in the defaults of d.
func (b *bench) complete(d duel) duel {
	if d.sides == [2]side{} {
		d.sides = b.sides()
	}
	d.group = cmp.Or(d.group, "nsqd")
	return d
}

// row formats the measurements of both sides.
func (d duel) row(measured [2]rates) row {
	show := d.show
	if show == nil {
		show = rates.String
	}
	ratio := measured[0].over(measured[1])
	peer, _, _ := strings.Cut(d.sides[1].name, "-")
	r := row{Group: d.group, What: d.what, Ours: show(measured[0]), Peer: peer + " " + show(measured[1]), Ratio: ratio.ratioText(), Note: d.note}
	switch {
	case d.goal == 0:
	case d.smaller:
		r.Goal, r.Verdict = fmt.Sprintf("≤ %g", d.goal), verdict(ratio.median() <= d.goal)
	default:
		r.Goal, r.Verdict = fmt.Sprintf("≥ %g", d.goal), verdict(ratio.median() >= d.goal)
	}
	return r
}

// costly runs a duel of load's throughput. It adds a second row with the CPU time per million
// messages, including the replica's.
func (b *bench) costly(d duel, start func(side) (*daemon, error), load func(*daemon) (n int, took time.Duration, err error)) error {
	d = b.complete(d)
	var cpu [2]rates
	d.measure = func(s side) (float64, error) {
		p, err := start(s)
		if err != nil {
			return 0, err
		}
		defer p.end()
		before, err := p.cpu()
		if err != nil {
			return 0, err
		}
		n, took, err := load(p)
		if err != nil {
			return 0, err
		}
		after, err := p.cpu()
		i := slices.Index(d.sides[:], s)
		cpu[i] = append(cpu[i], (after-before).Seconds()/float64(n)*1e6)
		return perSecond(n, took), err
	}
	if err := b.duel(d); err != nil {
		return err
	}
	d.what, d.goal, d.smaller, d.show, d.note = "CPU per million messages: "+d.what, d.cpu, true, seconds, ""
	b.report.add(d.row(cpu))
	return nil
}

func seconds(r rates) string { return fmt.Sprintf("%.2f s", r.median()) }

func milliseconds(r rates) string { return short(time.Duration(r.median() * float64(time.Second))) }
