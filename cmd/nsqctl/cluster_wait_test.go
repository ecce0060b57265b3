package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
)

// serveClusterStatus serves /cluster from status, which receives the number of the request, starting
// at 1.
func serveClusterStatus(t *testing.T, status func(request uint64) *clusterinfo.Cluster) (address string) {
	var requests atomic.Uint64
	server := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/cluster" {
			http.NotFound(w, r)
			return
		}
		json.NewEncoder(w).Encode(status(requests.Add(1)))
	}))
	return server.Listener.Addr().String()
}

// lagging returns a cluster whose leader and member n3 have the given applied indexes.
func lagging(leader, n3 uint64) *clusterinfo.Cluster {
	c := members("n1 leader up", "n2 follower up", "n3 follower up")
	for _, m := range c.Members {
		m.AppliedIndex, m.Registry = leader, "same"
	}
	m := c.Members[2]
	m.AppliedIndex, m.Lag, m.RegistryHash = n3, leader-n3, "ff"
	return c
}

func TestLaggingMemberIsReportedOnlyIfItDoesNotCatchUp(t *testing.T) {
	t.Parallel()
	busy := func(request uint64) *clusterinfo.Cluster { return lagging(100+10*request, 95+10*request) }
	stuck := func(request uint64) *clusterinfo.Cluster { return lagging(100+request, 98) }
	unknown := func(request uint64) *clusterinfo.Cluster {
		c := stuck(request)
		c.Members[2].Registry = ""
		return c
	}
	tests := []struct {
		name    string
		status  func(request uint64) *clusterinfo.Cluster
		command string
		code    int
		want    string
	}{
		{"with a brief lag at each poll", busy, "cluster status", exitOK, "Healthy: 3 of 3 voters"},
		{"with a brief lag at each poll", busy, "cluster wait", exitOK, "Healthy: 3 of 3 voters"},
		{"with a stuck member", stuck, "cluster status", exitFailed, "Catching up: 3 of 3 voters (n3 behind)"},
		{"with a stuck member", stuck, "cluster wait --timeout 500ms", exitFailed, "timed out after 500ms: n3 is catching up"},
		{"with registries that cannot be compared", unknown, "cluster wait --timeout 500ms", exitFailed, "timed out after 500ms: cannot confirm that all registries match: Registry identical on 2 of 3"},
	}
	for _, tt := range tests {
		t.Run(tt.command+" "+tt.name, func(t *testing.T) {
			nsqtest.Simulate(t, func(t *testing.T) {
				var out bytes.Buffer
				args := append(strings.Fields(tt.command), "--lookupd-http-address", serveClusterStatus(t, tt.status))
				code := runInTest(t.Context(), t, args, strings.NewReader(""), &out, &out, noEnvironment)
				if code != tt.code || !strings.Contains(out.String(), tt.want) {
					t.Errorf("code %d, want %d with %q:\n%s", code, tt.code, tt.want, &out)
				}
			})
		})
	}
}

func TestClusterWithALostDataPathIsNotHealthy(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		for member, report := range map[string]string{
			"n1": `{"node_id":"n1","data_path_lost":true,"members":[{"data_path_lost":true},{},{}]}`,
			"n3": `{"members":[{},{},{"data_path_lost":true}]}`,
		} {
			c := lagging(100, 100)
			c.Members[2].RegistryHash = c.Members[0].RegistryHash
			if err := json.Unmarshal([]byte(report), c); err != nil {
				t.Fatal(err)
			}
			address := serveClusterStatus(t, func(uint64) *clusterinfo.Cluster { return c })
			for command, want := range map[string]int{"cluster status": exitFailed, "cluster wait --timeout 500ms": exitFailed, "cluster wait --for=leader": exitOK} {
				var out bytes.Buffer
				code := runInTest(t.Context(), t, append(strings.Fields(command), "--lookupd-http-address", address), strings.NewReader(""), &out, &out, noEnvironment)
				if text := "The --data-path of " + member + " was deleted"; code != want || !strings.Contains(out.String(), text) {
					t.Errorf("%s: code %d, want %d with %q:\n%s", command, code, want, text, &out)
				}
			}
		}
	})
}

func TestSignalInterruptsClusterWait(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		defer end()
		address := serveClusterStatus(t, func(request uint64) *clusterinfo.Cluster {
			if request == 3 {
				end()
			}
			return members("n1 leader up", "n2 follower up", "n3 unreachable")
		})
		var stdout, stderr bytes.Buffer
		code := runInTest(ctx, t, []string{"cluster", "wait", "--lookupd-http-address", address}, strings.NewReader(""), &stdout, &stderr, noEnvironment)
		if want := "nsqctl cluster wait: interrupted: Degraded: 2 of 3 voters"; code != exitFailed || !strings.Contains("\n"+stderr.String(), "\n"+want) {
			t.Errorf("code %d, stderr %q; want 1 and %q", code, &stderr, want)
		}
	})
}
