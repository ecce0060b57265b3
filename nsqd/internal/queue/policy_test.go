package queue

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func setPolicies(t testing.TB, s *Broker, policies ...policy.Policy) {
	t.Helper()
	set, err := policy.NewSet(policies)
	if err != nil {
		t.Fatal(err)
	}
	s.topics.applyPolicies(set)
}

func (l *lab) setPolicies(policies ...policy.Policy) {
	l.T.Helper()
	setPolicies(l.T, l.Broker, policies...)
	synctest.Wait()
}

// queueOf returns a queue, which it creates if necessary. An empty channel selects the topic's own.
func queueOf(t testing.TB, s *Broker, topic, channel string) Ref {
	t.Helper()
	found, err := s.Topic(topic)
	if err != nil {
		t.Fatal(err)
	}
	if channel == "" {
		return found.Ref()
	}
	c, err := found.Channel(channel)
	if err != nil {
		t.Fatal(err)
	}
	return c.Ref()
}

func (l *lab) status(topic, channel string) policy.Status {
	l.T.Helper()
	synctest.Wait()
	return statusOf(queueOf(l.T, l.Broker, topic, channel))
}

func statusOf(q Ref) policy.Status {
	q.mu.Lock()
	defer q.mu.Unlock()
	if s := q.policyStatusLocked(); s != nil {
		return *s
	}
	return policy.Status{}
}

// publishEach publishes the numbers from up to to, a millisecond apart.
func (l *lab) publishEach(topic string, from, to int) (bodies []string) {
	l.T.Helper()
	q := queueOf(l.T, l.Broker, topic, "")
	for i := from; i < to; i++ {
		bodies = append(bodies, fmt.Sprintf("%05d", i))
		if err := q.topic.Publish([][]byte{[]byte(bodies[i-from])}, 0); err != nil {
			l.T.Fatal(err)
		}
		time.Sleep(time.Millisecond)
	}
	return bodies
}

func (l *lab) wantBodies(topic, channel string, want ...string) {
	l.T.Helper()
	got := l.bodies(topic, channel)
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		l.T.Errorf("%s/%s has %d messages, want %d: %q", topic, channel, len(got), len(want), got[:min(len(got), 20)])
	}
}

// inEachStorage runs a scenario with messages in memory, on disk and in both.
func inEachStorage(t *testing.T, scenario func(l *lab)) {
	for _, memory := range []int64{10_000, 7, 0} {
		t.Run(fmt.Sprint("mem-queue-size=", memory), func(t *testing.T) {
			inLab(t, func(o *options.Options) { o.SyncEvery, o.MemQueueSize, o.MaxBytesPerFile = 2500, memory, 8<<10 }, scenario)
		})
	}
}

func (l *lab) diskUse(queue string) (bytes int64) {
	time.Sleep(2 * l.opts.SyncTimeout)
	synctest.Wait()
	files, _ := filepath.Glob(filepath.Join(l.opts.DataPath, queue+".diskqueue.0*"))
	for _, file := range files {
		if info, err := os.Stat(file); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

var twoAttempts = policy.Policy{Selector: testkit.On("t", "c"), MaxAttempts: 2, DeadLetterTopic: "dead"}

func TestMessageIsDeadLetteredAfterItsLastAttempt(t *testing.T) {
	for name, fail := range map[string]func(*testkit.Peer, *testkit.Message){
		"requeue":         func(p *testkit.Peer, m *testkit.Message) { p.Send(fmt.Sprintf("REQ %s 0\n", m.ID)) },
		"delayed requeue": func(p *testkit.Peer, m *testkit.Message) { p.Send(fmt.Sprintf("REQ %s 3600000\n", m.ID)) },
		"timeout":         func(*testkit.Peer, *testkit.Message) { time.Sleep(time.Minute) },
		"disconnect":      func(p *testkit.Peer, _ *testkit.Message) { p.Conn.Close(); time.Sleep(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				l.setPolicies(twoAttempts)
				queueOf(t, l.Broker, "t", "other")
				c := l.Consumer("t", "c", 1)
				l.Publish("t", "poison\x00\n")
				c.Send(fmt.Sprintf("REQ %s 0\n", c.WantMessage("poison\x00\n", 1).ID))
				fail(c, c.WantMessage("poison\x00\n", 2))
				s := l.Channel("t", "c")
				if s.Depth+int64(s.InFlightCount+s.DeferredCount) != 0 || s.Policy.DeadLettered.Total != 1 || s.Policy.Pending != 0 {
					t.Errorf("the source reports %+v and %+v, want no messages and one dead letter", s, s.Policy)
				}
				l.killed().Consumer("dead", "c", 1).WantMessage("poison\x00\n", 1)
				l.wantBodies("t", "other", "poison\x00\n")
			})
		})
	}
}

