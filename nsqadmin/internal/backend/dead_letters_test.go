package backend

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
)

func TestCheckedDeadLettersMatchOnlyTheirOwnIDOnTheirNSQD(t *testing.T) {
	s := DeadLetterSelection{Messages: []string{"a:4151 1", "b:4151 2", "a:4151 3"}}
	s.Filter = wire.DeadLetterFilter{Contains: "replaced"}
	want := map[string]string{"a:4151": "id=1&id=3&own_ids=true", "b:4151": "id=2&own_ids=true"}
	for nsqd, d := range s.byNSQD() {
		query := make(url.Values)
		d.Filter.AddTo(query)
		if query.Encode() != want[nsqd] {
			t.Errorf("the selection on %s is %s, want %s", nsqd, query.Encode(), want[nsqd])
		}
		delete(want, nsqd)
	}
	if len(want) > 0 {
		t.Errorf("the selections %v are missing", want)
	}
}

func TestDeadLetterActionsFailOnAbsentHolders(t *testing.T) {
	v := clusterinfo.NewView(time.Now(), nil, []*clusterinfo.Node{{Address: "absent", State: clusterinfo.Down, GoneSince: time.Now()}})
	shown := clusterinfo.DeadLetterPlan{
		DeadLetters: clusterinfo.DeadLetters{Queues: []string{""}},
		Holders:     []clusterinfo.DeadLetterHolder{{Node: &clusterinfo.Node{Address: "left"}, Groups: clusterinfo.DeadLetterGroups{{Count: 1}}}},
	}
	change := &DeadLetterAction{Confirmed: shown.Scope()}
	change.Topic = "dead"
	x := &executor{client: clusterinfo.NewClient(clusterinfo.Options{})}
	got := EventResults(x.changeDeadLetters(t.Context(), &Action{Name: "delete_dead_letters", Topic: "dead", DeadLetters: change}, v))
	if len(got) != 2 || !strings.Contains(got[0].Error, "cannot be reached") || !strings.Contains(got[1].Error, "has left the cluster") {
		t.Errorf("the results are %+v, want a failure for both nsqds", got)
	}
}
