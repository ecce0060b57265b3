package conformance

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// ignoredFields are the fields that may change between two requests, and those in which upstream is
// wrong. See TestNSQAdminDeviations.
var ignoredFields = map[string]bool{"connected": true, "message": true}

// missingFrom describes each part of upstream's response that nsqraft's lacks or has with another
// value. nsqraft may add fields, return an empty list instead of null, and order lists differently.
func missingFrom(at string, upstream, nsqraft any) []string {
	switch upstream := upstream.(type) {
	case nil:
		if list, ok := nsqraft.([]any); nsqraft != nil && (!ok || len(list) > 0) {
			return []string{fmt.Sprintf("%s: null in upstream, %v in nsqraft", at, nsqraft)}
		}
	case map[string]any:
		object, ok := nsqraft.(map[string]any)
		if !ok {
			return []string{fmt.Sprintf("%s: an object in upstream, %v in nsqraft", at, nsqraft)}
		}
		var all []string
		for key, value := range upstream {
			if _, ok := object[key]; !ok {
				all = append(all, fmt.Sprintf("%s.%s: %v in upstream, missing in nsqraft", at, key, value))
			} else if !ignoredFields[key] {
				all = append(all, missingFrom(at+"."+key, value, object[key])...)
			}
		}
		return all
	case []any:
		list, ok := nsqraft.([]any)
		if !ok || len(list) != len(upstream) {
			return []string{fmt.Sprintf("%s: %d elements in upstream, %v in nsqraft", at, len(upstream), nsqraft)}
		}
		a, b := slices.Clone(upstream), slices.Clone(list)
		for _, list := range [][]any{a, b} {
			slices.SortStableFunc(list, func(a, b any) int { return strings.Compare(identity(a), identity(b)) })
		}
		var all []string
		for i := range a {
			all = append(all, missingFrom(fmt.Sprintf("%s[%d]", at, i), a[i], b[i])...)
		}
		return all
	default:
		if upstream != nsqraft {
			return []string{fmt.Sprintf("%s: %v in upstream, %v in nsqraft", at, upstream, nsqraft)}
		}
	}
	return nil
}

// identity returns a key that distinguishes an element of a list from the others.
func identity(v any) string {
	object, ok := v.(map[string]any)
	if !ok {
		return fmt.Sprint(v)
	}
	var parts []string
	for _, key := range []string{"topic_name", "topic", "channel_name", "node", "tcp_port", "remote_address"} {
		parts = append(parts, fmt.Sprint(object[key]))
	}
	return strings.Join(parts, " ")
}

// unalias removes the fields of upstream's topic response that its aggregation corrupts. Upstream
// stores the totals in the channels of the first node, so they appear twice. It also labels a total
// with that node if there is only one.
func unalias(v any) any {
	object, ok := v.(map[string]any)
	if !ok || object["topic_name"] == nil || object["channels"] == nil || object["nodes"] == nil {
		return v
	}
	for _, c := range object["channels"].([]any) {
		for _, key := range []string{"node", "hostname", "nodes", "clients", "e2e_processing_latency"} {
			delete(c.(map[string]any), key)
		}
	}
	for _, n := range object["nodes"].([]any) {
		delete(n.(map[string]any), "channels")
	}
	return object
}

// TestNSQAdminQueriesMatchUpstream compares the API responses of upstream's and nsqraft's nsqadmin
// for the same cluster.
func TestNSQAdminQueriesMatchUpstream(t *testing.T) {
	t.Parallel()
	harness.EachAdminFixture(t, func(t *testing.T, start func(testing.TB) *harness.AdminFixture) {
		s := start(t)
		s.Fill(t)
		upstream, nsqraft := s.StartAdmin(t, "stock"), s.StartAdmin(t, "ours")
		for _, target := range []string{
			"/ping", "/api/topics", "/api/topics?inactive=true", "/api/topics?inactive=false", "/api/topics/orders", "/api/topics/alone",
			"/api/topics/orders/archive", "/api/topics/orders/mail", "/api/nodes", "/api/nodes/" + s.A.HTTP, "/api/nodes/" + s.B.HTTP, "/api/counter",
		} {
			harness.Eventually(t, harness.PropagationTimeout, target, func() error {
				a, err := harness.Request("GET", upstream, target, "")
				if err != nil {
					t.Fatal(err)
				}
				b, err := harness.Request("GET", nsqraft, target, "")
				if err != nil {
					t.Fatal(err)
				}
				return compareResponses(target, a, b)
			})
		}
	})
}