func TestExhaustedMessageIsNotDeliveredAfterARestart(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.Consumer("t", "c", 1)
		l.Publish("t", "m")
		c.WantMessage("m", 1)
		c.WantMessage("m", 2)
		l.Shutdown()
		l = newLab(l.T, inDir(l.opts.DataPath))
		l.setPolicies(twoAttempts)
		l.wantBodies("t", "c")
		l.wantBodies("dead", "c", "m")
	})
}

func TestFullDeadLetterTopicBlocksNothing(t *testing.T) {
	inEachStorage(t, func(l *lab) {
		policies := []policy.Policy{{Selector: testkit.On("t", ""), MaxAttempts: 1, DeadLetterTopic: "dead"}, {Selector: testkit.On("dead", ""), MaxDepth: 3}}
		l.setPolicies(policies...)
		c := l.Consumer("t", "c", 1)
		poison := l.publishEach("t", 0, 10)
		for range poison {
			c.Send(fmt.Sprintf("REQ %s 0\n", c.Message().ID))
		}
		l.Publish("t", "good")
		c.Fin(c.WantMessage("good", 1))
		c.WantNone(70 * time.Second)
		s := l.status("t", "c")
		if dead := l.status("dead", ""); s.Pending != 7 || !strings.Contains(s.Blocked, "max-depth 3") || dead.Depth != 3 || dead.Rejected.Total != 0 {
			l.T.Errorf("the source reports %+v, and the target %+v; want 7 blocked dead letters and 3 moved", s, dead)
		}
		l.Shutdown()
		l = newLab(l.T, inDir(l.opts.DataPath))
		l.setPolicies(policies...)
		if s := l.status("t", "c"); s.Pending != 7 || s.Blocked == "" {
			l.T.Errorf("after a restart, the source reports %+v, want 7 blocked dead letters", s)
		}
		l.wantBodies("dead", "c", poison...)
		l.wantBodies("t", "c")
		if s := l.status("t", "c"); s.Pending != 0 || s.Blocked != "" {
			l.T.Errorf("after the target was consumed, the source reports %+v, want no pending dead letters", s)
		}
	})
}

func TestPendingDeadLettersAreBounded(t *testing.T) {
	inLab(t, func(o *options.Options) { o.MaxMsgSize = maxPendingBytes / 4 }, func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxAttempts: 1, DeadLetterTopic: "dead"}, policy.Policy{Selector: testkit.On("dead", ""), MaxBytes: 1})
		c := queueOf(t, l.Broker, "t", "c").channel
		co := &Consumer{timeout: int64(time.Second), wake: make(chan struct{}, 1), evict: func() {}}
		c.subscribe(co, 0)
		c.setReady(co, 1)
		for range 4 {
			c.topic.Publish([][]byte{make([]byte, l.opts.MaxMsgSize)}, 0)
			c.take(co, nil)
			time.Sleep(2 * time.Second)
		}
		if s, dead := l.status("t", "c"), l.status("dead", ""); s.Pending != 3 || dead.Depth != 1 {
			t.Errorf("%d dead letters are pending and %d were moved, want 3 and 1", s.Pending, dead.Depth)
		}
		c.unsubscribe(co)
		l.DeleteTopic("t")
	})
}

func TestRemovingThePolicyDeliversPendingDeadLetters(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.setPolicies(twoAttempts, policy.Policy{Selector: testkit.On("dead", ""), MaxBytes: 1})
		c := l.Consumer("t", "c", 1)
		l.Publish("t", "m")
		c.WantMessage("m", 1)
		c.WantMessage("m", 2)
		c.WantNone(70 * time.Second)
		synctest.Wait() // a retry of the move is due now, and would succeed without the target's limit
		l.setPolicies()
		c.WantMessage("m", 3)
	})
}

