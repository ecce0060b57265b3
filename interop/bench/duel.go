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
	measure func(side) (float64, error)
	note    string
	cpu     float64 // goal for the CPU ratio in costly; 0: none

	// Among duels with the same runs, the first one determines these fields.
	sides    [2]side // zero: nsqraft and upstream
	name     string  // of the trial; empty: what
	rounds   int     // 0: usualRounds
	peerOnce bool    // the second side runs only once
}

// duel measures both sides alternately, each time with a new nsqd, and adds the row.
func (b *bench) duel(d duel) {
	b.duels(func(s side) ([]float64, error) {
		result, err := d.measure(s)
		return []float64{result}, err
	}, d)
}

// duels is duel for several rows whose results come from the same runs.
func (b *bench) duels(measure func(side) ([]float64, error), duels ...duel) {
	b.report.add(b.alternate(measure, duels...)...)
}

// alternate measures both sides alternately and returns one row per duel, or nil if try yields no
// rows. measure returns one result per duel.
func (b *bench) alternate(measure func(side) ([]float64, error), duels ...duel) []row {
	first := duels[0]
	sides := cmp.Or(first.sides, b.sides())
	t := trial{name: first.name, ours: sides[0], peers: sides[1:], measure: measure, rounds: cmp.Or(first.rounds, usualRounds), peerOnce: first.peerOnce}
	for _, d := range duels {
		t.figures = append(t.figures, figure{what: d.what, smaller: d.smaller, show: d.show})
	}
	o, ok := b.try(t)
	if !ok {
		return nil
	}
	var rows []row
	for n, d := range duels {
		d.sides = sides
		r := d.row([2]rates{o.ours[n], o.peers[0][n]})
		r.Group = b.group
		rows = append(rows, r)
	}
	return rows
}

// row formats the measurements of both sides.
func (d duel) row(measured [2]rates) row {
	show := d.show
	if show == nil {
		show = rates.String
	}
	ratio := ratioOf(measured[0], measured[1], d.smaller)
	ours, theirs := ratio.inMedianRound(measured[0]), ratio.inMedianRound(measured[1])
	peer, _, _ := strings.Cut(d.sides[1].name, "-")
	r := row{What: d.what, Ours: show(ours), Peer: peer + " " + show(theirs), Ratio: ratio.String(), Note: d.note}
	r.Worse, r.Cost = worse(ratio.median(), d.smaller), d.sides[1].overhead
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
func (b *bench) costly(d duel, start func(side) (*daemon, error), load func(*daemon) (n int, took time.Duration, err error)) {
	cpu := d
	cpu.what, cpu.goal, cpu.smaller, cpu.show, cpu.note = "CPU per million messages: "+d.what, d.cpu, true, seconds, ""
	rows := b.alternate(func(s side) ([]float64, error) {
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
	if rows == nil {
		return
	}
	rows[0].CPUWorse = rows[1].Worse
	rows[0].CPURatio = rows[1].medianRatio()
	rows[1].Detail = true
	b.report.add(rows...)
}

func byteCount(r rates) string { return fmt.Sprintf("%.0f B", r.median()) }

func seconds(r rates) string { return fmt.Sprintf("%.2f s", r.median()) }

func milliseconds(r rates) string { return short(time.Duration(r.median() * float64(time.Second))) }

func microseconds(r rates) string { return fmt.Sprintf("%.1f µs", r.median()*1e6) }

func percent(r rates) string { return fmt.Sprintf("%.2f %%", 100*r.median()) }

func kibibytes(r rates) string { return fmt.Sprintf("%.1f KiB", r.median()/(1<<10)) }

func hundredths(r rates) string { return fmt.Sprintf("%.2f", r.median()) }

func thousandths(r rates) string { return fmt.Sprintf("%.3f", r.median()) }

func whole(r rates) string { return fmt.Sprintf("%.0f", r.median()) }

// duration returns the figure of a time in seconds.
func duration(what string) figure { return figure{what: what, smaller: true, show: milliseconds} }

// cost returns a figure whose smaller number is the better one.
func cost(what string, show func(rates) string) figure {
	return figure{what: what, smaller: true, show: show}
}

// incidents returns the figure of a count of failures.
func incidents(what string) figure {
	return figure{what: what, smaller: true, show: whole, summed: true}
}
