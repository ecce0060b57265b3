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

// What is done in one nsqadmin is in all, and still is after a restart.
func TestActivityOfSeveral(t *testing.T) {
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
	a.await(actions, "what was done in the other", has(`"delete_topic"`))
	same := func(r reply) bool { return r.body == a.get(actions).body && strings.Count(r.body, `"action":`) == 2 }
	b.await(actions, "the same as the other", same)

	// What is done just before the end is written too.
	a.do200("POST", "/api/topics", `{"topic":"last"}`)
	if err := errors.Join(a.Close(), b.Close()); err != nil {
		t.Fatal(err)
	}
	c := startWith(t, lookupds[1])
	got := c.await(actions, "what was done before its start", func(r reply) bool { return strings.Count(r.body, `"action":`) == 3 })
	if !strings.Contains(got.body, "an anonymous user created topic last") {
		t.Errorf("after a restart the activity is %s", got.body)
	}
}

// Without a journal, and while none can be written, the activity is what this process knows.
func TestActivityWithoutAJournal(t *testing.T) {
	node := nsqdtest.Start(t)
	stock := liar(t, map[string]string{"/topics": `{"topics":[]}`, "/nodes": `{"producers":[]}`, "/info": `{"version":"1.3.0"}`, "/topic/create": "", "/ping": "OK"})
	for name, change := range map[string]func(o *Options){
		"stock": func(o *Options) { o.LookupdHTTPAddresses = []string{stock} },
		"nsqds": func(o *Options) { o.NSQDHTTPAddresses = []string{node.HTTP} },
	} {
		in := start(t, change)
		in.do200("POST", "/api/topics", `{"topic":"t"}`)
		if got := in.get("/api/activity?kind=action"); !strings.Contains(got.body, "an anonymous user created topic t") {
			t.Errorf("%s: %s", name, got.body)
		}
	}
}

// Events of before an nsqlookupd was upgraded are in its journal.
func TestEventsWaitForAJournal(t *testing.T) {
	stock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/topic/create" {
			http.NotFound(w, r)
		}
	}))
	address := stock.Listener.Addr().String()
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{address} })
	in.do200("POST", "/api/topics", `{"topic":"t"}`)
	stock.CloseClientConnections()
	stock.Close()
	lookupd := lookupdtest.StartAt(t, nsqtest.FreeAddress(t), address)
	startWith(t, lookupd).await("/api/activity", "what was done before", has("an anonymous user created topic t"))
}
