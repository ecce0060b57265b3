package nsqadmin_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestRoutingBelowABasePath(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.NSQDHTTPAddresses = []string{nsqdtest.Start(t).HTTP}
			o.BasePath = "a/b/"
		})
		if !strings.HasSuffix(in.URL, "/a/b") {
			t.Fatalf("URL is %s, want the base path /a/b", in.URL)
		}
		tests := []struct {
			method, path string
			status       int
			header, want string // "": any
		}{
			{"GET", "/ping", 200, "", ""},
			{"HEAD", "/ping", 200, "", ""},
			{"GET", "/livez", 200, "", ""},
			{"GET", "/metrics", 200, "", ""},
			{"GET", "/", 200, "Content-Security-Policy", nsqadmin.ContentPolicy}, // some proxies redirect /a/b here
			{"GET", "", 200, "Content-Security-Policy", nsqadmin.ContentPolicy},
			{"HEAD", "/topics", 200, "Content-Type", "text/html; charset=utf-8"},
			{"GET", "/topics/", 301, "Location", "/a/b/topics"},
			{"GET", "/api/topics/", 301, "Location", "/a/b/api/topics"},
			{"OPTIONS", "/api/topics", 200, "Allow", ""},
			{"GET", "/../../api/topics", 404, "", ""},
			{"GET", "/nope", 404, "Content-Type", "text/html; charset=utf-8"},
		}
		for _, tt := range tests {
			got := in.Do(tt.method, tt.path, "")
			if got.Status != tt.status || (tt.want != "" && got.Header.Get(tt.header) != tt.want) {
				t.Errorf("%s %s: %d %v, want %d with %s: %s", tt.method, tt.path, got.Status, got.Header, tt.status, tt.header, tt.want)
			}
		}
		in.Await("/readyz", "readiness", func(a testkit.Response) bool { return a.Status == 200 })
	})
}

func TestLargeResponsesAreCompressed(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		node := nsqdtest.Start(t)
		for i := range 20 {
			node.Publish(fmt.Sprintf("topic-%02d", i), "x")
		}
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{node.HTTP} })
		in.Await("/api/topics", "all topics", testkit.Contains("topic-19"))
		zipped := func(r *http.Request) { r.Header.Set("Accept-Encoding", "gzip") }
		got := in.Do("GET", "/api/nodes/"+node.HTTP, "", zipped)
		if got.Header.Get("Content-Encoding") != "gzip" {
			t.Fatalf("a response of %d bytes has the headers %v, want gzip encoding", len(got.Body), got.Header)
		}
		r, err := gzip.NewReader(bytes.NewBufferString(got.Body))
		if err != nil {
			t.Fatal(err)
		}
		var answer struct{ Topics []any }
		if err := json.NewDecoder(r).Decode(&answer); err != nil || len(answer.Topics) != 20 {
			t.Errorf("decompressed %d topics, error %v; want 20", len(answer.Topics), err)
		}
		if got := in.Do("GET", "/ping", "", zipped); got.Body != "OK" {
			t.Errorf("a small response is %q, want an uncompressed OK", got.Body)
		}
	})
}

// Just after startup, a page waits for the first poll, as the API does.
func TestPagesWaitForTheFirstPoll(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		node := nsqdtest.Start(t)
		node.Publish("t", "1")
		node.Post("/channel/create?topic=t&channel=c", "")
		for _, path := range []string{"/topics/t", "/topics/t/c", "/nodes/" + node.HTTP} {
			in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{node.HTTP} })
			if got := in.Get(path); got.Status != 200 {
				t.Errorf("%s returns %d, want 200", path, got.Status)
			}
		}
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{nsqtest.FreeAddress(t)} })
		if got := in.Get("/topics/t"); got.Status != 503 || got.Header.Get("Retry-After") != "2" {
			t.Errorf("with no daemon responding: %d %v, want 503 with Retry-After: 2", got.Status, got.Header)
		}
	})
}

// Close may be called twice, and after Open has failed.
func TestCloseIsIdempotentAndWorksAfterAFailedOpen(t *testing.T) {
	t.Parallel()
	in := testkit.Start(t, func(o *nsqadmin.Options) {
		o.HTTPAddress = nsqtest.FreeAddress(t) // no other process can use the port after Close
		o.NSQDHTTPAddresses = []string{"127.0.0.1:1"}
	})
	for range 2 {
		if err := in.Close(); err != nil {
			t.Error(err)
		}
	}
	if _, err := net.Dial("tcp", in.HTTPAddr().String()); err == nil {
		t.Error("the server still accepts connections after Close")
	}
	o := nsqadmin.DefaultOptions()
	o.HTTPAddress, o.NSQDHTTPAddresses = "127.0.0.1:65536", []string{"127.0.0.1:1"}
	s := nsqadmin.New(o, hclog.NewNullLogger())
	if err := s.Open(); err == nil {
		t.Fatal("Open succeeded with an invalid address")
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
