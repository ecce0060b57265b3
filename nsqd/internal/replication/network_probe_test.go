package replication

import (
	"context"
	"math"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestProbesDoNotWaitForDeadCandidates(t *testing.T) {
	const ms, dead, none = time.Millisecond, time.Hour, math.MaxInt
	type nsqd struct {
		preferred bool
		delay     time.Duration
		load      int
	}
	for name, c := range map[string]struct {
		nsqds []nsqd
		want  []int
		took  time.Duration
	}{
		"all answer":                  {[]nsqd{{true, 10 * ms, 2}, {true, 50 * ms, 1}}, []int{2, 1}, 50 * ms},
		"a fallback is dead":          {[]nsqd{{true, 10 * ms, 2}, {false, dead, 1}}, []int{2, none}, 10 * ms},
		"one distant zone is dead":    {[]nsqd{{true, dead, 1}, {true, 300 * ms, 2}, {false, 10 * ms, 3}}, []int{none, 2, 3}, 400 * ms},
		"all distant zones are dead":  {[]nsqd{{true, dead, 1}, {true, dead, 2}, {false, 10 * ms, 3}}, []int{none, none, 3}, 410 * ms},
		"a full nsqd is not suitable": {[]nsqd{{true, 10 * ms, none}, {false, 800 * ms, 1}}, []int{none, 1}, 800 * ms},
		"all are dead":                {[]nsqd{{true, dead, 1}, {false, dead, 1}}, []int{none, none}, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var probes []Probe
				for i, n := range c.nsqds {
					probes = append(probes, Probe{Address: strconv.Itoa(i), Preferred: n.preferred})
				}
				began := sync.OnceValue(time.Now)
				loads := gatherLoads(t.Context(), probes, true, func(ctx context.Context, p Probe) int {
					began()
					n := c.nsqds[slices.Index(probes, p)]
					select {
					case <-time.After(n.delay):
						return n.load
					case <-ctx.Done():
						return none
					}
				})
				if took := time.Since(began()); !slices.Equal(loads, c.want) || took != c.took {
					t.Errorf("loads %v after %v, want %v after %v", loads, took, c.want, c.took)
				}
			})
		})
	}
}
