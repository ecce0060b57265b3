package api_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/lookupd/internal/api"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func TestConcurrentPolicyChangesCreateNoCycleAndStarveNoMember(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		c.Net.Slow(time.Millisecond, 0)
		var apis []http.Handler
		for _, id := range c.IDs {
			apis = append(apis, c.Members[id].API)
		}
		// Each member gets one edge of each triangle, so exactly one change per triangle must fail.
		const triangles = 8
		var clients sync.WaitGroup
		for i := range triangles {
			for m, h := range apis {
				clients.Go(func() {
					w := testkit.Post(h, "/policy/set", fmt.Sprintf(`{"topic":"t%d.%d","max_attempts":1,"dead_letter_topic":"t%[1]d.%[3]d"}`, i, m, (m+1)%3))
					if w.Code != 200 {
						testkit.WantResponse(t, w, 409, "POLICY_CYCLE")
					}
				})
			}
		}
		clients.Wait()
		view, err := c.Leader().Consistent(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if set, err := policy.NewSet(api.PoliciesOf(view)); err != nil || set.Len() != 2*triangles || len(view.Journal()) != 2*triangles {
			t.Errorf("%d policies and %d audit log entries, want %d: %v", set.Len(), len(view.Journal()), 2*triangles, err)
		}

		// A leader that changes policies continuously does not starve a follower.
		leader, follower := c.Leader().API, c.Followers()[0].API
		done := make(chan struct{})
		clients.Go(func() {
			defer close(done)
			testkit.WantResponse(t, testkit.Post(follower, "/policy/set", `{"topic":"follower","exempt":true}`), 200, `"follower"`)
		})
		for {
			select {
			case <-done:
				return
			default:
				testkit.WantResponse(t, testkit.Post(leader, "/policy/set", `{"topic":"leader","exempt":true}`), 200, `"leader"`)
			}
		}
	})
}
