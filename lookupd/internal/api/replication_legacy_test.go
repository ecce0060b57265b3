package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/testkit"
)

// sendAsPrimary sends a request. If that names an nsqd that is not registered, it registers one for
// the duration of the request.
func sendAsPrimary(t *testing.T, reg *testkit.Registry, h http.Handler, request string) *httptest.ResponseRecorder {
	t.Helper()
	_, rest, _ := strings.Cut(request, "&nsqd=")
	if host, _, named := strings.Cut(rest, ":4151"); named && !presence.RosterOf(reg.View()).Has("", host+":4151") {
		reg.Apply(t, fsm.OpenSession(99, testkit.DataProducer("", host, "")))
		defer reg.Apply(t, fsm.EndSession(99))
	}
	return testkit.RequestWithBody(h, request, "")
}

func replicasOfAbsent(v *fsm.View, absent []cluster.Absence) []cluster.Copy {
	st := new(cluster.Status)
	presence.Fill(st, v, absent, time.Now())
	return st.Kept
}

func TestLegacyRoutesRespectReplicationRecordsAndDataIDs(t *testing.T) {
	type list = []*fsmpb.Mutation
	record := func(state replicaset.State) *fsmpb.Mutation {
		c := inSyncAB
		c.State, c.Changed = state, time.Now()
		return stored.Mutation("A", 0, c)
	}
	assign := func(keeper string, since time.Time) *fsmpb.Mutation {
		return fsm.SetCopy(&fsmpb.Copy{Owner: "A", Nsqd: "a:4151", Keeper: keeper, Since: since.UnixNano()}, 0)
	}
	earlier, later := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	old := assign("k:4151", earlier)
	const get, take, keep = "GET /copies?id=A", "POST /copies/take?id=A&keeper=k:4151", "POST /copies/keep?id=A&nsqd=a:4151&keeper=x:4151"
	for _, tt := range []struct {
		name    string
		log     list
		request string
		status  int
		want    string
	}{
		{"the older replica stays until the new one is in sync", list{old, record(replicaset.Degraded)}, get, 200, `"keeper":"k:4151"`},
		{"it can still fail over", list{old, record(replicaset.Degraded)}, take, 200, `"taken":true`},
		{"an in-sync replica supersedes it", list{old, record(replicaset.InSync)}, get, 200, `"keeper":"b:4151"`},
		{"an outdated withdrawal supersedes nothing", list{assign("a:4151", earlier), record(replicaset.Degraded)}, get, 404, "NO_COPIES"},
		{"an upgraded replica supersedes nothing", list{old, record(replicaset.Degraded), fsm.OpenSession(1, testkit.DataProducer("K", "k", "k1"))}, get, 404, "NO_COPIES"},
		{"the primary was rolled back", list{record(replicaset.InSync), assign("k:4151", later)}, get, 200, `"keeper":"k:4151"`},
		{"the primary runs at another address", list{old, fsm.OpenSession(1, testkit.DataProducer("A", "x", "a2"))}, take, 409, "OWNER_REGISTERED"},
		{"another nsqd runs at its address", list{old, fsm.OpenSession(1, testkit.DataProducer("N", "a", "n1"))}, take, 200, `"taken":true`},
		{"keep for an nsqd that is down", list{old}, keep, 409, "NOT_REGISTERED"},
		{"keep for another data directory", list{old, fsm.OpenSession(1, testkit.DataProducer("N", "a", "n1"))}, keep, 409, "NOT_REGISTERED"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				reg := testkit.NewRegistry()
				_, h := newTestAPI(reg)
				for _, m := range tt.log {
					reg.Apply(t, m)
				}
				testkit.WantResponse(t, testkit.Request(h, tt.request), tt.status, tt.want)
			})
		})
	}
}

