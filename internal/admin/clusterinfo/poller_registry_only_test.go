package clusterinfo

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/cluster"
)

// A channelNet is a fakeNet with the upstream nsqlookupd l:1 and the nsqd n:4151. Each topic has the
// channel c in both.
type channelNet struct {
	*fakeNet
	registered map[string][]string // by topic; guarded by mu
	reads      int                 // requests for the channels of one topic; guarded by mu
}

func newChannelNet(topics int) *channelNet {
	n := &channelNet{fakeNet: newFakeNet(), registered: make(map[string][]string)}
	var stats []string
	for i := range topics {
		name := fmt.Sprintf("t%05d", i)
		n.registered[name] = []string{"c"}
		stats = append(stats, `{"topic_name":"`+name+`","channels":[{"channel_name":"c"}]}`)
	}
	names := strings.Join(slices.Sorted(maps.Keys(n.registered)), ",")
	n.lookupd("l:1", names, "n:4151 "+names)
	n.nsqd("n:4151", 0)
	n.set("n:4151", "/stats", `{"health":"OK","topics":[`+strings.Join(stats, ",")+`]}`)
	return n
}

func (n *channelNet) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/channels" {
		return n.fakeNet.RoundTrip(r)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	topic := r.URL.Query().Get("topic")
	answer := cluster.Channels{Channels: n.registered[topic]}
	if topic == "*" {
		answer.Channels = slices.Concat(slices.Collect(maps.Values(n.registered))...)
	} else {
		n.reads++
	}
	w := httptest.NewRecorder()
	w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
	err := json.NewEncoder(w).Encode(answer)
	return w.Result(), err
}

func (n *channelNet) register(topic string, channels ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.registered[topic] = channels
}

// takeReads returns the number of requests for one topic since the last call.
func (n *channelNet) takeReads() (reads int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	reads, n.reads = n.reads, 0
	return reads
}

// inactiveChannels returns the channels of v that no nsqd has, as topic/channel.
func inactiveChannels(v *View) string {
	var names []string
	for _, t := range v.Topics {
		for _, c := range t.Channels {
			if c.Inactive() {
				names = append(names, t.Name+"/"+c.Name)
			}
		}
	}
	return strings.Join(names, " ")
}

func TestPollerFindsRegistryOnlyChannelsOnUpstream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const topics = 2*channelsAtOnce + 50
		net := newChannelNet(topics)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		equal(t, "at first", inactiveChannels(after(p, 5*time.Second)), "")
		equal(t, "requests while the nsqd has all channels", net.takeReads(), 0)

		net.register("t00449", "c", "legacy")
		equal(t, "after a deletion on the nsqd", inactiveChannels(after(p, 6*time.Second)), "t00449/legacy")
		equal(t, "requests of the search", net.takeReads(), topics)
		after(p, channelsEvery)
		equal(t, "requests after the search", net.takeReads(), 1)

		net.register("t00001", "c", "legacy")
		equal(t, "with the same name in another topic", inactiveChannels(after(p, 6*time.Second)), "t00001/legacy t00449/legacy")
		net.register("t00449", "c")
		equal(t, "after a deletion in the registry", inactiveChannels(after(p, 2*time.Second)), "t00001/legacy")

		net.register("t00300", "c", "asked")
		if err := p.Refresh(t.Context(), "t00300"); err != nil {
			t.Fatal(err)
		}
		equal(t, "after Refresh", inactiveChannels(p.View()), "t00001/legacy t00300/asked")
	})
}

// Upstream nsqlookupd keeps the durable channels of an ephemeral topic that it no longer lists.
func TestSearchForAChannelWithoutATopicEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newChannelNet(10)
		net.register("gone#ephemeral", "durable")
		after(poll(t, net, PollerOptions{Lookupds: []string{"l:1"}}), time.Minute)
		equal(t, "requests in a minute", net.takeReads(), 10)
	})
}

func TestCompleteChannelsReadsFewOfManyTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newChannelNet(10_000)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}, Interval: time.Hour})
		for _, tt := range []struct {
			name, deletedFrom, topic, want string
			reads                          int
		}{
			{"all topics, without such a channel", "", "", "", 0},
			{"one topic", "t00010", "t00010", "t00010/legacy", 1},
			{"all topics", "t00010", "", "t00010/legacy", 2 * channelRequests},
		} {
			net.register("t00010", "c")
			p.Refresh(t.Context())
			if tt.deletedFrom != "" {
				net.register(tt.deletedFrom, "c", "legacy")
			}
			p.Refresh(t.Context())
			v, err := p.client.CompleteChannels(t.Context(), p.View(), tt.topic)
			equal(t, tt.name+": error", err, nil)
			equal(t, tt.name, inactiveChannels(v), tt.want)
			equal(t, tt.name+": requests", net.takeReads(), tt.reads)
		}
	})
}

func TestUnregisteredChannelsNeedNoSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newChannelNet(3)
		net.register("t00001", "c", "legacy")
		net.set("l:1", "/cluster", `{"cluster_id":"c1","node_id":"n1","members":[]}`)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		equal(t, "from a version without /unregistered", inactiveChannels(after(p, 5*time.Second)), "t00001/legacy")

		net.set("l:1", "/unregistered", `{"channels":[{"topic":"t00002","channel":"old","absent":2},{"topic":"t00002","channel":"<b>"}]}`)
		after(p, recheck)
		net.takeReads()
		v := after(p, time.Minute)
		equal(t, "after the upgrade", inactiveChannels(v), "t00002/old")
		equal(t, "absent nsqds", v.Topic("t00002").Channel("old").Unregistered.Absent, 2)
		equal(t, "requests", net.takeReads(), 0)
	})
}
