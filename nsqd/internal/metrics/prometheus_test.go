package metrics

import (
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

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
	for most, want := range map[int]int{0: 7, 1: 7 + 7, 2: 7 + 7 + 22, 100: 7 + 7 + 22} {
		if got, text := collect(most); got != want {
			t.Errorf("at most %d queues: %d series, want %d\n%s", most, got, want, text)
		}
	}
}
