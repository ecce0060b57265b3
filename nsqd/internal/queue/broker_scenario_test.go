package queue

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// A message that is not finished in time is delivered again, to the same or another consumer.
func TestTimedOutMessageIsRedelivered(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		slow := l.Consumer("t", "c", 1)
		l.Publish("t", "m")
		begun := time.Now()
		slow.WantMessage("m", 1)
		m := slow.WantMessage("m", 2)
		testkit.Elapsed(t, begun, time.Minute, "again")
		slow.Send("RDY 0\n")
		quick := l.Dial(testkit.Identify(`"msg_timeout":2000`), testkit.Sub("t", "c"), "RDY 1\n")
		quick.Want("OK", "OK")
		quick.WantMessage("m", 3)
		testkit.Elapsed(t, begun, 2*time.Minute, "delivery to another consumer")
		slow.Fin(m)
		slow.Want(fmt.Sprintf("E_FIN_FAILED FIN %s failed client does not own message", m.ID))
		slow.Send(fmt.Sprintf("REQ %s 0\nTOUCH %s\n", m.ID, m.ID))
		slow.Want(fmt.Sprintf("E_REQ_FAILED REQ %s failed client does not own message", m.ID),
			fmt.Sprintf("E_TOUCH_FAILED TOUCH %s failed client does not own message", m.ID))
		quick.Fin(quick.WantMessage("m", 4))
		testkit.Elapsed(t, begun, 2*time.Minute+2*time.Second, "delivery after the consumer's own timeout")
		quick.WantNone(time.Hour)
		if c := l.Channel("t", "c"); c.TimeoutCount != 3 || c.RequeueCount != 0 || c.InFlightCount != 0 {
			t.Errorf("%d timeouts, %d requeues, %d in flight, want 3, 0, 0", c.TimeoutCount, c.RequeueCount, c.InFlightCount)
		}
	})
}

func TestMessagesOfADisconnectedConsumerWaitForTheirTimeout(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		gone := l.Consumer("t", "c", 1)
		l.Publish("t", "m")
		begun := time.Now()
		gone.WantMessage("m", 1)
		gone.Conn.Close()
		stays := l.Consumer("t", "c", 1)
		if c := l.Channel("t", "c"); c.InFlightCount != 1 || c.ClientCount != 1 {
			t.Errorf("%d in flight, %d clients, want 1, 1", c.InFlightCount, c.ClientCount)
		}
		stays.Fin(stays.WantMessage("m", 2))
		testkit.Elapsed(t, begun, time.Minute, "again")
	})
}

func TestTouchExtendsTheTimeoutUpToTheMaximum(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		p := l.Consumer("t", "c", 1)
		l.Publish("t", "m")
		begun := time.Now()
		m := p.WantMessage("m", 1)
		for time.Since(begun) < 14*time.Minute {
			p.WantNone(50 * time.Second)
			p.Send(fmt.Sprintf("TOUCH %s\n", m.ID))
		}
		again := p.WantMessage("m", 2)
		testkit.Elapsed(t, begun, 15*time.Minute, "redelivery despite TOUCH")
		p.Send("TOUCH 0123456789abcdef\n")
		p.Want("E_TOUCH_FAILED TOUCH 0123456789abcdef failed ID not in flight")
		p.Fin(again)
	})
}

