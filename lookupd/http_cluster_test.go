package lookupd

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/replica"
)

// api is the HTTP port of a member.
func (c *members) api(n *served) http.Handler {
	a := newHTTPAPI(c.t.Context(), n, n, new(sessions), newMetrics(), hclog.NewNullLogger(), time.Minute)
	return a.routes(func(handle, handleBody handleFunc) {
		clusterRoutes(n.Member, func(st *cluster.Status) { n.v1.absent.fillStatus(st, n.View()) }, handle, handleBody)
	})
}

// A clusterAnswer is what a member says to a request about the cluster.
type clusterAnswer struct {
	request string
	code    int
	text    string // its beginning
}

func (c *members) wantAnswers(n *served, answers ...clusterAnswer) {
	c.t.Helper()
	for _, want := range answers {
		w := ask(c.api(n), want.request)
		if w.Code != want.code || !strings.HasPrefix(w.Body.String(), want.text) {
			c.t.Errorf("%s at %s: %d %s, want %d %s", want.request, n.id, w.Code, w.Body, want.code, want.text)
		}
	}
}

func TestClusterRoutes(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, connect func(int, string) *client) {
		connect(0, identifyAs(0)).say("REGISTER t\n", 1)
		c.start("n4")
		leader, follower := c.leader(), c.followers()[0]
		for _, n := range []*served{leader, follower} {
			c.wantAnswers(n, []clusterAnswer{
				{"GET /cluster", 200, `{"cluster_id":`},
				{"GET /cluster/dependents", 400, message("MISSING_ARG_NODE")},
				{"GET /cluster/dependents?node=n1", 200, `{"producers":["hosta:4151"]}`},
				{"GET /cluster/dependents?node=nobody", 200, `{"producers":[]}`},
				{"POST /cluster/transfer?to=nobody", 400, message("INVALID_ARG_TO")},
				{"POST /cluster/remove", 400, message("MISSING_ARG_NODE")},
				{"POST /cluster/remove?node=nobody", 400, message("INVALID_ARG_NODE")},
				{"POST /cluster/add", 400, message("MISSING_ARG_ADDRESS")},
				{"POST /cluster/add?address=n5", 400, `{"message":"INVALID_ARG_ADDRESS`},
				{"POST /cluster/add?address=nobody:4162", 409, `{"message":"NODE_UNREACHABLE`},
				{"POST /cluster/snapshot", 200, `{"snapshot_index":`},
			}...)
		}
		c.wantAnswers(follower, clusterAnswer{"POST /cluster/add?address=n4:4162", 200, `{"node":"n4"}`})
		c.wantAnswers(follower, clusterAnswer{"POST /cluster/remove?node=n4", 200, ""})
	})
}

func TestClusterRoutesWithoutEnoughMembers(t *testing.T) {
	inMembers(t, func(t *testing.T, c *members, _ func(int, string) *client) {
		dead, last := c.followers()[0], c.followers()[1]
		c.kill(dead.id)
		time.Sleep(5 * time.Second)
		c.wantAnswers(last, clusterAnswer{"POST /cluster/remove?node=" + c.leader().id, 409, `{"message":"NO_QUORUM_LEFT`})
		for _, id := range c.ids {
			if n := c.all[id]; n.up && n != last {
				c.kill(id)
			}
		}
		time.Sleep(5 * time.Second)
		c.wantAnswers(last, []clusterAnswer{
			{"POST /cluster/add?address=n4:4162", 503, message("NO_LEADER")},
			{"POST /cluster/transfer", 503, message("NO_LEADER")},
			{"POST /cluster/remove?node=" + dead.id, 503, message("NO_LEADER")},
		}...)
	})
}

func TestChangeOfUnknownOutcome(t *testing.T) {
	if err := memberError(replica.ErrUnknown, "INVALID"); err != errUnknownOutcome {
		t.Errorf("a client is told %v, want %v", err, errUnknownOutcome)
	}
}
