package main

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// A duel describes one row that compares two sides, by default nsqraft and upstream.
type duel struct {
	what    string
	goal    float64 // of the ratio; 0: none
	limit   float64 // goal for the first side's own result, which must not exceed it; 0: none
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
	return b.duels(func(s side) ([]float64, error) {
		result, err := d.measure(s)
		return []float64{result}, err
	}, d)
}

// duels is duel for several rows whose results come from the same runs.
func (b *bench) duels(measure func(side) ([]float64, error), duels ...duel) error {
	rows, err := b.alternate(measure, duels...)
	b.report.add(rows...)
	return err
}

// alternate measures both sides alternately and returns one row per duel. measure returns one result
// per duel. The first duel determines the sides and the number of runs.
func (b *bench) alternate(measure func(side) ([]float64, error), duels ...duel) ([]row, error) {
	first := b.complete(duels[0])
	measured := make([][2]rates, len(duels))
	for turn := range cmp.Or(first.turns, min(b.turns, 3)) {
		for k := range first.sides {
			i := (turn + k) % 2 // alternate which side runs first
			results, err := measure(first.sides[i])
			if err != nil {
				return nil, fmt.Errorf("%s: %s: %w", first.what, first.sides[i].name, err)
			}
			for n, result := range results {
				measured[n][i] = append(measured[n][i], result)
			}
		}
	}
	var rows []row
	for n, d := range duels {
		rows = append(rows, b.complete(d).row(measured[n]))
	}
	return rows, nil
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
	r.Worse = worse(ratio.median(), d.smaller)
	switch {
	case d.limit > 0:
		r.Goal, r.Verdict = "≤ "+show(rates{d.limit}), verdict(measured[0].median() <= d.limit)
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
	cpu := d
	cpu.what, cpu.goal, cpu.smaller, cpu.show, cpu.note = "CPU per million messages: "+d.what, d.cpu, true, seconds, ""
	rows, err := b.alternate(func(s side) ([]float64, error) {
		p, err := start(s)
		if err != nil {
			return nil, err
		}
		defer p.end()
		before, err := p.cpu()
		if err != nil {
			return nil, err
		}
		n, took, err := load(p)
		if err != nil {
			return nil, err
		}
		after, err := p.cpu()
		return []float64{perSecond(n, took), (after - before).Seconds() / float64(n) * 1e6}, err
	}, d, cpu)
	if err != nil {
		return err
	}
	rows[0].CPURatio, _, _ = strings.Cut(rows[1].Ratio, " ")
	rows[1].Detail = true
	b.report.add(rows...)
	return nil
}

func byteCount(r rates) string { return fmt.Sprintf("%.0f B", r.median()) }

func seconds(r rates) string { return fmt.Sprintf("%.2f s", r.median()) }

func milliseconds(r rates) string { return short(time.Duration(r.median() * float64(time.Second))) }
