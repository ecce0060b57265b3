package queue

import (
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/testkit"
)

// inEveryPlace returns a channel with messages in each place that lasts, and their IDs. One is in flight.
func inEveryPlace(l *lab) (r *deliveryRig, ids []MessageID) {
	l.setPolicies(
		policy.Policy{Selector: testkit.On("t", "c"), MaxAttempts: 1, DeadLetterTopic: "dead"},
		policy.Policy{Selector: testkit.On("dead", ""), MaxDepth: 1, Overflow: policy.Reject},
	)
	l.Publish("dead", "fills the topic")
	r = newDeliveryRig(l, 1)
	r.sleep(0) // the first run of the policy would otherwise compete with take for the disk
	r.c.backlog.parkThreshold = 2
	r.put(5, 'd', 10, time.Minute)
	r.put(4, 'm', 10, 0)
	r.req(r.c.take(r.co, nil)[0], 0)
	r.c.take(r.co, nil)
	r.put(3, 'u', 10, 0)
	r.sleep(time.Second)
	visitUnfinished(r.c.Ref(), func(w *WaitingMessage, _ bool) { ids = append(ids, w.ID) })
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	for _, p := range channelPlaces {
		if _, brief := p.(transitPlace); !brief && p.countLocked(r.c.Ref()) == 0 {
			l.T.Errorf("%T has no message", p)
		}
	}
	return r, ids
}

func TestCountsAndListingsCoverEveryPlace(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r, _ := inEveryPlace(l)
		_, counted := r.c.browser().counts()
		listed, err := r.c.Messages(100)
		if counted != 12 || r.c.unfinished() != 12 || len(listed) != 12 || err != nil {
			t.Errorf("the counts are %d and %d, and %d are listed, error %v; want 12", counted, r.c.unfinished(), len(listed), err)
		}
	})
}

func TestRemovalsReachEveryPlace(t *testing.T) {
	for name, tt := range map[string]struct {
		remove   func(*deliveryRig, []MessageID)
		inFlight int64
	}{
		"discard after a failover": {func(r *deliveryRig, ids []MessageID) {
			var keys []idset.Range
			for _, id := range ids {
				keys = idset.Append(keys, idset.Key(id))
			}
			r.replication.Discard("t:c", idset.Of(keys...))
		}, 1},
		"delete": {func(r *deliveryRig, ids []MessageID) {
			_, err := r.c.DeleteByID(r.T.Context(), ids)
			r.check(err)
		}, 1},
		"empty": {func(r *deliveryRig, _ []MessageID) { r.check(r.c.Empty()) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, withoutMemoryQueue, func(l *lab) {
				r, ids := inEveryPlace(l)
				tt.remove(r, ids)
				left := r.c.unfinished()
				restored := newDeliveryRig(l.restarted("stop"), 0).c.unfinished()
				if left != tt.inFlight || restored != tt.inFlight {
					t.Errorf("%d messages are left, and %d after a restart; want %d", left, restored, tt.inFlight)
				}
			})
		})
	}
}
