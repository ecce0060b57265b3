package presence

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
)

func TestPossibleLossesAreReportedByDataDirectory(t *testing.T) {
	type outcome = replicaset.Failover
	now := time.Now()
	old, expired := now.Add(-48*time.Hour), now.Add(-AbsenceRetention)
	gone, inSync := absence("A", "a", now), record(replicaset.InSync, now, outcome{})
	newA, newB, replica := fsm.OpenSession(1, nsqd("N", "a")), fsm.OpenSession(2, nsqd("M", "b")), fsm.OpenSession(3, nsqd("B", "b"))
	failover := func(f outcome) *fsmpb.Mutation { return record(replicaset.FailedOver, now, f) }
	incomplete := outcome{Completeness: replicaset.Incomplete}
	stopped := func(id string, backlog int64) *fsmpb.Mutation {
		return stored.Mutation(id, 0, replicaset.Config{
			Primary: replicaset.Member{ID: id, Address: strings.ToLower(id) + ":4151"}, Replica: replicaset.Member{ID: "C", Address: "c:4151"},
			Epoch: 1, State: replicaset.Degraded, Stopped: true, Backlog: backlog, Changed: now,
		})
	}
	withoutCopy := stored.Mutation("A", 0, replicaset.Config{
		Primary: replicaset.Member{ID: "A", Address: "a:4151"}, Epoch: 1, State: replicaset.Degraded, Changed: now,
		Former: []replicaset.Former{{Member: replicaset.Member{ID: "B", Address: "b:4151"}, Since: now}},
	})
	silence := func(kind, field string, at time.Time) *fsmpb.Mutation {
		text, _ := json.Marshal(map[string]time.Time{field: at})
		return fsm.Acknowledge(kind+"|||a:4151|", text)
	}

	for _, tt := range []struct {
		name string
		log  log
		want string
	}{
		{"absent, which has its own report", log{gone, failover(incomplete), replica}, ""},
		{"replaced without replication", log{gone, newA}, "A no_replica"},
		{"the replacement is absent too", log{absence("A", "a", old), absence("N", "a", now)}, "A no_replica"},
		{"replaced twice", log{absence("A", "a", old), absence("X", "a", now), newA}, "A no_replica, X no_replica"},
		{"the data directory returns elsewhere", log{gone, failover(incomplete), newA, fsm.OpenSession(4, nsqd("A", "x"))}, ""},

		{"before a complete failover", log{gone, inSync, replica, newA}, ""},
		{"before an incomplete failover", log{gone, record(replicaset.Degraded, now, outcome{}), replica, newA}, "A replica_incomplete"},
		{"complete failover", log{gone, failover(outcome{}), replica, newA}, ""},
		{"incomplete failover", log{gone, failover(incomplete), replica, newA}, "A replica_incomplete"},
		{"unverified failover", log{gone, failover(outcome{Completeness: replicaset.Unknown}), replica, newA}, "A replica_unverified"},
		{"incomplete failover days ago", log{absence("A", "a", old), record(replicaset.FailedOver, old, incomplete), replica}, "A replica_incomplete"},
		{"expired failover", log{record(replicaset.FailedOver, expired, incomplete), replica, newA}, ""},
		{"the replica is lost during the failover", log{gone, failover(outcome{}), newA, newB}, "A replica_missing"},
		{"the replica is lost after the failover", log{gone, failover(outcome{Replicated: true}), newA, newB}, ""},
		{"the replica drains after the failover", log{gone, failover(outcome{Imported: true, Messages: 5}), stopped("B", 0), newA}, ""},

		{"the replica still loads its copy", log{absence("A", "a", old), record(replicaset.InSync, old, outcome{}), replica, newA}, ""},
		{"the replica lacks its copy", log{gone, withoutCopy, replica, newA}, "A replica_incomplete"},
		{"the replica lacks its copy after a quorum loss", log{withoutCopy, replica}, "A replica_incomplete"},

		{"both are replaced", log{gone, inSync, newA, newB}, "A replica_missing"},
		{"both are replaced after a quorum loss", log{inSync, newA, newB}, "A replica_missing"},
		{"neither is replaced after a quorum loss", log{inSync}, "A replica_missing"},
		{"shut down with a backlog before a quorum loss", log{stopped("A", 5), newA}, "A replica_missing"},
		{"drained", log{stopped("A", 0), newA}, ""},
		{"handed over", log{gone, failover(outcome{HandedOver: true}), replica, newA}, ""},

		{"written off", log{inSync, newA, silence("messages-lost", "since", now)}, ""},
		{"written off before the replacement", log{gone, silence("nsqd-gone", "since", now), newA}, ""},
		{"silenced for an hour", log{gone, newA, silence("messages-lost", "until", now.Add(time.Hour))}, "A no_replica"},
		{"an earlier loss was written off", log{gone, newA, silence("messages-lost", "since", old)}, "A no_replica"},
	} {
		var found []string
		for _, u := range Unrecovered(apply(fsm.New(), tt.log...).View(), now) {
			found = append(found, u.ID+" "+string(u.Cause))
		}
		if got := strings.Join(found, ", "); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestSweepKeepsAnOldRecordThatIsTheOnlyTraceOfALoss(t *testing.T) {
	now := time.Now()
	r := apply(fsm.New(), record(replicaset.InSync, now.Add(-3*replicaset.Retention), replicaset.Failover{}), fsm.OpenSession(1, nsqd("N", "a")))
	var s Sweeper
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{0, 1}, {AbsenceRetention - time.Hour, 1}, {AbsenceRetention, 0}} {
		at := now.Add(step.after)
		for range 4 {
			apply(r, s.Sweep(r.View(), at)...)
		}
		if got := Unrecovered(r.View(), at); len(got) != step.want || r.View().ReplicaSetCount() != step.want {
			t.Errorf("after %v: losses %v and %d records, want %d of each", step.after, got, r.View().ReplicaSetCount(), step.want)
		}
	}
}
