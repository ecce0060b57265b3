package lookupd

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

	"github.com/google/go-cmp/cmp"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
)

var (
	primaryA = replicaset.Member{ID: "A", Address: "a:4151"}
	replicaB = replicaset.Member{ID: "B", Address: "b:4151"}
	inSyncAB = replicaset.Config{Primary: primaryA, Instance: "a1", Epoch: 3, State: replicaset.InSync, Replica: replicaB}
)

func dataNSQD(id, host, instance string) *fsmpb.Producer {
	return &fsmpb.Producer{BroadcastAddress: host, TcpPort: 4150, HttpPort: 4151, Version: Version, DataId: id, Instance: instance}
}

func identifyWithID(id, host, instance string) string {
	return identifyBody(fmt.Sprintf(`{"broadcast_address":%q,"tcp_port":4150,"http_port":4151,"version":%q,"instance":%q,"data_id":%q,"failure_domain":"rack","farewell":true,"accepts_pending":true}`, host, Version, instance, id))
}

func proposeTo(h http.Handler, p replicaset.Proposal) *httptest.ResponseRecorder {
	body, _ := json.Marshal(p)
	return post(h, "/replication", string(body))
}

func failOverToB(epoch uint64) replicaset.Proposal {
	return replicaset.Proposal{Kind: replicaset.FailOver, Primary: primaryA, Epoch: epoch, Member: replicaB, Failover: replicaset.Failover{Completeness: replicaset.Complete}}
}

func wantResponse(t *testing.T, w *httptest.ResponseRecorder, status int, part string) {
	t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), part) {
		t.Errorf("response %d %s, want %d with %s", w.Code, w.Body, status, part)
	}
}

func TestReplicationOnRealMembers(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		for _, n := range c.all {
			c.eventually(10*time.Second, "the command sets are known", func() bool { return n.CommandSet() >= replicationCommandSet })
		}
		one, two := c.api(c.all["n1"]), c.api(c.all["n2"])
		start := replicaset.Proposal{Kind: replicaset.Start, Primary: primaryA, Instance: "a1"}
		wantResponse(t, ask(one, "GET /replication?id=A"), 200, `"epoch":0`)
		wantResponse(t, proposeTo(one, start), 409, "NOT_REGISTERED: ")
		a := connect(2, identifyWithID("A", "a", "a1"))
		a.say("REGISTER t\nPING\n", 2)
		upstream := connect(2, identifyAs(5))
		defer upstream.close()
		wantResponse(t, proposeTo(one, start), 200, `"epoch":1,"state":"degraded"`)
		wantResponse(t, proposeTo(two, start), 409, "EPOCH_CHANGED: ")
		wantResponse(t, proposeTo(two, replicaset.Proposal{Kind: replicaset.Promote, Primary: primaryA, Instance: "a1", Epoch: 1, Member: replicaB}), 200, `"in_sync"`)
		wantResponse(t, ask(one, "GET /replication?id=A"), 200, `"running":true`)
		wantResponse(t, proposeTo(one, failOverToB(2)), 409, "PRIMARY_RUNNING: ")
		wantResponse(t, ask(one, "GET /replication/nodes"), 200,
			`{"nodes":[{"id":"A","tcp_address":"a:4150","http_address":"a:4151","hostname":"","failure_domain":"rack","topology_zone":""}]}`)
		if body := ask(one, "GET /nodes").Body.String() + ask(one, "GET /lookup?topic=t").Body.String(); strings.Contains(body, "rack") || strings.Contains(body, `"A"`) {
			t.Errorf("lookups show the new fields: %s", body)
		}

		a.close()
		successor := connect(2, identifyWithID("N", "a", "n1")) // an empty disk at the same address
		defer successor.close()
		time.Sleep(10 * time.Second)
		wantResponse(t, ask(one, "GET /cluster"), 200, `"kept":[{"id":"A","nsqd":"a:4151","keeper":"b:4151"`)
		wantResponse(t, proposeTo(one, replicaset.Proposal{Kind: replicaset.Start, Primary: replicaset.Member{ID: "N", Address: "a:4151"}, Instance: "n1"}), 200, `"epoch":1`)
		wantResponse(t, ask(two, "GET /replication?id=A"), 200, `"running":false,"replaced":true`)
		wantResponse(t, proposeTo(two, failOverToB(2)), 200, `"failed_over"`)
		time.Sleep(time.Second) // GET /cluster reads the local state
		wantResponse(t, ask(two, "GET /cluster"), 200, `"taken":[{"id":"A"`)
		wantResponse(t, proposeTo(two, replicaset.Proposal{Kind: replicaset.Release, Primary: primaryA, Epoch: 3, Member: replicaB}), 200, `"epoch":0`)
		time.Sleep(time.Second)
		if body := ask(two, "GET /cluster").Body.String(); strings.Contains(body, `"absent"`) {
			t.Errorf("the absence outlives its completed failover: %s", body)
		}

		c.kill("n1")
		c.kill("n2")
		time.Sleep(10 * time.Second)
		last := c.api(c.all["n3"])
		wantResponse(t, ask(last, "GET /replication?id=N"), 503, "NO_QUORUM")
		wantResponse(t, proposeTo(last, start), 503, "NO_QUORUM")
		wantResponse(t, ask(last, "GET /replication/nodes"), 200, `"id":"N"`)
	})
}

