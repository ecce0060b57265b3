package api_test

import (
	"context"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func TestWriteThatTimedOutOverridesNoLaterChange(t *testing.T) {
	const (
		topic     = "?topic=orders"
		channel   = "?topic=orders&channel=billing"
		silence   = "?id=problem"
		tombstone = "/topic/tombstone?topic=orders&node=a:4151"
	)
	hasChannel := func(v *fsm.View) bool { return slices.Contains(v.Topic("orders").Channels(), "billing") }
	for name, tt := range map[string]struct {
		delayed   string
		later     []string // requests to another member
		registers bool     // the nsqd then registers the topic again
		kept      func(*fsm.View) bool
	}{
		"topic deletion": {
			"/topic/delete" + topic, []string{"/topic/delete" + topic}, true,
			func(v *fsm.View) bool { return v.Topic("orders") != nil && len(v.Topic("orders").Producers()) == 1 },
		},
		"channel deletion": {"/channel/delete" + channel, []string{"/channel/delete" + channel, "/channel/create" + channel}, false, hasChannel},
		"pause": {
			"/channel/pause" + channel, []string{"/channel/pause" + channel, "/channel/unpause" + channel}, false,
			func(v *fsm.View) bool { return len(v.Paused("orders")) == 0 },
		},
		"tombstone": {
			tombstone, []string{tombstone, "/topic/delete" + topic}, true,
			func(v *fsm.View) bool { return len(slices.Collect(v.Tombstones())) == 0 },
		},
		"silence": {
			"/notices/withdraw" + silence, []string{"/notices" + silence}, false,
			func(v *fsm.View) bool { return len(v.Notices()) == 1 },
		},
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				delayed, other := c.Leader(), c.Followers()[0]
				nsqd := other.NSQD("a", simcluster.CurrentNSQD, "orders audit", "orders billing")
				time.Sleep(time.Second)
				c.Net.Isolate(delayed.ID)
				testkit.WantResponse(t, testkit.Post(delayed.API, tt.delayed, ""), 504, "UNKNOWN_OUTCOME")
				for _, request := range tt.later {
					testkit.WantResponse(t, testkit.Post(other.API, request, "{}"), 200, "")
				}
				if tt.registers {
					nsqd.Command("REGISTER orders\n")
				}
				if !tt.kept(viewAfterHealing(t, c, delayed)) {
					t.Errorf("%s has overridden %v", tt.delayed, tt.later)
				}
			})
		})
	}
}

func TestRestoreUndoesNoDeletionThatFollowsItsPlan(t *testing.T) {
	for deletion, want := range map[string]string{"/topic/delete?topic=orders": "TOPIC_NOT_FOUND", "/channel/delete?topic=orders&channel=billing": `"channels":[]`} {
		simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
			delayed, leader := c.Followers()[0], c.Leader()
			testkit.WantResponse(t, testkit.Post(leader.API, "/channel/create?topic=orders&channel=billing", ""), 200, "")
			backup := testkit.Request(leader.API, "GET /cluster/backup").Body.String()
			testkit.WantResponse(t, testkit.Post(leader.API, "/topic/delete?topic=orders", ""), 200, "")
			time.Sleep(time.Second)

			// The follower reads the registry, but its mutations take longer than the deletion on the leader.
			c.Net.Slow(20*time.Millisecond, 0)
			restored := make(chan *httptest.ResponseRecorder)
			go func() { restored <- testkit.Post(delayed.API, "/cluster/restore", backup) }()
			time.Sleep(50 * time.Millisecond)
			testkit.Post(leader.API, deletion, "")
			testkit.WantResponse(t, <-restored, 503, "deleted during the restore")
			if got := testkit.Request(leader.API, "GET /lookup?topic=orders&consistent=true").Body.String(); !strings.Contains(got, want) {
				t.Errorf("after %s the lookup is %s, want %s", deletion, got, want)
			}
		})
	}
}

// viewAfterHealing ends all network faults, and returns the registry once the delayed batches of n are committed.
func viewAfterHealing(t *testing.T, c *simcluster.Cluster, n *simcluster.Member) *fsm.View {
	t.Helper()
	c.Net.Heal()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := n.Submit(ctx, fsm.CreateTopic("last")).Wait(); err != nil {
		t.Fatal(err)
	}
	return c.Leader().View()
}