func TestRequeueAppliesAndBoundsTheDelay(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		p := l.Consumer("t", "c", 1)
		l.Publish("t", "m")
		m := p.WantMessage("m", 1)
		for i, tt := range []struct {
			delay string
			want  time.Duration
		}{{"0", 0}, {"", 0}, {"1", time.Millisecond}, {"5000", 5 * time.Second}, {"3600001", time.Hour}, {"99999999999999999999", time.Hour}} {
			begun := time.Now()
			p.Send(fmt.Sprintf("REQ %s %s\n", m.ID, tt.delay))
			if tt.want > 0 {
				if c := l.Channel("t", "c"); c.DeferredCount != 1 || c.InFlightCount != 0 || c.Depth != 0 {
					t.Errorf("REQ %s: %d deferred, %d in flight, depth %d; want 1, 0, 0", tt.delay, c.DeferredCount, c.InFlightCount, c.Depth)
				}
			}
			m = p.WantMessage("m", i+2)
			testkit.Elapsed(t, begun, tt.want, "after REQ "+tt.delay)
		}
		p.Fin(m)
		if c := l.Channel("t", "c"); c.RequeueCount != 6 || c.Clients[0].RequeueCount != 6 || c.Clients[0].MessageCount != 7 {
			t.Errorf("%d requeues, %d of the client, %d messages; want 6, 6, 7", c.RequeueCount, c.Clients[0].RequeueCount, c.Clients[0].MessageCount)
		}
		p.Send("REQ " + m.ID.String() + " 0\n")
		p.Want("E_REQ_FAILED REQ " + m.ID.String() + " failed ID not in flight")
		p.Send("REQ " + m.ID.String() + " -1\n")
		p.Want("E_INVALID REQ could not parse timeout -1")
		p.WantClosed()
	})
}

// A message on disk that is not due yet counts as deferred, not towards the depth.
func TestMessagesOnDiskCountAsDeferredUntilDue(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		l.Consumer("t", "c", 1).Conn.Close()
		synctest.Wait() // otherwise the consumer may still receive a message
		want := func(when string, depth int64, deferred int) {
			t.Helper()
			synctest.Wait()
			if c := l.Channel("t", "c"); c.Depth != depth || c.BackendDepth != depth || c.DeferredCount != deferred {
				t.Errorf("%s: depth %d, on disk %d, %d deferred; want %d, %d, %d", when, c.Depth, c.BackendDepth, c.DeferredCount, depth, depth, deferred)
			}
		}
		p := l.Dial(testkit.DPub("t", "3000000", "late"), testkit.DPub("t", "60000", "soon"), testkit.DPub("t", "0", "now"))
		p.Want("OK", "OK", "OK")
		want("at first", 1, 2)
		c := l.Consumer("t", "c", 10)
		c.Fin(c.WantMessage("now", 1))
		want("after a consumer has read the disk queue", 0, 2)
		c.Fin(c.WantMessage("soon", 1))
		want("a minute later", 0, 1)
	})
	inLab(t, unsyncedWith(0), func(l *lab) {
		l.Consumer("t", "c", 1).Conn.Close()
		synctest.Wait() // otherwise the consumer may still receive a message
		l.Dial(testkit.DPub("t", "60000", "m")).Want("OK")
		time.Sleep(2 * time.Minute)
		if c := l.Channel("t", "c"); c.Depth != 1 || c.DeferredCount != 0 {
			t.Errorf("when it is due: depth %d, %d deferred; want 1, 0", c.Depth, c.DeferredCount)
		}
	})
}