func TestFullChannelRejectsWhileItsTopicWaitsForTheRegistry(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxDepth: 2})
		topic := queueOf(t, l.Broker, "t", "c").topic
		l.Publish("t", "a", "b")
		topic.mu.Lock()
		topic.starting++
		topic.updateDestinationsLocked()
		topic.mu.Unlock()
		defer topic.start()
		l.Dial(testkit.Pub("t", "x")).Want("E_PUB_FAILED PUB failed queue is full: channel t/c would exceed max-depth 2 of policy t")
	})
}

func TestRejectRefusesTheWholePublish(t *testing.T) {
	inEachStorage(t, func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("t", "c"), MaxDepth: 10})
		queueOf(l.T, l.Broker, "t", "c")
		queueOf(l.T, l.Broker, "t", "other")
		want := append(l.publishEach("t", 0, 8), "later", "last")
		const full = " failed queue is full: channel t/c would exceed max-depth 10 of policy t/c"
		l.Dial(testkit.NonfatalErrors, testkit.DPub("t", "500", "later"), testkit.MPub("t", "x", "y"), testkit.Pub("t", "last"), testkit.Pub("t", "x"), testkit.DPub("t", "1", "x"), testkit.Pub("u", "m")).
			Want("OK", "OK", "E_MPUB_FAILED MPUB"+full, "OK", "E_PUB_FAILED PUB"+full, "E_DPUB_FAILED DPUB"+full, "OK")
		refused := l.Stats(stats.Filter{}).Refusals.Publishes[progress.QueueFull].Count
		if s := l.status("t", "c"); s.Depth != 10 || s.Rejected.Total != 4 || !s.Full || refused != 3 {
			l.T.Errorf("the status is %+v after %d refusals, want a full queue of 10, 4 rejected messages and 3 refusals", s, refused)
		}
		l.wantBodies("t", "c", want...)
		l.wantBodies("t", "other", want...)
		if l.status("t", "c").Full {
			l.T.Error("the empty channel is reported as full")
		}
	})
}

func TestLimitAppliesToATopicWithoutChannelsButNotToEphemeralChannels(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("*", ""), MaxBytes: 2 * (int64(frameHeader) + 3)})
		l.Dial(testkit.NonfatalErrors, testkit.Pub("t", "one"), testkit.Pub("t", "four"), testkit.Pub("t", "two")).
			Want("OK", "OK", "E_PUB_FAILED PUB failed queue is full: topic t would exceed max-bytes 66 of policy *", "OK")
		l.Consumer("u", "tail#ephemeral", 0)
		l.publishEach("u", 0, 5)
	})
}

func TestConcurrentPublishersFillTheLimitExactly(t *testing.T) {
	const limit = 400
	o := testkit.Options(t)
	o.SyncEvery, o.MemQueueSize = 2500, 50
	s := openServer(t, o)
	setPolicies(t, s.Broker, policy.Policy{Selector: testkit.On("t", ""), MaxDepth: limit})
	a, b := queueOf(t, s.Broker, "t", "a"), queueOf(t, s.Broker, "t", "b")
	var accepted atomic.Int64
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for a.topic.Publish([][]byte{{1}, {2}}, 0) == nil {
				accepted.Add(2)
			}
			if depth := max(statusOf(a).Depth, statusOf(b).Depth); depth != limit {
				t.Errorf("a publish was refused at depth %d, want %d", depth, limit)
			}
		})
	}
	all.Wait()
	if accepted.Load() != limit {
		t.Errorf("%d messages were accepted, want %d", accepted.Load(), limit)
	}
}

