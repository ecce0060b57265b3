package nsqadmin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// An action in one nsqadmin appears in all of them, and survives a restart.
func TestAuditLogIsSharedAndSurvivesARestart(t *testing.T) {
	members := lookupdtest.StartCluster(t, 3)
	lookupds := []*lookupdtest.Lookupd{members[0].Lookupd, members[1].Lookupd, members[2].Lookupd}
	a, b := startWith(t, lookupds...), startWith(t, lookupds[2])
	lines := b.listen("")
	a.do200("POST", "/api/topics", `{"topic":"t"}`)
	for !strings.Contains(next(t, lines, "data"), `"create_topic"`) {
	}
	b.await("/api/topics/t", "the topic", func(r reply) bool { return r.status == http.StatusOK })
	b.do200("DELETE", "/api/topics/t", "")
	const actions = "/api/activity?kind=action"
	a.await(actions, "the other nsqadmin's action", has(`"delete_topic"`))
	same := func(r reply) bool { return r.body == a.get(actions).body && strings.Count(r.body, `"action":`) == 2 }
	b.await(actions, "the same events as the other nsqadmin", same)

	// An action just before shutdown is stored too.
	a.do200("POST", "/api/topics", `{"topic":"last"}`)
	if err := errors.Join(a.Close(), b.Close()); err != nil {
		t.Fatal(err)
	}
	c := startWith(t, lookupds[1])
	got := c.await(actions, "the actions from before its start", func(r reply) bool { return strings.Count(r.body, `"action":`) == 3 })
	if !strings.Contains(got.body, "an anonymous user created topic last") {
		t.Errorf("after a restart the audit log is %s, want the creation of topic last", got.body)
	}
}

// If no nsqlookupd can store the audit log, it holds the events of this process.
func TestAuditLogWorksWithoutAJournal(t *testing.T) {
	node := nsqdtest.Start(t)
	upstream := liar(t, map[string]string{"/topics": `{"topics":[]}`, "/nodes": `{"producers":[]}`, "/info": `{"version":"1.3.0"}`, "/topic/create": "", "/ping": "OK"})
	for name, change := range map[string]func(o *Options){
		"upstream": func(o *Options) { o.LookupdHTTPAddresses = []string{upstream} },
		"nsqds":    func(o *Options) { o.NSQDHTTPAddresses = []string{node.HTTP} },
	} {
		in := start(t, change)
		in.do200("POST", "/api/topics", `{"topic":"t"}`)
		if got := in.get("/api/activity?kind=action"); !strings.Contains(got.body, "an anonymous user created topic t") {
			t.Errorf("%s: the audit log is %s, want the creation of topic t", name, got.body)
		}
	}
}

// Events from before the upgrade of an nsqlookupd are written to its journal afterwards.
func TestAuditEventsAreStoredOnceAJournalIsAvailable(t *testing.T) {
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/topic/create" {
			http.NotFound(w, r)
		}
	}))
	address := upstream.Listener.Addr().String()
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{address} })
	in.do200("POST", "/api/topics", `{"topic":"t"}`)
	upstream.CloseClientConnections()
	upstream.Close()
	lookupd := lookupdtest.StartAt(t, nsqtest.FreeAddress(t), address)
	startWith(t, lookupd).await("/api/activity", "the earlier action", has("an anonymous user created topic t"))
}
