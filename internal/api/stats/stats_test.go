package stats

import (
	"encoding/json"
	"runtime"
	"testing"
	"time"
)

func TestJSONHasUpstreamKeyOrderAndNulls(t *testing.T) {
	got, err := json.Marshal(Stats{Version: "1.3.0", Health: "OK", StartTime: 7, Topics: []Topic{{
		Name: "t", Channels: []Channel{{Name: "c"}},
	}}})
	want := `{"version":"1.3.0","health":"OK","start_time":7,"topics":[{"topic_name":"t","channels":[{"channel_name":"c","depth":0,"backend_depth":0,"in_flight_count":0,"deferred_count":0,"message_count":0,"requeue_count":0,"timeout_count":0,"client_count":0,"clients":null,"paused":false,"e2e_processing_latency":{"count":0,"percentiles":null}}],"depth":0,"backend_depth":0,"message_count":0,"message_bytes":0,"paused":false,"e2e_processing_latency":{"count":0,"percentiles":null}}],"producers":null}`
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

func TestReadMemoryAgreesWithReadMemStats(t *testing.T) {
	runtime.GC()
	m := ReadMemory()
	if m.HeapObjects == 0 || m.HeapInUseBytes == 0 || m.NextGCBytes == 0 || m.GCTotalRuns == 0 || m.GCPauseUsec100 < m.GCPauseUsec95 {
		t.Errorf("got %+v, want nonzero heap and GC values, and ordered pauses", m)
	}
	var old runtime.MemStats
	runtime.ReadMemStats(&old)
	if near := func(a, b uint64) bool { return a < 2*b+1<<20 && b < 2*a+1<<20 }; !near(m.HeapIdleBytes, old.HeapIdle) ||
		!near(m.HeapInUseBytes, old.HeapInuse) || !near(m.HeapReleasedBytes, old.HeapReleased) || !near(m.HeapObjects, old.HeapObjects) {
		t.Errorf("got %+v, want values near %+v", m, old)
	}
}

func TestPauseQuantilesUseUpstreamFormula(t *testing.T) {
	var pauses []time.Duration
	if got := pauseUsec(pauses, 1); got != 0 {
		t.Errorf("without pauses: got %d, want 0", got)
	}
	for i := range 100 {
		pauses = append(pauses, time.Duration(i)*time.Microsecond)
	}
	for q, want := range map[float64]uint64{1: 99, 0.99: 99, 0.95: 95} {
		if got := pauseUsec(pauses, q); got != want {
			t.Errorf("%v: got %d, want %d", q, got, want)
		}
	}
}
