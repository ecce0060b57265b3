package queue

import (
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// Each event happens after the nsqd has permitted the deletion, and before it reads the decision.
func TestExpiredChannelIsDeletedOnlyIfItIsStillIdle(t *testing.T) {
	subscribe := func(l *lab) *Consumer {
		co, err := l.Broker.Subscribe("t", "c", ConsumerConfig{Timeout: time.Minute, Evict: func() {}})
		if err != nil {
			l.T.Fatal(err)
		}
		return co
	}
	limit := policy.Policy{Selector: testkit.On("t", ""), MaxIdle: policy.Duration(time.Minute)}
	for name, tt := range map[string]struct {
		event   func(l *lab, q Ref, decision *policy.IdleCheck)
		deleted bool
	}{
		"nothing happens":       {func(*lab, Ref, *policy.IdleCheck) {}, true},
		"a consumer subscribes": {func(l *lab, _ Ref, _ *policy.IdleCheck) { subscribe(l) }, false},
		"a consumer visits":     {func(l *lab, _ Ref, _ *policy.IdleCheck) { subscribe(l).Unsubscribe(true) }, false},
		"the channel is paused": {func(_ *lab, q Ref, _ *policy.IdleCheck) { q.channel.SetPaused(true) }, false},
		"the topic was paused":  {func(_ *lab, q Ref, _ *policy.IdleCheck) { q.topic.SetPaused(true); q.topic.SetPaused(false) }, false},
		"the policy is removed": {func(l *lab, _ Ref, _ *policy.IdleCheck) { l.setPolicies() }, false},
		"the policy is new":     {func(l *lab, _ Ref, _ *policy.IdleCheck) { l.setPolicies(); l.setPolicies(limit) }, false},
		"another nsqd objects":  {func(_ *lab, _ Ref, d *policy.IdleCheck) { d.Channels[0].Expired = false }, false},
		"the name is back":      {func(_ *lab, _ Ref, d *policy.IdleCheck) { d.Channels[0].Revived = true }, false},
		"the check is replaced": {func(_ *lab, _ Ref, d *policy.IdleCheck) { d.Index++ }, false},
		"the decision is late":  {func(*lab, Ref, *policy.IdleCheck) { time.Sleep(maxIdleCheckAge + time.Second) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(*options.Options) {}, func(l *lab) {
				q := queueOf(l.T, l.Broker, "t", "c")
				bodies := l.publishEach("t", 0, 3)
				l.setPolicies(limit)
				r := &idleReporter{env: l.Broker.env, topics: l.Broker.topics, check: policy.IdleCheck{Index: 7, Channels: []policy.IdleChannel{{Topic: "t", Channel: "c"}}}}
				for _, wait := range []time.Duration{30 * time.Second, 0} {
					time.Sleep(30 * time.Second)
					r.began = r.env.clock()
					if a := r.answer(""); a.Waits[0] != wait || a.Messages[0] != 3 {
						l.T.Fatalf("the answer is %+v, want a wait of %v and 3 messages", a, wait)
					}
				}
				decision := policy.IdleCheck{Index: 7, Finished: true, Channels: []policy.IdleChannel{{Topic: "t", Channel: "c", Expired: true}}}
				tt.event(l, q, &decision)
				r.conclude(decision)
				if deleted := q.topic.FindChannel("c") == nil; deleted != tt.deleted {
					l.T.Fatalf("deleted: %t, want %t", deleted, tt.deleted)
				} else if !deleted {
					if n := q.channel.unfinished(); n != int64(len(bodies)) {
						l.T.Errorf("the channel has %d messages, want %d", n, len(bodies))
					}
				}
			})
		})
	}
}
