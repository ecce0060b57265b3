package queue

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/origin"
)

var sharedDeadLetters = policy.Policy{Selector: policy.Selector{Topic: "orders"}, MaxAttempts: 1, DeadLetterTopic: "dead"}

// failInChannels publishes sortedNumbers(from, to) to orders. Each channel requeues the numbers that are
// multiples of its divisor, and finishes the others.
func failInChannels(t testing.TB, s *Broker, from, to int, divisors map[string]int) {
	t.Helper()
	for name := range divisors {
		queueOf(t, s, "orders", name)
	}
	var bodies [][]byte
	for i := from; i < to; i++ {
		bodies = append(bodies, fmt.Append(nil, i))
	}
	if err := s.FindTopic("orders").Publish(bodies, 0); err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(divisors)) {
		c := queueOf(t, s, "orders", name).channel
		co := &Consumer{timeout: int64(time.Hour), wake: make(chan struct{}, 1), evict: func() {}}
		if err := c.subscribe(co, 0); err != nil {
			t.Fatal(err)
		}
		c.setReady(co, 1<<30)
		for left := to - from; left > 0; time.Sleep(time.Millisecond) {
			for _, d := range c.take(co, nil) {
				var n int
				fmt.Sscan(string(d.Body), &n)
				left--
				if n%divisors[name] != 0 {
					c.finish(co, []MessageID{d.ID}, func(_ MessageID, err error) { t.Error(err) })
				} else if err := c.requeue(co, d.ID, 0); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.setReady(co, 0)
	}
}

// badDeploy makes dead letters of 0 to n-1: billing fails the multiples of 3, and email the even numbers.
func (l *lab) badDeploy(n int) {
	l.setPolicies(sharedDeadLetters)
	failInChannels(l.T, l.Broker, 0, n, map[string]int{"billing": 3, "email": 2})
	time.Sleep(time.Second)
}

func multiples(of, below int) (bodies []string) {
	for i := 0; i < below; i += of {
		bodies = append(bodies, fmt.Sprint(i))
	}
	return bodies
}

// deadLetterCounts formats the counts of a queue. Each page examines one record.
func deadLetterCounts(t testing.TB, q Ref, f wire.DeadLetterFilter) string {
	t.Helper()
	counts := make(map[string]int64)
	for from := (DeadLetterCursor{}); ; {
		page, err := q.CountDeadLetters(f, from, time.Time{})
		if err == nil {
			from, err = ParseDeadLetterCursor(page.Next)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, g := range page.Groups {
			counts[strings.TrimSpace(g.Channel+" "+g.Reason)] += g.Count
		}
		if page.Next == "" {
			return strings.TrimPrefix(fmt.Sprint(counts), "map")
		}
	}
}

func wantDeadLetters(t testing.TB, s *Broker, channel, want string) {
	t.Helper()
	if got := deadLetterCounts(t, queueOf(t, s, "dead", channel), wire.DeadLetterFilter{}); got != want {
		t.Errorf("dead/%s has %s, want %s", channel, got, want)
	}
}

// removeAll repeats a removal until it is complete, and returns the sum of the results without their groups.
func removeAll(t testing.TB, q Ref, r Removal) (sum wire.DeadLettersChanged) {
	t.Helper()
	for {
		result := q.RemoveDeadLetters(r)
		if result.Done > int64(r.Limit) {
			t.Errorf("removed %d messages with a limit of %d", result.Done, r.Limit)
		}
		sum.Done += result.Done
		sum.Busy += result.Busy
		sum.UnknownOrigin += result.UnknownOrigin
		sum.MissingSource += result.MissingSource
		sum.OtherSources += result.OtherSources
		sum.Refused += result.Refused
		if result.Blocked != "" {
			sum.Blocked = "blocked"
		}
		if result.Next == "" {
			return sum
		}
		var err error
		if r.From, err = ParseDeadLetterCursor(result.Next); err != nil {
			t.Fatal(err)
		}
	}
}

func (l *lab) wantRemoved(channel string, r Removal, want wire.DeadLettersChanged) {
	l.T.Helper()
	if r.Limit == 0 {
		r.Limit, r.Deadline = 7, time.Now().Add(time.Hour)
	}
	if got := removeAll(l.T, queueOf(l.T, l.Broker, "dead", channel), r); fmt.Sprint(got) != fmt.Sprint(want) {
		l.T.Errorf("the result is %+v, want %+v", got, want)
	}
}

// listed returns the unfinished messages of a queue, in the order of a listing.
func (l *lab) listed(topic, channel string) (all []wire.Message) {
	l.T.Helper()
	query := PageQuery{Limit: wire.MaxMessages, MaxBody: math.MaxInt, Deadline: time.Now().Add(time.Hour)}
	for {
		page, err := queueOf(l.T, l.Broker, topic, channel).DeadLetters(wire.DeadLetterFilter{}, query)
		if err == nil {
			query.From, err = ParseCursor(page.Next)
		}
		if err != nil {
			l.T.Fatal(err)
		}
		all = append(all, page.Messages...)
		if page.Next == "" {
			return all
		}
	}
}

// inEachDeadLetterQueue runs a scenario with dead letters in the topic's own queue, and in a channel.
func inEachDeadLetterQueue(t *testing.T, scenario func(l *lab, channel string)) {
	for _, channel := range []string{"", "kept"} {
		for _, syncEvery := range []int64{1, 2500} {
			t.Run(fmt.Sprintf("channel=%s,sync-every=%d", channel, syncEvery), func(t *testing.T) {
				inLab(t, func(o *options.Options) { o.SyncEvery, o.MaxBytesPerFile = syncEvery, 64<<10 }, func(l *lab) {
					queueOf(l.T, l.Broker, "dead", channel)
					scenario(l, channel)
				})
			})
		}
	}
}

func TestDeadLetterRecordsItsOrigin(t *testing.T) {
	inLab(t, unsynced, func(l *lab) {
		p := sharedDeadLetters
		p.MaxAge = policy.Duration(time.Minute)
		l.setPolicies(p)
		published := time.Now().UnixNano()
		l.Publish("orders", "old")
		old := l.listed("orders", "")[0]
		time.Sleep(2 * time.Minute)
		consumer := l.Consumer("orders", "billing", 1)
		l.Publish("orders", "bad")
		bad := consumer.WantMessage("bad", 1)
		consumer.Send("REQ " + bad.ID.String() + " 0\n")
		time.Sleep(time.Second)
		l.Publish("dead", "published")
		want := map[string]*wire.Origin{
			"old": {Topic: "orders", Reason: wire.ReasonExpired, ID: old.ID, Timestamp: published},
			"bad": {Topic: "orders", Channel: "billing", Reason: wire.ReasonAttempts, Attempts: 1, ID: bad.ID.String(), Timestamp: published + int64(2*time.Minute)},
		}
		check := func(l *lab, when, channel string, count int) {
			synctest.Wait()
			for _, path := range []string{"/messages", "/dead-letters"} {
				var page wire.Messages
				if channel != "" {
					path += "?channel=" + channel + "&"
				} else {
					path += "?"
				}
				if err := json.Unmarshal([]byte(strings.TrimPrefix(l.HTTPClient().Call("GET "+path+"topic=dead", nil), "200 ")), &page); err != nil || len(page.Messages) != count {
					t.Fatalf("%s: %s lists %d messages, want %d; error %v", when, path, len(page.Messages), count, err)
				}
				for _, m := range page.Messages {
					if fmt.Sprint(m.Origin) != fmt.Sprint(want[string(m.Body)]) {
						t.Errorf("%s: %s shows the origin %v for %q, want %v", when, path, m.Origin, m.Body, want[string(m.Body)])
					}
				}
			}
		}
		check(l, "at first", "", 3)
		check(l.killed(), "after a kill", "", 2)
		queueOf(t, l.Broker, "dead", "kept")
		time.Sleep(2 * sweepInterval)
		check(l, "after the pump", "kept", 3)
		l.Shutdown()
		check(newLab(l.T, inDir(l.opts.DataPath)), "after a restart", "kept", 3)
	})
}

func TestRedriveReturnsEachDeadLetterToItsSource(t *testing.T) {
	inEachDeadLetterQueue(t, func(l *lab, channel string) {
		l.badDeploy(60)
		l.Publish("dead", "published")
		wantDeadLetters(l.T, l.Broker, channel, "[billing attempts:20 email attempts:30 unknown:1]")
		l.wantRemoved(channel, Removal{}, wire.DeadLettersChanged{Done: 50, UnknownOrigin: 1})
		l.wantBodies("orders", "billing", multiples(3, 60)...)
		l.wantBodies("orders", "email", multiples(2, 60)...)
		wantDeadLetters(l.T, l.Broker, channel, "[unknown:1]")
	})
}

func TestDeadLetterFilterSelects(t *testing.T) {
	inLab(t, unsynced, func(l *lab) {
		l.badDeploy(6)
		between := time.Now()
		failInChannels(t, l.Broker, 12, 13, map[string]int{"billing": 3, "email": 2})
		l.Publish("dead", "published")
		first := l.listed("dead", "")[1] // the published one is in memory
		for want, filters := range map[string][]wire.DeadLetterFilter{
			"[billing attempts:3 email attempts:4]":           {{SourceTopic: "orders"}, {Reason: wire.ReasonAttempts}},
			"[email attempts:4]":                              {{SourceTopic: "orders", SourceChannel: "email"}},
			"[unknown:1]":                                     {{Reason: wire.ReasonUnknown}, {Contains: "lish"}},
			"[billing attempts:2 email attempts:3]":           {{Until: between}},
			"[billing attempts:1 email attempts:1 unknown:1]": {{Since: between}},
			"[billing attempts:1]":                            {{IDs: []string{first.ID}}, {IDs: []string{first.ID, first.Origin.ID}, OwnIDs: true}},
			"[billing attempts:1 email attempts:1]":           {{IDs: []string{first.Origin.ID}}},
			"[]":                                              {{SourceTopic: "other"}, {Reason: wire.ReasonExpired}, {Contains: "3", Since: between}},
		} {
			for _, f := range filters {
				if got := deadLetterCounts(t, queueOf(t, l.Broker, "dead", ""), f); got != want {
					t.Errorf("%+v selects %s, want %s", f, got, want)
				}
			}
		}
	})
}

// The queue is longer than one step of a rotation.
func TestDeletionKeepsTheOtherDeadLettersInOrder(t *testing.T) {
	inEachDeadLetterQueue(t, func(l *lab, channel string) {
		l.badDeploy(6000)
		want := slices.DeleteFunc(l.listed("dead", channel), func(m wire.Message) bool { return strings.Contains(string(m.Body), "77") })
		l.wantRemoved(channel, Removal{Delete: true, Filter: wire.DeadLetterFilter{Contains: "77"}, Limit: 1000, Deadline: time.Now().Add(time.Hour)},
			wire.DeadLettersChanged{Done: int64(5000 - len(want))})
		same := func(a, b wire.Message) bool {
			return a.ID == b.ID && a.Timestamp == b.Timestamp && string(a.Body) == string(b.Body) && *a.Origin == *b.Origin
		}
		for when, l := range map[string]*lab{"afterwards": l, "after a kill": l.killed()} {
			depth, _ := queueOf(l.T, l.Broker, "dead", channel).browser().counts()
			if got := l.listed("dead", channel); !slices.EqualFunc(got, want, same) || depth != int64(len(want)) {
				l.T.Errorf("%s: the queue has %d messages and the depth %d, want the other %d in their order", when, len(got), depth, len(want))
			}
		}
	})
}

func TestRedriveReportsTheDeadLettersThatStay(t *testing.T) {
	inEachDeadLetterQueue(t, func(l *lab, channel string) {
		l.setPolicies(sharedDeadLetters)
		failInChannels(l.T, l.Broker, 0, 30, map[string]int{"billing": 3, "email": 2, "old": 5})
		time.Sleep(time.Second)
		l.HTTPClient().Call("POST /channel/delete?topic=orders&channel=old", nil)
		l.setPolicies(policy.Policy{Selector: policy.Selector{Topic: "orders", Channel: "billing"}, MaxDepth: 4, Overflow: policy.Reject})
		l.wantRemoved(channel, Removal{}, wire.DeadLettersChanged{Done: 19, MissingSource: 6, Refused: 6, Blocked: "blocked"})
		wantDeadLetters(l.T, l.Broker, channel, "[billing attempts:6 old attempts:6]")
		if l.FindTopic("orders").FindChannel("old") != nil {
			l.T.Error("the redrive has created the deleted channel")
		}
	})
}

func TestRemovalLeavesDeadLettersThatAreInFlight(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.Consumer("dead", "kept", 2)
		l.badDeploy(12)
		l.wantRemoved("kept", Removal{Delete: true}, wire.DeadLettersChanged{Done: 8, Busy: 2})
	})
}