func TestLegacyFailoverGoesOnlyToTheLatestReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		for _, step := range []struct {
			request string
			status  int
			want    string // a part of the response
		}{
			{"GET /copies?id=A", 404, "NO_COPIES"},
			{"GET /copies", 400, "MISSING_ARG_ID"},
			{"POST /copies/take?id=A&keeper=k1:4151", 404, "NO_COPIES"},
			{"POST /copies/keep?id=A&nsqd=a:4151", 400, "MISSING_ARG_KEEPER"},
			{"POST /copies/keep?id=A&keeper=k1:4151", 400, "MISSING_ARG_NSQD"},
			{"POST /copies/keep?id=a/b&nsqd=a:4151&keeper=k1:4151", 400, "INVALID_ARG_ID"},
			{"POST /copies/keep?nsqd=a:4151&keeper=k1:4151&id=" + strings.Repeat("A", 65), 400, "INVALID_ARG_ID: the id must be 1 to 64 bytes"},
			{"POST /copies/keep?id=A&nsqd=a:4151&keeper=" + strings.Repeat("k", 256), 400, "parameter keeper must be at most 255 bytes"},
			{"POST /copies/keep?id=A&keeper=k1:4151&nsqd=" + strings.Repeat("a", 256), 400, "parameter nsqd must be at most 255 bytes"},
			{"POST /copies/keep?id=A&nsqd=a:4151&keeper=k1:4151", 200, `"keeper":"k1:4151"`},
			{"POST /copies/keep?id=A&nsqd=a:4151&keeper=k2:4151", 200, `"keeper":"k2:4151"`},
			{"POST /copies/keep?id=AB&nsqd=b:4151&keeper=k3:4151", 200, `"keeper":"k3:4151"`},
			{"GET /copies?id=A", 200, `"keeper":"k2:4151"`},
			{"POST /copies/take?id=A&keeper=k1:4151", 409, "NOT_ITS_KEEPER"},
			{"POST /copies/take?id=A&keeper=k2:4151", 200, `"taken":true`},
			{"POST /copies/take?id=A&keeper=k2:4151", 200, `"taken":true`},
			{"GET /copies?id=A&consistent=true", 200, `"taken":true`},
			{"POST /copies/keep?id=A&nsqd=a:4151&keeper=k1:4151", 200, `"keeper":"k1:4151"`}, // the primary has returned
			{"POST /copies/take?id=A&keeper=k2:4151", 409, "NOT_ITS_KEEPER"},
		} {
			if w := sendAsPrimary(t, reg, h, step.request); w.Code != step.status || !strings.Contains(w.Body.String(), step.want) {
				t.Fatalf("%s: %d %s, want %d with %s", step.request, w.Code, w.Body, step.status, step.want)
			}
		}
	})
}

// A registered primary does not count as running if another nsqd has replaced it, if it has missed its
// PINGs, or if its sessions are orphaned.
func TestLegacyFailoverIsRejectedWhileThePrimaryRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		a, h := newTestAPI(reg)
		primary := testkit.Producer(0)
		reg.Apply(t, fsm.OpenSession(1, primary))
		nsqd := presence.Address(primary)
		check := func(when, request string, status int) {
			t.Helper()
			if w := sendAsPrimary(t, reg, h, request); w.Code != status {
				t.Errorf("%s: %s: %d %s, want %d", when, request, w.Code, w.Body, status)
			}
		}
		check("first assignment", "POST /copies/keep?id=A&nsqd="+nsqd+"&keeper=k:4151", 200)
		check("primary is running", "POST /copies/take?id=A&keeper=k:4151", 409)
		check("primary requests the failover", "POST /copies/take?id=A&keeper=k:4151&asked=true", 200)
		check("assignment after the failover", "POST /copies/keep?id=A&nsqd="+nsqd+"&keeper=k:4151", 200)
		check("cloned data directory", "POST /copies/keep?id=A&nsqd=copy:4151&keeper=k2:4151", 409)
		check("new nsqd with an empty disk", "POST /copies/keep?id=B&nsqd="+nsqd+"&keeper=k:4151", 200)
		check("primary was replaced", "POST /copies/take?id=A&keeper=k:4151", 200)
		check("new nsqd is running", "POST /copies/take?id=B&keeper=k:4151", 409)

		pings, id := a.sessions.(fakeSessions), reg.View().Producer(fsm.ProducerID(primary)).Sessions()[0]
		pings[id] = time.Now().UnixNano()
		check("primary sends PINGs", "POST /copies/take?id=B&keeper=k:4151", 409)
		pings[id] = time.Now().Add(-liveness.MissedPings - time.Second).UnixNano()
		check("primary has missed its PINGs", "POST /copies/take?id=B&keeper=k:4151", 200)

		pings[id] = time.Now().UnixNano()
		check("primary has returned", "POST /copies/keep?id=C&nsqd="+nsqd+"&keeper=k:4151", 200)
		check("primary is running again", "POST /copies/take?id=C&keeper=k:4151", 409)
		reg.Apply(t, fsm.OrphanNode("n1", 1, 1))
		check("primary's only member has failed", "POST /copies/take?id=C&keeper=k:4151", 200)
	})
}

// The messages of a primary that lost its disk are delivered even if its successor is lost too.
func TestLegacyPrimaryStaysReplacedAfterItsSuccessorFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		for _, step := range []struct{ request, want string }{
			{"POST /copies/keep?id=A&nsqd=a:4151&keeper=k1:4151", `"id":"A"`},
			{"GET /copies?id=A", `"owner":"gone"`},
			{"POST /copies/keep?id=B&nsqd=a:4151&keeper=k2:4151", `"id":"B"`},
			{"GET /copies?id=A", `"owner":"replaced"`},
			{"POST /copies/take?id=B&keeper=k2:4151", `"taken":true`},
			{"GET /copies?id=A", `"owner":"replaced"`},
			{"POST /copies/keep?id=C&nsqd=a:4151&keeper=k2:4151", `"id":"C"`},
			{"POST /copies/take?id=A&keeper=k1:4151", `"taken":true`},
			{"GET /copies?id=C", `"owner":"gone"`},
		} {
			time.Sleep(time.Millisecond) // the records are ordered by their times
			if w := sendAsPrimary(t, reg, h, step.request); w.Code != 200 || !strings.Contains(w.Body.String(), step.want) {
				t.Errorf("%s: %d %s, want %s", step.request, w.Code, w.Body, step.want)
			}
		}
	})
}