func TestDropOldestKeepsTheNewestAndFreesDiskSpace(t *testing.T) {
	t.Parallel()
	for _, channel := range []string{"c", ""} {
		inEachStorage(t, func(l *lab) {
			queue := queueOf(l.T, l.Broker, "t", channel).store.name
			all := l.publishEach("t", 0, 1500)
			l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxDepth: 300, Overflow: policy.DropOldest})
			if s := l.status("t", channel); s.Depth != 300 || s.Dropped.Total != 1200 {
				l.T.Errorf("after the policy was set: %+v, want 300 queued and 1200 dropped", s)
			}
			all = append(all, l.publishEach("t", 1500, 2500)...)
			if s, used := l.status("t", channel), l.diskUse(queue); s.Depth != 300 || s.Bytes != 300*35 || s.Dropped.Total != 2200 || used > 32<<10 {
				l.T.Errorf("with %d bytes on disk: %+v, want 300 queued, 2200 dropped and the space freed", used, s)
			}
			l.wantBodies("t", "c", all[2200:]...)
		})
	}
}

func TestDropOldestDropsDeferredButNotInFlightMessages(t *testing.T) {
	inEachStorage(t, func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxDepth: 2, Overflow: policy.DropOldest})
		c := l.Consumer("t", "c", 1)
		l.Publish("t", "in flight")
		m := c.WantMessage("in flight", 1)
		c.Send("RDY 0\n")
		l.Dial(testkit.DPub("t", "500", "deferred")).Want("OK")
		time.Sleep(time.Millisecond)
		kept := l.publishEach("t", 0, 2)
		c.Fin(m)
		c.WantNone(time.Millisecond)
		l.wantBodies("t", "c", kept...)
	})
}

func TestMessagesExpireWithoutConsumers(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ channel, deadLetters string }{{"c", ""}, {"", ""}, {"c", "dead"}, {"", "dead"}} {
		inEachStorage(t, func(l *lab) {
			l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxAge: policy.Duration(20 * time.Second), DeadLetterTopic: tt.deadLetters})
			q := queueOf(l.T, l.Broker, "t", tt.channel)
			old := l.publishEach("t", 0, 1500)
			time.Sleep(10 * time.Second)
			young := l.publishEach("t", 1500, 1510)
			time.Sleep(8 * time.Second)
			if l.status("t", tt.channel).Depth != 1510 {
				l.T.Errorf("%+v: messages have expired early", tt)
			}
			time.Sleep(3 * time.Second)
			if s, used := l.status("t", tt.channel), l.diskUse(q.store.name); s.Depth != 10 || s.Expired.Total != 1500 || used > 16<<10 {
				l.T.Errorf("%+v: with %d bytes on disk: %+v, want 10 queued, 1500 expired and at most 16 KiB", tt, used, s)
			}
			l.wantBodies("t", "c", young...)
			if tt.deadLetters != "" {
				l.wantBodies("dead", "c", old...)
			}
			time.Sleep(20 * time.Second)
			q.mu.Lock()
			defer q.mu.Unlock()
			if q.enforcer.Load().armed != 0 {
				l.T.Errorf("%+v: the empty queue has a timer", tt)
			}
		})
	}
}

func TestDeferredAndInFlightMessagesExpireWhenTheyReturn(t *testing.T) {
	inEachStorage(t, func(l *lab) {
		c := l.Consumer("t", "c", 10)
		l.Publish("t", "finished", "requeued", "timed out")
		l.Dial(testkit.DPub("t", "20000", "deferred")).Want("OK")
		l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxAge: policy.Duration(10 * time.Second)})
		finished, requeued := c.WantMessage("finished", 1), c.WantMessage("requeued", 1)
		c.WantMessage("timed out", 1)
		time.Sleep(15 * time.Second)
		c.Fin(finished)
		c.Send(fmt.Sprintf("REQ %s 0\n", requeued.ID))
		c.WantNone(70 * time.Second)
		if s := l.Channel("t", "c"); s.FinishCount != 1 || s.Policy.Expired.Total != 3 || s.Policy.Depth != 0 {
			l.T.Errorf("%d messages were finished, and the status is %+v; want 1 finished and 3 expired", s.FinishCount, s.Policy)
		}
	})
}

