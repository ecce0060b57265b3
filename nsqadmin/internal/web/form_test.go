package web

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

func TestMemberRemovalRequiresARemainingQuorum(t *testing.T) {
	s := newSite(t, healthyFake(), "")
	s.get("/cluster?confirm=remove&node=n1").want(t, 200, "The cluster will have 2 voters (2 healthy). A quorum will require 2.", "Type n1 to confirm")
	s.post("/cluster", "action", "remove", "node", "n1", "confirmed", "1", "typed", "n2").want(t, 422, "The name does not match. Nothing was done.")
	s.fake.v.Lookupds[0].Cluster.Members[2].Healthy = false
	s.get("/cluster?confirm=remove&node=n1").want(t, 200, "would not form a quorum")
	s.post("/cluster", "action", "remove", "node", "n1", "confirmed", "1", "typed", "n1").want(t, 422, "Nothing was done.")
	if len(s.executed) != 0 {
		t.Fatalf("executed %+v, want no action", s.executed)
	}
	s.post("/cluster", "action", "remove", "node", "n3", "confirmed", "1", "typed", "n3").want(t, 303)
	s.post("/cluster", "action", "transfer", "node", "n2").want(t, 200, "Transfer leadership to n2?")
	s.post("/cluster", "action", "transfer", "node", "n1", "confirmed", "1").want(t, 303)
	s.post("/cluster", "action", "snapshot", "node", "n1").want(t, 303)
	s.post("/cluster", "action", "explode").want(t, 400, "There is no such action.")
	names := make([]string, len(s.executed))
	for i, a := range s.executed {
		names[i] = a.Name + " " + a.Node
	}
	if want := []string{"remove_member n3", "transfer_leadership n1", "snapshot n1"}; !slices.Equal(names, want) {
		t.Errorf("executed %v, want %v", names, want)
	}
}

func TestNonAdminsSeeNoButtons(t *testing.T) {
	s := newSite(t, hungFake(), "")
	s.role = auth.Viewer
	for _, path := range allPaths(s.fake) {
		if strings.Contains(path, "confirm=") {
			s.get(path).want(t, 403, "Permission denied.")
			continue
		}
		got := s.get(path)
		if n := strings.Count(got.body, `method="post"`); n != 1 { // the theme switch
			t.Errorf("%s has %d forms that change something, want none", path, n-1)
		}
		if strings.Contains(got.body, "confirm=") {
			t.Errorf("%s links to an action that a viewer may not perform", path)
		}
	}
	s.role = auth.Operator
	for _, path := range []string{"/topics/orders", "/topics/orders/billing", "/topics", "/cluster", "/lookup", "/nodes/10.0.0.1:4151"} {
		if got := s.get(path); strings.Contains(got.body, "confirm=") || strings.Contains(got.body, `value="delete"`) {
			t.Errorf("%s links to an action that an operator may not perform", path)
		}
	}
	s.post("/topics/orders", "action", "pause").want(t, 303)
	s.post("/topics/orders", "action", "delete", "confirmed", "1", "typed", "orders").want(t, 403)
}