// An absence needs no audit log entry, and ends when the data directory registers
// at another address.
func TestAbsenceFollowsTheDataDirectory(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		absent := func() []cluster.Absence { return c.leader().ClusterStatus(t.Context()).Absent }
		a := connect(0, identifyWithID("A", "a", "a1"))
		a.say("REGISTER t\nPING\n", 2)
		a.close()
		c.eventually(10*time.Second, "it is absent", func() bool { return len(absent()) == 1 })
		bye := dialV1(t, c.all["n1"].v1)
		bye.say("  V1BYE a:4151 other\n", 1) // from a new disk at the same address
		bye.close()
		time.Sleep(time.Second)
		log := c.leader().View().Journal()
		if got := absent(); len(got) != 1 || got[0].ID != "A" || len(log) != 1 || log[0].ID != disconnectPrefix+"a:4151/a1" {
			t.Errorf("absent: %v, audit log: %v; want A, and only the entry that logs its disconnect", got, log)
		}
		connect(1, identifyWithID("A", "moved", "a2")).close()
		time.Sleep(10 * time.Second)
		if got := absent(); len(got) != 0 {
			t.Errorf("absent after its return: %v", got)
		}
	})
}

func TestReplicationRejectsBadRequests(t *testing.T) {
	reg := newFakeRegistry()
	_, h := newTestAPI(reg)
	wantResponse(t, ask(h, "GET /replication"), 400, "MISSING_ARG_ID")
	wantResponse(t, ask(h, "GET /replication?id=a/b"), 400, "INVALID_ARG_ID")
	wantResponse(t, post(h, "/replication", "{"), 400, "INVALID_PROPOSAL: ")
	wantResponse(t, post(h, "/replication", "{}"), 400, "INVALID_PROPOSAL: ")
	wantResponse(t, post(h, "/replication", strings.Repeat(" ", maxProposal+1)), 413, "BODY_TOO_BIG")
	reg.set(func(f *fakeRegistry) { f.commandSet = replicationCommandSet - 1 })
	wantResponse(t, ask(h, "GET /replication?id=A"), 501, "UNSUPPORTED: ")
	wantResponse(t, ask(h, "GET /replication/nodes"), 501, "UNSUPPORTED: ")
	wantResponse(t, proposeTo(h, failOverToB(0)), 501, "UNSUPPORTED: ")
	for field, value := range map[string]string{"data_id": "../a", "failure_domain": strings.Repeat("x", maxField+1)} {
		body := fmt.Sprintf(`{"broadcast_address":"a","tcp_port":1,"http_port":2,"version":"1",%q:%q}`, field, value)
		if _, _, err := decodeProducer([]byte(body)); err == nil || !strings.Contains(err.Error(), "IDENTIFY invalid "+field) {
			t.Errorf("IDENTIFY with an invalid %s: %v", field, err)
		}
	}
}

// In each case the member's local state lacks the primary's return.
func TestFailoverDecisionsAreLinearizable(t *testing.T) {
	body, _ := json.Marshal(failOverToB(3))
	for _, tt := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"GET /replication?id=A", "", 200, `"running":true`},
		{"POST /replication", string(body), 409, "PRIMARY_RUNNING"},
		{"POST /copies/take?id=A&keeper=b:4151", "", 409, "OWNER_REGISTERED"},
	} {
		reg := newFakeRegistry()
		_, h := newTestAPI(reg)
		reg.apply(t, stored.Mutation("A", 0, inSyncAB))
		reg.lag()
		reg.apply(t, fsm.OpenSession(1, dataNSQD("A", "moved", "a2")))
		wantResponse(t, send(h, tt.request, tt.body), tt.status, tt.want)
		if reg.consistent == 0 {
			t.Errorf("%s made no linearizable read", tt.request)
		}
	}
}

