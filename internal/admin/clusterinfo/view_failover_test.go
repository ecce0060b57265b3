package clusterinfo

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMessagesOfADeadNSQDAreNotCountedAfterItsFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			member = `{"node_id":"n1","members":[]`
			taken  = `,"taken":[{"id":"A","nsqd":"a:4151","keeper":"b:4151","completeness":"complete"}]`
			absent = `,"absent":[{"nsqd":"a:4151","nsqd_id":"A","since":"2000-01-01T00:00:05Z"}]`
		)
		net := newFakeNet()
		net.lookupd("l:1", "t", "a:4151 t")
		net.set("l:1", "/cluster", member+"}")
		net.set("a:4151", "/stats", `{"copies":{"id":"A"},"topics":[{"topic_name":"t","channels":[{"channel_name":"c","depth":50}]}]}`)
		p := poll(t, net, PollerOptions{Lookupds: []string{"l:1"}})
		want := func(when string, messages int64) {
			if n := after(p, 5*time.Second).Node("a:4151"); n.Depth != messages || n.Unfinished() != messages {
				t.Errorf("%s: the depth is %d and the queues have %d, want %d", when, n.Depth, n.Unfinished(), messages)
			}
		}
		want("running", 50)
		net.remove("a:4151")
		want("before the failover", 50)
		net.set("l:1", "/cluster", member+taken+"}")
		want("still registered", 0)
		net.lookupd("l:1", "t")
		net.set("l:1", "/cluster", member+taken+absent+"}")
		want("absent", 0)
		net.remove("l:1")
		want("without the registry", 0)

		net.lookupd("l:1", "t")
		net.set("l:1", "/cluster", member+"}")
		want("after the record has expired", 0)
		if after(p, goneFor).Node("a:4151") != nil {
			t.Error("the nsqd stays in the View, as if it held messages")
		}
	})
}
