package main

import (
	"strings"
	"testing"
)

func TestGrowthRowIsWorseIfBehindAtAnySize(t *testing.T) {
	upstream := [3]float64{1, 10, 100}
	for _, tt := range []struct {
		ours  [3]float64
		ratio string
		worse bool
	}{
		{[3]float64{0.5, 5, 50}, "0.5 / 0.5 / 0.5", false},
		{[3]float64{1, 10, 104}, "1.0 / 1.0 / 1.0", false},
		{[3]float64{2, 5, 50}, "2.0 / 0.5 / 0.5", true},
		{[3]float64{0.5, 5, 120}, "0.5 / 0.5 / 1.2", true},
	} {
		if r := (tenfold{}).row(tt.ours, upstream); r.Ratio != tt.ratio || r.Worse != tt.worse {
			t.Errorf("costs %v: ratio %q, worse %v; want %q, %v", tt.ours, r.Ratio, r.Worse, tt.ratio, tt.worse)
		}
	}
}

func TestCostOfAFeatureHasItsOwnMark(t *testing.T) {
	for peer, want := range map[side]string{
		{name: "copies=1", overhead: true}: "*Cost*: 0.50",
		stockRegistry:                      "**Worse**: 0.50",
	} {
		r := duel{sides: [2]side{1: peer}}.row([2]rates{{50}, {100}})
		if got := caseTable([]row{r}); !strings.Contains(got, want) {
			t.Errorf("the comparison with %s lacks %q:\n%s", peer, want, got)
		}
	}
}

func TestEveryTableMarksWorseRatios(t *testing.T) {
	r := &report{Rows: []row{{Ratio: "0.80", Worse: true}, {Ratio: "1.00", CPURatio: "1.20", CPUWorse: true}}}
	if text := r.markdown(); !strings.Contains(text, "**Worse**: 0.80") {
		t.Errorf("the results lack the mark:\n%s", text)
	}
	if text := table(r.Rows); !strings.Contains(text, "**Worse**: 0.80") || !strings.Contains(text, "| 1.00 | **Worse**: 1.20") {
		t.Errorf("the page lacks a mark:\n%s", text)
	}
}