// In each case another member changes the record between the read and the commit.
func TestLostCompareAndSetIsReported(t *testing.T) {
	body, _ := json.Marshal(failOverToB(3))
	changed := inSyncAB
	changed.Epoch++
	assign := func(keeper string, after uint64) *fsmpb.Mutation {
		return fsm.SetCopy(&fsmpb.Copy{Owner: "A", Nsqd: "a:4151", Keeper: keeper}, after)
	}
	for _, tt := range []struct {
		first, rival  *fsmpb.Mutation
		request, body string
		status        int
		want          string
	}{
		{stored.Mutation("A", 0, inSyncAB), stored.Mutation("A", 3, changed), "POST /replication", string(body), 409, "EPOCH_CHANGED"},
		{assign("b:4151", 0), assign("c:4151", 1), "POST /copies/take?id=A&keeper=b:4151", "", 503, "COPIES_CHANGED"},
	} {
		synctest.Test(t, func(t *testing.T) {
			reg := newFakeRegistry()
			_, h := newTestAPI(reg)
			reg.apply(t, tt.first)
			reg.set(func(f *fakeRegistry) { f.held = true })
			reg.Submit(t.Context(), tt.rival)
			response := make(chan *httptest.ResponseRecorder)
			go func() { response <- send(h, tt.request, tt.body) }()
			synctest.Wait()
			reg.release()
			wantResponse(t, <-response, tt.status, tt.want)
		})
	}
}

func TestReplicationRecordsAreCapped(t *testing.T) {
	reg := newFakeRegistry()
	_, h := newTestAPI(reg)
	b := new(fsmpb.Batch)
	for i := range maxReplicaSets {
		id := fmt.Sprint(i)
		b.Mutations = append(b.Mutations, stored.Mutation(id, 0, replicaset.Config{Primary: replicaset.Member{ID: id}, Epoch: 1}))
	}
	reg.set(func(f *fakeRegistry) { f.index++; f.fsm.Apply(f.index, 1, b) })
	reg.apply(t, fsm.OpenSession(1, dataNSQD("A", "a", "a1")))
	wantResponse(t, proposeTo(h, replicaset.Proposal{Kind: replicaset.Start, Primary: primaryA, Instance: "a1"}), 507, "TOO_MANY_RECORDS")
	wantResponse(t, proposeTo(h, replicaset.Proposal{Kind: replicaset.Report, Primary: replicaset.Member{ID: "7"}, Epoch: 1, Member: replicaB}), 200, `"epoch":2`)
}

func TestResponsiveProcesses(t *testing.T) {
	reg := newFakeRegistry()
	live := new(sessions)
	infos := []*fsmpb.Producer{dataNSQD("A", "a", "a1"), dataNSQD("A", "a", "a1"), dataNSQD("A", "a", "a2"), dataNSQD("A", "c", "a3"), dataNSQD("A", "d", "inactive"), dataNSQD("A", "e", "silent"), dataNSQD("B", "b", "b1")}
	for i, info := range infos {
		s := &session{id: reg.NewSession(), info: info}
		reg.apply(t, fsm.OpenBeside(s.id.Serial, info))
		live.add(s)
		s.lastUpdate.Store(time.Now().UnixNano())
		if info.Instance == "silent" || i == 0 { // a1 has another connection
			s.lastUpdate.Store(time.Now().Add(-2 * missedPings).UnixNano())
		}
		if info.Instance == "inactive" {
			reg.apply(t, fsm.SetActive(s.id.Serial, false))
		}
	}
	all := live.responsive(reg.View())
	if got := all.instances("A"); !slices.Equal(got, []string{"a1", "a2", "a3"}) {
		t.Errorf("instances: %v", got)
	}
	if diff := cmp.Diff([]cluster.Clones{{ID: "A", NSQDs: []string{"a:4151", "a:4151", "c:4151"}}}, all.clones()); diff != "" {
		t.Errorf("clones (-want +got):\n%s", diff)
	}
	reg.apply(t, fsm.OrphanNode("n1", 1, 1))
	if all := live.responsive(reg.View()); len(all) != 0 {
		t.Errorf("orphaned processes are responsive: %v", all)
	}
}

func TestRestoreOfReplicationState(t *testing.T) {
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
		plan := planRestore(target.View(), backup, !tt.sameCluster, fsm.CommandSet)
		view := applyEach(target, plan.mutations...).View()
		st := new(cluster.Status)
		new(absenceTracker).fillStatus(st, view)
		if epoch := stored.Load(view, "A").Epoch; epoch != tt.epoch || len(st.Absent) != tt.absent || plan.Skipped != tt.skipped {
			t.Errorf("%s: epoch %d, absent %v, skipped %+v; want %d, %d, %+v", tt.name, epoch, st.Absent, plan.Skipped, tt.epoch, tt.absent, tt.skipped)
		}
		if again := planRestore(view, backup, !tt.sameCluster, fsm.CommandSet); len(again.mutations) > 0 || len(view.Journal()) != len(backup.Journal()) {
			t.Errorf("%s: a second restore applies %v; audit log: %v", tt.name, again.mutations, view.Journal())
		}
	}
}
