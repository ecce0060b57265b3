package presence

import (
	"encoding/json"
	"strconv"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
)

// A stored audit log can contain renewals, which repeat an earlier entry.
func TestRenewalDoesNotOverrideALaterEntry(t *testing.T) {
	r, index := fsm.New(), uint64(0)
	commit := func(m *fsmpb.Mutation) {
		index++
		r.Apply(index, 1, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{m}})
	}
	absence := func(id string, over bool) {
		text, _ := json.Marshal(cluster.Absence{NSQD: "a:4151", Since: time.Now(), Over: over})
		commit(fsm.Record(cluster.AbsencePrefix+id, text))
	}
	wantAbsent := func(want int) {
		t.Helper()
		if got := Absences(r.View(), time.Now()); len(got) != want {
			t.Errorf("the absences are %v, want %d", got, want)
		}
	}
	absence("a:4151/1", false)
	absence("a:4151/1"+cluster.Renewed+"1/1", false)
	wantAbsent(1)
	absence("a:4151/1/over", true)
	absence("a:4151/1"+cluster.Renewed+"1/2", false)
	wantAbsent(0)
	absence("a:4151/2", false)
	wantAbsent(1)
}

// A primary stays absent for one day after its failover, or longer if the replica disappeared before it
// had replicated the messages. Audit log eviction does not affect this.
func TestAbsenceExpiresADayAfterACompleteFailover(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		name        string
		ago         time.Duration // since the failover
		replicaGone time.Duration // after the failover; 0: it is registered
		replicated  bool
		want        int // absences, including the replica's
	}{
		{"an hour ago", time.Hour, 0, true, 1},
		{"two days ago", 48 * time.Hour, 0, true, 0},
		{"two days ago, and the replica disappeared a second later", 48 * time.Hour, time.Second, false, 2},
		{"two days ago, and the replica disappeared a day later", 48 * time.Hour, 24 * time.Hour, true, 1},
	} {
		r, index := fsm.New(), uint64(0)
		commit := func(m *fsmpb.Mutation) {
			index++
			r.Apply(index, 1, &fsmpb.Batch{Writer: "n1", Epoch: 1, Sequence: index, Mutations: []*fsmpb.Mutation{m}})
		}
		note := func(id string, what any) {
			text, err := json.Marshal(what)
			if err != nil {
				t.Fatal(err)
			}
			commit(fsm.Record(id, text))
		}
		at := now.Add(-tt.ago)
		commit(stored.Mutation("A", 0, replicaset.Config{
			Primary: replicaset.Member{ID: "A", Address: "a:4151"}, Epoch: 1, State: replicaset.FailedOver,
			Failover: replicaset.Failover{By: replicaset.Member{ID: "B", Address: "b:4151"}, At: at, Replicated: tt.replicated},
		}))
		note(cluster.AbsencePrefix+"a:4151/1", cluster.Absence{NSQD: "a:4151", Since: at.Add(-time.Second)}) // recorded after the failover, because an absence takes 5 s
		if tt.replicaGone > 0 {
			note(cluster.AbsencePrefix+"b:4151/1", cluster.Absence{NSQD: "b:4151", Since: at.Add(tt.replicaGone)})
		} else {
			commit(fsm.OpenSession(1, nsqd("B", "b")))
		}
		commit(fsm.UpdateIncidents(Import(r.View(), now)))
		for i := range 5000 {
			commit(fsm.Record(strconv.Itoa(i), []byte("{}")))
		}
		if got := statusOf(r.View(), now).Absent; len(got) != tt.want {
			t.Errorf("%s: the absences are %v, want %d", tt.name, got, tt.want)
		}
	}
}
