package presence

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
)

type log = []*fsmpb.Mutation

func nsqd(id, host string) *fsmpb.Producer {
	return &fsmpb.Producer{BroadcastAddress: host, TcpPort: 4150, HttpPort: 4151, DataId: id}
}

func apply(r *fsm.Registry, mutations ...*fsmpb.Mutation) *fsm.Registry {
	for _, m := range mutations {
		index := r.View().Index() + 1
		r.Apply(index, 1, &fsmpb.Batch{Writer: "n1", Epoch: 1, Sequence: index, Mutations: log{m}})
	}
	return r
}

func statusOf(v *fsm.View, now time.Time) *cluster.Status {
	st := new(cluster.Status)
	Fill(st, v, Missing(v, now), now)
	return st
}

func summary(st *cluster.Status) string {
	var words []string
	for _, a := range st.Absent {
		words = append(words, fmt.Sprintf("absent(%s %s %d)", a.ID, a.NSQD, a.Messages))
	}
	for _, l := range st.Lost {
		words = append(words, fmt.Sprintf("lost(%s %d)", l.NSQD, l.Messages))
	}
	for i, copies := range [][]cluster.Copy{st.Taken, st.Returned, st.Earlier, st.Kept} {
		for _, c := range copies {
			words = append(words, fmt.Sprintf("%s(%s %s %s)", []string{"taken", "returned", "earlier", "kept"}[i], c.ID, c.Keeper, c.Completeness))
		}
	}
	return strings.Join(words, " ")
}

func absence(id, host string, at time.Time) *fsmpb.Mutation {
	return fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{{Kind: fsmpb.Incident_ABSENCE, DataId: id, Address: host + ":4151", Since: at.UnixNano()}}})
}

// record returns the replication record of primary A with replica B.
func record(state replicaset.State, at time.Time, f replicaset.Failover) *fsmpb.Mutation {
	c := replicaset.Config{Primary: replicaset.Member{ID: "A", Address: "a:4151"}, Replica: replicaset.Member{ID: "B", Address: "b:4151"}, Epoch: 1, State: state, Changed: at}
	if state == replicaset.FailedOver || state == replicaset.Resuming {
		f.By, f.At, f.Completeness = c.Replica, at, cmp.Or(f.Completeness, replicaset.Complete)
		c.Failover = f
	}
	return stored.Mutation("A", 0, c)
}

func TestStatusReportsAbsencesLossesAndFailovers(t *testing.T) {
	now := time.Now()
	old := now.Add(-48 * time.Hour)
	entry := func(id string, what any) *fsmpb.Mutation {
		text, _ := json.Marshal(what)
		return fsm.Record(id, text)
	}
	observed := func(at time.Time) *fsmpb.Mutation {
		return entry(cluster.AbsencePrefix+"a:4151/1", cluster.Absence{NSQD: "a:4151", Since: at, Messages: 40})
	}
	gone, none, replicated := absence("A", "a", now), replicaset.Failover{}, replicaset.Failover{Replicated: true}
	for _, tt := range []struct {
		name string
		log  log
		want string
	}{
		{"return at another address", log{gone, fsm.OpenSession(1, nsqd("A", "x")), fsm.EndSession(1)}, ""},
		{"a new disk at the old address", log{gone, fsm.OpenSession(1, nsqd("N", "a"))}, "absent(A a:4151 0)"},
		{"two lost disks at one address", log{gone, absence("N", "a", now)}, "absent(A a:4151 0) absent(N a:4151 0)"},
		{"rollback to a version without IDs", log{gone, fsm.OpenSession(1, nsqd("", "a"))}, ""},
		{"a late report of a running nsqd", log{fsm.OpenSession(1, nsqd("A", "x")), gone, fsm.EndSession(1)}, ""},
		{"an expired absence", log{absence("A", "a", now.Add(-AbsenceRetention))}, ""},
		{"an audit log entry", log{observed(now)}, "absent( a:4151 40)"},
		{"nsqadmin adds the count", log{gone, observed(now.Add(-time.Second))}, "absent(A a:4151 40)"},
		{"nsqadmin has no count", log{gone, entry(cluster.AbsencePrefix+"a:4151/1", cluster.Absence{NSQD: "a:4151", Since: now})}, "absent(A a:4151 0)"},
		{"the count of an earlier absence", log{gone, observed(old)}, "absent(A a:4151 0)"},
		{"a loss", log{entry(cluster.LossPrefix+"1", cluster.Loss{NSQD: "a:4151", Since: now, Messages: 7})}, "lost(a:4151 7)"},
		{"an invalid entry", log{entry(cluster.LossPrefix+"1", cluster.Loss{NSQD: strings.Repeat("x", 2000), Since: now})}, ""},
		{"in sync, the replica has moved", log{gone, record(replicaset.InSync, now, none), fsm.OpenSession(1, nsqd("B", "x"))}, "absent(A a:4151 0) kept(A x:4151 complete)"},
		{"degraded", log{gone, record(replicaset.Degraded, now, none)}, "absent(A a:4151 0) kept(A b:4151 incomplete)"},
		{"single", log{gone, record(replicaset.Single, now, none)}, "absent(A a:4151 0)"},
		{"failover", log{gone, record(replicaset.FailedOver, now, none)}, "absent(A a:4151 0) taken(A b:4151 complete)"},
		{"the replica is lost after replicating", log{gone, record(replicaset.FailedOver, now, replicated), absence("B", "b", now)},
			"absent(A a:4151 0) absent(B b:4151 0) taken(A b:4151 complete)"},
		{"the replica is lost days later without replicating", log{absence("A", "a", old), record(replicaset.FailedOver, old, none), absence("B", "b", now)},
			"absent(A a:4151 0) absent(B b:4151 0) kept(A b:4151 complete)"},
		{"an old failover", log{absence("A", "a", old), record(replicaset.FailedOver, old, replicated)}, ""},
		{"an old failover to a registered replica", log{record(replicaset.Resuming, old, replicaset.Failover{Messages: 5, Imported: true}), fsm.OpenSession(1, nsqd("B", "b"))}, "earlier(A b:4151 complete)"},
		{"an old failover without messages", log{record(replicaset.Resuming, old, replicaset.Failover{Imported: true}), fsm.OpenSession(1, nsqd("B", "b"))}, ""},
		{"hand-over", log{gone, record(replicaset.FailedOver, now, replicaset.Failover{HandedOver: true})}, "taken(A b:4151 complete)"},
		{"absent again after a failover", log{gone, record(replicaset.Resuming, now, replicated)}, "absent(A a:4151 0) returned(A b:4151 complete) kept(A b:4151 incomplete)"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := apply(fsm.New(), tt.log...)
			if got := summary(statusOf(r.View(), now)); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
			u := Import(r.View(), now)
			if u == nil {
				return
			}
			if _, err := fsm.Encode(&fsmpb.Batch{Mutations: log{fsm.UpdateIncidents(u)}}); err != nil {
				t.Fatal(err)
			}
			view := apply(r, fsm.UpdateIncidents(u)).View()
			if got := summary(statusOf(view, now)); got != tt.want || Import(view, now) != nil {
				t.Errorf("after the import: got %q and a further import %v, want %q and none", got, Import(view, now), tt.want)
			}
		})
	}
}

