package web

import (
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

func TestSearchFindsTopicsChannelsNSQDsAndConsumers(t *testing.T) {
	f := healthyFake()
	f.clientStats = map[string]*clusterinfo.NodeStats{"10.0.0.1:4151": {Topics: []*clusterinfo.TopicStats{{Name: "orders", Channels: []*clusterinfo.ChannelStats{
		{Name: "billing", Clients: []*clusterinfo.ClientStats{{Hostname: "billing-7", RemoteAddress: "10.0.3.7:5000", ReadyCount: 5}, {Hostname: "other", RemoteAddress: "10.0.3.8:5000"}}},
	}}}}}
	s := newSite(t, f, "")
	s.get("/find?q=billing").want(t, 200, "Channels 1 billing topic orders", "Consumers 1 billing-7 orders / billing on 10.0.0.1:4151 ready RDY 5")
	s.get("/find?q=10.0.3.8").want(t, 200, "Consumers 1 other", "not ready")
	s.get("/find?q=queue2").want(t, 200, "nsqds 1 10.0.0.2:4151 queue2 up")
	s.get("/find?q=/^ord/").want(t, 200, "Topics 1 orders")
	s.get("/find?q=/(/").want(t, 200, "Invalid regular expression")
	s.get("/find?q=nowhere").want(t, 200, "No name matches the search.")
	page := s.get("/find")
	if fs := htmlFaults(page.body, ""); fs != nil {
		t.Error(fs)
	}

	wide := everywhereFake(150, 2)
	s = newSite(t, wide, "")
	if got := s.get("/find"); !strings.Contains(got.body, `href="?kind=topics&amp;q=">All 150</a>`) {
		t.Error("the page has no link to all 150 topics")
	}
	s.get("/find?kind=topics&page=2").want(t, 200, "Topics 150 topic.00100")
}
