package api

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/presence"
)

func applyEach(r *fsm.Registry, mutations ...*fsmpb.Mutation) *fsm.Registry {
	for _, m := range mutations {
		r.Apply(r.View().Index()+1, 1, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{m}})
	}
	return r
}

func TestRestoreMergesTheAuditLogAndSilences(t *testing.T) {
	type list = []*fsmpb.Mutation
	events := func(prefix string, n int) (all list) {
		for i := range n {
			all = append(all, fsm.Record(fmt.Sprint(prefix, i), []byte("{}")))
		}
		return all
	}
	absence := func(id string, over bool) *fsmpb.Mutation {
		text, _ := json.Marshal(cluster.Absence{NSQD: "a:4151", Since: time.Now(), Over: over})
		return fsm.Record(cluster.AbsencePrefix+"a:4151/"+id, text)
	}
	notice := func(id string) *fsmpb.Mutation { return fsm.Acknowledge(id, []byte("{}")) }
	failover, _ := json.Marshal(cluster.Copy{ID: "owner", NSQD: "a:4151", Keeper: "b:4151", Since: time.Now(), Taken: true})
	for _, tt := range []struct {
		name                     string
		backup, target, later    list
		journal, notices, absent int
		skipped                  cluster.Skipped
	}{
		{name: "the target has entries of its own", backup: append(events("old", 6), absence("1", false)), target: events("new", 2), journal: 7, absent: 1},
		{name: "the target has silences of its own", backup: list{notice("a"), notice("b")}, target: list{notice("c"), notice("b")}, notices: 1},
		{name: "newer state wins", backup: list{absence("1", true)}, target: list{absence("2", false)}, absent: 1, skipped: cluster.Skipped{Journal: 1}},
		{name: "an interrupted restore continues", backup: list{absence("1", false), absence("2", true)}, target: list{absence("1", false)}, journal: 1},
		{name: "old log indexes do not hide later entries", backup: list{absence("1/renewed/9000/9000", false)}, later: list{absence("2", true)}, journal: 1},
		{name: "a superseded renewal stays superseded", backup: list{absence("1", false), absence("2", true), absence("1/renewed/1/1", false)},
			journal: 2, skipped: cluster.Skipped{Journal: 1}},
		{name: "nothing is evicted, and state is preferred", backup: append(list{absence("1", false)}, events("old", 10)...), target: events("new", 1997),
			journal: 3, absent: 1, skipped: cluster.Skipped{Journal: 8}},
		{name: "an old failover decides nothing", backup: list{fsm.Record("nsqd-copies/owner/5/taken", failover),
			fsm.SetCopy(&fsmpb.Copy{Owner: "owner", Nsqd: "a:4151", Keeper: "b:4151"}, 0)}, journal: 1, skipped: cluster.Skipped{Copies: 1}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			backup, target := applyEach(fsm.New(), tt.backup...).View(), applyEach(fsm.New(), tt.target...)
			plan := planRestore(target.View(), backup, true, false)
			if plan.Journal != tt.journal || plan.Notices != tt.notices {
				t.Errorf("restores %d entries and %d silences, want %d and %d", plan.Journal, plan.Notices, tt.journal, tt.notices)
			}
			if plan.Skipped != tt.skipped {
				t.Errorf("skips %+v, want %+v", plan.Skipped, tt.skipped)
			}
			view := applyEach(target, append(plan.mutations, tt.later...)...).View()
			if absent := presence.Absences(view, time.Now()); len(absent) != tt.absent {
				t.Errorf("absent: %v, want %d", absent, tt.absent)
			}
			if c := view.Copy("owner"); c.Index != 0 {
				t.Errorf("the restore assigned the replica %+v, want none", c)
			}
			if again := planRestore(view, backup, true, false); len(again.mutations) > 0 {
				t.Errorf("a second restore applies %v, want nothing", again.mutations)
			}
		})
	}
}
