package api_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestEventStreamDeliversAndResumes(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		began := time.Now().Truncate(time.Second)
		lookupd := lookupdtest.Start(t)
		in := testkit.StartWith(t, lookupd.HTTP)
		in.Await("/readyz", "readiness", func(a testkit.Response) bool { return a.Status == 200 })
		lines := in.OpenEvents("")
		var view struct{ At time.Time }
		for testkit.NextField(t, lines, "event") != "view" {
		}
		if err := json.Unmarshal([]byte(testkit.NextField(t, lines, "data")), &view); err != nil || view.At.Before(began) {
			t.Errorf("the View's time is %v, error %v; want a recent time", view.At, err)
		}
		in.MustDo("POST", "/api/topics", `{"topic":"t"}`)
		id := testkit.NextField(t, lines, "id")
		if got := testkit.NextField(t, lines, "data"); !strings.Contains(got, `"create_topic"`) {
			t.Errorf("event %s, want create_topic", got)
		}
		in.MustDo("DELETE", "/api/topics/t", "")
		in.MustDo("POST", "/api/topics", `{"topic":"u"}`)
		again := in.OpenEvents(id) // a client that reconnects
		for _, want := range []string{"delete_topic", "create_topic"} {
			testkit.NextField(t, again, "id")
			if got := testkit.NextField(t, again, "data"); !strings.Contains(got, `"`+want+`"`) {
				t.Errorf("event %s, want %s", got, want)
			}
		}
		if err := in.Close(); err != nil {
			t.Fatal(err)
		}
		timeout := time.After(nsqtest.Timeout)
		for open := true; open; {
			select {
			case _, open = <-again:
			case <-timeout:
				t.Fatal("a stream is still open after Close")
			}
		}
	})
}