// An nsqd that has returned to --copies=1 records itself as its replica, and so has none. A replica
// that is not registered still counts.
func TestStatusNamesTheLegacyReplicaOfAnAbsentNSQD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		absent := []cluster.Absence{{NSQD: "a:4151"}}
		for _, step := range []struct {
			keeper string
			kept   int
		}{{"k:4151", 1}, {"a:4151", 0}, {"k:4151", 1}} {
			if w := sendAsPrimary(t, reg, h, "POST /copies/keep?id=A&nsqd=a:4151&keeper="+step.keeper); w.Code != 200 {
				t.Fatalf("got %d %s, want 200", w.Code, w.Body)
			}
			if kept := replicasOfAbsent(reg.View(), absent); len(kept) != step.kept {
				t.Errorf("with the assignment to %s: replicas %v, want %d", step.keeper, kept, step.kept)
			}
		}
	})
}

// A replica that disappears soon after a failover may not have imported all messages.
func TestLegacyFailoverIsIncompleteIfTheReplicaDisappearsSoonAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for after, want := range map[time.Duration]int{time.Second: 1, time.Hour: 0} {
			reg := testkit.NewRegistry()
			_, h := newTestAPI(reg)
			now := time.Now()
			absent := []cluster.Absence{{NSQD: "a:4151", Since: now.Add(-time.Minute)}, {NSQD: "k:4151", Since: now.Add(after)}}
			for _, request := range []string{"POST /copies/keep?id=A&nsqd=a:4151&keeper=k:4151", "POST /copies/take?id=A&keeper=k:4151"} {
				if w := sendAsPrimary(t, reg, h, request); w.Code != 200 {
					t.Fatalf("got %d %s, want 200", w.Code, w.Body)
				}
			}
			if kept := replicasOfAbsent(reg.View(), absent[:1]); len(kept) != 0 {
				t.Errorf("while the replica delivers: replicas %v, want none", kept)
			}
			for _, a := range absent {
				text, err := json.Marshal(a)
				if err != nil {
					t.Fatal(err)
				}
				reg.Apply(t, fsm.Record(cluster.AbsencePrefix+a.NSQD+"/1", text))
			}
			if kept := replicasOfAbsent(reg.View(), absent); len(kept) != want {
				t.Errorf("replica absent %v after the failover: replicas %v, want %d", after, kept, want)
			}
		}
	})
}

// This includes the assignments that were first recorded in the audit log because of an older member.
func TestLegacyAssignmentsSurviveAuditLogEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		check := func(request, want string) {
			t.Helper()
			if w := sendAsPrimary(t, reg, h, request); w.Code != 200 || !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s: %d %s, want %s", request, w.Code, w.Body, want)
			}
		}
		reg.Set(func(f *testkit.Registry) { f.Supported = 5 })
		check("POST /copies/keep?id=OLD&nsqd=a:4151&keeper=k1:4151", `"keeper":"k1:4151"`)
		check("POST /copies/keep?id=GONE&nsqd=b:4151&keeper=k1:4151", `"keeper":"k1:4151"`)
		check("POST /copies/take?id=GONE&keeper=k1:4151", `"taken":true`)
		reg.Set(func(f *testkit.Registry) { f.Supported = fsm.CommandSet })
		check("GET /copies?id=OLD", `"keeper":"k1:4151"`)
		check("GET /copies?id=GONE", `"taken":true`)
		for range 2 { // primaries repeat this request
			check("POST /copies/keep?id=OLD&nsqd=a:4151&keeper=k1:4151", `"keeper":"k1:4151"`)
			check("POST /copies/keep?id=NEW&nsqd=c:4151&keeper=k1:4151", `"keeper":"k1:4151"`)
		}
		if n := len(slices.Collect(reg.View().Copies())); n != 2 {
			t.Errorf("%d assignments are typed records, want 2", n)
		}
		reg.Apply(t, fsm.OpenSession(1, testkit.DataProducer("", "c", "")))
		index := reg.View().Index()
		check("POST /copies/keep?id=NEW&nsqd=c:4151&keeper=k1:4151", `"keeper":"k1:4151"`)
		if reg.View().Index() != index {
			t.Errorf("the index after a repeated assignment is %d, want %d", reg.View().Index(), index)
		}
		for i := range 2000 {
			reg.Apply(t, fsm.Record(fmt.Sprint(i), []byte("{}")))
		}
		check("GET /copies?id=OLD", `"keeper":"k1:4151"`)
		check("POST /copies/take?id=OLD&keeper=k1:4151", `"taken":true`)
		check("GET /copies?id=OLD", `"taken":true`)
	})
}
