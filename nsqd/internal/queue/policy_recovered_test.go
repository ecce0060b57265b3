package queue

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/chanstate"
	"nsqraft/nsqd/internal/testkit"
)

// crashLimit is the number of five-digit messages that fit in each of crashLimits.
const crashLimit = 100

var crashLimits = map[string]policy.Policy{
	"max-depth": {Selector: testkit.On("t", ""), MaxDepth: crashLimit},
	"max-bytes": {Selector: testkit.On("t", ""), MaxBytes: crashLimit * int64(frameHeader+5)},
}

// underEachLimit runs a scenario without a memory queue, for each of crashLimits and each overflow action.
func underEachLimit(t *testing.T, scenario func(l *lab, p policy.Policy)) {
	for name, p := range crashLimits {
		for _, p.Overflow = range []policy.Overflow{policy.DropOldest, policy.Reject} {
			t.Run(name+"/"+string(p.Overflow), func(t *testing.T) {
				inLab(t, unsyncedWith(0), func(l *lab) {
					l.setPolicies(p)
					scenario(l, p)
				})
			})
		}
	}
}

// restarted returns the server that follows a kill or a graceful stop, with the policies applied.
func (l *lab) restarted(how string, policies ...policy.Policy) (next *lab) {
	if how == "kill" {
		next = l.killed()
	} else {
		l.Shutdown()
		next = newLab(l.T, func(o *options.Options) {
			o.SyncEvery, o.DataPath, o.MemQueueSize = 2500, l.opts.DataPath, l.opts.MemQueueSize
		})
	}
	next.setPolicies(policies...)
	time.Sleep(2 * readRetry)
	return next
}

// finishMost publishes 600 messages to t/c and finishes them, except the 10 that it defers and returns. It
// removes the state file, so that a crash brings the finished messages back.
func (l *lab) finishMost() (unfinished []string) {
	r := newDeliveryRig(l, crashLimit)
	for from := 0; from < 600; from += 60 {
		unfinished = append(unfinished, l.publishEach("t", from, from+60)[0])
		r.consume(60, func(d Delivery) {
			if slices.Contains(unfinished, string(d.Body)) {
				r.req(d, 20*time.Second)
			} else {
				r.fin(d)
			}
		})
	}
	r.sleep(2 * l.opts.SyncTimeout)
	r.check(os.Remove(r.c.storeFile(chanstate.Suffix)))
	return unfinished
}

// wantAmong consumes channel c of a topic, which must have the wanted messages and may have duplicates.
func (l *lab) wantAmong(topic string, want []string) {
	l.T.Helper()
	time.Sleep(time.Minute)
	l.setPolicies()
	got := l.bodies(topic, "c")
	if lost := slices.DeleteFunc(slices.Clone(want), func(body string) bool { return slices.Contains(got, body) }); len(lost) > 0 {
		l.T.Errorf("%d of %d unfinished messages were lost: %.10q", len(lost), len(want), lost[:min(len(lost), 10)])
	}
}

func TestLimitKeepsUnfinishedMessagesAfterACrash(t *testing.T) {
	t.Parallel()
	for _, exits := range []string{"kill", "kill kill", "kill stop", "kill stop kill"} {
		t.Run(exits, func(t *testing.T) {
			underEachLimit(t, func(l *lab, p policy.Policy) {
				want := l.finishMost()
				for i, how := range strings.Fields(exits) {
					l = l.restarted(how, p)
					want = append(want, l.publishEach("t", 1000+30*i, 1030+30*i)...)
					r := newDeliveryRig(l, 300) // a failing consumer must not make the duplicates count
					r.consume(300, func(d Delivery) { r.req(d, time.Second) })
					r.c.unsubscribe(r.co)
				}
				l.wantAmong("t", want)
			})
		})
	}
}

