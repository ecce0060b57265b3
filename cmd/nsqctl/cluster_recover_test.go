package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
)

// After the recovery of a member that has moved, the others must join it at its new address.
func TestRecoverMovedSurvivor(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		var recovered atomic.Bool
		survivor := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/cluster/recover" {
				recovered.Store(true)
			}
			c := members("n1 candidate", "n2 unreachable", "n3 unreachable")
			c.Moving = "no leader"
			if recovered.Load() {
				c = members("n1 leader up")
				c.Ready = true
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
		var out bytes.Buffer
		code := runInTest(t.Context(), t, []string{"cluster", "recover", "--yes", "--lookupd-http-address=" + survivor.Listener.Addr().String()}, strings.NewReader(""), &out, &out, noEnvironment)
		if got := out.String(); code != exitOK || strings.Contains(got, "n1:4162") || !strings.Contains(got, "--join=new:4162") {
			t.Errorf("code %d, want 0 and only the new address in:\n%s", code, got)
		}
	})
}

func TestRecoverReturnsOnlyWhenTheSurvivorServesLookups(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		const firstCommit = 2 * time.Second
		var ready atomic.Pointer[time.Time]
		survivor := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/cluster/recover" {
				ready.Store(new(time.Now().Add(firstCommit)))
			}
			c := members("n1 candidate", "n2 unreachable", "n3 unreachable")
			if at := ready.Load(); at != nil {
				c = members("n1 leader up")
				c.Ready = time.Now().After(*at)
			}
			c.NodeID = "n1"
			for _, m := range c.Members {
				m.HTTPAddress = ""
			}
			c.Members[0].HTTPAddress = r.Host
			w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
			json.NewEncoder(w).Encode(c)
		}))
		var out bytes.Buffer
		code := runInTest(t.Context(), t, []string{"cluster", "recover", "--yes", "--lookupd-http-address=" + survivor.Listener.Addr().String()}, strings.NewReader(""), &out, &out, noEnvironment)
		if code != exitOK {
			t.Fatalf("code %d, want 0:\n%s", code, &out)
		}
		if early := time.Until(*ready.Load()); early > 0 {
			t.Errorf("the command returned %v before the survivor was ready", early)
		}
	})
}

func TestRecoverWaitsForTheSurvivorDespiteWaitingNodes(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		serve := func(delay time.Duration, c *clusterinfo.Cluster) string {
			server := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				time.Sleep(delay)
				w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
				json.NewEncoder(w).Encode(c)
			}))
			return server.Listener.Addr().String()
		}
		c := members("n1 candidate", "n2 unreachable", "n3 unreachable")
		survivor, waiting := serve(2*discoveryGrace, c), serve(0, &clusterinfo.Cluster{NodeID: "n2", Members: []*clusterinfo.Member{}})
		for _, m := range c.Members {
			m.HTTPAddress = ""
		}
		c.NodeID, c.Term, c.Members[0].HTTPAddress = "n1", 2, survivor
		if out := outputOf(t, waiting+","+survivor, "cluster recover --dry-run --timeout=30s"); !strings.Contains(out, "n1 will form a new single-member cluster") {
			t.Errorf("want n1 as the survivor in:\n%s", out)
		}
	})
}