func TestDPUBDelaysDeliveryAndValidatesItsTimeout(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		a, b := l.Consumer("t", "a", 10), l.Consumer("t", "b", 10)
		p := l.Dial(testkit.DPub("t", "3000", "late"), testkit.DPub("t", "1000", "soon"), testkit.DPub("t", "0", "now"))
		p.Want("OK", "OK", "OK")
		begun := time.Now()
		if c := l.Channel("t", "a"); c.DeferredCount != 2 {
			t.Errorf("%d deferred, want 2", c.DeferredCount)
		}
		for _, c := range []*testkit.Peer{a, b} {
			c.Fin(c.WantMessage("now", 1))
		}
		for body, after := range map[string]time.Duration{"soon": time.Second} {
			a.Fin(a.WantMessage(body, 1))
			testkit.Elapsed(t, begun, after, body)
		}
		a.Fin(a.WantMessage("late", 1))
		testkit.Elapsed(t, begun, 3*time.Second, "late")
		b.Fin(b.WantMessage("soon", 1))
		b.Fin(b.WantMessage("late", 1))

		// The time that a message spends in a topic without channels counts towards its delay.
		p.Send(testkit.DPub("u", "60000", "m"))
		p.Want("OK")
		begun = time.Now()
		time.Sleep(10 * time.Second)
		c := l.Consumer("u", "c", 1)
		c.Fin(c.WantMessage("m", 1))
		testkit.Elapsed(t, begun, time.Minute, "m")

		for _, tt := range []struct{ command, want string }{
			{"DPUB t\n", "E_INVALID DPUB insufficient number of parameters"},
			{"DPUB t x\n", "E_INVALID DPUB could not parse timeout x"},
			{"DPUB t -1\n", "E_INVALID DPUB could not parse timeout -1"},
			{"DPUB t 3600001\n", "E_INVALID DPUB timeout 3600001 out of range 0-3600000"},
			{"DPUB t 18446744073709551615\n", "E_INVALID DPUB timeout 18446744073709551615 out of range 0-3600000"},
			{"DPUB t 9223372036854775807\n", "E_INVALID DPUB timeout 9223372036854775807 out of range 0-3600000"},
			{"DPUB t$ 1\n", `E_BAD_TOPIC DPUB topic name "t$" is not valid`},
		} {
			p := l.Dial(tt.command)
			p.Want(tt.want)
			p.WantClosed()
		}
	})
}

func TestRDYBoundsInFlightMessages(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		p := l.Dial(testkit.Sub("t", "c"))
		p.Want("OK")
		l.Publish("t", "1", "2", "3", "4", "5", "6")
		p.WantNone(time.Second)
		p.Send("RDY\n") // the default count is 1
		one := p.WantMessage("1", 1)
		p.WantNone(time.Second)
		p.Send("RDY 3\n")
		two, three := p.WantMessage("2", 1), p.WantMessage("3", 1)
		p.WantNone(time.Second)
		p.Fin(one)
		four := p.WantMessage("4", 1)
		p.Send("RDY 1\n")
		synctest.Wait()
		p.Fin(two)
		p.Fin(three)
		p.WantNone(time.Second)
		p.Fin(four)
		five := p.WantMessage("5", 1)
		p.Send("RDY 0\n")
		synctest.Wait()
		p.Fin(five)
		p.WantNone(time.Second)
		p.Send("RDY 2500\n")
		p.Fin(p.WantMessage("6", 1))
		if c := l.Channel("t", "c"); c.Clients[0].ReadyCount != 2500 {
			t.Errorf("the ready count is %d, want 2500", c.Clients[0].ReadyCount)
		}
		for line, want := range map[string]string{
			"RDY 2501\n":                 "E_INVALID RDY count 2501 out of range 0-2500",
			"RDY 99999999999999999999\n": "E_INVALID RDY count 99999999999999999999 out of range 0-2500",
			"RDY -1\n":                   "E_INVALID RDY could not parse count -1",
			"RDY x\n":                    "E_INVALID RDY could not parse count x",
		} {
			p := l.Consumer("t", "c", 0)
			p.Send(line)
			p.Want(want)
			p.WantClosed()
		}
		p = l.Dial("RDY 1\n")
		p.Want("E_INVALID cannot RDY in current state")
		p.WantClosed()
	})
}

// Clients stop reading at CLOSE_WAIT, so a later message would stay in flight until it times out.
func TestNoMessageFollowsCloseWait(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.Topic("t")
		many := slices.Repeat([]string{"m"}, 500)
		for range 100 {
			p := l.Dial(testkit.Sub("t", "c"), "RDY 2500\n")
			p.Want("OK")
			var publishing sync.WaitGroup
			publishing.Go(func() { l.Publish("t", many...) })
			p.Message()
			p.Send("CLS\n")
			for closing := false; !closing; {
				kind, payload, err := p.Frame()
				if err != nil {
					t.Fatal(err)
				}
				closing = kind == protocol.FrameResponse && string(payload) == "CLOSE_WAIT"
			}
			p.WantNone(time.Second)
			p.Conn.Close()
			publishing.Wait()
		}
	})
}

