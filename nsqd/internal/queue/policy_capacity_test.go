package queue

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/testkit"
)

func TestReadyConsumersCountAsCapacity(t *testing.T) {
	for _, p := range []policy.Policy{
		{MaxDepth: 10, Overflow: policy.Reject}, {MaxDepth: 10, Overflow: policy.DropOldest},
		{MaxBytes: 350, Overflow: policy.Reject}, {MaxBytes: 350, Overflow: policy.DropOldest},
	} {
		inEachStorage(t, func(l *lab) {
			p.Selector = testkit.On("t", "")
			l.setPolicies(p)
			co := l.subscribe(100)
			l.Dial(testkit.MPub("t", numbers(0, 50)...)).Want("OK")
			if got := len(takeAll(co)); got != 50 {
				l.T.Errorf("%+v: the ready consumer received %d messages, want 50", p, got)
			}
		})
	}
}

func TestDropOldestResumesWhenAReadyConsumerLeaves(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxDepth: 10, Overflow: policy.DropOldest})
		co := l.subscribe(100)
		all := l.publishEach("t", 0, 50)
		co.Unsubscribe(false)
		time.Sleep(2 * capacityRecheck)
		l.wantBodies("t", "c", all[40:]...)
	})
}

func TestDropOldestDropsRequeuedMessagesBeforeNewerOnes(t *testing.T) {
	for _, tt := range []struct{ limit, requeued int }{{1, 1}, {100, 50}} {
		for _, delay := range []time.Duration{0, time.Minute} {
			inEachStorage(t, func(l *lab) {
				l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxDepth: int64(tt.limit), Overflow: policy.DropOldest})
				c := queueOf(l.T, l.Broker, "t", "c").channel
				l.publishEach("t", 0, tt.requeued)
				co := l.subscribe(int64(tt.requeued))
				var old []MessageID
				for _, d := range takeAll(co) {
					old = append(old, d.ID)
				}
				c.setReady(co, 0)
				newer := l.publishEach("t", tt.requeued, tt.requeued+tt.limit)
				for _, id := range old {
					if err := c.requeue(co, id, delay); err != nil {
						l.T.Fatal(err)
					}
				}
				if s := l.status("t", "c"); s.Dropped.Total != uint64(tt.requeued) {
					l.T.Errorf("%+v with a delay of %s: the status is %+v, want the requeued messages dropped", tt, delay, s)
				}
				l.wantBodies("t", "c", newer...)
			})
		}
	}
}

// The requeued messages exceed --mem-queue-size while the channel reads a backlog from disk.
func TestDropOldestFindsRequeuedMessagesDuringADiskBacklog(t *testing.T) {
	const limit, requeued = 4 * readMessages, 2*readMessages + 10
	inLab(t, withoutMemoryQueue, func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxDepth: limit, Overflow: policy.DropOldest})
		co := l.subscribe(0)
		l.Publish("t", numbers(0, limit)...)
		time.Sleep(time.Millisecond)
		for range requeued {
			co.SetReady(1)
			co.Requeue(takeAll(co)[0].ID, 0)
		}
		co.Unsubscribe(true)
		l.Publish("t", numbers(limit, limit+requeued)...)
		l.wantBodies("t", "c", numbers(requeued, limit+requeued)...)
	})
}

func TestOversizedMessageIsRefusedAndEvictsNothing(t *testing.T) {
	for _, overflow := range []policy.Overflow{policy.Reject, policy.DropOldest} {
		inLab(t, nil, func(l *lab) {
			l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxBytes: 500, Overflow: overflow})
			queueOf(t, l.Broker, "t", "c")
			kept := l.publishEach("t", 0, 10)
			l.Dial(testkit.NonfatalErrors, testkit.Pub("t", strings.Repeat("x", 471)), testkit.Pub("u", "m")).Want("OK",
				"E_PUB_FAILED PUB failed publish exceeds the queue limit: a message of 501 bytes with its header exceeds max-bytes 500 of policy t on channel t/c; publish smaller messages or raise the limit", "OK")
			if s := l.status("t", "c"); s.Full || s.Rejected.Total != 1 || s.Oversized != s.Rejected {
				t.Errorf("%s: the status is %+v, want one rejected message and a queue that is not full", overflow, s)
			}
			l.wantBodies("t", "c", kept...)
		})
	}
}

func TestDelayBeyondMaxAgeIsRefusedIfNoChannelKeepsTheMessage(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		p := policy.Policy{Selector: testkit.On("t", "c"), MaxAge: policy.Duration(time.Minute)}
		l.setPolicies(p)
		topic := queueOf(t, l.Broker, "t", "c").topic
		want := func(situation string, delay time.Duration, want error) {
			if err := topic.Publish([][]byte{{1}}, delay); !errors.Is(err, want) {
				t.Errorf("%s: the publish returned %v, want %v", situation, err, want)
			}
		}
		want("a shorter delay", time.Second, nil)
		want("a longer delay", time.Hour, ErrExceedsMaxAge)
		l.setPolicies(policy.Policy{Selector: p.Selector, MaxAge: p.MaxAge, DeadLetterTopic: "dead"})
		want("with a dead-letter topic", time.Hour, nil)
		l.setPolicies(p)
		queueOf(t, l.Broker, "t", "other")
		want("with a channel that has no policy", time.Hour, nil)
	})
}

func TestExpiryOnDiskCountsFromThePublishOfADeferredMessage(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxAge: policy.Duration(20 * time.Second)})
		var bodies [][]byte
		for i := range 2 * readMessages {
			bodies = append(bodies, fmt.Append(nil, i))
		}
		if err := queueOf(t, l.Broker, "t", "c").topic.Publish(bodies, 18*time.Second); err != nil {
			t.Fatal(err)
		}
		time.Sleep(21 * time.Second)
		if s := l.status("t", "c"); s.Depth != 0 {
			t.Errorf("%d messages remain after their maximum age", s.Depth)
		}
	})
}
