package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// After the recovery of a member that has moved, the others must join it at its new address.
func TestRecoverMovedSurvivor(t *testing.T) {
	var recovered atomic.Bool
	survivor := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cluster/recover" {
			recovered.Store(true)
		}
		c := members("n1 candidate", "n2 unreachable", "n3 unreachable")
		c.Moving = "no leader"
		if recovered.Load() {
			c = members("n1 leader up")
			c.Members[0].Address = "new:4162"
		}
		c.NodeID = "n1"
		for _, m := range c.Members {
			m.HTTPAddress = ""
		}
		c.Members[0].HTTPAddress = r.Host
		w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
		json.NewEncoder(w).Encode(c)
	}))
	defer survivor.Close()
	var out bytes.Buffer
	code := run(t.Context(), []string{"cluster", "recover", "--yes", "--lookupd-http-address=" + survivor.Listener.Addr().String()}, strings.NewReader(""), &out, &out, noEnvironment)
	if got := out.String(); code != exitOK || strings.Contains(got, "n1:4162") || !strings.Contains(got, "--join=new:4162") {
		t.Errorf("code %d, output:\n%s", code, got)
	}
}
