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

// changing are the fields that two questions in a row may answer differently, and
// those in which stock is wrong: see TestNSQAdminDeviations.
var changing = map[string]bool{"connected": true, "message": true}

// lacks says what of stock's answer is not, or not the same, in ours. Ours may have
// more fields, an empty list for null, and lists in another order.
func lacks(at string, stock, ours any) []string {
	switch stock := stock.(type) {
	case nil:
		if list, ok := ours.([]any); ours != nil && (!ok || len(list) > 0) {
			return []string{fmt.Sprintf("%s: null at stock's, %v at ours", at, ours)}
		}
	case map[string]any:
		object, ok := ours.(map[string]any)
		if !ok {
			return []string{fmt.Sprintf("%s: an object at stock's, %v at ours", at, ours)}
		}
		var all []string
		for key, value := range stock {
			if _, ok := object[key]; !ok {
				all = append(all, fmt.Sprintf("%s.%s: %v at stock's, not there at ours", at, key, value))
			} else if !changing[key] {
				all = append(all, lacks(at+"."+key, value, object[key])...)
			}
		}
		return all
	case []any:
		list, ok := ours.([]any)
		if !ok || len(list) != len(stock) {
			return []string{fmt.Sprintf("%s: %d at stock's, %v at ours", at, len(stock), ours)}
		}
		a, b := slices.Clone(stock), slices.Clone(list)
		for _, list := range [][]any{a, b} {
			slices.SortStableFunc(list, func(a, b any) int { return strings.Compare(identity(a), identity(b)) })
		}
		var all []string
		for i := range a {
			all = append(all, lacks(fmt.Sprintf("%s[%d]", at, i), a[i], b[i])...)
		}
		return all
	default:
		if stock != ours {
			return []string{fmt.Sprintf("%s: %v at stock's, %v at ours", at, stock, ours)}
		}
	}
	return nil
}

// identity returns what tells an element of a list from the others.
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

// unalias takes out of stock's answer about a topic what its sums get wrong: the
// channels of the first node are the sums of all, so that they are there twice, and a
// sum calls itself by that node if it is the only one.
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

// TestNSQAdminShows compares all that stock nsqadmin shows of a cluster with ours of
// the same.
func TestNSQAdminShows(t *testing.T) {
	t.Parallel()
	harness.EachScene(t, func(t *testing.T, start func(testing.TB) *harness.AdminScene) {
		s := start(t)
		s.Fill(t)
		stock, ours := s.StartAdmin(t, "stock"), s.StartAdmin(t, "ours")
		for _, target := range []string{
			"/ping", "/api/topics", "/api/topics?inactive=true", "/api/topics?inactive=false", "/api/topics/orders", "/api/topics/alone",
			"/api/topics/orders/archive", "/api/topics/orders/mail", "/api/nodes", "/api/nodes/" + s.A.HTTP, "/api/nodes/" + s.B.HTTP, "/api/counter",
		} {
			harness.Eventually(t, harness.SeenTimeout, target, func() error {
				a, err := harness.Request("GET", stock, target, "")
				if err != nil {
					t.Fatal(err)
				}
				b, err := harness.Request("GET", ours, target, "")
				if err != nil {
					t.Fatal(err)
				}
				return sameAnswer(target, a, b)
			})
		}
	})
}

// sameAnswer says how ours, b, falls short of stock's, a.
func sameAnswer(target string, a, b harness.Answer) error {
	for _, header := range []string{"X-Nsq-Content-Type", "Content-Type"} { // stock gives text no type
		if got := b.Header.Get(header); a.Header.Get(header) != "" && a.Header.Get(header) != got {
			return fmt.Errorf("%s %q at stock's, %q at ours", header, a.Header.Get(header), got)
		}
	}
	if a.Status != b.Status {
		return fmt.Errorf("status %d at stock's, %d at ours: %s", a.Status, b.Status, b.Body)
	}
	if string(a.Body) == string(b.Body) {
		return nil
	}
	var stock, ours any
	if err := json.Unmarshal(a.Body, &stock); err != nil {
		return fmt.Errorf("%q at stock's, %q at ours", a.Body, b.Body)
	}
	if err := json.Unmarshal(b.Body, &ours); err != nil {
		return fmt.Errorf("%q at stock's, %q at ours", a.Body, b.Body)
	}
	if all := lacks(target, unalias(stock), ours); len(all) > 0 {
		return fmt.Errorf("%s", strings.Join(all, "\n"))
	}
	return nil
}

// An adminStep is a request to an nsqadmin; node is replaced by the HTTP address of
// the second nsqd.
type adminStep struct{ method, target, body string }

// stepNode returns what the word node in a step stands for.
func stepNode(s *harness.AdminScene, step adminStep) string {
	if strings.HasPrefix(step.target, "/api/nodes/node") {
		return s.B.HTTP
	}
	return "node"
}