func TestMissingNSQDIsAwaitedUntilItIsWrittenOffOrHasFailedOver(t *testing.T) {
	now := time.Now()
	old := now.Add(-48 * time.Hour)
	gone, handedOver := absence("A", "a", now), replicaset.Failover{HandedOver: true}
	silence := func(kind, field string, at time.Time) *fsmpb.Mutation {
		text, _ := json.Marshal(map[string]time.Time{field: at})
		return fsm.Acknowledge(kind+"|||a:4151|", text)
	}
	for _, tt := range []struct {
		name string
		log  log
		want string // the IDs
	}{
		{"crash", log{gone}, "A"},
		{"written off", log{gone, silence("nsqd-gone", "since", now)}, ""},
		{"silenced for an hour", log{gone, silence("nsqd-gone", "until", now.Add(time.Hour))}, "A"},
		{"an earlier absence was written off", log{gone, silence("nsqd-gone", "since", old)}, "A"},
		{"replaced", log{gone, fsm.OpenSession(1, nsqd("N", "a"))}, "A"},
		{"replaced and written off", log{gone, fsm.OpenSession(1, nsqd("N", "a")), silence("nsqd-awaited", "since", now)}, ""},
		{"before the failover", log{gone, record(replicaset.InSync, now, replicaset.Failover{})}, "A"},
		{"incomplete failover", log{gone, record(replicaset.FailedOver, now, replicaset.Failover{Completeness: replicaset.Incomplete})}, "A"},
		{"failover", log{gone, record(replicaset.FailedOver, now, replicaset.Failover{Replicated: true})}, ""},
		{"an old failover", log{absence("A", "a", old), record(replicaset.FailedOver, old, replicaset.Failover{Replicated: true})}, ""},
		{"hand-over", log{gone, record(replicaset.FailedOver, now, handedOver)}, ""},
		{"a crash after the return from a hand-over", log{gone, record(replicaset.Resuming, now, handedOver)}, "A"},
		{"another disk at that address", log{gone, absence("N", "a", now), record(replicaset.FailedOver, now, handedOver)}, "N"},
		{"the replica is lost without replicating", log{gone, absence("B", "b", now), record(replicaset.FailedOver, now, handedOver)}, "A B"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var ids []string
			for _, a := range Awaited(apply(fsm.New(), tt.log...).View(), now) {
				ids = append(ids, a.ID)
			}
			if got := strings.Join(ids, " "); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestSweepRemovesOnlyExpiredRecords(t *testing.T) {
	now := time.Now()
	old := now.Add(-replicaset.Retention - time.Hour)
	set := record(replicaset.InSync, old, replicaset.Failover{})
	assignment := fsm.SetCopy(&fsmpb.Copy{Owner: "A", Nsqd: "a:4151", Keeper: "b:4151", Since: old.UnixNano()}, 0)
	var many log
	for i := range maxRemovals + 1 {
		many = append(many, absence(fmt.Sprint(i), "a", old))
	}
	for _, tt := range []struct {
		name         string
		log, between log
		remain       int
	}{
		{"all expired", log{set, assignment, absence("A", "a", old)}, nil, 0},
		{"recently changed", log{record(replicaset.InSync, now, replicaset.Failover{})}, nil, 1},
		{"the replica is registered", log{set, assignment, fsm.OpenSession(1, nsqd("B", "b"))}, nil, 2},
		{"the primary was lost recently", log{set, assignment, absence("A", "a", now)}, nil, 3},
		{"the nsqds are restarting", log{set, assignment, fsm.OpenSession(1, nsqd("A", "a"))}, log{fsm.EndSession(1)}, 2},
		{"one sweep is bounded", many, nil, 1},
	} {
		r, s := apply(fsm.New(), tt.log...), new(Sweeper)
		apply(r, s.Sweep(r.View(), now)...)
		apply(r, tt.between...)
		v := apply(r, s.Sweep(r.View(), now)...).View()
		remain := v.ReplicaSetCount() + len(v.Incidents())
		for range v.Copies() {
			remain++
		}
		if remain != tt.remain {
			t.Errorf("%s: %d records remain, want %d", tt.name, remain, tt.remain)
		}
	}
}