func TestDestructiveActionsRequireConfirmation(t *testing.T) {
	s := newSite(t, hungFake(), "")
	ok := []clusterinfo.Result{{Address: "10.0.0.1:4151", Kind: "nsqd"}, {Address: "10.0.0.2:4151", Kind: "nsqd"}, {Address: "n1:4161", Kind: "nsqlookupd"}}
	s.results = ok
	s.post("/topics/slow/b", "action", "empty").want(t, 200, "Empty channel slow / b?", "Drops 15,534 messages on 3 nsqds: 10.0.0.2:4151 (5,178), 10.0.0.3:4151 (5,178) and 10.0.0.4:4151 (5,178).",
		"10.0.0.4:4151 is unreachable and keeps its 5,178 messages. Repeat the action when it is reachable.")
	s.get("/topics/stuck/only?confirm=delete").want(t, 200, "This is the last channel of stuck", "Type only to confirm", "Disconnects 2 consumers")
	s.get("/topics/orders?confirm=tombstone&node=10.0.0.1:4151").want(t, 200, "Tombstone topic orders on nsqd 10.0.0.1:4151?", "Lookups of orders omit 10.0.0.1:4151", "Drops 289 messages, including in-flight and deferred messages.")
	s.get("/nodes/10.0.0.1:4151?confirm=drain").want(t, 200, "Drain nsqd 10.0.0.1:4151?", "The nsqd rejects new messages")
	s.post("/topics/orders", "action", "delete", "confirmed", "1", "typed", "order").want(t, 422, "The name does not match. Nothing was done.")
	s.post("/topics/orders", "action", "explode").want(t, 400)
	s.post("/topics/orders", "action", "tombstone", "confirmed", "1").want(t, 400)
	s.post("/topics/orders/billing", "action", "tombstone", "confirmed", "1", "node", "10.0.0.1:4151").want(t, 400)
	if got := s.get("/topics/new?confirm=delete&back=lookup"); !strings.Contains(got.body, `name="back" value="lookup"`) || !strings.Contains(got.body, `href="/lookup" data-cancel`) {
		t.Errorf("the confirmation does not lead back to /lookup:\n%s", got.body)
	}
	inactive := func(topic, channel string) string {
		return clusterinfo.Scope(&clusterinfo.Plan{Action: clusterinfo.Action{Verb: clusterinfo.Delete, Topic: topic, Channel: channel}})
	}
	if got := s.get("/topics/new?confirm=delete"); !strings.Contains(got.body, `name="scope" value="`+inactive("new", "")) {
		t.Errorf("the confirmation does not record that no nsqd has the topic:\n%s", got.body)
	}
	s.post("/topics/orders", "action", "delete", "confirmed", "1", "typed", "orders", "scope", inactive("orders", "")).want(t, 422, "The affected nsqds have changed", "Drops ")
	s.post("/topics/orders/billing", "action", "delete", "confirmed", "1", "typed", "billing", "scope", inactive("orders", "billing")).want(t, 422, "The affected nsqds have changed")
	if len(s.executed) != 0 {
		t.Fatalf("executed without a confirmation: %+v", s.executed)
	}
	got := s.post("/topics/orders", "action", "delete", "confirmed", "1", "typed", "orders")
	got.want(t, 303)
	if to := got.header.Get("Location"); to != "/topics" {
		t.Errorf("redirected to %s, want /topics", to)
	}
	flash := (&http.Response{Header: got.header}).Cookies()[0]
	// The previous page may refresh once more before the browser requests the next one.
	part := httptest.NewRequest("GET", "http://admin.example/topics", nil)
	part.AddCookie(flash)
	part.Header.Set(partHeader, "1")
	refreshed := httptest.NewRecorder()
	s.mux.ServeHTTP(refreshed, part)
	if c := refreshed.Result().Cookies(); refreshed.Code != 200 || len(c) != 0 {
		t.Errorf("a refresh returns %d with the cookies %v, want 200 and the flash message left alone", refreshed.Code, c)
	}
	shown := s.send("GET", "/topics", nil, flash)
	shown.want(t, 200, "Deleted topic orders on 2 nsqds and 1 nsqlookupd.")
	if c := (&http.Response{Header: shown.header}).Cookies(); len(c) != 1 || c[0].Name != "flash" || c[0].MaxAge >= 0 {
		t.Errorf("cookies are %v, want the flash message to be deleted", c)
	}
	if a := s.executed[0]; a.Name != "delete_topic" || a.Topic != "orders" || a.Nodes != nil {
		t.Errorf("executed %+v, want delete_topic of orders on all nsqds", a)
	}
}

func TestPartialFailuresAreListedAndCanBeRetried(t *testing.T) {
	s := newSite(t, hungFake(), "")
	s.results = []clusterinfo.Result{
		{Address: "10.0.0.2:4151", Kind: "nsqd", Took: 3 * time.Millisecond}, {Address: "10.0.0.4:4151", Kind: "nsqd", Err: errors.New("timeout <2s>"), Took: 2 * time.Second},
	}
	got := s.post("/topics/slow/b", "action", "empty", "confirmed", "1")
	got.want(t, 200, "Partially failed: emptied channel slow / b", "nsqd 10.0.0.2:4151 done 3 ms", "nsqd 10.0.0.4:4151 failed timeout <2s> 2 s", "Retry failed targets")
	if !strings.Contains(got.body, `name="node" value="10.0.0.4:4151"`) || strings.Contains(got.body, `name="node" value="10.0.0.2:4151"`) {
		t.Errorf("the form does not retry exactly the failed nsqd:\n%s", got.body)
	}
	s.results = s.results[1:]
	s.post("/topics/slow/b", "action", "empty", "confirmed", "1", "node", "10.0.0.4:4151").want(t, 502, "Failed everywhere")
	if a := s.executed[1]; !slices.Equal(a.Nodes, []string{"10.0.0.4:4151"}) {
		t.Errorf("executed %+v, want an action on 10.0.0.4:4151 only", a)
	}
}

