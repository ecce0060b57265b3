package clusterinfo

import (
	"slices"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
)

func TestPolicyPreviewFollowsMessages(t *testing.T) {
	// Messages have 100 bytes and have waited for an hour.
	backlog := func(n int64) progress.Queue { return progress.Queue{OldestAge: 3600, Bytes: 100 * n} }
	channel := func(name string, ready, pending int64) *ChannelStats {
		c := &ChannelStats{Name: name, Depth: ready, Progress: &progress.Channel{Queue: backlog(ready + pending)}, Policy: &policy.Status{Pending: pending}}
		if pending > 0 {
			c.Policy.Blocked = "queue is full"
		}
		return c
	}
	topic := func(name string, ready int64, channels ...*ChannelStats) *TopicStats {
		return &TopicStats{Name: name, Depth: ready, Progress: new(backlog(ready)), Channels: channels}
	}
	drop := func(topic, channel string, depth int64) policy.Policy {
		return policy.Policy{Selector: policy.Selector{Topic: topic, Channel: channel}, MaxDepth: depth, Overflow: policy.DropOldest}
	}
	reject := func(topic, channel string, depth int64) policy.Policy {
		return policy.Policy{Selector: policy.Selector{Topic: topic, Channel: channel}, MaxDepth: depth}
	}
	expire := func(topic, to string) policy.Policy {
		return policy.Policy{Selector: policy.Selector{Topic: topic}, MaxAge: policy.Duration(time.Minute), DeadLetterTopic: to}
	}
	retry := func(attempts int, to string) policy.Policy {
		return policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxAttempts: attempts, DeadLetterTopic: to}
	}
	capped := func(p policy.Policy) policy.Policy {
		p.MaxDepth, p.Overflow = 1, policy.DropOldest
		return p
	}
	type (
		topics   = []*TopicStats
		policies = []policy.Policy
		effects  = []QueueEffect
	)
	queued := topics{topic("t", 0, channel("c", 300, 0))}
	pending := topics{topic("dead", 5), topic("t", 0, channel("c", 0, 45))}
	blocking := policies{retry(2, "dead"), reject("dead", "", 5)}
	paused := topics{topic("t", 300, channel("c", 3, 0))}
	paused[0].Paused = true
	expired := topics{topic("dead", 5), topic("t", 0, channel("c", 300, 0))}
	expired[1].Channels[0].Policy.Blocked = "queue is full"
	failing := topics{topic("t", 0, channel("c", 300, 0))}
	failing[0].Channels[0].RequeueCount, failing[0].Channels[0].Progress.MaxAttempts = 40, 4
	moved := QueueEffect{Topic: "t", Channel: "c", ExpiredMoved: 300}

	for _, tt := range []struct {
		name    string
		topics  topics
		before  policies
		set     policy.Policy
		want    effects
		unknown bool // an nsqd that does not respond may lose messages
	}{
		{"expiry into a capped topic", queued, policies{drop("dead", "", 5)}, expire("t", "dead"), effects{{Topic: "dead", Dropped: 295}, moved}, true},
		{"expiry into a byte limit", queued, policies{{Selector: policy.Selector{Topic: "dead"}, MaxBytes: 1000, Overflow: policy.DropOldest}}, expire("t", "dead"),
			effects{{Topic: "dead", Dropped: 290}, moved}, true},
		{"expiry into a topic with space", queued, policies{drop("dead", "", 300)}, expire("t", "dead"), effects{moved}, true},
		{"expiry into a rejecting topic", queued, policies{reject("dead", "", 5)}, expire("t", "dead"), effects{moved}, false},
		{"expiry into an exempt topic", queued, policies{drop("d*", "", 5), {Selector: policy.Selector{Topic: "dead"}, Exempt: true}}, expire("t", "dead"), effects{moved}, false},
		{"expiry into an expiring topic", queued, policies{expire("dead", "")}, expire("t", "dead"), effects{{Topic: "dead", ExpiredLater: 300}, moved}, true},
		{"chain", queued, policies{expire("u", "dead"), drop("dead", "", 5)}, expire("t", "u"),
			effects{{Topic: "dead", Dropped: 295}, moved, {Topic: "u", ExpiredMoved: 300}}, true},
		{"two sources share a target", topics{topic("dead", 0, channel("x", 2, 0)), topic("t", 4), topic("t2", 4)}, policies{drop("dead", "", 5)}, expire("t*", "dead"),
			effects{{Topic: "dead", Channel: "x", Dropped: 5}, {Topic: "t", ExpiredMoved: 4}, {Topic: "t2", ExpiredMoved: 4}}, true},
		{"exhausted messages", failing, policies{drop("dead", "", 5)}, retry(2, "dead"), effects{{Topic: "dead", Dropped: 15}}, true},
		{"no exhausted message", failing, policies{drop("dead", "", 5)}, retry(5, "dead"), nil, true},

		{"the full target drops", pending, blocking, drop("dead", "", 5), effects{{Topic: "dead", Dropped: 45}}, true},
		{"the full target grows", pending, blocking, reject("dead", "", 10), nil, false},
		{"the full target drops expired messages", expired, policies{expire("t", "dead"), reject("dead", "", 5)}, drop("dead", "", 5), effects{{Topic: "dead", Dropped: 300}}, true},
		{"another channel of the target drops", topics{topic("dead", 0, channel("x", 5, 0), channel("y", 5, 0)), pending[1]},
			append(policies{drop("dead", "y", 10)}, blocking...), reject("dead", "", 100), effects{{Topic: "dead", Channel: "y", Dropped: 40}}, true},
		{"another target", pending, append(policies{drop("other", "", 5)}, blocking...), retry(2, "other"), effects{{Topic: "other", Dropped: 40}}, true},
		{"pending messages return to a limit", pending, blocking, drop("t", "", 1), effects{{Topic: "t", Channel: "c", Dropped: 44}}, true},
		{"pending messages return to an unchanged limit", pending, policies{capped(retry(2, "dead"))}, capped(retry(3, "dead")), effects{{Topic: "t", Channel: "c", Dropped: 44}}, true},
		{"pending messages expire", pending, blocking, expire("t", ""), effects{{Topic: "t", Channel: "c", Expired: 45}}, true},
		{"pending messages return without a limit", pending, blocking, retry(3, "dead"), nil, false},
		{"pending messages stay", pending, blocking, capped(retry(2, "dead")), nil, true},
		{"unrelated change", pending, policies{retry(2, "dead"), drop("dead", "", 5)}, reject("other", "", 1), nil, false},
		{"same policy", pending, policies{retry(2, "dead"), drop("dead", "", 5)}, retry(2, "dead"), nil, false},

		{"paused topic", paused, nil, drop("t", "c", 10), effects{{Topic: "t", Channel: "c", Dropped: 293}}, true},
		{"paused topic with its own limit", paused, nil, drop("t", "", 10), effects{{Topic: "t", Dropped: 290}, {Topic: "t", Channel: "c", Dropped: 3}}, true},
		{"paused topic expires once", paused, nil, expire("t", ""), effects{{Topic: "t", Expired: 300}, {Topic: "t", Channel: "c", Expired: 3}}, true},
		{"paused topic and a looser limit", paused, policies{drop("t", "c", 5)}, drop("t", "c", 10), nil, false},
		{"backlog on its way to an exempt channel", topics{topic("t", 300, channel("c", 0, 0))}, policies{{Selector: policy.Selector{Topic: "t", Channel: "c"}, Exempt: true}}, drop("t", "", 10), nil, true},
		{"first channel", topics{topic("t", 300)}, nil, drop("t", "c", 10), effects{{Topic: "t", Channel: "c", Dropped: 290}}, true},
		{"later channel", queued, nil, drop("t", "new", 10), nil, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			change, err := PlanPolicySet(&policy.Document{Policies: tt.before}, tt.set)
			if err != nil {
				t.Fatal(err)
			}
			up := &Node{Address: "up", State: Up, Stats: &NodeStats{Refusals: new(progress.Refusals), Topics: tt.topics}}
			got := change.Preview(&View{Nodes: []*Node{up}})
			discards := slices.ContainsFunc(tt.want, func(e QueueEffect) bool { return e.ExpiredMoved == 0 })
			if !slices.Equal(got.Effects, tt.want) || got.Discards() != discards {
				t.Errorf("got %+v and Discards() = %v, want %+v", got.Effects, got.Discards(), tt.want)
			}
			if got := change.Preview(&View{Nodes: []*Node{{Address: "down", State: Down}}}); got.Discards() != tt.unknown {
				t.Errorf("with an nsqd that is down, Discards() = %v, want %v", got.Discards(), tt.unknown)
			}
		})
	}
}
