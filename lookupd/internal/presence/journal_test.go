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

// An entry that is written anew does not undo what was said of its nsqd since.
func TestRenewalsAreNoNews(t *testing.T) {
	r, index := fsm.New(), uint64(0)
	say := func(m *fsmpb.Mutation) {
		index++
		r.Apply(index, 1, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{m}})
	}
	absence := func(id string, over bool) {
		text, _ := json.Marshal(cluster.Absence{NSQD: "a:4151", Since: time.Now(), Over: over})
		say(fsm.Record(cluster.AbsencePrefix+id, text))
	}
	fill := func() {
		for range 1100 {
			say(fsm.Record(strconv.FormatUint(index, 10), []byte("{}")))
		}
	}
	missed := func(want int) {
		t.Helper()
		if got := Absences(r.View(), time.Now()); len(got) != want {
			t.Errorf("%v are missed, want %d", got, want)
		}
	}
	absence("a:4151/1", false)
	for range 3 {
		fill()
		renewals := Renewals(r.View(), time.Now())
		if len(renewals) != 1 {
			t.Fatalf("%d renewals, want 1: %v", len(renewals), renewals)
		}
		for range 3 { // each member says it
			say(renewals[0])
		}
		missed(1)
	}
	fill()
	late := Renewals(r.View(), time.Now())
	absence("a:4151/1/over", true)
	say(late[0])
	missed(0)
	absence("a:4151/2", false)
	missed(1)
}

// Another nsqd delivers what one had when it was taken over, not what came once that was back.
func TestTakenBeforeItWentAgain(t *testing.T) {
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
			t.Errorf("after %s: %v, want %d; returned %v, want %d", step.id, got, step.want, returned, step.returned)
		}
	}
}

// One whose messages another delivers is missed for a day, and not longer: unless that one went before it had
// them all. However much else is noted, that is known.
func TestForHowLongWhoWasTakenOverIsMissed(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		name       string
		ago        time.Duration // since it was taken over
		keeperGone time.Duration // after that; 0: it is there
		want       int           // absent, with the keeper
	}{
		{"since an hour", time.Hour, 0, 1},
		{"since two days", 48 * time.Hour, 0, 0},
		{"since two days, and the keeper went soon after", 48 * time.Hour, time.Second, 2},
		{"since two days, and the keeper went a day later", 48 * time.Hour, 24 * time.Hour, 1},
	} {
		r, index := fsm.New(), uint64(0)
		say := func(m *fsmpb.Mutation) {
			index++
			r.Apply(index, 1, &fsmpb.Batch{Writer: "n1", Epoch: 1, Sequence: index, Mutations: []*fsmpb.Mutation{m}})
		}
		note := func(id string, what any) {
			text, err := json.Marshal(what)
			if err != nil {
				t.Fatal(err)
			}
			say(fsm.Record(id, text))
		}
		at := now.Add(-tt.ago)
		note(cluster.CopyPrefix+"A/1/taken", cluster.Copy{ID: "A", NSQD: "a:4151", Keeper: "b:4151", Since: at, Taken: true})
		note(cluster.AbsencePrefix+"a:4151/1", cluster.Absence{NSQD: "a:4151", Since: at.Add(-time.Second)}) // it is noted after 5 s
		if tt.keeperGone > 0 {
			note(cluster.AbsencePrefix+"b:4151/1", cluster.Absence{NSQD: "b:4151", Since: at.Add(tt.keeperGone)})
		} else {
			say(fsm.OpenSession(1, nsqd("", "b")))
		}
		for i := range 5000 {
			if i%100 == 0 {
				for _, m := range Renewals(r.View(), now) {
					say(m)
				}
			}
			say(fsm.Record(strconv.Itoa(i), []byte("{}")))
		}
		if got := statusOf(r.View(), now).Absent; len(got) != tt.want {
			t.Errorf("%s: %v are missed, want %d", tt.name, got, tt.want)
		}
	}
}
