package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

// serveClusterStatus serves what the leader of a cluster says at each look, the first being 1.
func serveClusterStatus(t *testing.T, say func(look uint64) *clusterinfo.Cluster) (address string) {
	var looks atomic.Uint64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/cluster" {
			http.NotFound(w, r)
			return
		}
		json.NewEncoder(w).Encode(say(looks.Add(1)))
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// lagging is a cluster whose leader is at one index, and n3 at another.
func lagging(leader, n3 uint64) *clusterinfo.Cluster {
	c := members("n1 leader up", "n2 follower up", "n3 follower up")
	for _, m := range c.Members {
		m.AppliedIndex, m.Registry = leader, "same"
	}
	m := c.Members[2]
	m.AppliedIndex, m.Lag, m.RegistryHash = n3, leader-n3, "ff"
	return c
}

func TestMemberThatLags(t *testing.T) {
	busy := func(look uint64) *clusterinfo.Cluster { return lagging(100+10*look, 95+10*look) }
	stuck := func(look uint64) *clusterinfo.Cluster { return lagging(100+look, 98) }
	unknown := func(look uint64) *clusterinfo.Cluster {
		c := stuck(look)
		c.Members[2].Registry = ""
		return c
	}
	tests := []struct {
		name    string
		say     func(look uint64) *clusterinfo.Cluster
		command string
		code    int
		want    string
	}{
		{"for a moment at each look", busy, "cluster status", exitOK, "Healthy: 3 of 3 voters"},
		{"for a moment at each look", busy, "cluster wait", exitOK, "Healthy: 3 of 3 voters"},
		{"and does not catch up", stuck, "cluster status", exitFailed, "Catching up: 3 of 3 voters (n3 behind)"},
		{"and does not catch up", stuck, "cluster wait --timeout 500ms", exitFailed, "timed out after 500ms: n3 is catching up"},
		{"and cannot be compared", unknown, "cluster wait --timeout 500ms", exitFailed, "timed out after 500ms: cannot confirm that all registries match: Registry identical on 2 of 3"},
	}
	for _, tt := range tests {
		t.Run(tt.command+" "+tt.name, func(t *testing.T) {
			var out bytes.Buffer
			args := append(strings.Fields(tt.command), "--lookupd-http-address", serveClusterStatus(t, tt.say))
			code := run(t.Context(), args, strings.NewReader(""), &out, &out, noEnvironment)
			if code != tt.code || !strings.Contains(out.String(), tt.want) {
				t.Errorf("code %d, want %d with %q:\n%s", code, tt.code, tt.want, &out)
			}
		})
	}
}

func TestWaitEndsWithASignal(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	defer end()
	address := serveClusterStatus(t, func(look uint64) *clusterinfo.Cluster {
		if look == 3 {
			end()
		}
		return members("n1 leader up", "n2 follower up", "n3 unreachable")
	})
	var stdout, stderr bytes.Buffer
	code := run(ctx, []string{"cluster", "wait", "--lookupd-http-address", address}, strings.NewReader(""), &stdout, &stderr, noEnvironment)
	if want := "nsqctl cluster wait: interrupted: Degraded: 2 of 3 voters"; code != exitFailed || !strings.HasPrefix(stderr.String(), want) {
		t.Errorf("code %d, it says %q, want %q", code, &stderr, want)
	}
}
