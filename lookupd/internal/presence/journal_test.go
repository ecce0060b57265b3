package presence

import (
	"encoding/json"
	"strconv"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
)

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
	fill := func() {
		for range 1100 {
			commit(fsm.Record(strconv.FormatUint(index, 10), []byte("{}")))
		}
	}
	wantAbsent := func(want int) {
		t.Helper()
		if got := Absences(r.View(), time.Now()); len(got) != want {
			t.Errorf("the absences are %v, want %d", got, want)
		}
	}
	absence("a:4151/1", false)
	for range 3 {
		fill()
		renewals := Renewals(r.View(), time.Now())
		if len(renewals) != 1 {
			t.Fatalf("%d renewals, want 1: %v", len(renewals), renewals)
		}
		for range 3 { // each member proposes the renewal
			commit(renewals[0])
		}
		wantAbsent(1)
	}
	fill()
	late := Renewals(r.View(), time.Now())
	absence("a:4151/1/over", true)
	commit(late[0])
	wantAbsent(0)
	absence("a:4151/2", false)
	wantAbsent(1)
}

// A failover covers the messages of its time, and not those that the primary received after its return.
func TestFailoverDoesNotCoverALaterAbsence(t *testing.T) {
	r, index, now := fsm.New(), uint64(0), time.Now()
	for _, step := range []struct {
		id             string
		what           any
		want, returned int
	}{
		{cluster.AbsencePrefix + "a:4151/1", cluster.Absence{NSQD: "a:4151", Since: now.Add(-3 * time.Minute)}, 0, 0},
		{cluster.CopyPrefix + "A/1/taken", cluster.Copy{ID: "A", NSQD: "a:4151", Keeper: "b:4151", Since: now.Add(-2 * time.Minute), Taken: true}, 1, 0},
		{cluster.AbsencePrefix + "a:4151/2", cluster.Absence{NSQD: "a:4151", Since: now.Add(-time.Minute)}, 0, 1},
	} {
		text, err := json.Marshal(step.what)
		if err != nil {
			t.Fatal(err)
		}
		index++
		r.Apply(index, 1, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{fsm.Record(step.id, text)}})
		st := statusOf(r.View(), now)
		if got, returned := st.Taken, st.Returned; len(got) != step.want || len(returned) != step.returned {
			t.Errorf("after %s: failovers %v, want %d; returned %v, want %d", step.id, got, step.want, returned, step.returned)
		}
	}
}

// A primary stays absent for one day after its failover, or longer if the replica disappeared before it
// had imported all messages. Audit log eviction does not affect this.
func TestAbsenceExpiresADayAfterACompleteFailover(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		name        string
		ago         time.Duration // since the failover
		replicaGone time.Duration // after the failover; 0: it is registered
		want        int           // absences, including the replica's
	}{
		{"an hour ago", time.Hour, 0, 1},
		{"two days ago", 48 * time.Hour, 0, 0},
		{"two days ago, and the replica disappeared a second later", 48 * time.Hour, time.Second, 2},
		{"two days ago, and the replica disappeared a day later", 48 * time.Hour, 24 * time.Hour, 1},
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
		note(cluster.CopyPrefix+"A/1/taken", cluster.Copy{ID: "A", NSQD: "a:4151", Keeper: "b:4151", Since: at, Taken: true})
		note(cluster.AbsencePrefix+"a:4151/1", cluster.Absence{NSQD: "a:4151", Since: at.Add(-time.Second)}) // recorded after the failover, because an absence takes 5 s
		if tt.replicaGone > 0 {
			note(cluster.AbsencePrefix+"b:4151/1", cluster.Absence{NSQD: "b:4151", Since: at.Add(tt.replicaGone)})
		} else {
			commit(fsm.OpenSession(1, nsqd("", "b")))
		}
		for i := range 5000 {
			if i%100 == 0 {
				for _, m := range Renewals(r.View(), now) {
					commit(m)
				}
			}
			commit(fsm.Record(strconv.Itoa(i), []byte("{}")))
		}
		if got := statusOf(r.View(), now).Absent; len(got) != tt.want {
			t.Errorf("%s: the absences are %v, want %d", tt.name, got, tt.want)
		}
	}
}