func TestPausedChannelDeliversNothing(t *testing.T) {
	inLab(t, unsynced, func(l *lab) {
		p := l.Consumer("t", "c", 2)
		l.Publish("t", "1")
		one := p.WantMessage("1", 1)
		c := l.FindTopic("t").FindChannel("c")
		if err := c.SetPaused(true); err != nil {
			t.Fatal(err)
		}
		l.Publish("t", "2")
		p.WantNone(30 * time.Second)
		p.Send(fmt.Sprintf("REQ %s 0\n", one.ID)) // a paused channel accepts a requeue
		p.WantNone(30 * time.Second)
		if s := l.Channel("t", "c"); !s.Paused || s.Depth != 2 {
			t.Errorf("paused %v, depth %d, want true, 2", s.Paused, s.Depth)
		}
		if err := c.SetPaused(false); err != nil {
			t.Fatal(err)
		}
		p.Fin(p.WantMessage("2", 1))
		p.Fin(p.WantMessage("1", 2))
	})
}

func TestPausedTopicKeepsItsMessages(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		p := l.Consumer("t", "c", 5)
		l.Publish("t", "1")
		topic := l.FindTopic("t")
		if err := topic.SetPaused(true); err != nil {
			t.Fatal(err)
		}
		p.Fin(p.WantMessage("1", 1))
		l.Publish("t", "2", "3")
		p.WantNone(time.Minute)
		if s := l.Stats(stats.Filter{}).Topics[0]; !s.Paused || s.Depth != 2 || s.Channels[0].Depth != 0 {
			t.Errorf("paused %v, depth %d, of the channel %d; want true, 2, 0", s.Paused, s.Depth, s.Channels[0].Depth)
		}
		// A channel that is created during the pause also receives the earlier messages.
		late := l.Consumer("t", "late", 5)
		late.WantNone(time.Second)
		if err := topic.SetPaused(false); err != nil {
			t.Fatal(err)
		}
		for _, c := range []*testkit.Peer{p, late} {
			c.Fin(c.WantMessage("2", 1))
			c.Fin(c.WantMessage("3", 1))
		}
	})
}

func TestEmptyDropsQueuedDeferredAndInFlightMessages(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		p := l.Consumer("t", "c", 1)
		l.Publish("t", "1", "2", "3")
		one := p.WantMessage("1", 1)
		d := l.Dial(testkit.DPub("t", "1000", "later"))
		d.Want("OK")
		if err := l.FindTopic("t").FindChannel("c").Empty(); err != nil {
			t.Fatal(err)
		}
		if c := l.Channel("t", "c"); c.Depth != 0 || c.InFlightCount != 0 || c.DeferredCount != 0 {
			t.Errorf("after Empty: depth %d, %d in flight, %d deferred; want 0, 0, 0", c.Depth, c.InFlightCount, c.DeferredCount)
		}
		p.Fin(one)
		p.Want("E_FIN_FAILED FIN " + one.ID.String() + " failed ID not in flight")
		p.WantNone(time.Hour)
		l.Publish("t", "4")
		p.Fin(p.WantMessage("4", 1)) // the dropped message no longer counts against RDY

		l.Publish("u", "1", "2")
		if err := l.FindTopic("u").Empty(); err != nil {
			t.Fatal(err)
		}
		l.Consumer("u", "c", 1).WantNone(time.Minute)
	})
}

