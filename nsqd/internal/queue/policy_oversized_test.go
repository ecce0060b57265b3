package queue

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/testkit"
)

// oversizedBody exceeds a max-bytes of 500 by one byte.
var oversizedBody = strings.Repeat("x", 471)

func limitOf500Bytes(topic, channel string, overflow policy.Overflow) policy.Policy {
	return policy.Policy{Selector: testkit.On(topic, channel), MaxBytes: 500, Overflow: overflow}
}

func TestOversizedMessageFromATopicEvictsNothing(t *testing.T) {
	for _, overflow := range []policy.Overflow{policy.Reject, policy.DropOldest} {
		inEachStorage(t, func(l *lab) {
			topic := queueOf(l.T, l.Broker, "t", "c").topic
			queueOf(l.T, l.Broker, "t", "other")
			kept := append(l.publishEach("t", 0, 10), "before", "after")
			topic.SetPaused(true)
			l.Publish("t", "before", oversizedBody, "after")
			l.setPolicies(limitOf500Bytes("t", "c", overflow))
			topic.SetPaused(false)
			dropped, all := l.status("t", "c").Dropped.Total, append(kept, oversizedBody)
			if overflow == policy.Reject {
				kept = all
			}
			if want := len(all) - len(kept); dropped != uint64(want) {
				l.T.Errorf("%s: %d messages count as dropped, want %d", overflow, dropped, want)
			}
			l.wantBodies("t", "c", kept...)
			l.wantBodies("t", "other", all...)
		})
	}
}

func TestOversizedLentMessageEvictsNothing(t *testing.T) {
	inLab(t, unsynced, func(l *lab) {
		c := queueOf(t, l.Broker, "t", "c").channel
		kept := l.publishEach("t", 0, 10)
		c.topic.SetPaused(true)
		l.Publish("t", oversizedBody, "after")
		l.setPolicies(limitOf500Bytes("t", "c", policy.DropOldest))
		c.topic.mu.Lock()
		c.topic.lendLocked([]*Channel{c}, c.topic.backlog.memory.take())
		c.topic.mu.Unlock()
		if s := l.status("t", "c"); s.Dropped.Total != 1 {
			t.Errorf("%d messages count as dropped, want 1", s.Dropped.Total)
		}
		l.wantBodies("t", "c", append(kept, "after")...)
	})
}

func TestOversizedMessageStaysInTheSourceOfARedrive(t *testing.T) {
	for _, overflow := range []policy.Overflow{policy.Reject, policy.DropOldest} {
		inEachStorage(t, func(l *lab) {
			l.setPolicies(limitOf500Bytes("t", "c", overflow))
			to := queueOf(l.T, l.Broker, "t", "c").channel
			kept := l.publishEach("t", 0, 10)
			l.Publish("dead", "before", oversizedBody)
			synctest.Wait()
			const want = "publish exceeds the queue limit: a message of 501 bytes with its header exceeds max-bytes 500 of policy t/c on channel t/c; raise the limit or delete the message"
			if got := queueOf(l.T, l.Broker, "dead", "").Redrive(l.T.Context(), to, 10); got.Moved != 1 || got.Remaining != 1 || got.Blocked != want {
				l.T.Errorf("%s: the result is %+v, want one moved message and the error %q", overflow, got, want)
			}
			l.wantBodies("t", "c", append(kept, "before")...)
			l.wantBodies("dead", "c", oversizedBody)
		})
	}
}

func TestOversizedDeadLetterWaitsForAHigherLimit(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		attempts := attemptsPolicy(1)
		l.setPolicies(attempts, limitOf500Bytes("dead", "", policy.DropOldest))
		kept := l.publishEach("dead", 0, 10)
		co := l.subscribe(1)
		l.Publish("t", oversizedBody)
		co.Requeue(takeAll(co)[0].ID, 0)
		time.Sleep(3 * readRetry)
		if s := l.status("t", "c"); s.Pending != 1 || !strings.HasPrefix(s.Blocked, ErrExceedsLimit.Error()) {
			t.Errorf("the status is %+v, want one dead letter that exceeds the limit", s)
		}
		l.setPolicies(attempts)
		time.Sleep(2 * readRetry)
		l.wantBodies("dead", "c", append(kept, oversizedBody)...)
	})
}

func TestOversizedMessageThatOverridesTheLimitEvictsNothing(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.setPolicies(limitOf500Bytes("dead", "", policy.DropOldest))
		kept := l.publishEach("dead", 0, 10)
		to := destination{topic: queueOf(t, l.Broker, "dead", "").topic, overLimit: true}
		if n, err := to.receive([][]byte{[]byte(oversizedBody), []byte("after")}); n != 2 || err != nil {
			t.Errorf("the move returned %d, %v; want 2 messages", n, err)
		}
		if s := l.status("dead", ""); s.Dropped.Total != 1 {
			t.Errorf("%d messages count as dropped, want 1", s.Dropped.Total)
		}
		l.wantBodies("dead", "c", append(kept, "after")...)
	})
}
