package api_test

import (
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/lookupd/internal/api"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func TestReplicationRecordFromStartToFailoverAndRelease(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		one, two := c.Members["n1"].API, c.Members["n2"].API
		start := replicaset.Proposal{Kind: replicaset.Start, Primary: api.PrimaryA, Instance: "a1"}
		testkit.WantResponse(t, testkit.Request(one, "GET /replication?id=A"), 200, `"epoch":0`)
		testkit.WantResponse(t, api.ProposeTo(one, start), 409, "NOT_REGISTERED: ")
		a := c.Connect(2, testkit.IdentifyWithID("A", "a", "a1"))
		a.Exchange("REGISTER t\nPING\n", 2)
		upstream := c.Connect(2, testkit.IdentifyAs(5))
		defer upstream.Close()
		testkit.WantResponse(t, api.ProposeTo(one, start), 200, `"epoch":1,"state":"degraded"`)
		testkit.WantResponse(t, api.ProposeTo(two, start), 409, "EPOCH_CHANGED: ")
		testkit.WantResponse(t, api.ProposeTo(two, replicaset.Proposal{Kind: replicaset.Promote, Primary: api.PrimaryA, Instance: "a1", Epoch: 1, Member: api.ReplicaB}), 200, `"in_sync"`)
		testkit.WantResponse(t, testkit.Request(one, "GET /replication?id=A"), 200, `"running":true`)
		testkit.WantResponse(t, api.ProposeTo(one, api.FailOverToB(2)), 409, "PRIMARY_RUNNING: ")
		testkit.WantResponse(t, testkit.Request(one, "GET /replication/nodes"), 200,
			`{"nodes":[{"id":"A","tcp_address":"a:4150","http_address":"a:4151","hostname":"","failure_domain":"rack","topology_zone":""}]}`)
		if body := testkit.Request(one, "GET /nodes").Body.String() + testkit.Request(one, "GET /lookup?topic=t").Body.String(); strings.Contains(body, "rack") || strings.Contains(body, `"A"`) {
			t.Errorf("lookups return %s, want no data directory ID or failure domain", body)
		}

		a.Close()
		successor := c.Connect(2, testkit.IdentifyWithID("N", "a", "n1")) // an empty disk at the same address
		defer successor.Close()
		time.Sleep(10 * time.Second)
		testkit.WantResponse(t, testkit.Request(one, "GET /cluster"), 200, `"kept":[{"id":"A","nsqd":"a:4151","keeper":"b:4151"`)
		testkit.WantResponse(t, api.ProposeTo(one, replicaset.Proposal{Kind: replicaset.Start, Primary: replicaset.Member{ID: "N", Address: "a:4151"}, Instance: "n1"}), 200, `"epoch":1`)
		testkit.WantResponse(t, testkit.Request(two, "GET /replication?id=A"), 200, `"running":false,"replaced":true`)
		testkit.WantResponse(t, api.ProposeTo(two, api.FailOverToB(2)), 200, `"failed_over"`)
		time.Sleep(time.Second) // GET /cluster reads the local state
		testkit.WantResponse(t, testkit.Request(two, "GET /cluster"), 200, `"taken":[{"id":"A"`)
		testkit.WantResponse(t, api.ProposeTo(two, replicaset.Proposal{Kind: replicaset.Release, Primary: api.PrimaryA, Epoch: 3, Member: api.ReplicaB}), 200, `"epoch":0`)
		time.Sleep(time.Second)
		if body := testkit.Request(two, "GET /cluster").Body.String(); strings.Contains(body, `"absent"`) {
			t.Errorf("after the completed failover, /cluster returns %s; want no absence", body)
		}

		c.Kill("n1")
		c.Kill("n2")
		time.Sleep(10 * time.Second)
		last := c.Members["n3"].API
		testkit.WantResponse(t, testkit.Request(last, "GET /replication?id=N"), 503, "NO_QUORUM")
		testkit.WantResponse(t, api.ProposeTo(last, start), 503, "NO_QUORUM")
		testkit.WantResponse(t, testkit.Request(last, "GET /replication/nodes"), 200, `"id":"N"`)
	})
}