func TestRedriveLeavesMessagesThatFailAgain(t *testing.T) {
	inEachDeadLetterQueue(t, func(l *lab, channel string) {
		l.badDeploy(6)
		dead := queueOf(l.T, l.Broker, "dead", channel)
		r := Removal{Limit: 2, Deadline: time.Now().Add(time.Hour), Filter: wire.DeadLetterFilter{SourceTopic: "orders", SourceChannel: "email"}}
		r.From, _ = ParseDeadLetterCursor(dead.RemoveDeadLetters(r).Next)
		consumer := l.Consumer("orders", "email", 1)
		consumer.Send("RDY 0\nREQ " + consumer.WantMessage("0", 1).ID.String() + " 0\n")
		time.Sleep(time.Second)
		l.wantRemoved(channel, r, wire.DeadLettersChanged{Done: 1})
		wantDeadLetters(l.T, l.Broker, channel, "[billing attempts:2 email attempts:1]")
	})
}

func TestRedriveToOneSourceLeavesTheOthers(t *testing.T) {
	inEachDeadLetterQueue(t, func(l *lab, channel string) {
		l.badDeploy(12)
		l.Publish("dead", "published")
		billing := queueOf(l.T, l.Broker, "orders", "billing").channel
		l.wantRemoved(channel, Removal{To: billing}, wire.DeadLettersChanged{Done: 5, OtherSources: 6})
		l.wantBodies("orders", "billing", append(multiples(3, 12), "published")...)
		l.wantRemoved(channel, Removal{To: billing, AnySource: true}, wire.DeadLettersChanged{Done: 6})
	})
}

