package main

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
)

// A side is one of the programs or configurations in a comparison.
type side struct {
	name     string
	bin      string // path of its nsqd, if it has one
	baseline bool   // it runs the binaries of -baseline
	overhead bool   // it is a bare server or nsqraft with less work, so a comparison shows a cost
}

// The sides of the trials that measure only nsqlookupd.
var (
	ourRegistry   = side{name: "nsqraft"}
	stockRegistry = side{name: "upstream"}
)

func (s side) String() string {
	if s.baseline {
		return s.name + " (baseline)"
	}
	return s.name
}

// withBaseline returns s, followed by the same side of the earlier release if -baseline is set.
func (b *bench) withBaseline(s side) []side {
	if b.baseline == "" {
		return []side{s}
	}
	return []side{s, {name: s.name, bin: filepath.Join(b.baseline, "nsqd"), baseline: true}}
}

// perSide returns a function that calls start once for each side, and then repeats its results.
func perSide[T any](start func(side) (T, error)) func(side) (T, error) {
	values, errs := make(map[side]T), make(map[side]error)
	return func(s side) (T, error) {
		if _, ok := values[s]; !ok {
			values[s], errs[s] = start(s)
		}
		return values[s], errs[s]
	}
}

// A figure describes one number that a trial measures, for the comparison with the baseline.
type figure struct {
	what    string
	smaller bool               // the smaller number is the better one
	show    func(rates) string // nil: events per second
	summed  bool               // a count of rare events, which is compared as the sum of all rounds
}

// A trial measures several sides in alternating rounds. It is the unit that fails, and that -match
// and -recheck select.
type trial struct {
	name    string // unique in its group and equal in all runs; empty: that of the first figure
	figures []figure
	ours    side
	peers   []side
	// measure does one run. For ours and the baseline, it returns one number per figure.
	measure func(side) ([]float64, error)

	rounds   int  // upper limit, except in a recheck; 0: the -turns flag
	slow     bool // one round, or two with a baseline; half of -turns in a recheck
	peerOnce bool // the peers run only in the first round
	warmUp   bool // an unrecorded round comes first
}

// usualRounds is the number of rounds of a trial that starts new daemons for each run.
const usualRounds = 3

func (t trial) id() string { return cmp.Or(t.name, t.figures[0].what) }

// An outcome holds the results of a trial: for each side, the rounds of each number.
type outcome struct {
	ours  []rates
	peers [][]rates
}

// try runs t and records its comparison with the baseline. ok is false if there are no rows to add:
// t was not selected, this run is a recheck, or t failed, which try reports. A failure of the
// baseline affects only the comparison.
func (b *bench) try(t trial) (o outcome, ok bool) {
	if !b.selects(t) {
		return o, false
	}
	sides := b.withBaseline(t.ours)
	if !b.recheck {
		sides = append(sides, t.peers...)
	}
	measured := make(map[side][]rates)
	var baselineErr error
	first := 0
	if t.warmUp {
		first = -1
	}
	for round := first; round < b.roundsOf(t); round++ {
		for k := range sides {
			s := sides[(round-first+k)%len(sides)] // rotate which side runs first
			if (s.baseline && baselineErr != nil) || (t.peerOnce && round > 0 && slices.Contains(t.peers, s)) {
				continue
			}
			results, err := b.runOnce(t, s)
			switch {
			case err != nil && s.baseline:
				baselineErr = err
			case err != nil:
				b.fail(t.id(), err)
				return o, false
			case round >= 0:
				measured[s] = appendRound(measured[s], results)
			}
		}
	}
	o.ours = measured[t.ours]
	for _, s := range t.peers {
		o.peers = append(o.peers, measured[s])
	}
	if baselineErr != nil {
		b.failed = true
		b.report.compare(change{Group: b.group, Trial: t.id(), What: t.id(), Error: baselineErr.Error()})
	} else if b.baseline != "" {
		for n, f := range t.figures {
			b.report.compare(f.change(b.group, t.id(), o.ours[n], measured[sides[1]][n]))
		}
	}
	return o, !b.recheck
}

// runOnce does one run of t. After a failure, it kills the processes that the run has started.
func (b *bench) runOnce(t trial, s side) ([]float64, error) {
	end := b.scope()
	results, err := t.measure(s)
	// JSON has no such numbers, so one of them would prevent writing any results.
	if total := rates(results).sum(); err == nil && (math.IsNaN(total) || math.IsInf(total, 0)) {
		err = fmt.Errorf("a result is not finite: %v", results)
	}
	if err != nil {
		end()
		return nil, fmt.Errorf("%v: %w", s, err)
	}
	return results, nil
}

func appendRound(numbers []rates, results []float64) []rates {
	if numbers == nil {
		numbers = make([]rates, len(results))
	}
	for n, result := range results {
		numbers[n] = append(numbers[n], result)
	}
	return numbers
}

// roundsOf returns the number of recorded rounds of t.
func (b *bench) roundsOf(t trial) int {
	switch {
	case b.recheck && t.slow:
		return (b.turns + 1) / 2
	case b.recheck:
		return b.turns
	case t.slow && b.baseline == "":
		return 1
	case t.slow:
		return min(b.turns, 2)
	}
	return min(b.turns, cmp.Or(t.rounds, b.turns))
}

// perRound returns the share of one round, rounded up, of n events that are spread over the rounds
// of a trial. Rounds beyond the default number add events.
func (b *bench) perRound(n int) int {
	rounds := min(b.turns, defaultTurns)
	return (n + rounds - 1) / rounds
}

// selects reports whether -recheck and -match admit t.
func (b *bench) selects(t trial) bool {
	if b.recheck && !slices.Contains(b.suspects[b.group], t.id()) {
		return false
	}
	return b.match == nil || b.match.MatchString(t.id()) ||
		slices.ContainsFunc(t.figures, func(f figure) bool { return b.match.MatchString(f.what) })
}

// fail reports that a part of the current group could not be measured.
func (b *bench) fail(what string, err error) {
	b.failed = true
	fmt.Fprintf(os.Stderr, "%s: FAILED\n", b.group)
	b.report.add(row{Group: b.group, What: what, Verdict: notMeasured, Note: err.Error()})
}
