package nsqadmin

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

// The address of an nsqd comes from a form, so only nsqds that have the topic may be contacted.
func TestMessageActionsContactOnlyNSQDsWithTheTopic(t *testing.T) {
	var asked []string
	serve := func(name string) string {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			asked = append(asked, name)
			io.WriteString(w, `{"done":1}`)
		}))
		t.Cleanup(srv.Close)
		return strings.TrimPrefix(srv.URL, "http://")
	}
	has, other := serve("has"), serve("other")
	v := &clusterinfo.View{Topics: []*clusterinfo.Topic{{Name: "t", Nodes: []*clusterinfo.TopicOnNode{{Node: &clusterinfo.Node{Address: has}}}}}}
	s := &executor{client: clusterinfo.NewClient(clusterinfo.Options{})}
	a := &action{name: "delete_messages", topic: "t", channel: "c", messages: []string{has + " 0123456789abcdef", other + " 0123456789abcdef"}}
	for _, r := range s.changeMessages(t.Context(), a, v) {
		if refused := errors.Is(r.Err, errTopicNotOnNSQD); refused != (r.Address == other) || r.Address == has && r.Err != nil {
			t.Errorf("%s: error is %v, want a rejection only for %s", r.Address, r.Err, other)
		}
	}
	if strings.Join(asked, " ") != "has" {
		t.Errorf("contacted %q, want only the nsqd that has the topic", asked)
	}
}
