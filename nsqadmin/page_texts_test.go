package nsqadmin

import (
	"fmt"
	"nsqraft/internal/admin/health"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

func TestTheOverviewLeadsToAllThatNeedsSomebody(t *testing.T) {
	f := hungFake()
	for i := range 10 {
		put(f.v, fmt.Sprintf("z%d", i), f.v.Nodes[:1], map[string][2]int64{"c": {10, 0}})
	}
	c, _ := f.v.Cluster()
	for _, m := range c.Members {
		m.FsyncP99MS, m.ClockSkewMS = 900, 90_000
	}
	got := newSite(t, f, "").get("/")
	got.want(t, 200, "11 channels have messages and no consumer. slow / b, z0 / c, z1 / c and 8 more. First seen 15:09:26",
		"3 more. See all problems: topics , nsqds , the cluster .")
	if !strings.Contains(got.body, `href="/topics?f=attention" aria-label="Open: 11 channels`) {
		t.Error("the eleven are not led to")
	}
	if strings.Contains(got.words(), "mores") || !strings.Contains(got.body, `href="/nodes?sort=state">nsqds</a>`) {
		t.Errorf("the rest is not found:\n%s", got.words())
	}
	newSite(t, healthyFake(), "").get("/").want(t, 200, "No topic grows by 0.50/s or more.")
}

func TestNumbersThatWereNeverKnown(t *testing.T) {
	f := hungFake()
	lost := f.v.Nodes[4]
	topic := f.v.Topic("orders")
	topic.Nodes = append(topic.Nodes, &clusterinfo.TopicOnNode{Node: lost, Stats: &clusterinfo.TopicStats{Name: "orders"}})
	got := newSite(t, f, "").get("/topics/orders")
	got.want(t, 200, "Statistics from 10.0.0.5:4151 were never received. Totals exclude them.")
	if strings.Contains(got.words(), "last reported") {
		t.Error("they are said to be the last known")
	}
}

func TestAPausedChannelIsNoPausedTopic(t *testing.T) {
	s := newSite(t, healthyFake(), "")
	c := s.v.Topic("orders").Channel("search")
	c.Paused, c.PausedOn = true, len(c.Nodes)
	s.get("/topics/orders").want(t, 200, "orders channel paused channel search: 636 messages queued")
	s.get("/topics?q=orders").want(t, 200, "orders channel paused channel search")
	s.v.Topic("orders").Paused, s.v.Topic("orders").PausedOn = true, 3
	newSite(t, s.fake, "").get("/topics/orders").want(t, 200, "orders paused messages stay in the topic")
}

// The chip of the page and the filter of the API have the same topics.
func TestABacklogIsTheSameEverywhere(t *testing.T) {
	f := hungFake()
	put(f.v, "z-edge", f.v.Nodes[:1], map[string][2]int64{"c": {1000, 1}})
	put(f.v, "z-over", f.v.Nodes[:1], map[string][2]int64{"c": {1001, 1}})
	for _, row := range new(verdictCache).evaluate(f, f.v).topics {
		if row.backlog != health.HasBacklog(row.Topic) {
			t.Errorf("%s: the page says %t, the API %t", row.Name, row.backlog, health.HasBacklog(row.Topic))
		}
	}
	if health.HasBacklog(f.v.Topic("z-edge")) || !health.HasBacklog(f.v.Topic("z-over")) {
		t.Error("a backlog is more than 1,000")
	}
}
