package pacing

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"time"
)

func TestOnlyIndexesLowerTheHeadroom(t *testing.T) {
	for _, tt := range []struct {
		live, index int64
		want        int
	}{{0, 0, 100}, {40, 0, 100}, {1000, 0, 100}, {50, 8, 68}, {100, 60, 24}, {1000, 60, 92}, {1000, 968, 24}, {100, 500, 17}} {
		if got := (&pacer{ballast: 32, allowance: 32}).percentFor(tt.live, tt.index); got != tt.want {
			t.Errorf("%d live with an index of %d: %d%%, want %d%%", tt.live, tt.index, got, tt.want)
		}
	}
}

func TestAllowanceFollowsTheAllocationRate(t *testing.T) {
	p := &pacer{ballast: 32, allowance: 8}
	const fast, steady, slow = shortInterval / 2, 2 * shortInterval, 2 * longInterval
	for i, step := range []struct {
		interval time.Duration
		percent  int
	}{{steady, 25}, {fast, 50}, {steady, 50}, {fast, 100}, {fast, 100}, {slow, 50}, {slow, 25}, {slow, 25}} {
		p.adapt(step.interval)
		if got := p.percentFor(32, 0); got != step.percent {
			t.Fatalf("cycle %d, after %v: %d%%, want %d%%", i, step.interval, got, step.percent)
		}
	}
}

func TestCollectorFollowsTheIndex(t *testing.T) {
	await := func(lowered bool) {
		setting := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		for metrics.Read(setting); setting[0].Value.Uint64() < 100 != lowered; metrics.Read(setting) {
			runtime.GC()
		}
	}
	Start(0)
	await(false)
	AddIndex(1 << 30)
	await(true)
	AddIndex(-1 << 30)
	await(false)
}
