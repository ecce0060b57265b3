package tcp

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func TestUnansweredHeartbeatsCloseTheConnection(t *testing.T) {
	testkit.InLab(t, func(o *options.Options) { o.ClientTimeout = time.Minute }, func(l *testkit.Lab) {
		// A client that does not respond is disconnected at the second heartbeat.
		p, begun := l.Dial(), time.Now()
		p.WantHeartbeat()
		testkit.Elapsed(t, begun, 30*time.Second, "a heartbeat")
		p.WantHeartbeat()
		if _, _, err := p.Next(); err == nil {
			t.Error("a client that ignored two heartbeats is still connected")
		}
		testkit.Elapsed(t, begun, 60*time.Second, "the disconnect")

		// A client that responds stays connected.
		p, begun = l.Dial(testkit.Identify(`"heartbeat_interval":1000`)), time.Now()
		p.Want("OK")
		for i := range 10 {
			p.WantHeartbeat()
			testkit.Elapsed(t, begun, time.Duration(i+1)*time.Second, "a heartbeat")
			p.Send("NOP\n")
		}
		p.WantHeartbeat()
		p.WantHeartbeat()
		p.WantClosed()

		// A busy client gets heartbeats too.
		p = l.Dial(testkit.Identify(`"heartbeat_interval":1000`))
		p.Want("OK")
		beats := 0
		for range 50 {
			time.Sleep(100 * time.Millisecond)
			p.Send(testkit.Pub("busy#ephemeral", "x"))
			for answered := false; !answered; {
				_, payload, err := p.Next()
				if err != nil {
					t.Fatal(err)
				}
				answered = string(payload) == "OK"
				if !answered {
					beats++
				}
			}
		}
		if beats < 4 || beats > 5 {
			t.Errorf("%d heartbeats in 5 s, want one per second", beats)
		}
		if err := serverOf(l.TCP).queues.FindTopic("busy#ephemeral").Empty(); err != nil {
			t.Error(err)
		}
	})
}

func TestDisabledHeartbeatsForbidSUB(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		p := l.Dial(testkit.Identify(`"heartbeat_interval":-1`))
		p.Want("OK")
		p.Timeout = 3 * time.Hour
		if _, payload, err := p.Next(); err == nil {
			t.Errorf("got %q, want nothing for hours", payload)
		}
		p.Send(testkit.Sub("t", "c"))
		p.Want("E_INVALID cannot SUB with heartbeats disabled")
		p.WantClosed()
	})
}

func TestCLSStopsDeliveriesButAllowsResponses(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		p := l.Consumer("t", "c", 2)
		l.Publish("t", "1", "2", "3")
		one, two := p.WantMessage("1", 1), p.WantMessage("2", 1)
		p.Send("CLS\n")
		p.Want("CLOSE_WAIT")
		if c := l.Channel("t", "c"); c.Clients[0].State != 4 {
			t.Errorf("state %d, want 4", c.Clients[0].State)
		}
		p.Send(fmt.Sprintf("RDY 5\nTOUCH %s\n", one.ID))
		p.Fin(one)
		p.Send(fmt.Sprintf("REQ %s 0\n", two.ID))
		p.WantNone(time.Minute)
		other := l.Consumer("t", "c", 10)
		other.Fin(other.WantMessage("3", 1))
		other.Fin(other.WantMessage("2", 2))
		p.Send("CLS\n")
		p.Want("E_INVALID cannot CLS in current state")
		p.WantClosed()
		p = l.Dial("CLS\n")
		p.Want("E_INVALID cannot CLS in current state")
		p.WantClosed()
	})
}

// Responses are in the order of the commands, however the input is split.
func TestPipelinedCommandsAreAnsweredInOrder(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		var input strings.Builder
		var want []string
		for range 2000 {
			input.WriteString(testkit.Pub("t#ephemeral", "m"))
			want = append(want, "OK")
		}
		input.WriteString("NOP\r\n" + testkit.DPub("t#ephemeral", "", "m") + "PUB t$\n")
		want = append(want, "OK", `E_BAD_TOPIC PUB topic name "t$" is not valid`)
		p := l.Dial(input.String())
		p.Want(want...)
		p.WantClosed()

		p = l.Dial()
		for _, b := range []byte(testkit.Pub("t#ephemeral", "m") + "SUB t#ephemeral c\n") { // byte by byte
			p.Send(string(b))
			synctest.Wait()
		}
		p.Want("OK", "OK")
	})
}

func TestSUBResponsePrecedesTheFirstMessage(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		for range 20 {
			l.Publish("t", "m")
			p := l.Dial(testkit.Sub("t", "c"), "RDY 1\n")
			p.Want("OK")
			p.Fin(p.WantMessage("m", 1))
			synctest.Wait()
			p.Conn.Close()
			synctest.Wait()
		}
	})
}