// compareResponses returns an error if nsqraft's response b lacks any part of upstream's response
// a.
func compareResponses(target string, a, b harness.Response) error {
	for _, header := range []string{"X-Nsq-Content-Type", "Content-Type"} { // upstream sets no type for text
		if got := b.Header.Get(header); a.Header.Get(header) != "" && a.Header.Get(header) != got {
			return fmt.Errorf("%s is %q in upstream, %q in nsqraft", header, a.Header.Get(header), got)
		}
	}
	if a.Status != b.Status {
		return fmt.Errorf("status %d in upstream, %d in nsqraft: %s", a.Status, b.Status, b.Body)
	}
	if string(a.Body) == string(b.Body) {
		return nil
	}
	var upstream, nsqraft any
	if err := json.Unmarshal(a.Body, &upstream); err != nil {
		return fmt.Errorf("%q in upstream, %q in nsqraft", a.Body, b.Body)
	}
	if err := json.Unmarshal(b.Body, &nsqraft); err != nil {
		return fmt.Errorf("%q in upstream, %q in nsqraft", a.Body, b.Body)
	}
	if all := missingFrom(target, unalias(upstream), nsqraft); len(all) > 0 {
		return fmt.Errorf("%s", strings.Join(all, "\n"))
	}
	return nil
}

// An adminStep is a request to an nsqadmin. The word "node" in /api/nodes/node stands for the HTTP
// address of the second nsqd.
type adminStep struct{ method, target, body string }

// stepNode returns the replacement for the word "node" in a step's target.
func stepNode(s *harness.AdminFixture, step adminStep) string {
	if strings.HasPrefix(step.target, "/api/nodes/node") {
		return s.B.HTTP
	}
	return "node"
}

// TestNSQAdminActionsMatchUpstream sends the same requests to upstream's and nsqraft's nsqadmin,
// each with its own cluster. It compares the responses and the resulting state of the daemons.
func TestNSQAdminActionsMatchUpstream(t *testing.T) {
	t.Parallel()
	steps := []adminStep{
		{"POST", "/api/topics", `{"topic":"made"}`},
		{"POST", "/api/topics", `{"topic":"made","channel":"audit"}`},
		{"POST", "/api/topics", `{"topic":"orders","channel":"new"}`},
		{"POST", "/api/topics", `{"topic":"a b"}`},
		{"POST", "/api/topics", `{"topic":"made","channel":"*"}`},
		{"POST", "/api/topics", `{}`},
		{"POST", "/api/topics", ``},
		{"POST", "/api/topics", `{`},
		{"POST", "/api/topics/orders", `{"action":"pause"}`},
		{"POST", "/api/topics/orders", `{"action":"unpause"}`},
		{"POST", "/api/topics/orders/archive", `{"action":"pause"}`},
		{"POST", "/api/topics/orders/archive", `{"action":"unpause"}`},
		{"POST", "/api/topics/orders/mail", `{"action":"empty"}`},
		{"POST", "/api/topics/alone", `{"action":"empty"}`},
		{"POST", "/api/topics/orders", `{"action":"explode"}`},
		{"POST", "/api/topics/orders", `{}`},
		{"POST", "/api/topics/orders", `x`},
		{"DELETE", "/api/topics/orders/new", ``},
		{"DELETE", "/api/topics/made/audit", ``},
		{"DELETE", "/api/topics/made", ``},
		{"DELETE", "/api/nodes/node", ``},
		{"DELETE", "/api/nodes/node", `{"topic":"a b"}`},
		{"POST", "/api/topics/orders/archive", `{"action":"empty"}`},
		{"DELETE", "/api/nodes/node", `{"topic":"orders"}`},
		{"DELETE", "/api/topics/alone", ``},
		{"DELETE", "/api/topics/orders", ``},
		{"PUT", "/api/topics", ``},
		{"DELETE", "/api/topics", ``},
		{"GET", "/api/nodes/127.0.0.1:1", ``},
		{"GET", "/api/nope", ``},
		{"GET", "/api/topics/", ``},
		{"OPTIONS", "/api/topics", ``},
	}
	harness.EachAdminFixture(t, func(t *testing.T, start func(testing.TB) *harness.AdminFixture) {
		type result struct {
			harness.Response
			state string
		}
		run := func(which string) []result {
			s := start(t)
			s.Fill(t)
			addr := s.StartAdmin(t, which)
			var all []result
			for _, step := range steps {
				a, err := harness.Request(step.method, addr, strings.ReplaceAll(step.target, "node", stepNode(s, step)), step.body)
				if err != nil {
					t.Fatal(err)
				}
				all = append(all, result{a, s.Settled(t)})
			}
			return all
		}
		upstream, nsqraft := run("stock"), run("ours")
		for i, step := range steps {
			a, b := upstream[i], nsqraft[i]
			if a.Status != b.Status || harness.MessageOf(a.Response) != harness.MessageOf(b.Response) || (a.Header.Get("Allow") != "" && b.Header.Get("Allow") == "") {
				t.Errorf("%s %s %s: %d %s in upstream, %d %s in nsqraft", step.method, step.target, step.body, a.Status, a.Body, b.Status, b.Body)
			}
			if a.state != b.state {
				t.Errorf("after %s %s %s, the state with upstream is\n%sand with nsqraft\n%s", step.method, step.target, step.body, a.state, b.state)
			}
		}
	})
}