func TestUnknownOutcomeIsNotShownAsAFailure(t *testing.T) {
	late := clusterinfo.Result{Address: "10.0.0.4:4151", Kind: "nsqd", Err: fmt.Errorf("%w: no response within 2s", clusterinfo.ErrUnknownOutcome)}
	refused := clusterinfo.Result{Address: "10.0.0.3:4151", Kind: "nsqd", Err: errors.New("connection refused")}
	done := clusterinfo.Result{Address: "10.0.0.2:4151", Kind: "nsqd"}
	const failed, may = "The failed targets reported no change.", "it may still take effect. Check their state before you retry."
	for _, tt := range []struct {
		name    string
		results []clusterinfo.Result
		status  int
		title   string
		failed  bool
	}{
		{"all", []clusterinfo.Result{late}, 504, "Outcome unknown: emptied", false},
		{"one", []clusterinfo.Result{done, late}, 200, "Outcome unknown: emptied", false},
		{"and failed", []clusterinfo.Result{refused, late}, 200, "Partially failed: emptied", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newSite(t, hungFake(), "")
			s.results = tt.results
			got := s.post("/topics/slow/b", "action", "empty", "confirmed", "1")
			got.want(t, tt.status, tt.title, "10.0.0.4:4151 unknown unknown outcome (the action may still take effect): no response within 2s", may)
			if strings.Contains(got.text(), failed) != tt.failed {
				t.Errorf("want %q to be present = %t in: %s", failed, tt.failed, got.text())
			}
		})
	}
	s := newSite(t, hungFake(), "")
	s.results = []clusterinfo.Result{late}
	_, rest, _ := strings.Cut(s.get("/topics?confirm=pause&name=slow").body, `name="expect" value="`)
	expect, _, _ := strings.Cut(rest, `"`)
	s.post("/topics", "action", "pause", "confirmed", "1", "expect", expect, "name", "slow").want(t, 504, "Outcome unknown: paused 0 topics", "slow nsqd 10.0.0.4:4151 unknown", may)
}

func TestBulkActionsArePreviewedAndConfirmed(t *testing.T) {
	s := newSite(t, hungFake(), "")
	s.get("/topics?confirm=delete&name=audit&name=clicks").want(t, 200, "Delete 2 topics?", "Topics: audit and clicks.", "Drops 477 messages", "Type 2 to confirm")
	s.get("/topics?confirm=delete&name=audit").want(t, 200, "Delete 1 topic?", "Type audit to confirm")
	s.post("/topics", "action", "delete", "confirmed", "1", "expect", fingerprint([]*backend.TopicHealth{{Topic: s.v.Topic("audit")}}), "typed", "1", "name", "audit").want(t, 422, "The confirmation does not match audit.")
	s.get("/topics?confirm=pause&f=noconsumer").want(t, 200, "No topic is selected.", "All 1")
	s.post("/topics", "action", "pause", "confirmed", "1", "f", "noconsumer", "expect", fingerprint([]*backend.TopicHealth{{Topic: s.v.Topic("slow")}})).want(t, 200, "No topic is selected.")
	s.get("/topics?confirm=pause&f=noconsumer&all=1").want(t, 200, "Pause 1 topic?", "Topics: slow.")
	s.get("/topics?confirm=pause&q=nothing").want(t, 200, "The selection is empty.")
	expect := func(path string) string {
		_, rest, _ := strings.Cut(s.get(path).body, `name="expect" value="`)
		print, _, _ := strings.Cut(rest, `"`)
		return print
	}
	two := expect("/topics?confirm=delete&name=audit&name=clicks")
	s.post("/topics", "action", "delete", "confirmed", "1", "expect", two, "typed", "3", "name", "audit", "name", "clicks").want(t, 422, "The confirmation does not match 2. Nothing was done.")
	s.post("/topics", "action", "delete", "confirmed", "1", "expect", two, "typed", "2", "name", "audit", "name", "orders").want(t, 422, "The set of matching topics has changed.")
	s.post("/topics", "action", "pause", "q", "s", "all", "1").want(t, 200, "Pause 5 topics?")
	if len(s.executed) != 0 {
		t.Fatalf("executed %+v, want no action", s.executed)
	}
	s.post("/topics", "action", "delete", "confirmed", "1", "expect", two, "typed", "2", "name", "audit", "name", "clicks").want(t, 303)
	var topics []string
	for _, a := range s.executed {
		topics = append(topics, a.Name+" "+a.Topic)
	}
	slices.Sort(topics)
	if !slices.Equal(topics, []string{"delete_topic audit", "delete_topic clicks"}) {
		t.Errorf("executed %v, want the deletion of audit and clicks", topics)
	}
	s.results = []clusterinfo.Result{{Address: "10.0.0.4:4151", Kind: "nsqd", Err: errors.New("timeout")}}
	s.post("/topics", "action", "pause", "confirmed", "1", "expect", expect("/topics?confirm=pause&name=slow"), "name", "slow").want(t, 502, "slow", "timeout")
	s.results = []clusterinfo.Result{}
	s.post("/topics", "action", "pause", "confirmed", "1", "expect", expect("/topics?confirm=pause&name=new"), "name", "new").want(t, 409, "Nothing was changed")
}