func TestInvalidCommandsReturnUpstreamsErrors(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		id := " 0123456789abcdef"
		for input, want := range map[string]string{
			"SUB t\n":                          "E_INVALID SUB insufficient number of parameters",
			"SUB t$ c\n":                       `E_BAD_TOPIC SUB topic name "t$" is not valid`,
			"SUB t c$\n":                       `E_BAD_CHANNEL SUB channel name "c$" is not valid`,
			"SUB t c\nSUB t c\n":               "E_INVALID cannot SUB in current state",
			"SUB t c\n" + testkit.Identify(""): "E_INVALID cannot IDENTIFY in current state",
			"SUB t c\nAUTH\n":                  "E_INVALID cannot AUTH in current state",
			"FIN" + id + "\n":                  "E_INVALID cannot FIN in current state",
			"REQ" + id + " 0\n":                "E_INVALID cannot REQ in current state",
			"TOUCH" + id + "\n":                "E_INVALID cannot TOUCH in current state",
			"SUB t c\nFIN\n":                   "E_INVALID FIN insufficient number of params",
			"SUB t c\nREQ" + id + "\n":         "E_INVALID REQ insufficient number of params",
			"SUB t c\nTOUCH\n":                 "E_INVALID TOUCH insufficient number of params",
			"SUB t c\nFIN 1234\n":              "E_INVALID invalid message ID",
			"SUB t c\nREQ" + id + "0 0\n":      "E_INVALID invalid message ID",
			"AUTH x\n":                         "E_INVALID AUTH invalid number of parameters",
			"AUTH\n" + testkit.Sized("secret"): "E_AUTH_DISABLED AUTH disabled",
			"hello\n":                          "E_INVALID invalid command hello",
			"\n":                               "E_INVALID invalid command ",
			"PUB\n":                            "E_INVALID PUB insufficient number of parameters",
			"MPUB\n":                           "E_INVALID MPUB insufficient number of parameters",
			"MPUB t$\n":                        `E_BAD_TOPIC E_BAD_TOPIC MPUB topic name "t$" is not valid`,
		} {
			p := l.Dial(input)
			if strings.HasPrefix(input, "SUB t c\n") {
				p.Want("OK")
			}
			p.Want(want)
			p.WantClosed()
		}
		p := l.Connect()
		p.Send("  V1")
		p.Want("E_BAD_PROTOCOL")
		p.WantClosed()
	})
}

func TestStatsDescribeProducersAndConsumers(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		begun := time.Now().Unix()
		p := l.Dial(testkit.Identify(`"client_id":"id","hostname":"host","user_agent":"agent/1"`), testkit.MPub("b", "1", "2"), testkit.Pub("a", "1"), testkit.Pub("c", "1"), testkit.Pub("a", "2"))
		p.Want("OK", "OK", "OK", "OK", "OK")
		c := l.Consumer("a", "x", 10)
		m := c.WantMessage("1", 1)
		c.WantMessage("2", 1)
		c.Fin(m)
		time.Sleep(time.Second)
		s := l.Stats(stats.Filter{Clients: true})
		if len(s.Producers) != 1 {
			t.Fatalf("%d producers, want 1", len(s.Producers))
		}
		got := s.Producers[0]
		if want := []stats.PubCount{{Topic: "a", Count: 2}, {Topic: "b", Count: 2}, {Topic: "c", Count: 1}}; !slices.Equal(got.PubCounts, want) {
			t.Errorf("pub_counts %v, want %v", got.PubCounts, want)
		}
		if got.ClientID != "id" || got.Hostname != "host" || got.UserAgent != "agent/1" || got.Version != "V2" || got.State != 0 ||
			got.RemoteAddress != p.Conn.LocalAddr().String() || got.ConnectTime != begun {
			t.Errorf("the producer's stats are %+v, want the values of its IDENTIFY and connection", got)
		}
		got = l.Channel("a", "x").Clients[0]
		if got.ClientID != "peer" || got.Hostname != "peer" || got.State != 3 || got.ReadyCount != 10 || got.InFlightCount != 1 ||
			got.MessageCount != 2 || got.FinishCount != 1 || got.RequeueCount != 0 || got.PubCounts != nil {
			t.Errorf("the consumer's stats are %+v, want RDY 10, 2 messages, 1 in flight and 1 finished", got)
		}
		p.Conn.Close()
		synctest.Wait()
		if s := l.Stats(stats.Filter{Clients: true}); s.Producers != nil {
			t.Errorf("after the disconnect, the producers are %v, want none", s.Producers)
		}
		for _, topic := range []string{"a", "b", "c"} {
			if err := l.DeleteTopic(topic); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestEachSpaceSeparatesTwoParameters(t *testing.T) {
	for _, line := range []string{"", " ", "NOP", "PUB t", "PUB  t", "REQ id 0 ", " SUB t c and more"} {
		if got, want := testkit.Texts(splitLine(nil, []byte(line))), strings.Split(line, " "); !slices.Equal(got, want) {
			t.Errorf("%q has the parameters %q, want %q", line, got, want)
		}
	}
}
