package clusterinfo

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestPublishersHaveTheRatesOfTheirConnections(t *testing.T) {
	client := func(remote string, connected int64, count uint64) *ClientStats {
		return &ClientStats{RemoteAddress: remote, ConnectTime: connected, PubCounts: []PubCount{{Topic: "other", Count: 7}, {Topic: "t", Count: count}}}
	}
	sample := func(started, messages int64, clients ...*ClientStats) *NodeStats {
		return &NodeStats{StartTime: started, Topics: []*TopicStats{{Name: "t", MessageCount: messages}}, Producers: clients}
	}
	before := sample(1, 100, client("a", 1, 100))
	for name, tt := range map[string]struct {
		before, now *NodeStats
		want        string
	}{
		"first sample":   {nil, before, "a=NaN"},
		"restart":        {before, sample(2, 8, client("a", 2, 8)), "a=NaN"},
		"new connection": {before, sample(1, 150, client("a", 1, 110), client("b", 2, 40)), "b=20 a=5"},
		"reused port":    {before, sample(1, 300, client("a", 2, 200)), "a=100"},
		"another topic":  {before, sample(1, 100, client("a", 1, 100), client("b", 1, 0)), "a=0"},
		"HTTP":           {before, sample(1, 170, client("a", 1, 110)), "others=30 a=5"},
		"counter skew":   {before, sample(1, 1102, client("a", 1, 1100)), "a=500"},
	} {
		publishers := Publishers("n:1", "t", tt.before, tt.now, 2*time.Second)
		SortPublishers(publishers)
		var got []string
		for _, p := range publishers {
			who := "others"
			if p.Client != nil {
				who = p.Client.RemoteAddress
			}
			got = append(got, fmt.Sprint(who, "=", p.PerSecond))
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %v, want %s", name, got, tt.want)
		}
	}
}