func TestExpiredMessagesWaitForAFullDeadLetterTopic(t *testing.T) {
	inEachStorage(t, func(l *lab) {
		l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxAge: policy.Duration(time.Minute), DeadLetterTopic: "dead"}, policy.Policy{Selector: testkit.On("dead", ""), MaxDepth: 5})
		queueOf(l.T, l.Broker, "t", "c")
		old := l.publishEach("t", 0, 20)
		time.Sleep(2 * time.Minute)
		if s := l.status("t", "c"); s.Depth != 15 || s.Blocked == "" || s.ExpiredMoved != 5 {
			l.T.Errorf("the status is %+v, want 15 blocked messages and 5 moved", s)
		}
		l.Publish("t", "young")
		l.wantBodies("t", "c", "young")
		l.wantBodies("dead", "c", old...)
	})
}

func TestHTTPReportsFullQueuesAndRedrives(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := openServer(t, testkit.Options(t))
		c := s.httpClient()
		setPolicies(t, s.Broker, policy.Policy{Selector: testkit.On("t", "c"), MaxDepth: 3})
		queueOf(t, s.Broker, "t", "c")
		queueOf(t, s.Broker, "t", "other")
		const redrive = "POST /messages/redrive?topic=dead&to=t&to_channel=c"
		for _, step := range []struct{ request, body, want string }{
			{"POST /mpub?topic=t", "1\n2\n3\n4", `413 {"message":"EXCEEDS_QUEUE_LIMIT"}`},
			{redrive, "", `404 {"message":"TOPIC_NOT_FOUND"}`},
			{"POST /mpub?topic=dead", "1\n2\n3\n4\n5", "200 OK"},
			{redrive + "&channel=none", "", `404 {"message":"CHANNEL_NOT_FOUND"}`},
			{redrive + "&limit=0", "", `400 {"message":"INVALID_LIMIT"}`},
			{redrive + "%23ephemeral", "", `400 {"message":"INVALID_ARG_CHANNEL"}`},
			{"POST /messages/redrive?topic=dead&to_channel=c", "", `400 {"message":"INVALID_ARG_TOPIC"}`},
			{"POST /messages/redrive?topic=t&channel=c&to=t&to_channel=c", "", `400 {"message":"INVALID_ARG_CHANNEL"}`},
			{redrive + "&limit=2", "", `200 {"moved":2,"remaining":3}`},
			{redrive, "", `200 {"moved":1,"remaining":2,"blocked":"queue is full: channel t/c would exceed max-depth 3 of policy t/c"}`},
			{"POST /pub?topic=t", "m", `429 {"message":"QUEUE_FULL"}`},
			{"POST /messages/redrive?topic=t&channel=other&to=u&to_channel=c", "", `200 {"moved":0,"remaining":0}`},
			{"POST /messages/redrive?topic=t&channel=c&to=t&to_channel=other", "", `200 {"moved":3,"remaining":0}`},
		} {
			if got := strings.TrimSpace(c.Call(step.request, strings.NewReader(step.body))); got != step.want {
				t.Errorf("%s: %s, want %s", step.request, got, step.want)
			}
		}
		metrics := c.Call(http.MethodGet+" /metrics", nil)
		for _, want := range []string{`nsqd_policy_rejected_total{channel="c",topic="t"} 5`, `nsqd_publishes_refused_total{reason="queue_full"} 2`} {
			if !strings.Contains(metrics, want) {
				t.Errorf("/metrics lacks %s", want)
			}
		}
	})
}

func TestDeadLettersSurviveAFailover(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		setPolicies(t, r.primary.Broker, policy.Policy{Selector: testkit.On("t", ""), MaxAttempts: 1, DeadLetterTopic: "dead"})
		topic, c := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 100, 0)
		co := r.subscribe(c)
		r.await("all messages are dead letters", func() bool {
			for _, d := range c.take(co, nil) {
				r.must(c.requeue(co, d.ID, 0))
			}
			return statusOf(c.Ref()).DeadLettered.Total == 100
		})
		r.awaitHeld(100)
		r.failOver(100)
		r.wantDelivered(r.replica, "dead", "c", sortedNumbers(0, 100))
	})
}