func TestLimitKeepsInFlightMessagesAfterACrash(t *testing.T) {
	underEachLimit(t, func(l *lab, p policy.Policy) {
		r := newDeliveryRig(l, crashLimit)
		want := l.publishEach("t", 0, crashLimit)
		r.consume(crashLimit, func(Delivery) {})
		want = append(want, l.publishEach("t", crashLimit, 2*crashLimit)...)
		l.restarted("kill", p).wantAmong("t", want)
	})
}

func TestLimitIgnoresDeletedMessagesAfterARestart(t *testing.T) {
	t.Parallel()
	for _, exits := range []string{"kill", "stop", "stop kill"} {
		t.Run(exits, func(t *testing.T) {
			underEachLimit(t, func(l *lab, p policy.Policy) {
				// A shutdown reads a shorter queue to its end, and leaves no deleted record.
				const n = compactThreshold + crashLimit
				p.MaxDepth, p.MaxBytes = p.MaxDepth/crashLimit*n, p.MaxBytes/crashLimit*n
				l.setPolicies(p)
				c := queueOf(l.T, l.Broker, "t", "c").channel
				l.Publish("t", slices.Repeat([]string{"first"}, n-50)...)
				l.publishEach("t", 0, 50)
				if _, err := c.change(l.T.Context(), queuedIDs(l.T.(*testing.T), c)[n-50:], c.deletion()); err != nil {
					l.T.Fatal(err)
				}
				for how := range strings.FieldsSeq(exits) {
					l = l.restarted(how, p)
				}
				l.publishEach("t", 50, 100)
				if s := l.status("t", "c"); s.Dropped.Total != 0 {
					l.T.Errorf("%d messages were dropped, want 0", s.Dropped.Total)
				}
			})
		})
	}
}

func TestLimitIgnoresMessagesThatATopicPassesOnAgain(t *testing.T) {
	underEachLimit(t, func(l *lab, p policy.Policy) {
		p.Channel = "c"
		l.setPolicies(p)
		topic := queueOf(l.T, l.Broker, "t", "c").topic
		want := l.publishEach("t", 0, 50)
		topic.SetPaused(true)
		want = append(want, l.publishEach("t", 50, 90)...)
		time.Sleep(2 * l.opts.SyncTimeout)
		topic.SetPaused(false)
		l = l.restarted("kill", p)
		l.wantAmong("t", append(want, l.publishEach("t", 90, 100)...))
	})
}

func TestTopicLimitIgnoresRedrivenMessagesAfterACrash(t *testing.T) {
	underEachLimit(t, func(l *lab, p policy.Policy) {
		l.publishEach("t", 0, 90)
		time.Sleep(2 * l.opts.SyncTimeout)
		to := queueOf(l.T, l.Broker, "u", "c")
		queueOf(l.T, l.Broker, "t", "").redrive(l.T.Context(), destination{topic: to.topic, channel: to.channel}, math.MaxInt)
		want := l.publishEach("t", 90, 140)
		l = l.restarted("kill", p)
		want = append(want, l.publishEach("t", 140, 190)...)
		if s := l.status("t", ""); s.Dropped.Total != 0 {
			l.T.Errorf("%d messages were dropped, want 0", s.Dropped.Total)
		}
		l.wantAmong("t", want)
	})
}

func TestExpiredDuplicatesDisplaceNoDeadLetters(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		policies := []policy.Policy{
			{Selector: testkit.On("t", ""), MaxAge: policy.Duration(15 * time.Second), DeadLetterTopic: "dead"},
			{Selector: testkit.On("dead", ""), MaxDepth: crashLimit, Overflow: policy.DropOldest},
		}
		l.setPolicies(policies...)
		want := slices.Concat(l.publishEach("dead", 1000, 1050), l.finishMost())
		l.restarted("kill", policies...).wantAmong("dead", want)
	})
}

