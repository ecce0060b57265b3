package queue

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/testkit"
)

func attemptsPolicy(n int) policy.Policy {
	return policy.Policy{Selector: testkit.On("t", "c"), MaxAttempts: n, DeadLetterTopic: "dead"}
}

// subscribe returns a consumer of t/c with a timeout of one second. It receives messages only from Take.
func (l *lab) subscribe(ready int64) *Consumer {
	l.T.Helper()
	co, err := l.Subscribe("t", "c", ConsumerConfig{Timeout: time.Second, Evict: func() {}})
	if err != nil {
		l.T.Fatal(err)
	}
	co.SetReady(ready)
	return co
}

// takeAll returns all the messages that the consumer can receive now.
func takeAll(co *Consumer) (all []Delivery) {
	for batch := co.Take(nil); len(batch) > 0; batch = co.Take(nil) {
		all = append(all, batch...)
	}
	return all
}

// finishOne reports whether the delivery was still in flight.
func finishOne(co *Consumer, d Delivery) bool {
	ok := true
	co.Finish([]MessageID{d.ID}, func(MessageID, error) { ok = false })
	return ok
}

func TestShutdownUsesNoAttemptUnderMaxAttempts(t *testing.T) {
	for attempts, policies := range map[int][]policy.Policy{1: {attemptsPolicy(1)}, 2: nil} {
		inEachStorage(t, func(l *lab) {
			l.setPolicies(policies...)
			c := l.Consumer("t", "c", 1)
			l.Publish("t", "m")
			c.WantMessage("m", 1)
			l.restarted("stop", policies...).Consumer("t", "c", 1).WantMessage("m", attempts)
		})
	}
}

func TestPrefetchedMessagesOfASlowConsumerAreNotDeadLettered(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.setPolicies(attemptsPolicy(3))
		co := l.subscribe(200)
		l.Publish("t", numbers(0, 300)...)
		finished := 0
		for buffered := takeAll(co); len(buffered) > 0; buffered = append(buffered[1:], takeAll(co)...) {
			time.Sleep(20 * time.Millisecond)
			synctest.Wait()
			if finishOne(co, buffered[0]) {
				finished++
			}
		}
		if dead := l.status("t", "c").DeadLettered.Total; finished != 300 || dead != 0 {
			t.Errorf("%d messages were finished and %d became dead letters, want 300 and 0", finished, dead)
		}
	})
}

func TestMessageThatAConsumerPassesOverNeedsNoTrial(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.setPolicies(attemptsPolicy(1))
		co := l.subscribe(10)
		l.Publish("t", "hangs")
		takeAll(co)
		time.Sleep(time.Millisecond)
		l.Publish("t", "good")
		finishOne(co, takeAll(co)[0])
		time.Sleep(2 * time.Second)
		l.wantBodies("dead", "c", "hangs")
	})
}

func TestRequeuedSuspectRegainsItsAttempts(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.setPolicies(attemptsPolicy(3))
		co := l.subscribe(10)
		l.Publish("t", "a", "b")
		for range 2 {
			takeAll(co)
			time.Sleep(2 * time.Second)
		}
		var got []string
		for batch := takeAll(co); len(batch) > 0; batch = takeAll(co) {
			text := ""
			for _, d := range batch {
				text += fmt.Sprintf("%s%d", d.Body, d.Attempts)
				co.Requeue(d.ID, 0)
			}
			got = append(got, text)
		}
		if want := []string{"a3", "b3", "a2b2", "a3b3"}; !slices.Equal(got, want) {
			t.Errorf("the deliveries were %q, want %q", got, want)
		}
		l.wantBodies("dead", "c", "a", "b")
	})
}
