package main

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestHostHeader(t *testing.T) {
	var host atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { host.Store(r.Host) }))
	defer server.Close()
	n := nsqdtest.Start(t)
	c := start(t, n, "--post="+server.URL, "--header=host: orders.example")
	n.Publish("t", "a message")
	n.AwaitChannel("t", "c", finished(1))
	c.Stop()
	if got := host.Load(); got != "orders.example" {
		t.Errorf("Host is %q, want orders.example", got)
	}
}
