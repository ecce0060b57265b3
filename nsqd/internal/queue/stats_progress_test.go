package queue

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/msgid"
	"nsqraft/nsqd/internal/testkit"
)

func TestChannelProgressFollowsItsMessages(t *testing.T) {
	for _, memory := range []int64{0, 100} {
		inLab(t, unsyncedWith(memory), func(l *lab) {
			co := l.Consumer("t", "c", 0)
			l.Publish("t", "one", "two")
			time.Sleep(10 * time.Second)
			p := l.Channel("t", "c").Progress
			if p.OldestAge != 10 || p.Bytes < 2*int64(frameHeader+3) || p.DiskBytes > 0 != (memory == 0) || p.PublishRate != 0.2 || p.ServedFor != 10 {
				t.Errorf("memory %d, queued: got %+v, want two messages that are 10 s old", memory, p)
			}

			co.Send("RDY 2\n")
			first, second := co.Message(), co.Message()
			co.Fin(first)
			co.Send(fmt.Sprintf("RDY 0\nREQ %s 5000\n", second.ID))
			finished := time.Now().Unix()
			time.Sleep(7 * time.Second)
			p = l.Channel("t", "c").Progress
			if p.OldestAge != 2 || p.Finished != 1 || p.LastFinish != finished || p.SinceFinish != 7 || p.MaxAttempts != 1 || p.RequeuesSinceFinish != 1 {
				t.Errorf("memory %d, after a finish and a delayed requeue: got %+v, want one finish 7 s ago and an oldest age of 2 s", memory, p)
			}
			if got := l.Stats(stats.Filter{Clients: true}).Topics[0].Channels[0].Clients[0].LastFinishTime; got != finished {
				t.Errorf("the consumer last finished at %d, want %d", got, finished)
			}

			if err := l.FindTopic("t").FindChannel("c").Empty(); err != nil {
				t.Fatal(err)
			}
			p = l.Channel("t", "c").Progress
			if p.Queue != (progress.Queue{}) || p.Dropped != 1 || p.Finished != 1 || p.RequeuesSinceFinish != 0 {
				t.Errorf("memory %d, emptied: got %+v, want an empty queue, one drop and one finish", memory, p)
			}
		})
	}
}

func TestDelayCountsFromTheFirstDueTime(t *testing.T) {
	inLabs(t, func(t *testing.T, start func() *lab) {
		l := start()
		want := func(when string, seconds float64) {
			t.Helper()
			synctest.Wait()
			if got := l.Channel("t", "c").Progress.Delay; got != seconds {
				t.Errorf("%s: the delay is %v s, want %v s", when, got, seconds)
			}
		}
		l.Consumer("t", "c", 0)
		l.Dial(testkit.DPub("t", "20000", "m")).Want("OK")
		time.Sleep(10 * time.Second)
		want("before the due time", 0)
		time.Sleep(15 * time.Second)
		want("queued", 5)
		l.Shutdown()
		l = start()
		want("after a restart", 5)

		co := l.Consumer("t", "c", 1)
		m := co.Message()
		time.Sleep(time.Second)
		want("in flight", 6)
		co.Send(fmt.Sprintf("REQ %s 10000\n", m.ID))
		time.Sleep(4 * time.Second)
		want("deferred by a requeue", 10)
		m = co.Message()
		want("in flight again", 16)
		co.Fin(m)
		want("finished", 0)

		if err := l.FindTopic("t").SetPaused(true); err != nil {
			t.Fatal(err)
		}
		l.Publish("t", "m")
		time.Sleep(3 * time.Second)
		want("in the topic", 3)
	})
}

func TestRetriesKeepTheOldestMessages(t *testing.T) {
	var r retries
	var ids msgid.Generator
	message := func(n int) *Message { return &Message{ID: ids.ID(uint64(n)), Timestamp: int64(n), Attempts: 1} }
	for n := 3 * maxScanned; n > 0; n-- {
		r.failed(message(n))
	}
	r.remove(&message(1).ID)
	if oldest := r.oldest(); oldest != 2 || r.published.Len() != maxScanned-1 {
		t.Errorf("got %d entries, the oldest from %d, want %d and 2", r.published.Len(), oldest, maxScanned-1)
	}
}

func TestEphemeralOverflowCountsAsDropped(t *testing.T) {
	inLab(t, unsyncedWith(2), func(l *lab) {
		l.Consumer("t", "c#ephemeral", 0)
		l.Publish("t", "1", "2", "3", "4", "5")
		if p := l.Channel("t", "c#ephemeral").Progress; p.Dropped != 3 || p.Finished != 0 {
			t.Errorf("got %+v, want 3 dropped messages and none finished", p)
		}
	})
}

