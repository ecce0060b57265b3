package clusterinfo

import (
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
)

func TestOnlyAnNSQDThatMayReturnFailsADeadLetterPlan(t *testing.T) {
	absent := []cluster.Absence{{NSQD: "a"}}
	for _, c := range []struct {
		name    string
		status  *Cluster
		gone    time.Duration
		holders int
	}{
		{"killed", &Cluster{Absent: absent}, time.Hour, 1},
		{"upstream nsqlookupd", nil, time.Hour, 1},
		{"killed a moment ago", &Cluster{}, time.Second, 1},
		{"scaled down", &Cluster{}, time.Hour, 0},
		{"failed over", &Cluster{Absent: absent, Taken: []cluster.Copy{{NSQD: "a", Completeness: "complete"}}}, time.Hour, 0},
		{"failed over in part", &Cluster{Absent: absent, Taken: []cluster.Copy{{NSQD: "a", Completeness: "incomplete"}}}, time.Hour, 1},
		{"permanently lost", &Cluster{Absent: []cluster.Absence{{NSQD: "a", WrittenOff: true}}}, time.Hour, 0},
	} {
		now := time.Now()
		v := NewView(now, []*Lookupd{{Address: "n1", State: Up, AnsweredAt: now, Cluster: c.status}}, []*Node{{Address: "a", State: Down, GoneSince: now.Add(-c.gone)}})
		p, err := v.PlanDeadLetters(DeadLetterQuery{Topic: "dead"})
		if err != nil {
			t.Fatal(err)
		}
		if len(p.Holders) != c.holders {
			t.Errorf("%s: the holders are %v, want %d", c.name, p.Holders, c.holders)
		}
	}
}
