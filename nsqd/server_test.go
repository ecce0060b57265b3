package nsqd

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/listen"
	"nsqraft/nsqd/internal/testkit"
)

func TestPublishedMessagesAreDeliveredAndFinished(t *testing.T) {
	s := testkit.StartServer(t, nil)
	p := testkit.Dial(t, s, testkit.Pub("orders", "one"), testkit.MPub("orders", "two", "three"))
	p.Want("OK", "OK")
	c := testkit.Dial(t, s, testkit.Sub("orders", "archive"), "RDY 10\n")
	c.Want("OK")
	for i, want := range []string{"one", "two", "three"} {
		m := c.Message()
		if string(m.Body) != want || m.Attempts != 1 {
			t.Errorf("message %d: %q, attempt %d; want %q, 1", i, m.Body, m.Attempts, want)
		}
		c.Fin(m)
	}
	c.Send("FIN 0123456789abcdef\n")
	c.Want("E_FIN_FAILED FIN 0123456789abcdef failed ID not in flight")
	st := s.Stats(StatsFilter{Clients: true})
	if got := fmt.Sprint(st.Topics[0].Channels[0].Clients[0].FinishCount); got != "3" {
		t.Errorf("%s messages were finished, want 3", got)
	}
}

// The statsd keys of a server contain its broadcast address and HTTP port.
func TestServerPushesStatsdUnderItsAddress(t *testing.T) {
	daemon, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer daemon.Close()
	o := testkit.Options(t)
	o.StatsdAddress, o.StatsdInterval, o.BroadcastAddress = daemon.LocalAddr().String(), 100*time.Millisecond, "a.b"
	s := testkit.OpenServer(t, o)
	if _, err := s.API.(*Server).Topic("t"); err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf("nsq.a_b_%d.topic.t.depth:0|g\n", listen.Port(s.HTTPAddr()))
	buf := make([]byte, 1000)
	daemon.SetReadDeadline(time.Now().Add(nsqtest.Timeout))
	for {
		n, _, err := daemon.ReadFrom(buf)
		if err != nil {
			t.Fatalf("got %v before a packet with %q", err, want)
		}
		if n > o.StatsdUDPPacketSize {
			t.Errorf("a packet has %d bytes, want at most %d", n, o.StatsdUDPPacketSize)
		}
		if strings.Contains(string(buf[:n]), want) {
			break
		}
	}
}

func TestTopicsAndChannelsKeepTheirIdentity(t *testing.T) {
	s := testkit.StartServer(t, nil).API.(*Server)
	if topic := s.FindTopic("t"); topic != nil {
		t.Errorf("FindTopic of a missing topic returned %p, want nil", topic)
	}
	topic, err := s.Topic("t")
	if found := s.FindTopic("t"); err != nil || topic == nil || found != topic {
		t.Fatalf("Topic returned %p, %v, and FindTopic %p", topic, err, found)
	}
	if c := topic.FindChannel("c"); c != nil {
		t.Errorf("FindChannel of a missing channel returned %p, want nil", c)
	}
	c, err := topic.Channel("c")
	if found := topic.FindChannel("c"); err != nil || c == nil || found != c {
		t.Errorf("Channel returned %p, %v, and FindChannel %p", c, err, found)
	}
}

func TestTopicAndChannelForwardTheirMethods(t *testing.T) {
	s := testkit.StartServer(t, nil).API.(*Server)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	wantDepths := func(channel, topic int64) {
		t.Helper()
		if all := s.Stats(StatsFilter{}).Topics; all[0].Channels[0].Depth != channel || all[1].Depth != topic {
			t.Fatalf("the topics are %+v, want %d messages in the channel and %d in the second topic", all, channel, topic)
		}
	}
	from, err := s.Topic("from")
	must(err)
	to, err := s.Topic("to")
	must(err)
	c, err := from.Channel("c")
	must(err)
	must(errors.Join(from.Publish([][]byte{{'a'}, {'b'}}, 0), to.Publish([][]byte{{'c'}}, 0)))
	wantDepths(2, 1)
	must(errors.Join(c.Empty(), to.Empty(), c.SetPaused(true), from.SetPaused(true)))
	wantDepths(0, 0)
	if got := s.Stats(StatsFilter{Topic: "from"}).Topics[0]; !got.Paused || !got.Channels[0].Paused {
		t.Errorf("paused is %t for the topic and %t for the channel, want both", got.Paused, got.Channels[0].Paused)
	}
	must(from.DeleteChannel("c"))
	if err := from.DeleteChannel("c"); err != ErrChannelNotFound {
		t.Errorf("the second deletion returned %v, want %v", err, ErrChannelNotFound)
	}
}

func TestExitDelayMakesUpForTheWaitForConsumers(t *testing.T) {
	for name, tt := range map[string]struct {
		copies   int
		inFlight bool
		want     time.Duration
	}{
		"a message in flight": {2, true, 500 * time.Millisecond},
		"an idle consumer":    {2, false, 0},
		"without replication": {1, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(o *Options) {
				o.Copies, o.CopiesRequired, o.LookupdTCPAddresses = tt.copies, 1, []string{"lookupd:4160"}
			}
			testkit.InLab(t, configure, func(l *testkit.Lab) {
				consumer := l.Consumer("t", "c", 1)
				if tt.inFlight {
					l.Publish("t", "job")
					consumer.Message()
				}

				l.Close() // the lab checks the result
				if got := l.API.(*Server).ExitDelay(); got != tt.want {
					l.T.Errorf("ExitDelay = %v, want %v", got, tt.want)
				}
			})
		})
	}
}
