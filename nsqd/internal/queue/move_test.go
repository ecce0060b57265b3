package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// queuedIDs returns the IDs of a channel's messages without loading them.
func queuedIDs(t *testing.T, c *Channel) (ids []MessageID) {
	for _, m := range listAll(t, c.browser(), unhurried(maxListed, wire.MessageFilter{})) {
		ids = append(ids, MessageID([]byte(m.ID)))
	}
	return ids
}

func TestMovedMessagesSurviveAKill(t *testing.T) {
	for _, source := range []string{"unread", "requeued", "deferred"} {
		for _, channel := range []string{"", "c", "c#ephemeral"} {
			t.Run(source+" to u/"+channel, func(t *testing.T) {
				inLab(t, nil, func(l *lab) {
					queueOf(t, l.Broker, "t", "c")
					bodies := l.publishEach("t", 0, 20)
					l.Shutdown()
					r := newDeliveryRig(newLab(l.T, inDir(l.opts.DataPath)), 20)
					if source != "unread" {
						r.consume(20, func(d Delivery) { r.req(d, map[string]time.Duration{"deferred": time.Hour}[source]) })
					}
					to := queueOf(t, r.Broker, "u", channel).topic
					if channel == "c#ephemeral" {
						queueOf(t, r.Broker, "u", "c")
					}
					if result, err := r.c.change(t.Context(), queuedIDs(t, r.c), r.c.moving(to)); err != nil || result.Done != 20 {
						t.Fatalf("the move returned %+v, %v, want 20 messages", result, err)
					}
					r.sleep(3 * r.opts.SyncTimeout)
					r.killed().wantBodies("u", "c", bodies...)
				})
			})
		}
	}
}

func TestOnlyEphemeralMessagesMoveToAnEphemeralTopic(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for channel, want := range map[string]string{"c": `400 {"message":"INVALID_ARG_TOPIC"}`, "c%23ephemeral": `200 {"done":1}`} {
			o := testkit.Options(t)
			s := openServer(t, o)
			source := queueOf(t, s.Broker, "t", strings.Replace(channel, "%23", "#", 1))
			target := queueOf(t, s.Broker, "u#ephemeral", "c#ephemeral")
			if err := source.topic.Publish([][]byte{[]byte("body")}, 0); err != nil {
				t.Fatal(err)
			}
			request := fmt.Sprintf("POST /messages/move?topic=t&channel=%s&to=u%%23ephemeral&id=%s", channel, queuedIDs(t, source.channel)[0])
			if got := strings.TrimSpace(s.httpClient().Call(request, nil)); got != want {
				t.Errorf("from channel %s: %s, want %s", channel, got, want)
			}
			if left, moved := len(queuedIDs(t, source.channel)), len(queuedIDs(t, target.channel)); left+moved != 1 || (left == 1) != (channel == "c") {
				t.Errorf("from channel %s: %d messages are left, and %d have moved", channel, left, moved)
			}
		}
	})
}

func TestMoveIsRefusedLikeAPublish(t *testing.T) {
	inEachStorage(t, func(l *lab) {
		t := l.T.(*testing.T)
		l.setPolicies(policy.Policy{Selector: testkit.On("u", ""), MaxDepth: 3})
		c, to := queueOf(t, l.Broker, "t", "c").channel, queueOf(t, l.Broker, "u", "c").topic
		bodies := l.publishEach("t", 0, 5)
		if result, err := c.change(t.Context(), queuedIDs(t, c), c.moving(to)); !errors.Is(err, ErrQueueFull) || result.Done != 0 {
			t.Errorf("a move beyond the limit returned %+v, %v, want a full queue", result, err)
		}
		if rejected := l.status("u", "c").Rejected.Total; rejected != 5 {
			t.Errorf("%d messages count as rejected, want 5", rejected)
		}
		l.env.draining.Store(true)
		if result, err := c.change(t.Context(), queuedIDs(t, c)[:1], c.moving(to)); !errors.Is(err, ErrClosing) || result.Done != 0 {
			t.Errorf("a move during a drain returned %+v, %v, want %v", result, err, ErrClosing)
		}
		l.env.draining.Store(false)
		l.wantBodies("t", "c", bodies...)
		l.wantBodies("u", "c")
	})
}

func TestMovedMessagesSurviveAFailover(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t, func(o *options.Options) { o.CopiesRequired = 2 })
		topic, c := r.queue(r.primary, "t", "c")
		to, _ := r.queue(r.primary, "u", "c")
		r.publish(topic, 0, 100, 0)
		if result, err := c.change(t.Context(), queuedIDs(t, c), c.moving(to)); err != nil || result.Done != 100 {
			t.Fatalf("the move returned %+v, %v, want 100 messages", result, err)
		}
		r.awaitHeld(100)
		r.failOver(100)
		r.wantDelivered(r.replica, "u", "c", sortedNumbers(0, 100))
	})
}

func TestMoveNeedsTheRequiredReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t, func(o *options.Options) { o.CopiesRequired = 2 })
		topic, c := r.queue(r.primary, "t", "c")
		to, _ := r.queue(r.primary, "u", "c")
		r.publish(topic, 0, 10, 0)
		r.must(r.replica.Close())
		r.await("the primary refuses publishes", func() bool { return r.primary.Replication.Status().Refusing })
		if result, err := c.change(t.Context(), queuedIDs(t, c), c.moving(to)); err == nil || result.Done != 0 {
			t.Errorf("the move returned %+v, %v, want an error", result, err)
		}
		r.wantUnfinished(r.primary, 10)
	})
}

func TestRecalledDeadLetterDoesNotReorderTheBacklog(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newDeliveryRig(l, 1)
		l.setPolicies(policy.Policy{Selector: testkit.On("t", "c"), MaxAttempts: 3, DeadLetterTopic: "dead"})
		r.put(100, 'a', 1000, 0)
		r.fin(r.c.take(r.co, nil)[0])

		r.c.mu.Lock()
		b := &r.c.backlog
		b.enforcer.Load().pending.push(chunk{count: 1, single: b.memory.pop()})
		r.c.round--
		b.recallPendingLocked()
		r.c.mu.Unlock()

		var ids []string
		r.consume(100, func(d Delivery) {
			ids = append(ids, string(d.ID[:]))
			r.fin(d)
		})
		if len(ids) != 99 || !slices.IsSorted(ids) {
			t.Errorf("got the IDs %v, want 99 in ascending order", ids)
		}
	})
}
