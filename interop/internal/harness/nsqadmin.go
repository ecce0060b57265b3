package harness

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
)

// An AdminFixture is a cluster for testing nsqadmin: one or three nsqlookupds and two nsqds.
type AdminFixture struct {
	Lookupds []string // HTTP addresses
	A, B     *NSQD
}

// AdminFixtures maps "stock" and "ours" to a function that starts an AdminFixture with upstream or
// nsqraft daemons.
var AdminFixtures = map[string]func(t testing.TB) *AdminFixture{
	"stock": func(t testing.TB) *AdminFixture {
		tcp, http := FreeAddr(t), FreeAddr(t)
		p := NewProcess(t, "nsqlookupd", UpstreamBin("nsqlookupd"), "--tcp-address="+tcp, "--http-address="+http, "--broadcast-address=127.0.0.1")
		p.MustStart()
		AwaitPing(t, p, http)
		return &AdminFixture{[]string{http}, StartNSQDOf(t, "stock", tcp), StartNSQDOf(t, "stock", tcp)}
	},
	"ours": func(t testing.TB) *AdminFixture {
		c := StartCluster(t)
		tcp := TCPAddrs(c.Nodes)
		return &AdminFixture{HTTPAddrs(c.Nodes), StartNSQDOf(t, "ours", tcp...), StartNSQDOf(t, "ours", tcp...)}
	},
}

// EachAdminFixture runs test in two subtests, with upstream and with nsqraft daemons. It skips the test
// with -against=stock, because nsqraft's nsqadmin is not built then.
func EachAdminFixture(t *testing.T, test func(t *testing.T, start func(testing.TB) *AdminFixture)) {
	if *Against == "stock" {
		t.Skip("the test requires nsqraft's nsqadmin")
	}
	for _, name := range []string{"stock", "ours"} {
		t.Run(name+" daemons", func(t *testing.T) {
			test(t, AdminFixtures[name])
		})
	}
}

// StartAdmin starts an nsqadmin for the fixture's nsqlookupds and returns its HTTP address. which is
// "stock" or "ours".
func (f *AdminFixture) StartAdmin(t testing.TB, which string, flags ...string) string {
	t.Helper()
	addr := FreeAddr(t)
	args := append([]string{"--http-address=" + addr}, RepeatFlag("--lookupd-http-address", f.Lookupds)...)
	p := NewProcess(t, "nsqadmin-"+which, UtilityBin(which, "nsqadmin"), append(args, flags...)...)
	p.MustStart()
	AwaitPing(t, p, addr)
	return addr
}

// Fill creates topics, channels and messages for nsqadmin to display, and waits until they are
// registered. It also connects a consumer to orders/archive on A, which keeps one message in flight
// until the test ends.
func (f *AdminFixture) Fill(t testing.TB) {
	t.Helper()
	for _, d := range []*NSQD{f.A, f.B} {
		d.CreateTopic("orders")
		d.CreateChannel("orders", "archive")
		d.CreateChannel("orders", "mail")
	}
	for i := range 5 {
		f.A.Publish("orders", fmt.Sprint("order ", i))
	}
	f.B.Publish("orders", "one more")
	f.B.Publish("alone", "here only")
	MustSend(t, "POST", f.A.HTTP, "/channel/pause?topic=orders&channel=mail", "")
	for _, l := range f.Lookupds[:1] {
		MustSend(t, "POST", l, "/topic/create?topic=planned", "")
		MustSend(t, "POST", l, "/channel/create?topic=planned&channel=later", "")
	}
	config := nsq.NewConfig()
	config.UserAgent, config.ClientID, config.Hostname = "test/1", "id", "host"
	consumer, err := nsq.NewConsumer("orders", "archive", config)
	if err != nil {
		t.Fatal(err)
	}
	consumer.SetLoggerLevel(nsq.LogLevelMax)
	end := make(chan struct{})
	t.Cleanup(func() {
		close(end)
		consumer.Stop()
		<-consumer.StopChan
	})
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		<-end // keeps the message in flight until the test ends
		return nil
	}))
	if err := consumer.ConnectToNSQD(f.A.TCP); err != nil {
		t.Fatal(err)
	}
	Eventually(t, PropagationTimeout, "registrations", func() error {
		if err := Listed(f.Lookupds, "orders", f.A.HTTP, f.B.HTTP)(); err != nil {
			return err
		}
		return Named(f.Lookupds, "/topics", "alone", "orders", "planned")()
	})
	Eventually(t, PropagationTimeout, "a message in flight", func() error {
		a, err := Request("GET", f.A.HTTP, "/stats?format=json&topic=orders&channel=archive", "")
		if err == nil && !strings.Contains(string(a.Body), `"in_flight_count":1`) {
			err = fmt.Errorf("stats: %s", a.Body)
		}
		return err
	})
}

// state returns, as text, the state that an nsqadmin action can change: the topics and channels of
// the first nsqlookupd, and those of both nsqds with their depths and pause flags.
func (f *AdminFixture) state(t testing.TB) string {
	t.Helper()
	var text strings.Builder
	topics, err := Names(f.Lookupds[0], "/topics")
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range topics {
		channels, err := Names(f.Lookupds[0], "/channels?topic="+topic)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&text, "registered %s %v\n", topic, channels)
	}
	for i, d := range []*NSQD{f.A, f.B} {
		var stats struct {
			Topics []struct {
				Name     string `json:"topic_name"`
				Depth    int
				Paused   bool
				Channels []struct {
					Name   string `json:"channel_name"`
					Depth  int
					Paused bool
				}
			}
		}
		if err := Get(d.HTTP, "/stats?format=json&include_clients=false", &stats); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&text, "nsqd %d has %+v\n", i, stats.Topics)
	}
	return text.String()
}

// Settled returns a description of the fixture's topics and channels once it has been unchanged for
// five polls, 20 ms apart. The wait is needed because nsqd registers a change after responding.
func (f *AdminFixture) Settled(t testing.TB) string {
	t.Helper()
	for state, same := f.state(t), 0; ; {
		time.Sleep(20 * time.Millisecond)
		if now := f.state(t); now != state {
			state, same = now, 0
		} else {
			same++
			if same == 5 {
				return state
			}
		}
	}
}

// MessageOf returns the "message" field of a JSON response.
func MessageOf(a Response) string {
	var v struct {
		Message string `json:"message"`
	}
	json.Unmarshal(a.Body, &v) // not every response is JSON
	return v.Message
}

// StartNSQRaftAdmin starts nsqraft's nsqadmin for the nsqlookupds at the given HTTP addresses and
// returns its HTTP address.
func StartNSQRaftAdmin(t *testing.T, lookupds ...string) string {
	t.Helper()
	addr := FreeAddr(t)
	p := NewProcess(t, "nsqraft-nsqadmin", NSQRaftBin("nsqadmin"), append(RepeatFlag("--lookupd-http-address", lookupds), "--http-address="+addr)...)
	p.MustStart()
	AwaitPing(t, p, addr)
	return addr
}
