package clusterinfo

import (
	"testing"
	"time"
)

func TestViewPrefersTheLeadersClusterStatus(t *testing.T) {
	now := time.Now()
	reporting := func(state State, role string, term uint64, age time.Duration) *Lookupd {
		l := &Lookupd{Address: role, State: state, AnsweredAt: now.Add(-age)}
		if role != "upstream" {
			l.Cluster = &Cluster{Role: role, Term: term}
		}
		return l
	}
	for name, tt := range map[string]struct {
		lookupds []*Lookupd
		want     int // -1 means none
	}{
		"none":                        {nil, -1},
		"upstream":                    {[]*Lookupd{reporting(Up, "upstream", 0, 0)}, -1},
		"the leader":                  {[]*Lookupd{reporting(Up, "follower", 5, 0), reporting(Up, "leader", 5, time.Second)}, 1},
		"the newer leader":            {[]*Lookupd{reporting(Up, "leader", 4, 0), reporting(Up, "leader", 5, time.Second)}, 1},
		"the leader does not respond": {[]*Lookupd{reporting(Suspect, "leader", 5, 0), reporting(Up, "follower", 5, time.Second), reporting(Up, "follower", 5, 0)}, 2},
		"alone":                       {[]*Lookupd{reporting(Up, "upstream", 0, 0), reporting(Up, "alone", 1, 0)}, 1},
		"all are down":                {[]*Lookupd{reporting(Down, "leader", 5, 0)}, -1},
	} {
		c, from := (&View{Lookupds: tt.lookupds}).Cluster()
		if tt.want < 0 {
			if c != nil || from != nil {
				t.Errorf("%s: got %+v from %+v, want no cluster", name, c, from)
			}
			continue
		}
		if from != tt.lookupds[tt.want] || c != from.Cluster {
			t.Errorf("%s: got the status of %+v, want that of %+v", name, from, tt.lookupds[tt.want])
		}
	}
}

func TestMaxLatencyMergesPercentiles(t *testing.T) {
	of := func(count int, values ...float64) *LatencyStats {
		l := &LatencyStats{Count: count}
		for i := 0; i < len(values); i += 2 {
			l.Percentiles = append(l.Percentiles, map[string]float64{"quantile": values[i], "value": values[i+1]})
		}
		return l
	}
	// The nsqds may track different percentiles.
	got := maxLatency(maxLatency(maxLatency(nil, of(1, .99, 5, .5, 3)), nil), of(2, .5, 4, .95, 1, .99, 2))
	equal(t, "greatest", got, of(3, .99, 5, .5, 4, .95, 1))
	equal(t, "without latencies", maxLatency(nil, nil), (*LatencyStats)(nil))
	malformed := &LatencyStats{Percentiles: []map[string]float64{nil, {"value": 7}, {"quantile": .5}}}
	equal(t, "with malformed percentiles", maxLatency(nil, malformed), of(0, .5, 0))
}