func TestProgressCountsHungAndCrashedConsumers(t *testing.T) {
	inLab(t, func(o *options.Options) { o.MsgTimeout = 2 * time.Second }, func(l *lab) {
		co := l.Consumer("t", "c", 1)
		l.Publish("t", "m")
		co.Message()
		co.WantMessage("m", 2)
		if p := l.Channel("t", "c").Progress; p.HungConsumers != 1 || p.TimeoutsSinceFinish != 1 || p.MaxAttempts != 2 {
			t.Errorf("after a timeout: got %+v, want 1 hung consumer, 1 timeout and 2 attempts", p)
		}
		co.Conn.Close()
		time.Sleep(time.Second)
		if p := l.Channel("t", "c").Progress; p.Abandons != 1 || p.UnservedFor != 1 || p.OldestInFlight != 1 {
			t.Errorf("after a crash: got %+v, want 1 abandon, and 1 s without consumers and in flight", p)
		}
	})
}

func TestGracefulCloseIsNoCrash(t *testing.T) {
	for _, c := range []struct {
		finishes, closes, abandons bool
	}{{true, true, false}, {true, false, true}, {false, true, true}} {
		inLab(t, func(*options.Options) {}, func(l *lab) {
			co := l.Consumer("t", "c", 2)
			l.Publish("t", "one", "two")
			first, _ := co.Message(), co.Message()
			if c.finishes {
				co.Fin(first)
			}
			if c.closes {
				co.Send("CLS\n")
				co.Frame()
			}
			co.Conn.Close()
			time.Sleep(time.Second)
			if p := l.Channel("t", "c").Progress; p.Abandons > 0 != c.abandons {
				t.Errorf("got abandons in %+v, want %+v", p, c)
			}
		})
	}
}

func TestOldestAgeSurvivesRestart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		o := testkit.Options(t)
		s := openServer(t, o)
		s.httpClient().Call("POST /pub?topic=t", strings.NewReader("m"))
		published := time.Now()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = openServer(t, o)
		least := progress.Seconds(time.Since(published))
		if q := s.Stats(stats.Filter{}).Topics[0].Progress; q.OldestAge < least || q.OldestAge > 600 || q.DiskBytes != int64(frameHeader+1) {
			t.Errorf("%+v, want an age of at least %v s and one message on disk", q, least)
		}
	})
}

func TestRefusedPublishesAreCounted(t *testing.T) {
	inLab(t, func(o *options.Options) { o.MaxMsgSize = 4 }, func(l *lab) {
		for _, command := range []string{testkit.Pub("t", "large"), testkit.MPub("t", "large"), testkit.Pub("bad!", "m")} {
			l.Dial(command).Frame()
		}
		routes := l.Server.Routes()
		for target, body := range map[string]string{"/pub?topic=t": "large", "/mpub?topic=t": "large", "/pub?topic=u": ""} {
			routes.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", target, strings.NewReader(body)))
		}
		synctest.Wait()
		r := l.Stats(stats.Filter{}).Refusals
		if large := r.Publishes[progress.TooLarge]; large.Run != 4 || large.Topic != "t" || r.Publishes[progress.Invalid].Count != 2 || r.Consecutive != 6 {
			t.Errorf("got %+v, want a run of 4 oversized publishes to t, and 2 invalid ones", r)
		}
		l.Publish("t", "m")
		time.Sleep(progress.Window)
		r = l.Stats(stats.Filter{}).Refusals
		if large := r.Publishes[progress.TooLarge]; large.Run != 0 || large.Count != 4 || r.Consecutive != 0 {
			t.Errorf("a minute after an accepted publish: got %+v, want a count of 4 and no run", r)
		}
	})
}

func TestFailedAuthenticationsAreCounted(t *testing.T) {
	testkit.InAuthLab(t, "get", []string{"auth"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
		f.SetResponse("auth", 500, "")
		l.Dial(testkit.AuthCommand("secret")).Frame()
		l.Dial(testkit.Pub("t", "m")).Frame()
		r := l.Stats(stats.Filter{}).Refusals
		if r.Auths[progress.QueryFailed].Count != 1 || r.Auths[progress.NoAuth].Count != 1 || r.Publishes[progress.Unauthorized].Count != 1 {
			t.Errorf("got %+v, want one failed query, one missing AUTH and one unauthorized publish", r)
		}
	})
}