func TestCreateAndPublishForms(t *testing.T) {
	s := newSite(t, healthyFake(), "/admin")
	got := s.post("/topics", "action", "create", "topic", " fresh ", "channel", "")
	got.want(t, 303)
	if to := got.header.Get("Location"); to != "/admin/topics/fresh" {
		t.Errorf("redirected to %s, want /admin/topics/fresh", to)
	}
	s.post("/topics/orders", "action", "create", "channel", "c#ephemeral").want(t, 303)
	for _, twice := range []*response{s.post("/topics", "action", "create", "topic", "orders"), s.post("/topics/orders", "action", "create", "channel", "billing")} {
		if flash := twice.header.Get("Set-Cookie"); twice.status != 303 || !strings.Contains(flash, "already") {
			t.Errorf("%s with an existing name returns %d %s, want 303 with a message that it exists", twice.path, twice.status, flash)
		}
	}
	s.post("/topics/orders", "action", "publish", "body", "a\r\nb", "times", "3", "defer", "30s", "node", "10.0.0.1:4151").want(t, 303)
	s.post("/topics/orders", "action", "publish", "body", "x", "times", "many").want(t, 422, "Count must be a number")
	s.post("/topics/orders", "action", "publish", "body", "x", "defer", "soon").want(t, 422, "The delay must be a duration")
	s.post("/topics/orders", "action", "publish", "body", "").want(t, 422, "A message needs a body.")
	s.post("/topics/orders", "action", "publish", "body", strings.Repeat("x", maxForm)).want(t, 413, "The request is too large.")
	if len(s.executed) != 3 {
		t.Fatalf("executed %+v, want 3 actions", s.executed)
	}
	if a := s.executed[1]; a.Name != "create_channel" || a.Channel != "c#ephemeral" {
		t.Errorf("executed %+v, want create_channel of c#ephemeral", a)
	}
	if a := s.executed[2]; string(a.Body) != "a\nb" || a.Count != 3 || a.Deferred != 30*time.Second || a.Node != "10.0.0.1:4151" {
		t.Errorf("executed %+v, want the message from the form", a)
	}
	s.get("/topics/new").want(t, 200, "inactive", "No nsqd has this topic yet, which is normal for a new topic.")
}

func TestDeletionOfInactiveChannelsWarnsOfStoppedNSQDs(t *testing.T) {
	const warning = "A stopped nsqd may still need an inactive channel"
	s := newSite(t, healthyFake(), "")
	for path, want := range map[string]bool{
		"/topics/new?confirm=delete":              true,
		"/topics/new/later?confirm=delete":        true,
		"/topics?confirm=delete&f=inactive&all=1": true,
		"/topics/orders?confirm=delete":           false,
		"/topics/orders/billing?confirm=delete":   false,
	} {
		got := s.get(path)
		got.want(t, 200, "Delete")
		if strings.Contains(got.body, warning) != want {
			t.Errorf("%s has the warning: %t, want %t", path, !want, want)
		}
	}
}

func TestInvalidNameKeepsTheFormInput(t *testing.T) {
	s := newSite(t, healthyFake(), "")
	s.err = httpapi.NewError(http.StatusBadRequest, "INVALID_TOPIC")
	got := s.post("/topics", "action", "create", "topic", "two words", "channel", "c")
	got.want(t, 400, "Invalid topic name.", "Nothing was created.")
	if !strings.Contains(got.body, `value="two words"`) || !strings.Contains(got.body, `value="c"`) {
		t.Error("the form lost its input")
	}
}

func TestConfirmationsIncludeTheCopiesOfAbsentPrimaries(t *testing.T) {
	s := newSite(t, healthyFake(), "")
	s.fake.copies = clusterinfo.CopiesPreview{Messages: 7, Primaries: []string{"a:4151"}, Warnings: []string{"A copy cannot be reached."}}
	topic := s.fake.v.Topics[0].Name
	for _, path := range []string{"/topics/" + topic + "?confirm=delete", "/topics?confirm=empty&name=" + topic} {
		s.get(path).want(t, 200, "also reaches the copies of the absent nsqd a:4151, where the queue has 7 messages.", "A copy cannot be reached.")
	}
}
