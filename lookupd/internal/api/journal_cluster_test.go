package api_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func TestAuditLogIsReplicatedToEveryMember(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		c.Leader()
		for i, id := range c.IDs {
			if w := testkit.RequestWithBody(c.Members[id].API, fmt.Sprintf("POST /journal?id=e%d", i), `{}`); w.Code != 200 {
				t.Errorf("%s: %d %s, want 200", id, w.Code, w.Body)
			}
		}
		for _, id := range c.IDs {
			var answer struct{ Entries []struct{ ID string } }
			w := testkit.Request(c.Members[id].API, "GET /journal?consistent=true")
			if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || len(answer.Entries) != len(c.IDs) {
				t.Errorf("%s: %d %s, want an entry through each of %v", id, w.Code, w.Body, c.IDs)
			}
		}
	})
}
