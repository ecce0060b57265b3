package series

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

func TestLeaderPeriods(t *testing.T) {
	start := time.Unix(1_700_000_000, 0)
	at := func(second int) time.Time { return start.Add(time.Duration(second) * time.Second) }
	led := func(node string, term uint64, since int) *clusterinfo.Cluster {
		c := &clusterinfo.Cluster{Leader: node, Term: term}
		if node != "" && since != 0 {
			c.Members = []*clusterinfo.Member{{ID: node, LeaderSinceMS: at(since).UnixMilli()}}
		}
		return c
	}
	tests := []struct {
		name    string
		seen    []*clusterinfo.Cluster // one per second; nil: no nsqlookupd responds
		want    []string               // node term from-to
		started []string               // the periods that Observe reports as started
	}{
		{"a leader without a start time", []*clusterinfo.Cluster{led("a", 1, 0), led("a", 1, 0)}, []string{"a 1 0-"}, nil},
		{"a leader from before the first View", []*clusterinfo.Cluster{led("a", 1, -100)}, []string{"a 1 -100-"}, nil},
		{"a change within a second", []*clusterinfo.Cluster{led("a", 1, 0), led("b", 2, 0)},
			[]string{"a 1 0-0", " 2 0-1", "b 2 1-"}, []string{"b 2"}},
		{"no leader for a while", []*clusterinfo.Cluster{led("a", 1, 0), led("", 1, 0), led("", 3, 0), led("c", 4, 3)},
			[]string{"a 1 0-1", " 3 1-3", "c 4 3-"}, []string{" 1", "c 4"}},
		{"the same leader in another term", []*clusterinfo.Cluster{led("a", 1, 0), led("", 1, 0), led("a", 3, 0)},
			[]string{"a 1 0-1", " 1 1-2", "a 3 2-"}, []string{" 1", "a 3"}},
		{"no response", []*clusterinfo.Cluster{led("a", 1, 0), nil, nil, led("a", 1, 0)}, []string{"a 1 0-"}, nil},
		{"no response, then another leader", []*clusterinfo.Cluster{led("a", 1, 0), nil, nil, led("b", 2, 0)},
			[]string{"a 1 0-0", "b 2 3-"}, []string{"b 2"}},
		{"not replicated", []*clusterinfo.Cluster{nil, nil}, nil, nil},
		{"a clock that is ahead", []*clusterinfo.Cluster{led("a", 1, 0), led("", 1, 0), led("b", 2, 900)},
			[]string{"a 1 0-1", " 1 1-2", "b 2 2-"}, []string{" 1", "b 2"}},
	}
	for _, tt := range tests {
		var l LeaderLog
		var started []string
		for i, c := range tt.seen {
			if r := l.Observe(c, at(i)); r != nil {
				started = append(started, fmt.Sprintf("%s %d", r.Node, r.Term))
			}
		}
		var got []string
		for _, r := range l.Within(time.Hour, at(len(tt.seen))) {
			text := fmt.Sprintf("%s %d %d-", r.Node, r.Term, int(r.From.Sub(start).Seconds()))
			if !r.To.IsZero() {
				text += fmt.Sprint(int(r.To.Sub(start).Seconds()))
			}
			got = append(got, text)
		}
		if !slices.Equal(got, tt.want) || !slices.Equal(started, tt.started) {
			t.Errorf("%s: periods %q, started %q; want %q and %q", tt.name, got, started, tt.want, tt.started)
		}
	}
}

// A leader's reported start time makes the leaderless period exact.
func TestLeaderPeriodStartsAtTheReportedTime(t *testing.T) {
	start := time.Unix(1_700_000_000, 0)
	var l LeaderLog
	l.Observe(&clusterinfo.Cluster{Leader: "a", Term: 1}, start)
	l.Observe(&clusterinfo.Cluster{Leader: "b", Term: 2, Members: []*clusterinfo.Member{
		{ID: "b", LeaderSinceMS: start.Add(400 * time.Millisecond).UnixMilli()},
	}}, start.Add(time.Second))
	periods := l.Within(time.Hour, start.Add(time.Second))
	if len(periods) != 3 || periods[2].From.Sub(start) != 400*time.Millisecond || periods[1].Node != "" {
		t.Errorf("periods are %+v, want no leader until 400 ms and then b", periods)
	}
}

func TestLeaderPeriodsAreBounded(t *testing.T) {
	var l LeaderLog
	start := time.Unix(1_700_000_000, 0)
	for i := range 2 * maxLeaderPeriods {
		l.Observe(&clusterinfo.Cluster{Leader: fmt.Sprint(i), Term: uint64(i)}, start.Add(time.Duration(i)*time.Second))
	}
	if len(l.periods) != maxLeaderPeriods {
		t.Errorf("%d periods are kept, want %d", len(l.periods), maxLeaderPeriods)
	}
	if got := len(l.Within(10*time.Second, start.Add(2*maxLeaderPeriods*time.Second))); got > 20 {
		t.Errorf("%d periods within ten seconds, want at most 20", got)
	}
}
