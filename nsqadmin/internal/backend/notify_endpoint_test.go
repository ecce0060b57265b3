package backend_test

import (
	"encoding/json"
	"net/http"
	"os"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestActionsAreSentToTheNotificationEndpoint(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		type notification struct {
			Action, Topic, Channel, User, URL, Via string
			Timestamp                              int64
			RemoteIP                               string `json:"remote_ip"`
			UserAgent                              string `json:"user_agent"`
			Result                                 []cluster.EventResult
		}
		type received struct {
			kind string
			note notification
		}
		notes := make(chan received, 10)
		endpoint := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			got := received{kind: r.Header.Get("Content-Type")}
			if err := json.NewDecoder(r.Body).Decode(&got.note); err != nil {
				t.Errorf("decode the notification: %v", err)
			}
			notes <- got
		}))
		lookupd := lookupdtest.Start(t)
		gone := nsqdtest.Start(t, lookupd.TCP)
		gone.Publish("t", "1")
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.LookupdHTTPAddresses, o.NotificationHTTPEndpoint = []string{lookupd.HTTP}, endpoint.URL+"/hook"
		})
		in.Await("/api/nodes/"+gone.HTTP, "the statistics of the nsqd", testkit.Contains(`"topic_name":"t"`))
		in.MustDo("POST", "/api/topics", `{"topic":"u","channel":"c"}`)
		gone.Close()
		in.Do("POST", "/api/topics/t?why=not", `{"action":"pause"}`, testkit.AsUser("alice"), func(r *http.Request) { r.Header.Set("User-Agent", "test") })
		host, _ := os.Hostname()
		for _, want := range []notification{
			{Action: "create_topic", Topic: "u"},
			{Action: "create_channel", Topic: "u", Channel: "c"},
			{Action: "pause_topic", Topic: "t", User: "alice", UserAgent: "test", URL: in.URL + "/api/topics/t?why=not"},
		} {
			var got received
			select {
			case got = <-notes:
			case <-time.After(nsqtest.Timeout):
				t.Fatalf("no notification of %s arrived", want.Action)
			}
			n := got.note
			if n.Action != want.Action || n.Topic != want.Topic || n.Channel != want.Channel || n.User != want.User || n.Via != host ||
				n.Timestamp == 0 || n.RemoteIP == "" || got.kind != "application/json" || (want.URL != "" && (n.URL != want.URL || n.UserAgent != want.UserAgent)) {
				t.Errorf("notification is %+v (%s), want %+v as JSON", n, got.kind, want)
			}
			if failed := n.Action == "pause_topic"; len(n.Result) != 1 || (n.Result[0].Error != "") != failed {
				t.Errorf("results of %s are %+v, want one with failed = %t", n.Action, n.Result, failed)
			}
		}
	})
}