// TestNSQAdminConfigMatchesUpstream compares the responses of /config.
func TestNSQAdminConfigMatchesUpstream(t *testing.T) {
	t.Parallel()
	if *harness.Against == "stock" {
		t.Skip("the test requires nsqraft's nsqadmin")
	}
	s := harness.AdminFixtures["stock"](t)
	upstream, nsqraft := s.StartAdmin(t, "stock"), s.StartAdmin(t, "ours")
	compare := func(method, target, body string) {
		t.Helper()
		a, err := harness.Request(method, upstream, target, body)
		if err != nil {
			t.Fatal(err)
		}
		b, err := harness.Request(method, nsqraft, target, body)
		if err != nil {
			t.Fatal(err)
		}
		if err := compareResponses(target, a, b); err != nil || string(a.Body) != string(b.Body) {
			t.Errorf("%s %s %.40s: %d %s in upstream, %d %s in nsqraft, %v", method, target, body, a.Status, a.Body, b.Status, b.Body, err)
		}
	}
	for _, key := range []string{"log_level", "log_prefix", "base_path", "dev_static_dir", "graphite_url", "proxy_graphite", "statsd_prefix", "statsd_counter_format",
		"statsd_gauge_format", "statsd_interval", "nsqlookupd_http_addresses", "http_client_connect_timeout", "http_client_request_timeout",
		"http_client_tls_insecure_skip_verify", "http_client_tls_root_ca_file", "http_client_tls_cert", "http_client_tls_key", "allow_config_from_cidr",
		"notification_http_endpoint", "acl_http_header", "admin_users", "nsqd_http_addresses", "nope", "version"} {
		compare("GET", "/config/"+key, "")
	}
	for _, level := range []string{"debug", "WARN", "error", "fatal", "info", "loud", "", "2"} {
		compare("PUT", "/config/log_level", level)
	}
	for _, addresses := range []string{`["127.0.0.1:1"]`, `[]`, `x`, `[1]`, ``, `{}`} {
		compare("PUT", "/config/nsqlookupd_http_addresses", addresses)
	}
	compare("PUT", "/config/base_path", "/x")
	compare("PUT", "/config/nope", "x")
	compare("PUT", "/config/nope", "")
	compare("PUT", "/config/log_level", strings.Repeat("x", 1<<20+1))
	compare("POST", "/config/log_level", "info")
}

