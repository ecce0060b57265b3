package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/testkit"
)

var (
	primaryA = replicaset.Member{ID: "A", Address: "a:4151"}
	replicaB = replicaset.Member{ID: "B", Address: "b:4151"}
	inSyncAB = replicaset.Config{Primary: primaryA, Instance: "a1", Epoch: 3, State: replicaset.InSync, Replica: replicaB}
)

func proposeTo(h http.Handler, p replicaset.Proposal) *httptest.ResponseRecorder {
	body, _ := json.Marshal(p)
	return testkit.Post(h, "/replication", string(body))
}

func failOverToB(epoch uint64) replicaset.Proposal {
	return replicaset.Proposal{Kind: replicaset.FailOver, Primary: primaryA, Epoch: epoch, Member: replicaB, Failover: replicaset.Failover{Completeness: replicaset.Complete}}
}

func TestReplicationRejectsBadRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		testkit.WantResponse(t, testkit.Request(h, "GET /replication"), 400, "MISSING_ARG_ID")
		testkit.WantResponse(t, testkit.Request(h, "GET /replication?id=a/b"), 400, "INVALID_ARG_ID")
		testkit.WantResponse(t, testkit.Post(h, "/replication", "{"), 400, "INVALID_PROPOSAL: ")
		testkit.WantResponse(t, testkit.Post(h, "/replication", "{}"), 400, "INVALID_PROPOSAL: ")
		testkit.WantResponse(t, testkit.Post(h, "/replication", strings.Repeat(" ", maxProposal+1)), 413, "BODY_TOO_BIG")
	})
}

// An nsqd of version 0.12.0 asks for the assignments of earlier versions, and accepts only this error.
func TestCopiesRouteIsNotFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, h := newTestAPI(testkit.NewRegistry())
		testkit.WantResponse(t, testkit.Request(h, "GET /copies?id=A&consistent=true"), 404, testkit.ErrorBody("NOT_FOUND"))
	})
}

// In each case the member's local state lacks the primary's return.
func TestFailoverDecisionsAreLinearizable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		body, _ := json.Marshal(failOverToB(3))
		for _, tt := range []struct {
			request, body string
			status        int
			want          string
		}{
			{"GET /replication?id=A", "", 200, `"running":true`},
			{"POST /replication", string(body), 409, "PRIMARY_RUNNING"},
		} {
			reg := testkit.NewRegistry()
			_, h := newTestAPI(reg)
			reg.Apply(t, stored.Mutation("A", 0, inSyncAB))
			reg.Lag()
			reg.Apply(t, fsm.OpenSession(1, testkit.DataProducer("A", "moved", "a2")))
			testkit.WantResponse(t, testkit.RequestWithBody(h, tt.request, tt.body), tt.status, tt.want)
			if reg.ConsistentReads == 0 {
				t.Errorf("%s made no linearizable read", tt.request)
			}
		}
	})
}

// In each case another member changes the record between the read and the commit.
func TestLostCompareAndSetIsReported(t *testing.T) {
	body, _ := json.Marshal(failOverToB(3))
	changed := inSyncAB
	changed.Epoch++
	for _, tt := range []struct {
		first, rival  *fsmpb.Mutation
		request, body string
		status        int
		want          string
	}{
		{stored.Mutation("A", 0, inSyncAB), stored.Mutation("A", 3, changed), "POST /replication", string(body), 409, "EPOCH_CHANGED"},
	} {
		synctest.Test(t, func(t *testing.T) {
			reg := testkit.NewRegistry()
			_, h := newTestAPI(reg)
			reg.Apply(t, tt.first)
			reg.Set(func(f *testkit.Registry) { f.Held = true })
			reg.Submit(t.Context(), tt.rival)
			response := make(chan *httptest.ResponseRecorder)
			go func() { response <- testkit.RequestWithBody(h, tt.request, tt.body) }()
			synctest.Wait()
			reg.Release()
			testkit.WantResponse(t, <-response, tt.status, tt.want)
		})
	}
}

