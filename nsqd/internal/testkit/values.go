package testkit

import (
	"runtime"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/version"
)

// Texts converts bodies to strings.
func Texts(bodies [][]byte) []string {
	var s []string
	for _, b := range bodies {
		s = append(s, string(b))
	}
	return s
}

// SomeStats returns sample stats with a topic that has two channels, and an ephemeral topic.
func SomeStats() stats.Stats {
	latency := stats.Latency{Count: 3, Percentiles: []map[string]float64{{"quantile": 0.99, "value": 1.5e6}}}
	return stats.Stats{
		Version:   version.Version,
		Health:    "OK",
		StartTime: 1000,
		Topics: []stats.Topic{
			{
				Name: "orders", Depth: 4, BackendDepth: 3, MessageCount: 123, MessageBytes: 6150, Paused: true, E2ELatency: latency,
				Channels: []stats.Channel{
					{
						Name: "billing", Depth: 2, BackendDepth: 1, InFlightCount: 7, DeferredCount: 8, MessageCount: 123,
						RequeueCount: 9, TimeoutCount: 3, ClientCount: 1, E2ELatency: latency,
						Clients: []stats.Client{{
							ClientID: "c", Hostname: "host", Version: "V2", RemoteAddress: "10.0.0.1:5000", State: 3,
							ReadyCount: 25, InFlightCount: 7, MessageCount: 123, FinishCount: 100, RequeueCount: 9,
							ConnectTime: 1000, UserAgent: "go-nsq/1.1.0",
						}},
					},
					{Name: "tail#ephemeral", Paused: true, Clients: []stats.Client{}},
				},
			},
			{Name: "x#ephemeral", MessageCount: 1, MessageBytes: 2, Channels: []stats.Channel{}},
		},
		Producers: []stats.Client{{
			Hostname: "far-away.example.com", Version: "V2", RemoteAddress: "10.0.0.2:6000", ConnectTime: 4000,
			UserAgent: "p", PubCounts: []stats.PubCount{{Topic: "orders", Count: 100}, {Topic: "x#ephemeral", Count: 1}},
		}},
	}
}

// On returns the selector of a policy.
func On(topic, channel string) policy.Selector {
	return policy.Selector{Topic: topic, Channel: channel}
}

// NonfatalErrors is an IDENTIFY that keeps the connection open after a publish to a full queue.
var NonfatalErrors = Identify(`"nonfatal_publish_errors":true`)

// Eventually fails the test unless a condition becomes true within nsqtest.Timeout.
var Eventually = nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 5 * time.Millisecond}.Until

// Elapsed fails the test unless exactly want has passed since begun.
func Elapsed(t testing.TB, begun time.Time, want time.Duration, what string) {
	t.Helper()
	if got := time.Since(begun); got != want {
		t.Errorf("%s after %v, want %v", what, got, want)
	}
}

// Heap returns the size of the live heap in bytes.
func Heap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