func TestDeleteDisconnectsConsumers(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		a, b := l.Consumer("t", "a", 10), l.Consumer("t", "b", 10)
		p := l.Dial(testkit.MPub("t", "1", "2"))
		p.Want("OK")
		one := b.WantMessage("1", 1)
		a.Fin(a.WantMessage("1", 1))
		a.Fin(a.WantMessage("2", 1))
		topic := l.FindTopic("t")
		if err := topic.DeleteChannel("b"); err != nil {
			t.Fatal(err)
		}
		b.WantMessage("2", 1)
		b.WantClosed()
		if topic.FindChannel("b") != nil || topic.DeleteChannel("b") != ErrChannelNotFound {
			t.Error("the deleted channel still exists")
		}
		b = l.Consumer("t", "b", 10) // creates a new channel
		b.Fin(one)
		b.Want("E_FIN_FAILED FIN " + one.ID.String() + " failed ID not in flight")
		b.WantNone(10 * time.Minute)

		if err := l.DeleteTopic("t"); err != nil {
			t.Fatal(err)
		}
		a.WantClosed()
		b.WantClosed()
		p = l.Dial(testkit.Pub("t", "3")) // creates the topic again
		p.Want("OK")
		if err := l.DeleteTopic("t"); err != nil {
			t.Fatal(err)
		}
		p.Send(testkit.Pub("t", "4")) // this connection has used the deleted topic
		p.Want("OK")
		a = l.Consumer("t", "a", 1)
		a.Fin(a.WantMessage("4", 1))
		if err := l.DeleteTopic("nowhere"); err != ErrTopicNotFound {
			t.Errorf("got %v, want %v", err, ErrTopicNotFound)
		}
	})
}

func TestEphemeralQueuesAreDeletedWhenUnused(t *testing.T) {
	inLab(t, unsyncedWith(3), func(l *lab) {
		// An ephemeral channel is deleted with its last consumer, and an ephemeral topic with its last channel.
		a, b := l.Consumer("t#ephemeral", "c#ephemeral", 0), l.Consumer("t#ephemeral", "c#ephemeral", 0)
		l.Publish("t#ephemeral", "1", "2", "3", "4", "5") // more than --mem-queue-size
		if c := l.Channel("t#ephemeral", "c#ephemeral"); c.Depth != 3 || c.MessageCount != 5 {
			t.Errorf("depth %d, %d messages; want 3 kept of 5", c.Depth, c.MessageCount)
		}
		a.Conn.Close()
		synctest.Wait()
		if c := l.Channel("t#ephemeral", "c#ephemeral"); c.ClientCount != 1 {
			t.Errorf("%d clients, want 1", c.ClientCount)
		}
		b.Send("RDY 1\n")
		b.WantMessage("1", 1)
		b.Conn.Close()
		synctest.Wait()
		if l.FindTopic("t#ephemeral") != nil {
			t.Error("the ephemeral topic exists without channels")
		}

		// A durable topic outlives its ephemeral channel.
		a = l.Consumer("t", "c#ephemeral", 1)
		a.Conn.Close()
		synctest.Wait()
		if topic := l.FindTopic("t"); topic == nil || topic.FindChannel("c#ephemeral") != nil {
			t.Error("want a topic without channels")
		}

		// An ephemeral topic that never had a channel is kept.
		l.Publish("never#ephemeral", "1")
		time.Sleep(time.Hour)
		if l.FindTopic("never#ephemeral") == nil {
			t.Error("an ephemeral topic was deleted before it had a channel")
		}

		// A consumer that subscribes during the deletion is not left on the deleted channel.
		for range 50 {
			x := l.Consumer("churn#ephemeral", "c#ephemeral", 1)
			x.Conn.Close()
			y := l.Dial(testkit.Sub("churn#ephemeral", "c#ephemeral"), "RDY 1\n")
			y.Want("OK")
			l.Publish("churn#ephemeral", "m")
			// It either receives the message or is disconnected.
			if kind, payload, err := y.Frame(); err == nil && (kind != protocol.FrameMessage || !strings.HasSuffix(string(payload), "m")) {
				t.Fatalf("got frame %d %q, want the message", kind, payload)
			}
			y.Conn.Close()
			synctest.Wait()
		}
		if b := l.saved(); strings.Contains(b, "ephemeral") {
			t.Errorf("nsqd.dat has an ephemeral queue: %s", b)
		}
	})
}

