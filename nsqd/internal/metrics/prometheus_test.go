package metrics

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/api/cluster"
	"nsqraft/nsqd/internal/testkit"
)

// Only a limited number of queues get their own series.
func TestMetricsAreBounded(t *testing.T) {
	collect := func(most int) (series int, text string) {
		ch := make(chan prometheus.Metric)
		go func() {
			defer close(ch)
			gatherer(ch).queues(testkit.SomeStats().Topics, most)
		}()
		var descs []string
		for m := range ch {
			series++
			descs = append(descs, m.Desc().String())
		}
		slices.Sort(descs)
		return series, strings.Join(descs, "\n")
	}
	for most, want := range map[int]int{0: 7, 1: 7 + 9, 2: 7 + 9 + 24, 100: 7 + 9 + 24} {
		if got, text := collect(most); got != want {
			t.Errorf("at most %d queues: %d series, want %d\n%s", most, got, want, text)
		}
	}
}

func TestCopiesWithoutAWorkingPrimaryAreCounted(t *testing.T) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		gatherer(ch).copies([]cluster.Kept{
			{Messages: 1, Connected: true}, {Messages: 20}, {Messages: 300, PrimaryDown: true}, {Messages: 4000, PrimaryDown: true, Importing: true},
			{Messages: 50000, Importing: true, Left: true}, {Messages: 600000, Importing: true, Left: true, Problem: "no space"},
		})
	}))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := make(map[string]float64)
	for _, f := range families {
		got[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
	}
	want := map[string]float64{"nsqd_copies_kept_messages": 654321, "nsqd_copies_orphaned_messages": 300, "nsqd_copies_importing_messages": 654000, "nsqd_copies_importing_after_stop_messages": 50000}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