func TestReleasedRedriveLeavesOtherSources(t *testing.T) {
	for name, policies := range map[string][]policy.Policy{"with the policy": {sharedDeadLetters}, "after its removal": nil} {
		t.Run(name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				l.badDeploy(12)
				l.setPolicies(policies...)
				dead, billing := queueOf(t, l.Broker, "dead", ""), queueOf(t, l.Broker, "orders", "billing").channel
				for _, want := range []policy.Redriven{{Moved: 3, Remaining: 1, Left: 6}, {Moved: 1, Left: 6}, {Left: 6}} {
					if got := dead.Redrive(context.Background(), billing, 3); got != want {
						t.Errorf("the result is %+v, want %+v", got, want)
					}
				}
				l.wantBodies("orders", "billing", multiples(3, 12)...)
				if got := dead.Redrive(context.Background(), queueOf(t, l.Broker, "archive", "c").channel, 100); got != (policy.Redriven{Moved: 6}) {
					t.Errorf("the result for a channel that is no source is %+v, want 6 moved messages", got)
				}
			})
		})
	}
}

func TestOriginsAreFreedWithTheirMessages(t *testing.T) {
	inEachDeadLetterQueue(t, func(l *lab, channel string) {
		size := func() int64 {
			time.Sleep(2 * sweepInterval)
			if info, err := os.Stat(filepath.Join(l.opts.DataPath, "dead"+origin.Suffix)); err == nil {
				return info.Size()
			}
			return -1
		}
		l.setPolicies(sharedDeadLetters)
		failInChannels(l.T, l.Broker, 0, 1500, map[string]int{"billing": 100, "email": 1})
		full := size()
		all := Removal{Delete: true, Limit: 2000, Deadline: time.Now().Add(time.Hour)}
		email := all
		email.Filter = wire.DeadLetterFilter{SourceTopic: "orders", SourceChannel: "email"}
		l.wantRemoved(channel, email, wire.DeadLettersChanged{Done: 1500})
		if got := size(); got < 0 || got > full/50 {
			l.T.Errorf("1%% of the dead letters have %d of %d bytes of origins", got, full)
		}
		wantDeadLetters(l.T, l.killed().Broker, channel, "[billing attempts:15]")
		l.wantRemoved(channel, all, wire.DeadLettersChanged{Done: 15})
		if got := size(); got >= 0 {
			l.T.Errorf("the empty topic has %d bytes of origins", got)
		}
		failInChannels(l.T, l.Broker, 0, 1, map[string]int{"billing": 1, "email": 1})
		synctest.Wait()
		if err := l.DeleteTopic("dead"); err != nil || size() >= 0 {
			l.T.Errorf("the deleted topic has %d bytes of origins; error %v", size(), err)
		}
	})
}

