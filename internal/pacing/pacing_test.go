package pacing

import (
	"runtime"
	"runtime/metrics"
	"testing"
)

func TestOnlyIndexesLowerTheHeadroom(t *testing.T) {
	for _, tt := range []struct {
		live, index int64
		want        int
	}{{0, 0, 100}, {40, 0, 100}, {1000, 0, 100}, {50, 8, 68}, {100, 60, 24}, {1000, 60, 92}, {1000, 968, 24}, {100, 500, 17}} {
		if got := percentFor(tt.live, 32, tt.index); got != tt.want {
			t.Errorf("%d live with an index of %d: %d%%, want %d%%", tt.live, tt.index, got, tt.want)
		}
	}
}

func TestCollectorFollowsTheIndex(t *testing.T) {
	await := func(lowered bool) {
		setting := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		for metrics.Read(setting); setting[0].Value.Uint64() < defaultPercent != lowered; metrics.Read(setting) {
			runtime.GC()
		}
	}
	Start(0)
	AddIndex(1 << 30)
	await(true)
	AddIndex(-1 << 30)
	await(false)
}