// saved describes the topics that nsqd.dat would list.
func (l *lab) saved() string {
	var names []string
	for _, t := range l.topics.sorted() {
		if t.ephemeral {
			continue
		}
		names = append(names, fmt.Sprint(t.saved()))
	}
	return strings.Join(names, " ")
}

func TestSampleRateDeliversAShareAndDropsTheRest(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		p := l.Dial(testkit.Identify(`"sample_rate":25,"msg_timeout":900000`), testkit.Sub("t", "c"), "RDY 2500\n")
		p.Want("OK", "OK")
		synctest.Wait()
		for range 40 {
			l.Publish("t", slices.Repeat([]string{"m"}, 100)...)
		}
		c := l.Channel("t", "c")
		if c.InFlightCount < 800 || c.InFlightCount > 1200 || c.Depth != 0 { // 7 standard deviations
			t.Errorf("of 4000 messages %d are delivered and %d left, want a quarter and none", c.InFlightCount, c.Depth)
		}
		if c.Clients[0].SampleRate != 25 {
			t.Errorf("the sample rate is %d, want 25", c.Clients[0].SampleRate)
		}
		if err := l.FindTopic("t").FindChannel("c").Empty(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestMaxChannelConsumersLimitsSubscriptions(t *testing.T) {
	inLab(t, func(o *options.Options) { o.MaxChannelConsumers = 2 }, func(l *lab) {
		a := l.Consumer("t", "c", 1)
		l.Consumer("t", "c", 1)
		l.Consumer("t", "other", 1)
		p := l.Dial(testkit.Sub("t", "c"))
		p.Want("E_SUB_FAILED SUB failed consumers for t:c exceeds limit of 2")
		p.WantClosed()
		a.Conn.Close()
		synctest.Wait()
		l.Consumer("t", "c", 1)
	})
}

func TestEveryChannelReceivesEveryMessage(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		p := l.Dial(testkit.Pub("t", "before"))
		p.Want("OK")
		channels := []*testkit.Peer{l.Consumer("t", "a", 100), l.Consumer("t", "b", 100), l.Consumer("t", "c", 100)}
		p.Send(testkit.MPub("t", "1", "2") + testkit.Pub("t", "3"))
		p.Want("OK", "OK")
		ids := make(map[MessageID]int)
		for i, c := range channels {
			want := []string{"1", "2", "3"}
			if i == 0 { // the first channel receives the topic's backlog
				want = slices.Insert(want, 0, "before")
			}
			for _, body := range want {
				m := c.WantMessage(body, 1)
				ids[m.ID]++
				if i != 1 {
					c.Fin(m)
				}
			}
		}
		if len(ids) != 4 {
			t.Errorf("4 messages have %d IDs, want 4", len(ids))
		}
		// Timeouts in one channel do not affect the others.
		for _, body := range []string{"1", "2", "3"} {
			channels[1].Fin(channels[1].WantMessage(body, 2))
		}
		channels[0].WantNone(10 * time.Minute)
		channels[2].WantNone(time.Second)
	})
}