func TestOriginsSurviveTheLossOfThePrimary(t *testing.T) {
	failOver := func(r *replicationRig) *testServer {
		r.failOver(25)
		return r.replica
	}
	simulateEach(t, map[string]func(*replicationRig) *testServer{
		"streamed": failOver,
		"pumped": func(r *replicationRig) *testServer {
			_, c := r.queue(r.primary, "dead", "kept")
			r.await("the pump is done", func() bool { return c.unfinished() == 25 && c.topic.unfinished() == 0 })
			r.must(r.primary.Close())
			r.takeOver(25)
			return r.replica
		},
		"resent": func(r *replicationRig) *testServer {
			r.must(r.replica.Close())
			r.replica = r.start()
			r.awaitSync()
			return failOver(r)
		},
		"restored": func(r *replicationRig) *testServer {
			dir := r.crash()
			files, _ := filepath.Glob(filepath.Join(dir, "dead.*"))
			for _, file := range files {
				r.must(os.Remove(file))
			}
			r.primary = r.start(withReplica, inDir(dir))
			r.awaitSync()
			return r.primary
		},
	}, func(t *testing.T, lose func(*replicationRig) *testServer) {
		r := newReplicatedPair(t)
		r.queue(r.primary, "orders", "billing")
		r.queue(r.primary, "orders", "email")
		setPolicies(t, r.primary.Broker, sharedDeadLetters)
		failInChannels(t, r.primary.Broker, 0, 30, map[string]int{"billing": 3, "email": 2})
		r.await("the dead letters have moved", func() bool {
			dead := r.primary.FindTopic("dead")
			return dead != nil && dead.unfinished() == 25 && r.primary.Unfinished() == 25
		})
		r.awaitHeld(25)
		s := lose(r)
		var done int64
		r.await("all dead letters are redriven", func() bool { // the pump may be moving some
			for q := range s.FindTopic("dead").eachDurableQueue {
				done += removeAll(t, q, Removal{Limit: 100}).Done
			}
			return done == 25
		})
		r.wantDelivered(s, "orders", "billing", slices.Sorted(slices.Values(multiples(3, 30))))
		r.wantDelivered(s, "orders", "email", slices.Sorted(slices.Values(multiples(2, 30))))
	})
}
