package api_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/lookupd/internal/api"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

// A member without a leader can also make a backup, and a new cluster can restore it.
func TestRestoreAddsTheDataThatWasLostSinceTheBackup(t *testing.T) {
	var whole, late string
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		h := c.Leader().API
		for _, request := range []string{
			"/channel/create?topic=orders&channel=billing", "/topic/create?topic=stays", "/channel/create?topic=orders&channel=passes%23ephemeral",
			"/channel/pause?topic=orders&channel=billing", "/journal?id=1", "/journal?id=2", "/notices?id=disk",
		} {
			if w := testkit.Post(h, request, "{}"); w.Code != 200 {
				t.Fatalf("%s: %d %s, want 200", request, w.Code, w.Body)
			}
		}
		whole = testkit.Request(h, "GET /cluster/backup").Body.String()
		testkit.Request(h, "POST /topic/delete?topic=orders")

		restored := func(request, backup string) *cluster.Restored {
			t.Helper()
			r := new(cluster.Restored)
			if w := testkit.Post(h, request, backup); w.Code != 200 || json.Unmarshal(w.Body.Bytes(), r) != nil {
				t.Fatalf("%s: %d %s, want 200", request, w.Code, w.Body)
			}
			return r
		}
		want := &cluster.Restored{Topics: []string{"orders"}, Channels: []string{"orders/billing"}, Paused: []string{}, CreatedPaused: []string{"orders/billing"}}
		for _, request := range []string{"/cluster/restore?dry_run=true", "/cluster/restore"} {
			got := restored(request, whole)
			want.Backup = got.Backup
			if diff := cmp.Diff(want, got); diff != "" || !got.Backup.Consistent || got.Backup.Topics != 2 {
				t.Errorf("%s (-want +got):\n%s", request, diff)
			}
		}
		if again := restored("/cluster/restore", whole); len(again.Topics)+len(again.Channels) != 0 {
			t.Errorf("a second restore adds %+v, want nothing", again)
		}
		if w := testkit.Request(h, "GET /channels?topic=orders"); w.Body.String() != `{"channels":["billing"],"paused_channels":["billing"]}` {
			t.Errorf("the channels are %s, want the paused channel billing", w.Body)
		}
		for backup, want := range map[string]string{
			"":                            "INVALID_BACKUP: the file is not an nsqlookupd backup",
			whole[:len(whole)/2]:          "INVALID_BACKUP: the backup is truncated or corrupt",
			whole + "x":                   "INVALID_BACKUP: the backup is truncated or corrupt",
			whole[:18] + "9" + whole[19:]: "INVALID_BACKUP: the backup was written by a later version",
		} {
			if w := testkit.Post(h, "/cluster/restore", backup); w.Code != 400 || !strings.Contains(w.Body.String(), want) {
				t.Errorf("%d %s, want %s", w.Code, w.Body, want)
			}
		}

		last, index := c.Followers()[0], c.Leader().View().Index()
		c.Eventually(10*time.Second, "a follower has applied all entries", func() bool { return last.View().Index() >= index })
		for _, id := range c.IDs {
			if id != last.ID {
				c.Kill(id)
			}
		}
		time.Sleep(20 * time.Second)
		h = last.API
		late = testkit.Request(h, "GET /cluster/backup").Body.String()
		if !strings.Contains(late, `"consistent":false`) {
			t.Errorf("without a leader, the backup is %.500q; want it marked as not consistent", late)
		}
		if w := testkit.Post(h, "/cluster/restore", whole); w.Code != 503 || w.Body.String() != testkit.ErrorBody("NO_LEADER") {
			t.Errorf("restore without a leader: %d %s, want 503 NO_LEADER", w.Code, w.Body)
		}
	})
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		h := c.Followers()[0].API
		if w := testkit.Post(h, "/cluster/restore", late); w.Code != 409 || !strings.Contains(w.Body.String(), "BACKUP_OF_ANOTHER_CLUSTER") {
			t.Errorf("restore of another cluster's backup: %d %s, want 409 BACKUP_OF_ANOTHER_CLUSTER", w.Code, w.Body)
		}
		for _, request := range []string{"/channel/create?topic=orders&channel=billing", "/journal?id=1"} { // simulates an interrupted restore
			c.Eventually(10*time.Second, request, func() bool { return testkit.Post(h, request, "{}").Code == 200 })
		}
		for _, want := range []string{
			`"topics":["stays"],"channels":[],"paused":["orders/billing"],"journal":1,"notices":1`,
			`"topics":[],"channels":[],"paused":[],"journal":0,"notices":0`,
		} {
			if w := testkit.Post(h, "/cluster/restore?other_cluster=true", late); w.Code != 200 || !strings.Contains(w.Body.String(), want) {
				t.Errorf("into a new cluster: %d %s, want %s", w.Code, w.Body, want)
			}
		}
	})
}

func TestLargestSetOfPoliciesIsRestoredThroughAFollower(t *testing.T) {
	update := new(fsmpb.UpdatePolicies)
	for i := range policy.MaxPolicies {
		update.Set = append(update.Set, api.StoredPolicy(api.LargestPolicy(i)))
	}
	lost := fsm.New()
	lost.Apply(1, 1, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{fsm.UpdatePolicies(update)}})
	var backup strings.Builder
	if err := cluster.WriteBackup(&backup, &cluster.Backup{ClusterID: "lost"}, lost.View().WriteSnapshot); err != nil {
		t.Fatal(err)
	}
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		h := c.Followers()[0].API
		testkit.WantResponse(t, testkit.Post(h, "/cluster/restore?other_cluster=true", backup.String()), 200, api.LargestPolicy(0).String())
		testkit.WantResponse(t, testkit.Post(h, "/policy/set", `{"topic":"t","exempt":true}`), 400, "TOO_MANY_POLICIES")
		if !slices.Equal(api.PoliciesOf(c.Leader().View()), api.PoliciesOf(lost.View())) {
			t.Errorf("the leader's %d policies differ from the backup", len(c.Leader().View().Policies()))
		}
	})
}
