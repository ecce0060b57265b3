package main

import (
	"errors"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func newTestBench(turns int) *bench {
	return &bench{options: &options{turns: turns, baseline: "old"}, report: newReport(), group: "g"}
}

// fixedTrial returns a trial in which nsqraft's rate is 90 and all others are 100. It appends each
// side that runs to order.
func fixedTrial(what string, order *[]string) trial {
	return trial{
		figures: []figure{{what: what}}, ours: ourRegistry, peers: []side{stockRegistry},
		measure: func(s side) ([]float64, error) {
			*order = append(*order, s.String())
			if s == ourRegistry {
				return []float64{90}, nil
			}
			return []float64{100}, nil
		},
	}
}

func TestTrialAlternatesWithTheBaselineAndThePeer(t *testing.T) {
	b := newTestBench(2)
	var order []string
	o, ok := b.try(fixedTrial("rate", &order))
	want := []string{"nsqraft", "nsqraft (baseline)", "upstream", "nsqraft (baseline)", "upstream", "nsqraft"}
	if !slices.Equal(order, want) {
		t.Errorf("order %q; want %q", order, want)
	}
	if !ok || !slices.Equal(o.ours[0].over(o.peers[0][0]), rates{.9, .9}) {
		t.Errorf("outcome %v, ok %v; want two ratios of 0.9", o, ok)
	}
	const line = "| g | rate | 90.00/s | 100/s | +10.0 % | +10.0 to +10.0 % | 2 of 2 |"
	if losses, _, _ := strings.Cut(b.report.markdown(), "## Other"); !strings.Contains(losses, line) {
		t.Errorf("the losses lack %q:\n%s", line, losses)
	}
}

func TestLossDependsOnTheDirection(t *testing.T) {
	for _, tt := range []struct {
		figure      figure
		now, before rates
		lost        bool
	}{
		{figure{}, rates{94}, rates{100}, true},
		{figure{}, rates{96}, rates{100}, false},
		{figure{}, rates{50, 100, 100}, rates{100, 100, 100}, false},
		{duration(""), rates{106}, rates{100}, true},
		{duration(""), rates{50}, rates{100}, false},
		{incidents(""), rates{0, 0, 0}, rates{0, 0, 0}, false},
		{incidents(""), rates{0, 0, 1}, rates{0, 0, 0}, true},
	} {
		if c := tt.figure.change("", "", tt.now, tt.before); c.lost() != tt.lost {
			t.Errorf("%v after %v, smaller %v: lost is %v", tt.now, tt.before, tt.figure.smaller, c.lost())
		}
	}
}

func TestFailuresKeepTheOtherResults(t *testing.T) {
	b := newTestBench(1)
	failing := func(what string, fails func(side) bool) duel {
		return duel{what: what, measure: func(s side) (float64, error) {
			if fails(s) {
				return 0, errors.New("broken")
			}
			return 1, nil
		}}
	}
	b.measure(group{name: "a", about: "panics", measure: func(*bench) error { panic("broken") }})
	b.measure(group{name: "b", measure: func(b *bench) error {
		b.duel(failing("all fail", func(side) bool { return true }))
		b.duel(duel{what: "infinite", measure: func(side) (float64, error) { return math.Inf(1), nil }})
		b.duel(failing("baseline fails", func(s side) bool { return s.baseline }))
		return nil
	}})
	var got []string
	for _, r := range b.report.Rows {
		got = append(got, r.What+": "+r.Verdict+r.Ratio)
	}
	if want := []string{"panics: not measured", "all fail: not measured", "infinite: not measured", "baseline fails: 1.00"}; !slices.Equal(got, want) {
		t.Errorf("rows %q; want %q", got, want)
	}
	if !b.failed || !slices.Equal(b.report.Complete, []string{"b"}) || !slices.Equal(b.report.suspects()["b"], []string{"baseline fails"}) {
		t.Errorf("failed %v, complete %v, suspects %v", b.failed, b.report.Complete, b.report.suspects())
	}
}

func TestRecheckRunsOnlyTheLossesWithoutPeers(t *testing.T) {
	dir := t.TempDir()
	first := newTestBench(1)
	first.try(fixedTrial("lost", new([]string)))
	if err := first.report.write(dir, first.outputName()); err != nil {
		t.Fatal(err)
	}
	last, err := readReport(dir)
	if err != nil {
		t.Fatal(err)
	}
	b := newTestBench(7)
	b.recheck, b.suspects = true, last.suspects()
	var lost, other []string
	limited := fixedTrial("lost", &lost)
	limited.rounds = usualRounds
	b.try(limited)
	b.try(fixedTrial("other", &other))
	if len(lost) != 14 || slices.Contains(lost, "upstream") || other != nil {
		t.Errorf("the loss ran %q, and the other trial %q; want 7 rounds of the loss without upstream", lost, other)
	}
	if b.outputName() == first.outputName() {
		t.Error("the recheck replaces the results of the full run")
	}
}

func TestMatchSelectsTrials(t *testing.T) {
	b := newTestBench(1)
	b.match = regexp.MustCompile("^MPUB")
	for what, want := range map[string]bool{"MPUB to FIN": true, "Single PUB": false} {
		if _, ok := b.try(fixedTrial(what, new([]string))); ok != want {
			t.Errorf("%q ran: %v; want %v", what, ok, want)
		}
	}
}

func TestMergeReplacesOnlyTheMeasuredGroups(t *testing.T) {
	dir := t.TempDir()
	var b *bench
	for _, run := range []row{{Group: "a", What: "old"}, {Group: "b", What: "kept"}, {Group: "a", What: "new"}} {
		var err error
		if b, err = newBench(&options{turns: 1, merge: true, out: dir}); err != nil {
			t.Fatal(err)
		}
		b.measure(group{name: run.Group, measure: func(b *bench) error { b.report.add(run); return nil }})
		if err := b.report.write(dir, b.outputName()); err != nil {
			t.Fatal(err)
		}
	}
	if r := b.report; len(r.Rows) != 2 || r.Rows[0].What != "kept" || r.Rows[1].What != "new" || len(r.Complete) != 2 {
		t.Errorf("rows %+v, complete %v", r.Rows, r.Complete)
	}
}
