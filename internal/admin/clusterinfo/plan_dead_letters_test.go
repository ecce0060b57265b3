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
		holders int
	}{
		{"killed", &Cluster{Absent: absent}, 1},
		{"upstream nsqlookupd", nil, 1},
		{"scaled down", &Cluster{}, 0},
		{"failed over", &Cluster{Absent: absent, Taken: []cluster.Copy{{NSQD: "a"}}}, 0},
		{"permanently lost", &Cluster{Absent: []cluster.Absence{{NSQD: "a", WrittenOff: true}}}, 0},
	} {
		now := time.Now()
		v := NewView(now, []*Lookupd{{Address: "n1", State: Up, AnsweredAt: now, Cluster: c.status}}, []*Node{{Address: "a", State: Down, GoneSince: now}})
		p, err := v.PlanDeadLetters(DeadLetterQuery{Topic: "dead"})
		if err != nil {
			t.Fatal(err)
		}
		if len(p.Holders) != c.holders {
			t.Errorf("%s: the holders are %v, want %d", c.name, p.Holders, c.holders)
		}
	}
}
