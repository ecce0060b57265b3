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
	throughput := func(c configuration, ours float64) row {
		r := throughputMetric.row(rates{ours, ours}, rates{1000, 1000})
		r.Group, r.Column = "services/separate", c.name
		return r
	}
	r := &report{
		Complete: []string{"services/separate", "kill", "pause", "outage", "untuned", "register"},
		Rows: []row{
			throughput(defaultFlags, 12_000),
			throughput(replicatedFlags, 500),
			{Group: "firehose", Column: defaultFlags.name, Figure: minimalThroughput, Ours: "1/s", Ratio: "1"},
			{Group: "kill", Ours: samples{time.Second, 2 * time.Second}.String(), Failures: "3 commands"},
			{Group: "pause", Verdict: notMeasured},
			{Group: "outage", PublishPause: 4, DeliveryDelay: 1},
			{Group: "outage", PublishPause: 1, DeliveryDelay: 14},
			{Group: "untuned", PublishPause: 1, DeliveryDelay: 1},
			{Group: "untuned", Verdict: notMeasured},
			{Group: "register", Ratio: "1.50 (1.40 to 1.60)"},
			{Group: "register", Ratio: "0.50"},
		},
	}
	const old = "old"
	for name, text := range map[string]string{
		"services-memory":     "12.0k deliveries/s, 12.00 times upstream's",
		"services-replicated": "500 deliveries/s, 0.50 times upstream's",
		"kill":                "Next commit after 1.00 s (median); 3 commands failed",
		"outage":              "Publishers pause for up to 4.0 s; messages arrive within 14.0 s",
		"register":            "1.50 / 0.50 times upstream's throughput",
		"production":          old,
		"firehose":            old,
		"pause":               old,
		"untuned":             old,
		"unknown":             old,
	} {
		line := func(text string) string { return "| Case | <!-- bench: " + name + " -->" + text + " |\n" }
		var warnings strings.Builder
		got := r.fillHeadlines(line(old), nil, &warnings)
		if got != line(text) || (warnings.Len() > 0) != (text == old) {
			t.Errorf("got %q with warnings %q; want %q", got, &warnings, line(text))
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
