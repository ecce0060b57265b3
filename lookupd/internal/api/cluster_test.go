package api_test

import (
	"strings"
	"testing"
	"time"

	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

// A clusterResponse is a request to a /cluster route with its expected response.
type clusterResponse struct {
	request string
	code    int
	text    string // a prefix of the body
}

func wantResponses(t *testing.T, n *simcluster.Member, responses ...clusterResponse) {
	t.Helper()
	for _, want := range responses {
		w := testkit.Request(n.API, want.request)
		if w.Code != want.code || !strings.HasPrefix(w.Body.String(), want.text) {
			t.Errorf("%s at %s: %d %s, want %d %s", want.request, n.ID, w.Code, w.Body, want.code, want.text)
		}
	}
}

func TestClusterRoutesWorkOnLeaderAndFollower(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		c.Connect(0, testkit.IdentifyAs(0)).Exchange("REGISTER t\n", 1)
		c.Start("n4")
		leader, follower := c.Leader(), c.Followers()[0]
		for _, n := range []*simcluster.Member{leader, follower} {
			wantResponses(t, n, []clusterResponse{
				{"GET /cluster", 200, `{"cluster_id":`},
				{"GET /cluster/dependents", 400, testkit.ErrorBody("MISSING_ARG_NODE")},
				{"GET /cluster/dependents?node=n1", 200, `{"producers":["hosta:4151"]}`},
				{"GET /cluster/dependents?node=nobody", 200, `{"producers":[]}`},
				{"POST /cluster/transfer?to=nobody", 400, testkit.ErrorBody("INVALID_ARG_TO")},
				{"POST /cluster/remove", 400, testkit.ErrorBody("MISSING_ARG_NODE")},
				{"POST /cluster/remove?node=nobody", 400, testkit.ErrorBody("INVALID_ARG_NODE")},
				{"POST /cluster/add", 400, testkit.ErrorBody("MISSING_ARG_ADDRESS")},
				{"POST /cluster/add?address=n5", 400, `{"message":"INVALID_ARG_ADDRESS`},
				{"POST /cluster/add?address=nobody:4162", 409, `{"message":"NODE_UNREACHABLE`},
				{"POST /cluster/snapshot", 200, `{"snapshot_index":`},
			}...)
		}
		wantResponses(t, follower, clusterResponse{"POST /cluster/add?address=n4:4162", 200, `{"node":"n4"}`})
		wantResponses(t, follower, clusterResponse{"POST /cluster/remove?node=n4", 200, ""})
	})
}

func TestMembershipChangesRequireAQuorum(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		dead, last := c.Followers()[0], c.Followers()[1]
		c.Kill(dead.ID)
		time.Sleep(5 * time.Second)
		wantResponses(t, last, clusterResponse{"POST /cluster/remove?node=" + c.Leader().ID, 409, `{"message":"NO_QUORUM_LEFT`})
		for _, id := range c.IDs {
			if n := c.Members[id]; n.Up && n != last {
				c.Kill(id)
			}
		}
		time.Sleep(5 * time.Second)
		wantResponses(t, last, []clusterResponse{
			{"POST /cluster/add?address=n4:4162", 503, testkit.ErrorBody("NO_LEADER")},
			{"POST /cluster/transfer", 503, testkit.ErrorBody("NO_LEADER")},
			{"POST /cluster/remove?node=" + dead.ID, 503, testkit.ErrorBody("NO_LEADER")},
		}...)
	})
}
