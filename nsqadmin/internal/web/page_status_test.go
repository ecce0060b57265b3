package web

import (
	"fmt"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
)

func TestOverviewLinksToProblemsThatItDoesNotList(t *testing.T) {
	f := hungFake()
	for i := range 10 {
		addTopic(f.v, fmt.Sprintf("z%d", i), f.v.Nodes[:1], map[string][2]int64{"c": {10, 0}})
	}
	c, _ := f.v.Cluster()
	for _, m := range c.Members {
		m.FsyncP99MS, m.ClockSkewMS = 900, 90_000
	}
	got := newSite(t, f, "").get("/")
	got.want(t, 200, "11 channels have messages and no consumer. slow / b, z0 / c, z1 / c and 8 more. First seen 15:09:26")
	if !strings.Contains(got.body, `href="/channels?f=attention" aria-label="Open: 11 channels`) {
		t.Error("the group of 11 channels has no link")
	}
	for i := range 3 {
		n := newNode(6+i, clusterinfo.Up, 0)
		n.Stats.Health = "NOK - disk failure"
		f.v.Nodes = append(f.v.Nodes, n)
	}
	got = newSite(t, f, "").get("/")
	got.want(t, 200, "Needs attention 8 of 9", "1 more. See all problems: nsqds , the cluster , channels .")
	if strings.Contains(got.text(), "mores") || !strings.Contains(got.body, `href="/nodes?sort=state" aria-label="All problems of nsqds">nsqds</a>`) {
		t.Errorf("the overview has no correct link to the unlisted problems:\n%s", got.text())
	}
	newSite(t, healthyFake(), "").get("/").want(t, 200, "No topic grows by 0.50/s or more.")
}

func TestTotalsExcludeNSQDsThatNeverResponded(t *testing.T) {
	f := hungFake()
	lost := f.v.Nodes[4]
	topic := f.v.Topic("orders")
	topic.Nodes = append(topic.Nodes, &clusterinfo.TopicOnNode{Node: lost, Stats: &clusterinfo.TopicStats{Name: "orders"}})
	got := newSite(t, f, "").get("/topics/orders")
	got.want(t, 200, "Statistics from 10.0.0.5:4151 were never received. Totals exclude them.")
	if strings.Contains(got.text(), "last reported") {
		t.Error("the page claims to show the last reported values")
	}
}

func TestPausedChannelIsDistinguishedFromPausedTopic(t *testing.T) {
	s := newSite(t, healthyFake(), "")
	c := s.v.Topic("orders").Channel("search")
	c.Paused, c.PausedOn = true, len(c.Nodes)
	s.get("/topics/orders").want(t, 200, "orders channel paused channel search: 636 messages queued")
	s.get("/topics?q=orders").want(t, 200, "orders channel paused channel search")
	s.v.Topic("orders").Paused, s.v.Topic("orders").PausedOn = true, 3
	newSite(t, s.fake, "").get("/topics/orders").want(t, 200, "orders paused messages stay in the topic")
}

// The page's backlog filter selects the same topics as the API's.
func TestBacklogFilterMatchesTheAPI(t *testing.T) {
	f := hungFake()
	addTopic(f.v, "z-edge", f.v.Nodes[:1], map[string][2]int64{"c": {1000, 1}})
	addTopic(f.v, "z-over", f.v.Nodes[:1], map[string][2]int64{"c": {1001, 1}})
	for _, row := range f.Verdict(f.v).Topics {
		if row.HasBacklog != health.HasBacklog(row.Topic) {
			t.Errorf("%s: backlog is %t on the page and %t in the API", row.Name, row.HasBacklog, health.HasBacklog(row.Topic))
		}
	}
	if health.HasBacklog(f.v.Topic("z-edge")) || !health.HasBacklog(f.v.Topic("z-over")) {
		t.Error("want a backlog at a depth of 1,001, and none at 1,000")
	}
}