// TestNSQAdminNotificationsMatchUpstream compares the requests that both send to
// --notification-http-endpoint.
func TestNSQAdminNotificationsMatchUpstream(t *testing.T) {
	t.Parallel()
	if *harness.Against == "stock" {
		t.Skip("the test requires nsqraft's nsqadmin")
	}
	s := harness.AdminFixtures["stock"](t)
	s.Fill(t)
	run := func(which string) map[string]any {
		notes := make(chan map[string]any, 10)
		endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			note := map[string]any{"content type": r.Header.Get("Content-Type"), "method": r.Method}
			if err := json.NewDecoder(r.Body).Decode(&note); err != nil {
				t.Error(err)
			}
			notes <- note
		}))
		defer endpoint.Close()
		addr := s.StartAdmin(t, which, "--notification-http-endpoint="+endpoint.URL)
		req, err := http.NewRequest("POST", "http://alice:pw@"+addr+"/api/topics/orders/archive?why=not", strings.NewReader(`{"action":"pause"}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("User-Agent", "test")
		resp, err := harness.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		select {
		case note := <-notes:
			note["url"] = strings.Replace(fmt.Sprint(note["url"]), addr, "ADDR", 1)
			delete(note, "timestamp")
			delete(note, "remote_ip")
			return note
		case <-time.After(harness.PropagationTimeout):
			t.Fatalf("nsqadmin (%s) sent no notification", which)
			return nil
		}
	}
	upstream, nsqraft := run("stock"), run("ours")
	if all := missingFrom("note", upstream, nsqraft); len(all) > 0 {
		t.Error(strings.Join(all, "\n"))
	}
	if host, _ := os.Hostname(); nsqraft["via"] != host || len(nsqraft["result"].([]any)) != 2 {
		t.Errorf("nsqraft sent %v, want this host in via and two results", nsqraft)
	}
}

// TestNSQAdminDeviations lists the responses in which nsqraft's nsqadmin corrects upstream's.
func TestNSQAdminDeviations(t *testing.T) {
	t.Parallel()
	harness.EachAdminFixture(t, func(t *testing.T, start func(testing.TB) *harness.AdminFixture) {
		s := start(t)
		s.Fill(t)
		upstream, nsqraft := s.StartAdmin(t, "stock"), s.StartAdmin(t, "ours")
		harness.Eventually(t, harness.PropagationTimeout, "nsqraft's nsqadmin has the topic", func() error {
			return harness.Get(nsqraft, "/api/topics/orders/archive", new(any))
		})
		for _, tt := range []struct {
			step              adminStep
			upstream, nsqraft int
		}{
			{adminStep{"GET", "/api/topics/nope", ""}, 502, 404},
			{adminStep{"GET", "/api/topics/orders/nope", ""}, 200, 404}, // upstream omits all fields of the channel
			{adminStep{"GET", "/api/topics/planned", ""}, 502, 200},
			{adminStep{"DELETE", "/api/topics/nope", ""}, 502, 404},
			{adminStep{"POST", "/api/topics/nope", `{"action":"pause"}`}, 502, 404},
			{adminStep{"HEAD", "/ping", ""}, 405, 200},
			{adminStep{"DELETE", "/api/nodes/" + s.A.HTTP, `{"topic":"nope"}`}, 200, 404}, // with a warning
		} {
			a, err := harness.Request(tt.step.method, upstream, tt.step.target, tt.step.body)
			if err != nil {
				t.Fatal(err)
			}
			b, err := harness.Request(tt.step.method, nsqraft, tt.step.target, tt.step.body)
			if err != nil {
				t.Fatal(err)
			}
			if a.Status != tt.upstream || b.Status != tt.nsqraft {
				t.Errorf("%v: %d %s in upstream, %d %s in nsqraft; want %d and %d", tt.step, a.Status, a.Body, b.Status, b.Body, tt.upstream, tt.nsqraft)
			}
		}
		// Upstream's tombstone deletes the topic's messages, so it comes last.
		for i, addr := range []string{nsqraft, upstream} {
			a, err := harness.Request("DELETE", addr, "/api/nodes/"+s.B.HTTP, `{"topic":"alone"}`)
			if want := []int{409, 200}[i]; err != nil || a.Status != want {
				t.Errorf("the tombstone of a topic with messages returns %d %s, %v; want %d", a.Status, a.Body, err, want)
			}
		}
		// A cross-site request.
		for addr, want := range map[string]int{upstream: 200, nsqraft: 403} {
			req, err := http.NewRequest("POST", "http://"+addr+"/api/topics/orders/mail", strings.NewReader(`{"action":"pause"}`))
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Origin", "http://evil.example")
			req.Header.Set("Content-Type", "text/plain")
			resp, err := harness.Client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("a cross-site request returned %d, want %d", resp.StatusCode, want)
			}
		}
	})
}
