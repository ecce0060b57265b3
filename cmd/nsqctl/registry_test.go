package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/internal/nsqtest/lookupdtest"
	"nsqraft/internal/nsqtest/nsqdtest"
)

// outputOf runs nsqctl against lookupds and returns stdout followed by stderr. It must exit with 0.
func outputOf(t *testing.T, lookupds, command string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	args := append(strings.Fields(command), "--lookupd-http-address="+lookupds)
	if code := run(t.Context(), args, strings.NewReader(""), &stdout, &stderr, noEnvironment); code != exitOK {
		t.Errorf("%s: exit code %d\n%s%s", command, code, &stdout, &stderr)
	}
	return stdout.String() + stderr.String()
}

func TestManyInactiveTopicsOverSlowLink(t *testing.T) {
	t.Parallel()
	var all cluster.Topics
	for i := range 450 {
		all.Topics = append(all.Topics, fmt.Sprintf("t%03d", i))
	}
	topics, _ := json.Marshal(all)
	answers := map[string]string{"/topics": string(topics), "/nodes": `{"producers":[]}`, "/info": `{"version":"1.3.0"}`, "/channels": `{"channels":["c"]}`}
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(30 * time.Millisecond)
		if answers[r.URL.Path] == "" {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, answers[r.URL.Path])
	}))
	defer lookupd.Close()
	if out := outputOf(t, lookupd.URL, "topic ls"); !strings.Contains(out, "t449") || !strings.Contains(out, "inactive topics are not counted") {
		t.Errorf("topic ls:\n%s", out)
	}
	if got := strings.Count(outputOf(t, lookupd.URL, "channel ls"), "inactive"); got != len(all.Topics) {
		t.Errorf("channel ls lists %d of %d channels", got, len(all.Topics))
	}
	outputOf(t, lookupd.URL, "channel describe t449 c")
}

func TestRegistryPauseIsShown(t *testing.T) {
	t.Parallel()
	l := lookupdtest.Start(t)
	n := nsqdtest.Start(t, l.TCP)
	mustPost := func(url string) {
		t.Helper()
		resp, err := http.Post("http://"+url, "", nil)
		if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %v, %v", url, resp, err)
		}
	}
	outputOf(t, l.HTTP, "channel create orders billing")
	mustPost(l.HTTP + "/topic/pause?topic=orders")
	mustPost(l.HTTP + "/channel/pause?topic=orders&channel=billing")
	mustPost(n.HTTP + "/topic/create?topic=other")
	l.AwaitProducers("other", 1)
	for command, want := range map[string]string{
		"status":                          "run `nsqctl channel unpause orders billing`",
		"doctor":                          "Topic orders is paused in the registry, but not on any nsqd.",
		"topic ls":                        "paused in registry",
		"topic describe orders":           "paused in the registry, but on no nsqd",
		"channel describe orders billing": "paused in the registry, but on no nsqd",
		"topic describe orders -o json":   `"paused_in_registry": true`,
	} {
		if out := outputOf(t, l.HTTP, command); !strings.Contains(out, want) {
			t.Errorf("%s: want %q in\n%s", command, want, out)
		}
	}
	outputOf(t, l.HTTP, "channel unpause orders billing")
	outputOf(t, l.HTTP, "topic unpause orders")
	if out := outputOf(t, l.HTTP, "status"); strings.Contains(out, "paused") {
		t.Errorf("after following the advice:\n%s", out)
	}
}

func TestSeveralStandaloneLookupds(t *testing.T) {
	t.Parallel()
	all := lookupdtest.Start(t).HTTP + "," + lookupdtest.Start(t).HTTP + "," + lookupdtest.Start(t).HTTP
	if out := outputOf(t, all, "status"); strings.Contains(out, "One nsqlookupd") || !strings.Contains(out, "3 nsqlookupds run without a cluster.") {
		t.Errorf("status:\n%s", out)
	}
}