func TestReplicationRecordsAreCapped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		_, h := newTestAPI(reg)
		b := new(fsmpb.Batch)
		for i := range maxReplicaSets {
			id := fmt.Sprint(i)
			b.Mutations = append(b.Mutations, stored.Mutation(id, 0, replicaset.Config{Primary: replicaset.Member{ID: id}, Epoch: 1}))
		}
		reg.ApplyBatch(b)
		reg.Apply(t, fsm.OpenSession(1, testkit.DataProducer("A", "a", "a1")))
		testkit.WantResponse(t, proposeTo(h, replicaset.Proposal{Kind: replicaset.Start, Primary: primaryA, Instance: "a1"}), 507, "TOO_MANY_RECORDS")
		testkit.WantResponse(t, proposeTo(h, replicaset.Proposal{Kind: replicaset.Report, Primary: replicaset.Member{ID: "7"}, Epoch: 1, Member: replicaB}), 200, `"epoch":2`)
	})
}

func TestRestoreMergesReplicationRecordsAndIncidents(t *testing.T) {
	type list = []*fsmpb.Mutation
	record := func(epoch uint64, created int64) *fsmpb.Mutation {
		return stored.Mutation("A", 0, replicaset.Config{Primary: primaryA, Epoch: epoch, Created: time.Unix(created, 0)})
	}
	now := time.Now()
	absence := fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{{Kind: fsmpb.Incident_ABSENCE, DataId: "A", Address: "a:4151", Since: now.UnixNano()}}})
	entry, _ := json.Marshal(cluster.Absence{NSQD: "a:4151", Since: now})
	ended := list{fsm.Record(cluster.AbsencePrefix+"a:4151/1", entry), fsm.UpdateIncidents(&fsmpb.UpdateIncidents{ImportedThrough: 1})}
	for _, tt := range []struct {
		name           string
		backup, target list
		sameCluster    bool
		epoch          uint64
		absent         int
		skipped        cluster.Skipped
	}{
		{name: "an empty registry", backup: list{record(5, 1), absence}, epoch: 5, absent: 1},
		{name: "a higher epoch", backup: list{record(5, 1)}, target: list{record(6, 1)}, epoch: 6},
		{name: "a lower epoch", backup: list{record(5, 1)}, target: list{record(4, 1)}, epoch: 5},
		{name: "a new record of the same primary", backup: list{record(5, 1)}, target: list{record(1, 2)}, epoch: 1, skipped: cluster.Skipped{ReplicaSets: 1}},
		{name: "an absence that ended since", backup: list{absence}, target: list{fsm.CreateTopic("t")}, sameCluster: true, skipped: cluster.Skipped{Incidents: 1}},
		{name: "the audit log entry of an ended absence", backup: ended},
	} {
		backup, target := applyEach(fsm.New(), tt.backup...).View(), applyEach(fsm.New(), tt.target...)
		plan := planRestore(target.View(), backup, !tt.sameCluster, false)
		view := applyEach(target, plan.mutations...).View()
		st := new(cluster.Status)
		presence.Fill(st, view, presence.Missing(view, time.Now()), time.Now())
		if epoch := stored.Load(view, "A").Epoch; epoch != tt.epoch || len(st.Absent) != tt.absent || plan.Skipped != tt.skipped {
			t.Errorf("%s: epoch %d, absent %v, skipped %+v; want %d, %d, %+v", tt.name, epoch, st.Absent, plan.Skipped, tt.epoch, tt.absent, tt.skipped)
		}
		if again := planRestore(view, backup, !tt.sameCluster, false); len(again.mutations) > 0 || len(view.Journal()) != len(backup.Journal()) {
			t.Errorf("%s: a second restore applies %v, and the audit log is %v; want nothing, and the backup's entries", tt.name, again.mutations, view.Journal())
		}
	}
}