// TestNSQAdminActs tells stock nsqadmin and ours the same story, each on a cluster of
// its own, and compares what they answer and what is different on the daemons
// afterwards.
func TestNSQAdminActs(t *testing.T) {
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
	harness.EachScene(t, func(t *testing.T, start func(testing.TB) *harness.AdminScene) {
		type told struct {
			harness.Answer
			state string
		}
		tell := func(which string) []told {
			s := start(t)
			s.Fill(t)
			addr := s.StartAdmin(t, which)
			var all []told
			for _, step := range steps {
				a, err := harness.Request(step.method, addr, strings.ReplaceAll(step.target, "node", stepNode(s, step)), step.body)
				if err != nil {
					t.Fatal(err)
				}
				all = append(all, told{a, s.Settled(t)})
			}
			return all
		}
		stock, ours := tell("stock"), tell("ours")
		for i, step := range steps {
			a, b := stock[i], ours[i]
			if a.Status != b.Status || harness.MessageOf(a.Answer) != harness.MessageOf(b.Answer) || a.Header.Get("Allow") != "" && b.Header.Get("Allow") == "" {
				t.Errorf("%s %s %s: %d %s at stock's, %d %s at ours", step.method, step.target, step.body, a.Status, a.Body, b.Status, b.Body)
			}
			if a.state != b.state {
				t.Errorf("after %s %s %s stock's left\n%sours\n%s", step.method, step.target, step.body, a.state, b.state)
			}
		}
	})
}

// TestNSQAdminConfig compares /config.
func TestNSQAdminConfig(t *testing.T) {
	t.Parallel()
	if *harness.Against == "stock" {
		t.Skip("about our nsqadmin")
	}
	s := harness.Scenes["stock"](t)
	stock, ours := s.StartAdmin(t, "stock"), s.StartAdmin(t, "ours")
	compare := func(method, target, body string) {
		t.Helper()
		a, err := harness.Request(method, stock, target, body)
		if err != nil {
			t.Fatal(err)
		}
		b, err := harness.Request(method, ours, target, body)
		if err != nil {
			t.Fatal(err)
		}
		if err := sameAnswer(target, a, b); err != nil || string(a.Body) != string(b.Body) {
			t.Errorf("%s %s %.40s: %d %s at stock's, %d %s at ours, %v", method, target, body, a.Status, a.Body, b.Status, b.Body, err)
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

// TestNSQAdminNotifications compares what the two tell an endpoint.
func TestNSQAdminNotifications(t *testing.T) {
	t.Parallel()
	if *harness.Against == "stock" {
		t.Skip("about our nsqadmin")
	}
	s := harness.Scenes["stock"](t)
	s.Fill(t)
	tell := func(which string) map[string]any {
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
		case <-time.After(harness.SeenTimeout):
			t.Fatalf("%s nsqadmin tells nothing", which)
			return nil
		}
	}
	stock, ours := tell("stock"), tell("ours")
	if all := lacks("note", stock, ours); len(all) > 0 {
		t.Error(strings.Join(all, "\n"))
	}
	if host, _ := os.Hostname(); ours["via"] != host || len(ours["result"].([]any)) != 2 {
		t.Errorf("ours tells %v", ours)
	}
}

// TestNSQAdminDeviations holds the answers in which ours is not stock's: what stock has
// wrong.
func TestNSQAdminDeviations(t *testing.T) {
	t.Parallel()
	harness.EachScene(t, func(t *testing.T, start func(testing.TB) *harness.AdminScene) {
		s := start(t)
		s.Fill(t)
		stock, ours := s.StartAdmin(t, "stock"), s.StartAdmin(t, "ours")
		harness.Eventually(t, harness.SeenTimeout, "our nsqadmin sees the topic", func() error {
			return harness.Get(ours, "/api/topics/orders/archive", new(any))
		})
		for _, tt := range []struct {
			step        adminStep
			stock, ours int
		}{
			{adminStep{"GET", "/api/topics/nope", ""}, 502, 404},
			{adminStep{"GET", "/api/topics/orders/nope", ""}, 200, 404}, // without any of a channel's fields
			{adminStep{"GET", "/api/topics/planned", ""}, 502, 200},
			{adminStep{"DELETE", "/api/topics/nope", ""}, 502, 404},
			{adminStep{"POST", "/api/topics/nope", `{"action":"pause"}`}, 502, 404},
			{adminStep{"HEAD", "/ping", ""}, 405, 200},
			{adminStep{"DELETE", "/api/nodes/" + s.A.HTTP, `{"topic":"nope"}`}, 200, 404}, // with a warning
		} {
			a, err := harness.Request(tt.step.method, stock, tt.step.target, tt.step.body)
			if err != nil {
				t.Fatal(err)
			}
			b, err := harness.Request(tt.step.method, ours, tt.step.target, tt.step.body)
			if err != nil {
				t.Fatal(err)
			}
			if a.Status != tt.stock || b.Status != tt.ours {
				t.Errorf("%v: %d %s at stock's, %d %s at ours, want %d and %d", tt.step, a.Status, a.Body, b.Status, b.Body, tt.stock, tt.ours)
			}
		}
		// Another site's page.
		for addr, want := range map[string]int{stock: 200, ours: 403} {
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
				t.Errorf("from another site: %d, want %d", resp.StatusCode, want)
			}
		}
	})
}
