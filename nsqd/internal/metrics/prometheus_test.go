package metrics

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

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

// copyGauges returns the values of the metrics of the copies, by name.
func copyGauges(t *testing.T, now time.Time, all ...cluster.Kept) map[string]float64 {
	t.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) { gatherer(ch).copies(all, now) }))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := make(map[string]float64)
	for _, f := range families {
		values[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
	}
	return values
}

func TestCopiesWithoutAWorkingPrimaryAreCounted(t *testing.T) {
	got := copyGauges(t, time.Now(), []cluster.Kept{
		{Messages: 1, Connected: true}, {Messages: 20}, {Messages: 300, PrimaryDown: true}, {Messages: 4000, PrimaryDown: true, Importing: true},
		{Messages: 50000, Importing: true, Left: true}, {Messages: 600000, Importing: true, Left: true, Problem: "no space"},
	}...)
	want := map[string]float64{
		"nsqd_copies_kept_messages": 654321, "nsqd_copies_orphaned_messages": 300, "nsqd_copies_orphaned_after_stop_messages": 0,
		"nsqd_copies_importing_messages": 654000, "nsqd_copies_importing_after_stop_messages": 50000,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCopyOfAStoppedPrimaryIsCountedWithinItsDelay(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		name   string
		change func(*cluster.Kept)
		want   float64
	}{
		{"within the delay", func(*cluster.Kept) {}, 7},
		{"about to fail over", func(k *cluster.Kept) { k.Heard = now.Add(-10*time.Minute - time.Second) }, 7},
		{"overdue", func(k *cluster.Kept) { k.Heard = now.Add(-11 * time.Minute) }, 0},
		{"crashed", func(k *cluster.Kept) { k.Left = false }, 0},
		{"incomplete", func(k *cluster.Kept) { k.Complete = false }, 0},
		{"blocked", func(k *cluster.Kept) { k.Problem = "no quorum" }, 0},
		{"without automatic failover", func(k *cluster.Kept) { k.TakeoverAfterStop, k.Heard = 0, now }, 0},
		{"failing over", func(k *cluster.Kept) { k.Importing = true }, 0},
	} {
		k := cluster.Kept{Messages: 7, PrimaryDown: true, Left: true, Complete: true, Heard: now.Add(-9 * time.Minute), TakeoverAfterStop: 10 * time.Minute}
		tt.change(&k)
		if got := copyGauges(t, now, k)["nsqd_copies_orphaned_after_stop_messages"]; got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
