package main

import (
	"strings"
	"testing"
)

func TestResultsBesideARatioComeFromItsMedianRound(t *testing.T) {
	for _, tt := range []struct {
		name       string
		ours, peer rates
		smaller    bool
		want       string
	}{
		// The sides' own medians are 180 and 200.
		{"medians of different rounds", rates{110, 180, 300}, rates{100, 300, 200}, true, "110 | upstream 100 | 1.10 (0.60 to 1.50)"},
		{"two rounds of a rate", rates{300, 100}, rates{100, 50}, false, "100 | upstream 50 | 2.00 (2.00 to 3.00)"},
		{"two rounds of a cost", rates{300, 100}, rates{100, 50}, true, "300 | upstream 100 | 3.00 (2.00 to 3.00)"},
		{"peer runs once", rates{100, 300, 200}, rates{50}, false, "200 | upstream 50 | 4.00 (2.00 to 6.00)"},
		{"one round", rates{100}, rates{50}, false, "100 | upstream 50 | 2.00"},
	} {
		f := figure{show: whole, smaller: tt.smaller}
		upstream := side{name: "upstream"}
		for kind, r := range map[string]row{
			"duel":       duel{show: whole, smaller: tt.smaller, sides: [2]side{1: upstream}}.row([2]rates{tt.ours, tt.peer}),
			"workload":   metric{figure: f}.row(tt.ours, tt.peer),
			"production": peerRows("", []figure{f}, nil, outcome{[]rates{tt.ours}, [][]rates{{tt.peer}}}, []side{upstream})[0],
		} {
			if got := strings.Join([]string{r.Ours, r.Peer, r.Ratio}, " | "); got != tt.want {
				t.Errorf("%s, %s: got %q, want %q", tt.name, kind, got, tt.want)
			}
		}
	}
}

func TestProductionRatioUsesTheBetterPeerOfItsRound(t *testing.T) {
	o := outcome{[]rates{{900, 800, 100}}, [][]rates{{{300, 200, 300}}, {{100, 400, 100}}}}
	r := peerRows("", []figure{{show: whole}}, nil, o, []side{{name: rabbitMQ}, {name: jetStream}})[0]
	const want = "800 | RabbitMQ 200; JetStream 400 | 2.00 (0.33 to 3.00)"
	if got := strings.Join([]string{r.Ours, r.Peer, r.Ratio}, " | "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRatioOfTwoZerosSelectsARound(t *testing.T) {
	if got := ratioOf(rates{0, 0, 0}, rates{0, 0, 0}, true).inMedianRound(rates{0, 0, 0}); got[0] != 0 {
		t.Errorf("got %v, want 0", got)
	}
}
