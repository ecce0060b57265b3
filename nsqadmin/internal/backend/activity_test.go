package backend_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

// An action in one nsqadmin appears in all of them, and survives a restart.
func TestAuditLogIsSharedAndSurvivesARestart(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		members := lookupdtest.StartCluster(t, 3)
		lookupds := []string{members[0].HTTP, members[1].HTTP, members[2].HTTP}
		a, b := testkit.StartWith(t, lookupds...), testkit.StartWith(t, lookupds[2])
		lines := b.OpenEvents("")
		a.MustDo("POST", "/api/topics", `{"topic":"t"}`)
		for !strings.Contains(testkit.NextField(t, lines, "data"), `"create_topic"`) {
		}
		b.Await("/api/topics/t", "the topic", func(r testkit.Response) bool { return r.Status == http.StatusOK })
		b.MustDo("DELETE", "/api/topics/t", "")
		const actions = "/api/activity?kind=action"
		a.Await(actions, "the other nsqadmin's action", testkit.Contains(`"delete_topic"`))
		same := func(r testkit.Response) bool {
			return r.Body == a.Get(actions).Body && strings.Count(r.Body, `"action":`) == 2
		}
		b.Await(actions, "the same events as the other nsqadmin", same)

		// An action just before shutdown is stored too.
		a.MustDo("POST", "/api/topics", `{"topic":"last"}`)
		if err := errors.Join(a.Close(), b.Close()); err != nil {
			t.Fatal(err)
		}
		c := testkit.StartWith(t, lookupds[1])
		got := c.Await(actions, "the actions from before its start", func(r testkit.Response) bool { return strings.Count(r.Body, `"action":`) == 3 })
		if !strings.Contains(got.Body, "an anonymous user created topic last") {
			t.Errorf("after a restart the audit log is %s, want the creation of topic last", got.Body)
		}
	})
}

// If no nsqlookupd can store the audit log, it holds the events of this process.
func TestAuditLogWorksWithoutAJournal(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		node := nsqdtest.Start(t)
		upstream := testkit.StubDaemon(t, map[string]string{"/topics": `{"topics":[]}`, "/nodes": `{"producers":[]}`, "/info": `{"version":"1.3.0"}`, "/topic/create": "", "/ping": "OK"})
		for name, change := range map[string]func(o *nsqadmin.Options){
			"upstream": func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = []string{upstream} },
			"nsqds":    func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{node.HTTP} },
		} {
			in := testkit.Start(t, change)
			in.MustDo("POST", "/api/topics", `{"topic":"t"}`)
			if got := in.Get("/api/activity?kind=action"); !strings.Contains(got.Body, "an anonymous user created topic t") {
				t.Errorf("%s: the audit log is %s, want the creation of topic t", name, got.Body)
			}
		}
	})
}

// Events from before the upgrade of an nsqlookupd are written to its journal afterwards.
func TestAuditEventsAreStoredOnceAJournalIsAvailable(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		upstream := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/topic/create" {
				http.NotFound(w, r)
			}
		}))
		address := upstream.Listener.Addr().String()
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = []string{address} })
		in.MustDo("POST", "/api/topics", `{"topic":"t"}`)
		upstream.CloseClientConnections()
		upstream.Close()
		lookupd := lookupdtest.StartAt(t, nsqtest.FreeAddress(t), address)
		testkit.StartWith(t, lookupd.HTTP).Await("/api/activity", "the earlier action", testkit.Contains("an anonymous user created topic t"))
	})
}