// Dead letters circulate between two queues while policies change and consumers fail. Each message is
// finished exactly once.
func TestConcurrentMovesNeitherLoseNorDuplicate(t *testing.T) {
	const total = 1500
	o := testkit.Options(t)
	o.SyncEvery, o.MemQueueSize, o.MaxBytesPerFile = 2500, 20, 16<<10
	s := openServer(t, o)
	source, dead := queueOf(t, s.Broker, "t", "c"), queueOf(t, s.Broker, "dead", "")
	c := source.channel
	var published, finished atomic.Int64
	var times [total]atomic.Int32
	var all sync.WaitGroup
	deadline := time.Now().Add(2 * time.Minute)
	repeat := func(step func(i int)) {
		all.Go(func() {
			for i := 0; finished.Load() < total && time.Now().Before(deadline); i++ {
				step(i)
				time.Sleep(200 * time.Microsecond)
			}
		})
	}
	repeat(func(i int) {
		setPolicies(t, s.Broker, policy.Policy{Selector: testkit.On("t", ""), MaxAttempts: 1 + i%2, DeadLetterTopic: "dead", MaxDepth: 400}, policy.Policy{Selector: testkit.On("dead", ""), MaxDepth: int64(50 + i%3)})
		time.Sleep(5 * time.Millisecond)
	})
	repeat(func(int) {
		var bodies [][]byte
		for n := published.Load(); n < total && len(bodies) < 10; n++ {
			bodies = append(bodies, fmt.Append(nil, n))
		}
		if c.topic.Publish(bodies, 0) == nil {
			published.Add(int64(len(bodies)))
		}
	})
	for range 2 {
		repeat(func(int) { dead.redrive(t.Context(), destination{topic: c.topic, channel: c}, 30) })
		co := &Consumer{timeout: int64(time.Hour), wake: make(chan struct{}, 1), evict: func() {}}
		c.subscribe(co, 0)
		c.setReady(co, 20)
		repeat(func(i int) {
			for j, d := range c.take(co, nil) {
				if (i+j)%3 == 0 {
					c.requeue(co, d.ID, 0)
					continue
				}
				times[numberOf(d.Body)].Add(1)
				c.finish(co, []MessageID{d.ID}, func(_ MessageID, err error) { t.Error(err) })
				finished.Add(1)
			}
		})
	}
	all.Wait()
	for n := range times {
		if got := times[n].Load(); got != 1 {
			t.Fatalf("message %d was finished %d times, want once; the source reports %+v", n, got, statusOf(source))
		}
	}
	// A dead letter can be redriven and finished before the move that copied it releases the original.
	c.mu.Lock()
	c.backlog.moves.pauseUnlocking()
	c.backlog.moves.resume()
	c.mu.Unlock()
	if left, moved := s.topics.unfinishedCount(), statusOf(source).DeadLettered.Total; left != 0 || moved == 0 {
		t.Errorf("%d messages are left after %d dead letters, want none left and some dead letters", left, moved)
	}
}

func TestPoliciesFreeDiskSpaceWithinAFile(t *testing.T) {
	for name, tt := range map[string]struct {
		policy policy.Policy
		most   int64
		pause  time.Duration
	}{
		"expiry":      {policy.Policy{Selector: testkit.On("t", ""), MaxAge: policy.Duration(time.Second)}, 1 << 20, time.Second},
		"drop-oldest": {policy.Policy{Selector: testkit.On("t", ""), MaxBytes: 1 << 20, Overflow: policy.DropOldest}, 4 << 20, time.Second},
		"burst":       {policy.Policy{Selector: testkit.On("t", ""), MaxBytes: 1 << 20, Overflow: policy.DropOldest}, 4 << 20, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, unsyncedWith(0), func(l *lab) {
				l.setPolicies(tt.policy)
				q := queueOf(t, l.Broker, "t", "c")
				for range 24 {
					q.topic.Publish(slices.Repeat([][]byte{make([]byte, 100<<10)}, 5), 0)
					time.Sleep(tt.pause)
				}
				if used := l.diskUse("t:c"); used > tt.most {
					t.Errorf("the queue uses %d bytes after 12 MB were published, want at most %d", used, tt.most)
				}
				kept := l.status("t", "c").Depth
				l.Publish("t", "last")
				if got := l.killed().bodies("t", "c"); int64(len(got)) < kept+1 || !slices.Contains(got, "last") {
					t.Errorf("after a kill, %d of %d messages are left", len(got), kept+1)
				}
			})
		})
	}
}
