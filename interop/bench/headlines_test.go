package main

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestHeadlinesSummarizeCompleteResults(t *testing.T) {
	byDefault := func(shape int, m metric, ours float64) row {
		r := m.row(rates{ours, ours}, rates{1000, 1000})
		r.Group, r.What = "defaults", figuresOf(defaultShapes[shape].name, []metric{m})[0].what
		return r
	}
	kill := func(o *outages) row {
		return row{Group: "kill", Ours: samples{time.Second, 2 * time.Second}.String(), Failures: o.failures()}
	}
	production := func(group, goal string) row {
		return row{Group: group, What: productionFigures[0].what, Ours: "10.0k/s", Ratio: "2.50 (2.40 to 2.60)", Goal: goal}
	}
	bare := row{Group: "lookup", Ours: "30.0k/s", Ratio: "0.90 (0.80 to 0.95)"}
	upstream := row{Group: "lookup", Figure: lookupFigure, Ours: "30.0k/s", Ratio: "1.50 (1.40 to 1.60)"}
	hostFailures := []row{{Group: "outage/hosts", PublishPause: 4, DeliveryDelay: 1}, {Group: "outage/hosts", PublishPause: 1, DeliveryDelay: 14}}

	const old = "old"
	for _, c := range []struct {
		headline   string
		rows       []row
		incomplete bool
		want       string
	}{
		{
			headline: "defaults",
			rows:     []row{byDefault(1, throughputMetric, 500), byDefault(0, cpuMetric, 1), byDefault(0, throughputMetric, 12_000)},
			want:     "12.0k deliveries/s, 12.00 times upstream's",
		},
		{headline: "defaults", rows: []row{byDefault(0, throughputMetric, 12_000)}, incomplete: true, want: old},
		{
			headline: "production-shared", rows: []row{production("production/shared", "≥ 1")},
			want: "10.0k deliveries/s, 2.50 times the faster of RabbitMQ and JetStream",
		},
		{headline: "production-shared", rows: []row{production("production/separate", "≥ 1")}, want: old},
		{headline: "production-shared", rows: []row{production("production/shared", "")}, want: old},
		{headline: "lookup", rows: []row{bare, upstream}, want: "30.0k lookups/s, 1.50 times upstream's"},
		{headline: "lookup", rows: []row{bare}, want: old},
		{
			headline: "kill", rows: []row{kill(&outages{lookups: lookups{asked: 1600}})},
			want: "Registrations resume after 1.00 s (median). No registration or lookup failed.",
		},
		{
			headline: "kill", rows: []row{kill(&outages{failed: 10, lookups: lookups{asked: 160}})},
			want: "Registrations resume after 1.00 s (median). 10 commands and 0 of 160 lookups failed.",
		},
		{
			headline: "kill", rows: []row{kill(&outages{lookups: lookups{asked: 160, failed: 1}})},
			want: "Registrations resume after 1.00 s (median). 0 commands and 1 of 160 lookups failed.",
		},
		{headline: "kill", rows: []row{{Group: "kill", Verdict: notMeasured}}, want: old},
		{headline: "outage", rows: hostFailures, want: "The longest publish pause was 4.0 s, and the longest delivery delay 14.0 s"},
		{headline: "outage", rows: []row{hostFailures[0], {Group: "outage/hosts", Verdict: notMeasured}}, want: old},
		{headline: "unknown", rows: hostFailures, want: old},
	} {
		r := &report{Rows: c.rows}
		if !c.incomplete {
			r.Complete = []string{c.rows[0].Group}
		}
		line := func(text string) string { return "| Case | <!-- bench: " + c.headline + " -->" + text + " |\n" }

		var warnings strings.Builder
		got := r.fillHeadlines(line(old), nil, &warnings)
		if got != line(c.want) || (warnings.Len() > 0) != (c.want == old) {
			t.Errorf("got %q with warnings %q; want %q", got, &warnings, line(c.want))
		}
	}
}

func TestREADMEHasEveryHeadline(t *testing.T) {
	readme, err := os.ReadFile("../" + readmePath)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, cell := range headlineCell.FindAllStringSubmatch(string(readme), -1) {
		got = append(got, cell[1])
	}
	slices.Sort(got)
	if want := slices.Sorted(maps.Keys(headlines)); !slices.Equal(got, want) {
		t.Errorf("the README has the headlines %v; want %v", got, want)
	}
}