func TestNearestConsumerIsPreferred(t *testing.T) {
	inLab(t, func(o *options.Options) {
		o.TopologyZone, o.TopologyRegion = "z1", "r1"
		o.EnableExperiments = []string{options.ExperimentTopology}
	}, func(l *lab) {
		join := func(zone, region string) *testkit.Peer {
			p := l.Dial(testkit.Identify(fmt.Sprintf(`"topology_zone":%q,"topology_region":%q`, zone, region)), testkit.Sub("t", "c"), "RDY 1\n")
			p.Want("OK", "OK")
			synctest.Wait()
			return p
		}
		far, region, zone := join("z9", "r9"), join("z2", "r1"), join("z1", "r1")
		for _, body := range []string{"1", "2", "3", "4"} {
			l.Publish("t", body)
		}
		local := zone.WantMessage("1", 1)
		region.WantMessage("2", 1)
		far.WantMessage("3", 1)
		far.WantNone(time.Second)
		zone.Fin(local)
		zone.WantMessage("4", 1)
		c := l.Channel("t", "c")
		if c.ZoneLocalCount != 2 || c.RegionLocalCount != 1 || c.GlobalCount != 1 {
			t.Errorf("%d in the zone, %d in the region, %d elsewhere; want 2, 1, 1", c.ZoneLocalCount, c.RegionLocalCount, c.GlobalCount)
		}
		if c.Clients[2].TopologyZone != "z1" || c.Clients[2].TopologyRegion != "r1" {
			t.Errorf("the client is in zone %q and region %q, want z1 and r1", c.Clients[2].TopologyZone, c.Clients[2].TopologyRegion)
		}
		// Without nearer consumers, the distant one receives all messages.
		zone.Conn.Close()
		region.Conn.Close()
		synctest.Wait()
		far.Send("RDY 10\n")
		l.Publish("t", "5")
		far.WantMessage("5", 1)
		if err := l.FindTopic("t").FindChannel("c").Empty(); err != nil {
			t.Fatal(err)
		}
	})
}

// A consumer in the same zone that does not read must not block the distant ones.
func TestBlockedLocalConsumerYieldsToDistantOnes(t *testing.T) {
	inLab(t, func(o *options.Options) {
		o.TopologyZone, o.EnableExperiments = "z1", []string{options.ExperimentTopology}
	}, func(l *lab) {
		time.Sleep(time.Second) // the server's clock starts at 0, which also means "not sending"
		blocked := l.Dial(testkit.Identify(`"topology_zone":"z1"`), testkit.Sub("t", "c"), "RDY 2500\n")
		blocked.Want("OK", "OK")
		far := l.Consumer("t", "c", 10)
		body := strings.Repeat("x", 200<<10)
		l.Publish("t", body, body, body, body) // more than the connection buffers
		l.Publish("t", "m")
		begun := time.Now()
		for m := far.Message(); string(m.Body) != "m"; m = far.Message() {
			far.Fin(m)
		}
		testkit.Elapsed(t, begun, blockedSendTimeout, "delivery to the distant consumer")
		if err := l.FindTopic("t").FindChannel("c").Empty(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestConsumersShareFairly(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		const consumers, rounds, each = 8, 20, 80
		counts := make([]int, consumers)
		var peers []*testkit.Peer
		for range consumers {
			peers = append(peers, l.Consumer("t", "c", each))
		}
		for range rounds {
			l.Publish("t", slices.Repeat([]string{"m"}, each)...)
			time.Sleep(maxCoalesce)
			synctest.Wait()
			for i, p := range peers {
				for range l.Channel("t", "c").Clients[i].InFlightCount {
					p.Fin(p.Message())
					counts[i]++
				}
			}
		}
		if sum := counts[0] + counts[1] + counts[2] + counts[3] + counts[4] + counts[5] + counts[6] + counts[7]; sum != rounds*each {
			t.Errorf("%d messages, want %d", sum, rounds*each)
		}
		for i, n := range counts {
			if n < rounds*each/consumers/3 {
				t.Errorf("consumer %d has %d of %d messages, want at least a third of an equal share: %v", i, n, rounds*each, counts)
			}
		}
	})
}

func TestDrainRefusesNewWorkAndWaitsForConsumers(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		p, c := l.Dial(testkit.Pub("t", "0")), l.Consumer("t", "c", 1)
		p.Want("OK")
		zero := c.WantMessage("0", 1)
		p.Send(testkit.MPub("t", "1", "2"))
		p.Want("OK")
		l.Drain()
		l.Drain()
		select {
		case <-l.Drained():
			t.Fatal("drained with messages in flight")
		case <-time.After(30 * time.Second):
		}
		for _, command := range []string{testkit.Pub("t", "x"), testkit.Pub("new", "x")} {
			p := l.Dial(command)
			p.Want("E_PUB_FAILED PUB failed exiting")
			p.WantClosed()
		}
		for command, want := range map[string]string{
			testkit.MPub("t", "x"):      "E_MPUB_FAILED MPUB failed exiting",
			testkit.DPub("t", "5", "x"): "E_DPUB_FAILED DPUB failed exiting",
			testkit.Sub("t", "c"):       "E_SUB_FAILED SUB failed exiting",
			testkit.Sub("new", "c"):     "E_SUB_FAILED SUB failed exiting",
		} {
			p := l.Dial(command)
			p.Want(want)
			p.WantClosed()
		}
		// Connected consumers continue until their channels are empty.
		c.Fin(zero)
		c.Fin(c.WantMessage("1", 1))
		c.Fin(c.WantMessage("2", 1))
		begun := time.Now()
		<-l.Drained()
		if d := time.Since(begun); d > drainTick {
			t.Errorf("drained %v after the last message, want at most %v", d, drainTick)
		}
	})
}

