package ops

import (
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"
)

// Two alerts depend on the history of samples. Planned work must raise neither.
func TestTrendAlertsIgnorePlannedWork(t *testing.T) {
	t.Parallel()
	type samples map[string][3]float64 // before, during and after the event
	free, depth, voters := [3]float64{20e9, 15e9, 10e9}, [3]float64{0, 1e6, 2e6}, [3]float64{3, 3, 3}
	for _, c := range []struct {
		name, job, want string
		samples
	}{
		{"elections", "nsqlookupd", "NSQElections", samples{"nsqlookupd_raft_voters": voters, "nsqlookupd_raft_term": {2, 5, 8}}},
		{"two rolling restarts", "nsqlookupd", "", samples{"nsqlookupd_raft_voters": voters, "nsqlookupd_raft_term": {2, 5, 8}, "process_start_time_seconds": {1, 2, 3}}},
		{"crash loop", "nsqlookupd", "NSQElections", samples{"nsqlookupd_raft_voters": voters, "nsqlookupd_raft_term": {2, 6, 10}, "process_start_time_seconds": {1, 2, 3}}},
		{"growth", "nsqd", "NSQDDiskFills", samples{"nsqd_disk_free_bytes": free, "nsqd_depth_messages": depth}},
		{"restart", "nsqd", "", samples{"nsqd_disk_free_bytes": free, "nsqd_depth_messages": depth, "nsqd_start_time_seconds": {1, 2, 2}}},
		{"hand-over", "nsqd", "", samples{"nsqd_disk_free_bytes": free, "nsqd_depth_messages": depth, "nsqd_copies_importing_messages": {0, 1e6, 0}}},
	} {
		const eventMinute = 35
		p, got := newPrometheus(t), ""
		p.rules = slices.DeleteFunc(p.rules, func(r rulefmt.Rule) bool { return r.Alert != "NSQElections" && r.Alert != "NSQDDiskFills" })
		for minute := range 3 * eventMinute {
			p.now = p.now.Add(time.Minute)
			phase := min(max(minute-eventMinute+1, 0), 2)
			for name, values := range c.samples {
				for _, instance := range []string{"a", "b", "c"} {
					p.add(labels.FromStrings("__name__", name, "job", c.job, "instance", instance), values[phase])
				}
			}
			for _, a := range p.evaluate() {
				got = a.name
			}
		}
		if got != c.want {
			t.Errorf("%s raises %q, want %q", c.name, got, c.want)
		}
	}
}
