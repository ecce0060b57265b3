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

func TestSlowDiskCostsMoreInDrillsThatStopMembers(t *testing.T) {
	h := &Header{Fsync: 20 * ms}
	paused, _ := h.BoundOf("pause-all")
	elected, _ := h.BoundOf("no-quorum")
	if paused.Recovery != elected.Recovery {
		t.Errorf("pause-all has the bound %s, want the %s of an election", paused.Recovery, elected.Recovery)
	}
	if b, _ := h.BoundOf("throttled-members"); b.WriteGap != 16_250*ms || b.LeaderChanges != 3 {
		t.Errorf("throttled-members has the bounds %+v, want 16.25 s and 3 leader changes", b)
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