func TestDrainEndsAtItsTimeout(t *testing.T) {
	inLab(t, func(o *options.Options) { o.DrainTimeout = 10 * time.Second }, func(l *lab) {
		c := l.Consumer("t", "c", 1)
		l.Publish("t", "m")
		m := c.WantMessage("m", 1)
		begun := time.Now()
		l.Drain()
		<-l.Drained()
		testkit.Elapsed(t, begun, 10*time.Second, "the end of the drain")
		c.Fin(m)
		synctest.Wait()
	})
}

func TestDrainWithoutMessagesEnds(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.Consumer("t", "c", 1)
		l.Drain()
		<-l.Drained()
	})
}

// A new topic gets the channels that an nsqlookupd lists for it, and holds its messages until then. The request
// that creates the topic waits for at most 250 ms.
func TestNewTopicWaitsForTheRegistrysChannels(t *testing.T) {
	inLab(t, func(o *options.Options) { o.LookupdTCPAddresses = []string{"lookupd:4160"} }, func(l *lab) {
		answers := make(chan string)
		l.Lookupd.HTTP.Transport = testkit.RoundTrip(func(r *http.Request) (*http.Response, error) {
			select {
			case names := <-answers:
				return testkit.Respond(200, names)
			case <-r.Context().Done():
				return nil, r.Context().Err()
			}
		})
		l.AcceptAsLookupd("lookupd:4160")
		synctest.Wait()

		begun := time.Now()
		p := l.Dial(testkit.Pub("t", "m"))
		p.Want("OK")
		own := l.Dial(testkit.Sub("t", "own"), "RDY 1\n")
		own.Want("OK")
		testkit.Elapsed(t, begun, 250*time.Millisecond, "answered")
		time.Sleep(250 * time.Millisecond)
		if c := l.Channel("t", "own"); c.MessageCount != 0 {
			t.Errorf("the channel has %d messages before the nsqlookupd has responded, want 0", c.MessageCount)
		}
		answers <- `{"channels":["a","b","c#ephemeral"]}`
		own.Fin(own.WantMessage("m", 1))
		testkit.Elapsed(t, begun, 500*time.Millisecond, "delivered")
		for _, name := range []string{"a", "b"} {
			if c := l.Channel("t", name); c.Depth != 1 {
				t.Errorf("depth of %s is %d, want 1", name, c.Depth)
			}
		}
		if n := len(l.FindTopic("t").sorted()); n != 3 {
			t.Errorf("%d channels, want 3", n)
		}

		// Without an answer, the hold is bounded.
		begun = time.Now()
		c := l.Dial(testkit.Pub("u", "m"), testkit.Sub("u", "c"), "RDY 1\n")
		c.Want("OK", "OK")
		testkit.Elapsed(t, begun, 250*time.Millisecond, "answered")
		c.Fin(c.WantMessage("m", 1))
		testkit.Elapsed(t, begun, 7*time.Second, "delivered")
	})
}
