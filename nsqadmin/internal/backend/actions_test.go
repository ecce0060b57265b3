package backend

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/nsqadmin/internal/auth"
)

// documentedRoles follows "Users and roles" in docs/reference/nsqadmin.md.
var documentedRoles = accesstest.Rules[auth.Role]{
	{Role: auth.Operator, Pattern: `(create|pause|unpause)_(topic|channel)`},
	{Role: auth.Operator, Pattern: `publish|hurry_messages|acknowledge_problem|withdraw_notice`},
	{Role: auth.Admin, Pattern: `.*`},
}

func TestEveryActionRequiresItsDocumentedRole(t *testing.T) {
	for name, kind := range actions {
		if want := documentedRoles.Required(t, name); kind.role != want {
			t.Errorf("%s requires %s, want %s", name, kind.role, want)
		}
	}
}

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
	s := &executor{client: clusterinfo.NewClient(clusterinfo.Options{ConnectTimeout: nsqtest.Timeout, RequestTimeout: nsqtest.Timeout})}
	a := &Action{Name: "delete_messages", Topic: "t", Channel: "c", Messages: []string{has + " 0123456789abcdef", other + " 0123456789abcdef"}}
	for _, r := range s.changeMessages(t.Context(), a, v) {
		if refused := errors.Is(r.Err, errTopicNotOnNSQD); refused != (r.Address == other) || (r.Address == has && r.Err != nil) {
			t.Errorf("%s: error is %v, want a rejection only for %s", r.Address, r.Err, other)
		}
	}
	if strings.Join(asked, " ") != "has" {
		t.Errorf("contacted %q, want only the nsqd that has the topic", asked)
	}
}

func TestUnknownOutcomeIsNotRecordedAsAFailure(t *testing.T) {
	late := clusterinfo.Result{Address: "10.0.0.4:4151", Kind: "nsqd", Err: fmt.Errorf("%w: no response within 2s", clusterinfo.ErrUnknownOutcome)}
	refused := clusterinfo.Result{Address: "10.0.0.3:4151", Kind: "nsqd", Err: errors.New("connection refused")}
	done := clusterinfo.Result{Address: "10.0.0.2:4151", Kind: "nsqd"}
	const emptied = "an anonymous user emptied channel b of topic slow"
	for _, tt := range []struct {
		results       []clusterinfo.Result
		text, outcome string
	}{
		{[]clusterinfo.Result{late}, emptied + "; the outcome is unknown and the action may still take effect", "unknown"},
		{[]clusterinfo.Result{done, late}, emptied + "; the outcome is unknown on 1 of 2 daemons, where the action may still take effect", "partial"},
		{[]clusterinfo.Result{refused, late}, emptied + ", which failed on 1 of 2 daemons; the outcome is unknown on 1 of 2 daemons, where the action may still take effect", "unknown"},
	} {
		a := Action{Name: "empty_channel", Topic: "slow", Channel: "b"}
		if got := a.AuditText("", tt.results); got != tt.text {
			t.Errorf("the audit text is %q, want %q", got, tt.text)
		}
		if got := overallOutcome(tt.results); got != tt.outcome {
			t.Errorf("%v is counted as %s, want %s", tt.results, got, tt.outcome)
		}
		rows := EventResults(tt.results)
		if last := rows[len(rows)-1]; last.Outcome != "unknown" || last.Error == "" {
			t.Errorf("the late result is %+v, want the outcome unknown and an error", last)
		}
	}
}
