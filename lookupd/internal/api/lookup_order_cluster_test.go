package api_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

const frequentNSQD = simcluster.CurrentNSQD + `,"frequent_pings":true`

// pingFor sends a PING on each connection at every interval, and returns after period.
func pingFor(period, interval time.Duration, conns ...*testkit.Conn) {
	for ; period > 0; period -= interval {
		for _, conn := range conns {
			conn.Command("PING\n")
		}
		time.Sleep(min(period, interval))
	}
}

// wantOrder checks the order of the hosts that every running member returns for each query.
func wantOrder(t *testing.T, c *simcluster.Cluster, want string, queries ...string) {
	t.Helper()
	for id, member := range c.Members {
		if !member.Up {
			continue
		}
		for _, query := range queries {
			var lookup cluster.Lookup
			if err := json.Unmarshal(testkit.Request(member.API, "GET /lookup?"+query).Body.Bytes(), &lookup); err != nil {
				t.Fatal(err)
			}
			var hosts []string
			for _, p := range lookup.Producers {
				hosts = append(hosts, p.BroadcastAddress)
			}
			if got := strings.Join(hosts, " "); got != want {
				t.Errorf("%s lists %q for %s, want %q", id, got, query, want)
			}
		}
	}
}

func TestSilentNSQDIsListedLastOnEveryMember(t *testing.T) {
	const s = time.Second
	for _, tt := range []struct {
		name             string
		kind             string
		interval, within time.Duration
		connected, down  []string
	}{
		{"connected to all members", frequentNSQD, 3 * s, 9 * s, []string{"n1", "n2", "n3"}, nil},
		{"connected to one member", frequentNSQD, 3 * s, 9 * s, []string{"n2"}, nil},
		{"without a quorum", frequentNSQD, 3 * s, 9 * s, []string{"n1", "n2", "n3"}, []string{"n2", "n3"}},
		{"upstream", simcluster.UpstreamNSQD, 15 * s, 33 * s, []string{"n2", "n3"}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				healthy := c.Members["n1"].NSQD("b", tt.kind, "t")
				var frozen []*testkit.Conn
				for _, id := range tt.connected {
					frozen = append(frozen, c.Members[id].NSQD("a", tt.kind, "t"))
				}
				time.Sleep(s)
				for _, id := range tt.down {
					c.Kill(id)
				}
				index := c.Members["n1"].View().Index()

				pingFor(tt.interval, tt.interval, append(slices.Clone(frozen), healthy)...)
				pingFor(tt.interval, tt.interval, healthy)
				wantOrder(t, c, "a b", "topic=t", "topic=*")
				pingFor(tt.within-2*tt.interval, tt.interval, healthy)
				wantOrder(t, c, "b a", "topic=t", "topic=*", "topic=t&access=w")

				// One working connection shows that the nsqd is running.
				pingFor(2*s, tt.interval, healthy, frozen[0])
				wantOrder(t, c, "a b", "topic=t", "topic=*")
				if got := c.Members["n1"].View().Index(); got != index {
					t.Errorf("the log grew from %d to %d entries, want no new entry", index, got)
				}
			})
		})
	}
}

func TestNSQDOfAFailedMemberIsListedLast(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		c.Members["n1"].NSQD("a", simcluster.UpstreamNSQD, "t")
		c.Members["n1"].NSQD("b", simcluster.UpstreamNSQD, "t")
		c.Members["n2"].NSQD("b", simcluster.UpstreamNSQD, "t")
		time.Sleep(time.Second)
		wantOrder(t, c, "a b", "topic=t")
		c.Kill("n1")
		time.Sleep(6 * time.Second)
		wantOrder(t, c, "b a", "topic=t", "topic=t&access=w")
	})
}

func TestMemberAcceptsFrequentPingsOnlyIfOffered(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		for _, quorum := range []bool{true, false} {
			if !quorum {
				c.KillOthers(c.Members["n1"])
			}
			for kind, want := range map[string]bool{frequentNSQD: true, simcluster.CurrentNSQD: false} {
				got := c.Members["n1"].Dial().Command(simcluster.Handshake("a", kind))
				if !json.Valid([]byte(got)) || strings.Contains(got, `"frequent_pings":true`) != want {
					t.Errorf("quorum %v: the response to %s is %s, want frequent_pings %v", quorum, kind, got, want)
				}
			}
		}
	})
}
