package web

import (
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/health"
)

func TestProblemsAreSilencedAndUnsilenced(t *testing.T) {
	f := healthyFake()
	addTopic(f.v, "zz", f.v.Nodes[:1], map[string][2]int64{"cold": {10, 0}})
	s := newSite(t, f, "")
	const id = "no-consumer|zz|cold||"
	got := s.get("/")
	got.want(t, 200, "Channel zz / cold has messages and no consumer.", "Silence…")
	if leads := `href="/known?id=no-consumer%7Czz%7Ccold%7C%7C"`; !strings.Contains(got.body, leads) {
		t.Errorf("no link with %s", leads)
	}
	s.get("/known?id="+id).want(t, 200, "Channel zz / cold has messages and no consumer.", "until Monday")
	s.get("/known?id=over").want(t, 200, "This problem is no longer reported.")
	if got := s.post("/known", "id", id, "for", "until Monday", "why", "cold storage"); got.status != 303 {
		t.Fatalf("status %d, want 303:\n%s", got.status, got.text())
	}
	a := f.executed[0]
	monday := time.Date(2026, 3, 16, 6, 0, 0, 0, time.UTC)
	if a.Name != "acknowledge_problem" || len(a.Problems) != 1 || a.Problems[0] != id || a.Silence == nil || !a.Silence.Until.Equal(monday) || a.Silence.Severity != health.Degraded || a.Silence.Why != "cold storage" {
		t.Errorf("executed %+v with the silence %+v, want %s silenced until %v", a, a.Silence, id, monday)
	}
	if got := s.post("/known", "id", id, "for", "ever"); got.status != 400 {
		t.Errorf("an invalid duration returns %d, want 400", got.status)
	}

	f.silences = map[string]health.Silence{id: *a.Silence}
	got = s.get("/")
	got.want(t, 200, "Nothing new is wrong, and 1 problem is silenced: Channel zz / cold has messages and no consumer.", "No new problems.", "1 silenced problem", "Silenced by ann until Monday 16 March 06:00 UTC: cold storage")
	if fs := htmlFaults(got.body, ""); fs != nil {
		t.Error(fs)
	}
	s.get("/topics/zz/cold").want(t, 200, "has messages and no consumer") // the detail page still lists it
	s.post("/known", "action", "withdraw", "id", id)
	if last := f.executed[len(f.executed)-1]; last.Name != "withdraw_notice" || strings.Join(last.Problems, "") != id {
		t.Errorf("executed %+v, want withdraw_notice", last)
	}
}

func TestPlannedWorkIsSilencedInAdvance(t *testing.T) {
	f := healthyFake()
	addTopic(f.v, "zz", f.v.Nodes[:1], map[string][2]int64{"cold": {0, 1}})
	s := newSite(t, f, "")
	if got := s.get("/"); !strings.Contains(got.body, `href="/known"`) {
		t.Error("the overview has no link to the form")
	}
	s.post("/known", "subject", "zz/colt", "for", "an hour").want(t, 400, "There is no channel zz/colt. Did you mean channel zz/cold?")
	s.post("/known", "subject", "zz/cold", "for", "for good: it is meant to be so").want(t, 400, "requires a duration or a limit")
	if got := s.post("/known", "subject", " zz / cold", "for", "an hour", "why", "upgrade"); got.status != 303 || len(f.executed) != 1 {
		t.Fatalf("status %d after %d actions, want 303 after one:\n%s", got.status, len(f.executed), got.text())
	}
	const key = "planned|zz|cold||"
	a := f.executed[0]
	if len(a.Problems) != 1 || a.Problems[0] != key || a.Silence.Severity != health.Degraded {
		t.Fatalf("executed %+v with the silence %+v", a, a.Silence)
	}

	f = healthyFake()
	addTopic(f.v, "zz", f.v.Nodes[:1], map[string][2]int64{"cold": {10, 0}})
	f.silences = map[string]health.Silence{key: *a.Silence}
	s = newSite(t, f, "")
	s.get("/").want(t, 200, "Nothing new is wrong, and 1 problem is silenced")
	got := s.get("/known")
	got.want(t, 200, "Silence planned work", "channel zz/cold", "Silenced by ann until")
	if fs := htmlFaults(got.body, ""); fs != nil {
		t.Error(fs)
	}
	s.post("/known", "action", "withdraw", "id", "no-consumer|zz|cold||")
	if last := f.executed[0]; last.Name != "withdraw_notice" || strings.Join(last.Problems, "") != key {
		t.Errorf("executed %+v, want the removal of %s", last, key)
	}
}
