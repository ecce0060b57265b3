package main

import (
	"slices"
	"testing"
)

func TestProductionRowsCompareWithTheBetterPeer(t *testing.T) {
	all := func(value float64) []rates { return slices.Repeat([]rates{{value}}, len(productionFigures)) }
	peers := []side{{name: rabbitMQ}, {name: jetStream}}
	const headline = "800 deliveries/s, 2.00 times the faster of RabbitMQ and JetStream"
	for _, tt := range []struct {
		name                                   string
		theirs                                 [][]rates
		throughput, latency, verdict, headline string
	}{
		{"first is faster", [][]rates{all(400), all(100)}, "2.00", "8.00", "missed", headline},
		{"second is faster", [][]rates{all(100), all(400)}, "2.00", "8.00", "missed", headline},
		{"one peer", [][]rates{all(100)}, "8.00", "8.00", "", ""},
		{"no peer", nil, "", "", "", ""},
	} {
		rows := sharedConnection.rows("production", outcome{all(800), tt.theirs}, peers[:len(tt.theirs)])
		got := []string{rows[0].Ratio, rows[1].Ratio, rows[0].Verdict, productionThroughput(rows)}
		if want := []string{tt.throughput, tt.latency, tt.verdict, tt.headline}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, want)
		}
	}
}

func TestPeersFlagAcceptsOnlyKnownProducts(t *testing.T) {
	for list, want := range map[string][]string{
		"RabbitMQ,JetStream": allPeers,
		"jetstream":          {jetStream},
		"none":               {},
		"":                   nil,
		"kafka":              nil,
		"rabbitmq,RabbitMQ":  nil,
	} {
		got, err := parsePeers(list)
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("-peers=%s: got %q, %v; want %q", list, got, err, want)
		}
	}
}

func TestCappedRowsHaveAVerdictForEachGoal(t *testing.T) {
	var got []string
	for _, c := range []cappedCase{workingCase(), stoppedCase(stoppedChannels)} {
		all := func(value float64) []rates { return slices.Repeat([]rates{{value}}, len(c.figures)) }
		for _, r := range c.rows("production", outcome{all(10), [][]rates{all(20), all(40)}}, []side{{name: rabbitMQ}, {name: jetStream}}) {
			if r.Goal != "" {
				got = append(got, r.What+" "+r.Goal+" "+r.Verdict)
			}
		}
	}
	want := []string{
		"Saturated: throughput ≥ 5 missed",
		"450 PUB/s, 1,000 stopped channels: publish latency, p99 ≤ 1 met",
		"450 PUB/s, 1,000 stopped channels: publish latency, p99 ≤ 100 ms missed",
		"450 PUB/s, 1,000 stopped channels: most threads of a daemon ≤ 50 met",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
