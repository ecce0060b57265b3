package history

import (
	"testing"
	"time"
)

func TestBoundsStayOnAFastDisk(t *testing.T) {
	for drill, want := range bounds {
		if got, _ := (&Header{Fsync: 5 * ms}).BoundOf(drill); got != want {
			t.Errorf("%s: got %+v, want %+v", drill, got, want)
		}
	}
}

func TestSlowDiskAddsTheNecessaryFsyncsToABound(t *testing.T) {
	for _, tt := range []struct {
		drill  string
		fsync  time.Duration
		outage int // in milliseconds
		want   Status
	}{
		{"leader-stop", 5 * ms, 200, Missed},
		{"leader-stop", 19 * ms, 340, Holds},
		{"leader-stop", 19 * ms, 380, Missed},
		{"follower-kill", 19 * ms, 120, Holds},
		{"follower-kill", 19 * ms, 200, Missed},
	} {
		run := writesStop(tt.outage).fault("stop", "n1", tt.drill, 1_000, 4_000).header(func(h *Header) { h.Fsync = tt.fsync })
		if c := claims(run.done())["drill/"+tt.drill+"/writes"]; c.Status != tt.want {
			t.Errorf("%+v: got %+v", tt, c)
		}
	}
}
