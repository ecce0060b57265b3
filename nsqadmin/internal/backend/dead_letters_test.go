package backend

import (
	"net/url"
	"testing"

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