func TestLimitBoundsAQueueAcrossCrashes(t *testing.T) {
	t.Parallel()
	for _, consumed := range []bool{false, true} {
		t.Run(fmt.Sprint("consumed=", consumed), func(t *testing.T) {
			underEachLimit(t, func(l *lab, p policy.Policy) {
				topic, most := queueOf(l.T, l.Broker, "t", "c").topic, int64(crashLimit)
				if consumed {
					l.finishMost()
					most += 600
				}
				for range 5 {
					for range crashLimit {
						if err := topic.Publish([][]byte{[]byte("12345")}, 0); err != nil && !errors.Is(err, ErrQueueFull) {
							l.T.Fatal(err)
						}
						time.Sleep(50 * time.Millisecond)
					}
					time.Sleep(2 * l.opts.SyncTimeout)
					if p.Overflow == policy.DropOldest {
						most = 2 * crashLimit // the limit has read the messages that it did not drop
					}
					if depth := l.status("t", "c").Depth; depth > most {
						l.T.Fatalf("the channel has %d messages, want at most %d", depth, most)
					}
					l = l.restarted("kill", p)
					topic = l.FindTopic("t")
				}
			})
		})
	}
}

func TestLimitIsExactAgainAfterTheRecoveredMessages(t *testing.T) {
	underEachLimit(t, func(l *lab, p policy.Policy) {
		l.finishMost()
		l = l.restarted("kill", p)
		r := newDeliveryRig(l, crashLimit)
		r.consume(math.MaxInt, r.fin)
		r.co.SetReady(0) // otherwise it would count as capacity
		l.publishEach("t", 0, crashLimit)
		err := r.c.topic.Publish([][]byte{[]byte("12345")}, 0)
		if s := l.status("t", "c"); s.Depth != crashLimit || s.Dropped.Total+s.Rejected.Total != 1 {
			l.T.Errorf("a publish beyond the limit returned %v, and the status is %+v; want one dropped or rejected message", err, s)
		}
		l.Shutdown()
		if files, _ := filepath.Glob(filepath.Join(l.opts.DataPath, "*.read.dat")); len(files) > 0 {
			l.T.Errorf("a graceful shutdown left %q", files)
		}
	})
}

func TestUnreadableReadMarkExemptsAllStoredMessages(t *testing.T) {
	underEachLimit(t, func(l *lab, p policy.Policy) {
		want := l.finishMost()
		synctest.Wait()
		if err := os.WriteFile(filepath.Join(l.opts.DataPath, "t:c.read.dat"), nil, 0o600); err != nil {
			l.T.Fatal(err)
		}
		l = l.restarted("kill", p)
		l.wantAmong("t", append(want, l.publishEach("t", 1000, 1090)...))
	})
}

func TestLimitKeepsUnfinishedMessagesOfAReplicatedChannel(t *testing.T) {
	limit := policy.Policy{Selector: testkit.On("t", ""), MaxDepth: crashLimit, Overflow: policy.DropOldest}
	simulateEach(t, map[string]bool{"restart": false, "failover": true}, func(t *testing.T, failover bool) {
		r := newReplicatedPair(t)
		setPolicies(t, r.primary.Broker, limit)
		topic, c := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 60, 0)
		r.consume(c, 60, func(string) bool { return false })
		for from := 100; from < 700; from += 50 {
			r.publish(topic, from, from+50, 0)
			r.consume(c, 50, everyBody)
		}
		r.awaitHeld(60)
		survivor, want := r.replica, sortedNumbers(0, 60)
		if failover {
			setPolicies(t, survivor.Broker, limit)
			topic, _ = r.queue(survivor, "t", "c")
			r.publish(topic, 1000, 1090, 0)
			r.failOver(60)
			want = append(want, sortedNumbers(1000, 1090)...)
		} else {
			r.primary = r.start(withReplica, inDir(r.crash()))
			r.awaitSync()
			survivor = r.primary
			setPolicies(t, survivor.Broker, limit)
		}
		topic, c = r.queue(survivor, "t", "c")
		r.publish(topic, 2000, 2010, 0)
		if dropped := statusOf(c.Ref()).Dropped.Total; dropped != 0 {
			t.Fatalf("%d messages were dropped, want 0", dropped)
		}
		r.wantDelivered(survivor, "t", "c", slices.Sorted(slices.Values(append(want, sortedNumbers(2000, 2010)...))))
	})
}
