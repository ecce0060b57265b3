package httpapi

import (
	"runtime"
	"testing"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/testkit"
)

func TestStatsTextHasUpstreamsLayout(t *testing.T) {
	started, now := time.Unix(1000, 0).UTC(), time.Unix(4661, 500e6)
	head := "nsqd v" + version.Version + " (built w/" + runtime.Version() + ")\n" +
		"start_time 1970-01-01T00:16:40Z\nuptime 1h1m1.5s\n"

	s := testkit.SomeStats()
	want := head + `
Health: OK

Topics:
*P [orders         ] depth: 4     be-depth: 3     msgs: 123      e2e%: 1.5ms
      [billing                  ] depth: 2     be-depth: 1     inflt: 7    def: 8    re-q: 9     timeout: 3     msgs: 123      e2e%: 1.5ms
        [V2 host:5000 go-nsq/1.1.0] state: 3 inflt: 7    rdy: 25   fin: 100      re-q: 9        msgs: 123      connected: 1h1m1s
   *P [tail#ephemeral           ] depth: 0     be-depth: 0     inflt: 0    def: 0    re-q: 0     timeout: 0     msgs: 0        e2e%: ` + `

   [x#ephemeral    ] depth: 0     be-depth: 0     msgs: 1        e2e%: ` + `

Producers:
   [V2 far-away.example.com:6000 p] msgs: 101      topics: orders=100,x#ephemeral=1 connected: 11m1s
`
	if got := string(statsText(&s, started, now)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}

	empty := stats.Stats{Version: version.Version, Health: "NOK - disk full", Memory: &stats.Memory{HeapObjects: 3896, GCTotalRuns: 2}}
	want = head + `
Health: NOK - disk full

Memory:
   heap_objects             	3896
   heap_idle_bytes          	0
   heap_in_use_bytes        	0
   heap_released_bytes      	0
   gc_pause_usec_100        	0
   gc_pause_usec_99         	0
   gc_pause_usec_95         	0
   next_gc_bytes            	0
   gc_total_runs            	2

Topics: None

Producers: None
`
	if got := string(statsText(&empty, started, now)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestHumanNanosecondsChoosesTheUnit(t *testing.T) {
	for ns, want := range map[float64]string{0: "0.0ns", 1000: "1000.0ns", 1001: "1.0us", 2.56e6: "2.6ms", 1e9: "1000.0ms", 61e9: "61.0s"} {
		if got := humanNanoseconds(ns); got != want {
			t.Errorf("%v: got %s, want %s", ns, got, want)
		}
	}
}
