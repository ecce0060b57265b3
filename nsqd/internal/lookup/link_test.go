package lookup

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/dial"
	"nsqraft/internal/server/logline"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
)

// A fakeNSQD has the registrations of an nsqd. They may change while it is connected.
type fakeNSQD struct {
	mu  sync.Mutex
	all []Registration
}

func (f *fakeNSQD) current() []Registration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.all)
}

// change adds or removes a registration. Removing a topic also removes its channels.
func (f *fakeNSQD) change(r Registration, exists bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all = slices.DeleteFunc(f.all, func(o Registration) bool { return o == r || (r.Channel == "" && o.Topic == r.Topic && !exists) })
	if exists {
		f.all = append(f.all, r)
	}
}

// A logBuffer collects log output.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

var testIdentity = wire.Identity{Version: "1.3.0+raft", TCPPort: 4150, HTTPPort: 4151, BroadcastAddress: "nsqd", Hostname: "nsqd"}

// newTestLinks returns a Client that dials on network, or with nsqtest.Dial if that is nil. The Client is
// closed when the test ends.
func newTestLinks(t *testing.T, network *nsqtest.Network, has *fakeNSQD, addrs ...string) (*Client, *logBuffer) {
	t.Helper()
	lines := new(logBuffer)
	log, err := logline.New(logline.Options{Output: lines})
	if err != nil {
		t.Fatal(err)
	}
	dialer := new(dial.Dialer)
	t.Cleanup(func() { dialer.Close() })
	client := New(Config{
		FS: datadir.OS, Addresses: addrs, ConnectTimeout: 2 * time.Second, RequestTimeout: 5 * time.Second,
		Identity: func() wire.Identity { return testIdentity }, Registrations: has.current, State: func() string { return "" },
		Unfinished: func() int { return 0 },
	}, dialer, log)
	client.Dial = nsqtest.Dial(t)
	if network != nil {
		client.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return network.Dial(ctx, "nsqd", addr) }
	}
	t.Cleanup(client.Release)
	t.Cleanup(client.Close)
	return client, lines
}

// A fakeLookupd accepts one connection at a time.
type fakeLookupd struct {
	t  testing.TB
	ln net.Listener
}

func listenAs(t testing.TB, network *nsqtest.Network, addr string) *fakeLookupd {
	t.Helper()
	ln, err := network.Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	return &fakeLookupd{t, ln}
}

func (f *fakeLookupd) accept() *fakeConn {
	f.t.Helper()
	conn, err := f.ln.Accept()
	if err != nil {
		f.t.Fatal(err)
	}
	return &fakeConn{f.t, conn, bufio.NewReader(conn)}
}

// fakeConn is an nsqlookupd's end of a connection.
type fakeConn struct {
	t    testing.TB
	conn net.Conn
	r    *bufio.Reader
}

const welcome = `{"tcp_port":4160,"http_port":4161,"version":"1.3.0","broadcast_address":"lookupd","hostname":"lookupd"}`

// hello reads the protocol magic and IDENTIFY, without responding.
func (c *fakeConn) hello() wire.Identity {
	c.t.Helper()
	magic := make([]byte, 4)
	if _, err := io.ReadFull(c.r, magic); err != nil || string(magic) != "  V1" {
		c.t.Fatalf("magic %q, %v", magic, err)
	}
	c.expect("IDENTIFY")
	var size int32
	if err := binary.Read(c.r, binary.BigEndian, &size); err != nil {
		c.t.Fatal(err)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c.r, body); err != nil {
		c.t.Fatal(err)
	}
	var id wire.Identity
	if err := json.Unmarshal(body, &id); err != nil {
		c.t.Fatalf("IDENTIFY %s: %v", body, err)
	}
	return id
}

func (c *fakeConn) welcome() *fakeConn {
	c.t.Helper()
	if id := c.hello(); id != testIdentity {
		c.t.Fatalf("IDENTIFY has %+v, want %+v", id, testIdentity)
	}
	c.answer(welcome)
	return c
}

func (c *fakeConn) expect(lines ...string) {
	c.t.Helper()
	for _, want := range lines {
		got, err := c.r.ReadString('\n')
		if err != nil || got != want+"\n" {
			c.t.Fatalf("got %q, %v, want %q", got, err, want)
		}
	}
}

func (c *fakeConn) answer(texts ...string) {
	c.t.Helper()
	for _, text := range texts {
		if _, err := c.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// acknowledge expects each of the lines and responds with OK.
func (c *fakeConn) acknowledge(lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		c.expect(line)
		c.answer("OK")
	}
}

// awaitClose waits until the nsqd has closed the connection.
func (c *fakeConn) awaitClose() {
	c.t.Helper()
	if _, err := io.Copy(io.Discard, c.r); err != nil && !strings.Contains(err.Error(), "reset") {
		c.t.Fatal(err)
	}
	c.conn.Close()
}

func TestLinkRegistersExistingQueuesAndChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		lookupd := listenAs(t, network, "lookupd:4160")
		has := &fakeNSQD{all: []Registration{{"a", ""}, {"a", "x"}, {"b", ""}, {"c", "y"}}}
		client, lines := newTestLinks(t, network, has, "lookupd:4160")
		client.Open()
		c := lookupd.accept().welcome()
		c.acknowledge("REGISTER a x", "REGISTER b", "REGISTER c y", "PING")
		for _, n := range []notice{
			{Registration{"d", ""}, true}, {Registration{"d", "z"}, true}, {Registration{"a", "x"}, false}, {Registration{"d", ""}, false}, {Registration{"d", ""}, true},
		} {
			has.change(n.Registration, n.exists)
			client.Notify(n.Topic, n.Channel, n.exists)
		}
		c.acknowledge("REGISTER d", "REGISTER d z", "UNREGISTER a x", "UNREGISTER d", "REGISTER d")

		// After a restart of the nsqlookupd, everything is registered again immediately.
		before := time.Now()
		c.conn.Close()
		c = lookupd.accept().welcome()
		c.acknowledge("REGISTER a", "REGISTER b", "REGISTER c y", "REGISTER d", "PING")
		if took := time.Since(before); took > minBackoff {
			t.Errorf("registered again after %v, want at most %v", took, minBackoff)
		}
		synctest.Wait()
		for _, want := range []string{
			"INFO: LOOKUP(lookupd:4160): adding peer", "INFO: LOOKUP connecting to lookupd:4160",
			"INFO: LOOKUPD(lookupd:4160): peer info {TCPPort:4160 HTTPPort:4161 Version:1.3.0 BroadcastAddress:lookupd}",
			"INFO: LOOKUPD(lookupd:4160): topic REGISTER d\n", "INFO: LOOKUPD(lookupd:4160): channel UNREGISTER a x\n",
			"ERROR: LOOKUPD(lookupd:4160): connection lost - nsqlookupd has closed the connection",
		} {
			if !strings.Contains(lines.String(), want) {
				t.Errorf("no line with %q in:\n%s", want, lines)
			}
		}

		client.Close()
		c.awaitClose()
	})
}

func TestLinkPingsAndReconnectsAfterATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		lookupd := listenAs(t, network, "lookupd:4160")
		client, lines := newTestLinks(t, network, new(fakeNSQD), "lookupd:4160")
		client.Open()
		c := lookupd.accept().welcome()
		begun := time.Now()
		c.acknowledge("PING") // the end of the replay
		for range 3 {
			c.acknowledge("PING")
		}
		if got := time.Since(begun); got != 3*pingInterval {
			t.Errorf("three PINGs after %v, want %v", got, 3*pingInterval)
		}
		c.expect("PING")
		silent := time.Now()
		c.awaitClose()
		if got := time.Since(silent); got != answerTimeout {
			t.Errorf("disconnected after %v without a response, want %v", got, answerTimeout)
		}
		lookupd.accept().welcome()
		if want := "ERROR: LOOKUPD(lookupd:4160): PING - no response within 5s"; !strings.Contains(lines.String(), want) {
			t.Errorf("no line with %q in:\n%s", want, lines)
		}
	})
}

// An nsqd stays listed for a while after its nsqlookupd stops responding.
func TestListedWhileOneNsqlookupdAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		a, b := listenAs(t, network, "a:4160"), listenAs(t, network, "b:4160")
		client, lines := newTestLinks(t, network, new(fakeNSQD))
		client.Open()
		want := func(listed bool, when string) {
			t.Helper()
			synctest.Wait()
			if client.Listed() != listed {
				t.Errorf("%s: listed %v, want %v", when, client.Listed(), listed)
			}
		}
		want(true, "without nsqlookupds")
		client.SetAddresses([]string{"a:4160", "b:4160"})
		refuses, accepts := a.accept(), b.accept()
		refuses.hello()
		accepts.hello()
		want(false, "before any response")
		refuses.answer("E_INVALID")
		want(false, "refused by one")
		accepts.answer(welcome)
		want(true, "accepted by the other")
		accepts.acknowledge("PING")
		time.Sleep(listedFor - time.Second) // it never responds again
		want(true, "a moment later")
		time.Sleep(time.Second)
		want(false, "after three pings")
		time.Sleep(pingInterval)
		if got := strings.Count(lines.String(), Unlisted); got != 1 {
			t.Errorf("the warning was logged %d times, want once:\n%s", got, lines)
		}
	})
}

func TestLinkBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, lines := newTestLinks(t, nil, new(fakeNSQD), "lookupd:4160")
		var dials []time.Time
		client.Dial = func(context.Context, string) (net.Conn, error) {
			dials = append(dials, time.Now())
			return nil, io.ErrClosedPipe
		}
		client.Open()
		time.Sleep(5 * time.Minute)
		client.Close()
		backoff := minBackoff
		for i := range len(dials) - 1 {
			if gap := dials[i+1].Sub(dials[i]); gap < backoff/2 || gap > backoff {
				t.Errorf("attempt %d came after %v, want %v to %v", i+1, gap, backoff/2, backoff)
			}
			backoff = min(2*backoff, maxBackoff)
		}
		if len(dials) < 600 {
			t.Errorf("%d attempts in five minutes, want at least 600", len(dials))
		}
		if n := strings.Count(lines.String(), "ERROR: LOOKUPD(lookupd:4160): connect - "); n < 4 || n > 6 {
			t.Errorf("the same failure is logged %d times in five minutes, want it once a minute", n)
		}
	})
}

// An nsqlookupd logs each refusal, and refuses until an operator changes its configuration.
func TestDeniedNSQDReconnectsSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		lookupd := listenAs(t, network, "lookupd:4160")
		client, _ := newTestLinks(t, network, new(fakeNSQD), "lookupd:4160")
		client.Open()
		revoked := lookupd.accept()
		revoked.welcome()
		revoked.acknowledge("PING")
		revoked.conn.Close()
		synctest.Wait()
		if !client.Listed() {
			t.Error("the nsqd is unlisted directly after a disconnect")
		}
		var last time.Time
		for i := range 10 {
			c := lookupd.accept()
			c.hello()
			if gap := time.Since(last); i > 0 && (gap < deniedBackoff/2 || gap > deniedBackoff) {
				t.Errorf("reconnected after %v, want %v to %v", gap, deniedBackoff/2, deniedBackoff)
			}
			last = time.Now()
			c.answer("E_UNAUTHORIZED the token is unknown")
			c.awaitClose()
			synctest.Wait()
			if client.Listed() {
				t.Error("the nsqd counts as listed by an nsqlookupd that refuses it")
			}
		}
		lookupd.accept().welcome().acknowledge("PING")
	})
}

// While one connection works, the next attempt at an unreachable nsqlookupd may be seconds away. When that
// connection closes, no nsqlookupd would list the nsqd for that time.
func TestDisconnectRetriesTheOtherLookupdsImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		b := listenAs(t, network, "b:4160")
		client, _ := newTestLinks(t, network, new(fakeNSQD), "a:4160", "b:4160")
		client.Open()
		conn := b.accept()
		conn.welcome()
		conn.acknowledge("PING")
		time.Sleep(10 * time.Second)
		a := listenAs(t, network, "a:4160")
		conn.conn.Close()
		lost := time.Now()
		a.accept().hello()
		if waited := time.Since(lost); waited > 10*time.Millisecond {
			t.Errorf("the other nsqlookupd was tried after %v, want at most 10ms", waited)
		}
	})
}

func TestInvalidResponsesCloseTheConnection(t *testing.T) {
	frame := func(text string) string {
		return string(binary.BigEndian.AppendUint32(nil, uint32(len(text)))) + text
	}
	tests := []struct {
		name   string
		answer string // to all commands
		close  bool   // after the response
		log    string
	}{
		{"length -1", "\xff\xff\xff\xff", false, "IDENTIFY - invalid response: body size -1 is not in 1..16384"},
		{"length 0", "\x00\x00\x00\x00", false, "IDENTIFY - invalid response: body size 0 is"},
		{"huge length", "\x7f\xff\xff\xff", false, "IDENTIFY - invalid response: body size 2147483647 is"},
		{"HTTP", "HTTP/1.1 400 Bad Request\r\n\r\n", false, "IDENTIFY - this address is an HTTP port"},
		{"no JSON", frame("garbage"), false, "parsing response - garbage"},
		{"JSON of another type", frame(`[1]`), false, "parsing response - [1]"},
		{"a line break", frame("a\nFATAL: x"), false, `parsing response - a\nFATAL: x`},
		{"an error to IDENTIFY", frame("E_BAD_BODY IDENTIFY missing fields"), true, "IDENTIFY - E_BAD_BODY IDENTIFY missing fields"},
		{"an error to REGISTER", frame(welcome) + frame("E_INVALID no"), false, "REGISTER a - E_INVALID no"},
		{"JSON to REGISTER", frame(welcome) + frame(welcome), false, "REGISTER a - {"},
		{"too many responses", frame(welcome) + frame("OK") + frame("OK") + frame("OK"), false, "connection closed - received a response with no command outstanding: OK"},
		{"truncated response", frame(welcome) + "\x00\x00\x00\x02O", true, "REGISTER a - failed to read body: unexpected EOF"},
		{"truncated response and silence", frame(welcome) + "\x00\x00\x00\x02O", false, "REGISTER a - no response within 5s"},
		{"closed without a response", "", true, "IDENTIFY - nsqlookupd has closed the connection"},
		{"silence", "", false, "IDENTIFY - no response within 5s"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := nsqtest.NewNetwork()
				lookupd := listenAs(t, network, "lookupd:4160")
				client, lines := newTestLinks(t, network, &fakeNSQD{all: []Registration{{"a", ""}}}, "lookupd:4160")
				client.Open()
				c := lookupd.accept()
				c.hello()
				c.expect("REGISTER a", "PING")
				c.conn.Write([]byte(tt.answer))
				if tt.close {
					c.conn.Close()
				} else {
					c.awaitClose()
				}
				// The link reconnects, and works if the fault was temporary.
				lookupd.accept().welcome().acknowledge("REGISTER a")
				synctest.Wait()
				if want := "ERROR: LOOKUPD(lookupd:4160): " + tt.log; !strings.Contains(lines.String(), want) {
					t.Errorf("no line with %q in:\n%s", want, lines)
				}
			})
		})
	}
}

func many(n int) *fakeNSQD {
	has := new(fakeNSQD)
	for i := range n {
		has.all = append(has.all, Registration{fmt.Sprintf("topic%05d", i), "c"})
	}
	return has
}

func TestReplayIsPipelinedAndRestartsAfterADisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		lookupd := listenAs(t, network, "lookupd:4160")
		has := many(5000)
		client, _ := newTestLinks(t, network, has, "lookupd:4160")
		client.Open()
		c := lookupd.accept()
		c.hello()
		// Commands are pipelined, up to maxOutstanding.
		for i := range maxOutstanding - maxChunk {
			c.expect("REGISTER " + has.all[i].Topic + " c")
		}
		synctest.Wait()
		if n := c.r.Buffered(); n > 0 {
			t.Errorf("%d more bytes arrived after %d unanswered commands, want none", n, maxOutstanding)
		}
		c.answer(welcome)
		for range 100 {
			c.answer("OK")
		}
		c.conn.Close()

		c = lookupd.accept().welcome()
		for _, r := range has.all {
			c.acknowledge("REGISTER " + r.Topic + " c")
		}
	})
}

// state holds an nsqlookupd's registrations of one nsqd.
type state map[string]map[string]bool

// apply applies a REGISTER or UNREGISTER command.
func (s state) apply(line string) {
	words := append(strings.Fields(line), "")
	topic, channel := "", ""
	if len(words) > 2 {
		topic, channel = words[1], words[2]
	}
	switch words[0] {
	case "REGISTER":
		if s[topic] == nil {
			s[topic] = make(map[string]bool)
		}
		if channel != "" {
			s[topic][channel] = true
		}
	case "UNREGISTER":
		if channel == "" {
			delete(s, topic)
		} else {
			delete(s[topic], channel)
		}
	}
}

func (f *fakeNSQD) state() state {
	s := make(state)
	for _, r := range f.current() {
		s.apply("REGISTER " + r.Topic + " " + r.Channel)
	}
	return s
}

func TestLaggingLinkSendsOnlyTheDifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		lookupd := listenAs(t, network, "lookupd:4160")
		has := &fakeNSQD{all: []Registration{{"old", "x"}, {"older", "x"}, {"older", "y"}}}
		client, _ := newTestLinks(t, network, has, "lookupd:4160")
		client.Open()
		c := lookupd.accept().welcome()
		c.acknowledge("REGISTER old x", "REGISTER older x", "REGISTER older y")

		// The nsqlookupd does not respond for a while.
		change := func(r Registration, exists bool) {
			has.change(r, exists)
			client.Notify(r.Topic, r.Channel, exists)
		}
		change(Registration{"old", ""}, false)
		change(Registration{"older", "x"}, false)
		for i := range maxOutstanding + 2*maxNotices {
			change(Registration{"busy", "x"}, i%2 == 0)
			if i < maxOutstanding {
				synctest.Wait()
			}
		}
		change(Registration{"new", "z"}, true)
		known := state{"old": {"x": true}, "older": {"x": true, "y": true}}
		commands := 0
		for !reflect.DeepEqual(known, has.state()) {
			line, err := c.r.ReadString('\n')
			if err != nil {
				t.Fatalf("%v; the registrations are %v, want %v", err, known, has.state())
			}
			commands++
			known.apply(line)
			c.answer("OK")
		}
		if commands > 2*maxOutstanding {
			t.Errorf("%d commands were sent, want at most %d", commands, 2*maxOutstanding)
		}
	})
}

// After any sequence of changes and disconnects, the nsqlookupd's registrations converge to the nsqd's.
func TestLinkConverges(t *testing.T) {
	seeded.Check(t, func(rt *rapid.T) {
		synctest.Test(t, func(t *testing.T) {
			network := nsqtest.NewNetwork()
			lookupd := listenAs(t, network, "lookupd:4160")
			has := new(fakeNSQD)
			client, _ := newTestLinks(t, network, has, "lookupd:4160")
			client.Open()
			c := lookupd.accept().welcome()
			known := make(state)
			settle := func() {
				for {
					synctest.Wait()
					c.conn.SetReadDeadline(time.Now().Add(time.Microsecond))
					line, err := c.r.ReadString('\n')
					if err != nil {
						return
					}
					known.apply(line)
					c.answer("OK")
				}
			}
			for range rapid.IntRange(1, 40).Draw(rt, "steps") {
				switch rapid.IntRange(0, 9).Draw(rt, "step") {
				case 0:
					c.conn.Close()
					c, known = lookupd.accept().welcome(), make(state)
				case 1:
					settle()
					if want := has.state(); !reflect.DeepEqual(known, want) {
						rt.Fatalf("the registrations are %v, want %v", known, want)
					}
				default:
					r := Registration{rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "topic"), rapid.SampledFrom([]string{"", "x", "y"}).Draw(rt, "channel")}
					exists := rapid.Bool().Draw(rt, "exists")
					if r.Channel != "" && has.state()[r.Topic] == nil {
						continue // a channel can change only in an existing topic
					}
					has.change(r, exists)
					client.Notify(r.Topic, r.Channel, exists)
				}
			}
			settle()
			if want := has.state(); !reflect.DeepEqual(known, want) {
				rt.Fatalf("the registrations are %v, want %v", known, want)
			}
			client.Close()
		})
	})
}

func TestSetAddressesKeepsUnchangedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		a, b, c := listenAs(t, network, "a:1"), listenAs(t, network, "b:1"), listenAs(t, network, "c:1")
		client, lines := newTestLinks(t, network, &fakeNSQD{all: []Registration{{"x", ""}}}, "a:1", "b:1", "a:1")
		client.Open()
		toA, toB := a.accept().welcome(), b.accept().welcome()
		toA.acknowledge("REGISTER x", "PING")
		toB.acknowledge("REGISTER x", "PING")
		if got := client.Addresses(); !slices.Equal(got, []string{"a:1", "b:1"}) {
			t.Errorf("the addresses are %v, want a:1 and b:1", got)
		}
		client.SetAddresses([]string{"c:1", "b:1"})
		toA.awaitClose()
		c.accept().welcome().acknowledge("REGISTER x")
		client.Notify("x", "y", true)
		toB.acknowledge("REGISTER x y")
		if got := client.Addresses(); !slices.Equal(got, []string{"c:1", "b:1"}) {
			t.Errorf("the addresses are %v, want c:1 and b:1", got)
		}
		if want := "LOOKUP(a:1): removing peer"; !strings.Contains(lines.String(), want) {
			t.Errorf("no line with %q in:\n%s", want, lines)
		}
		client.Close()
		client.SetAddresses([]string{"a:1"})
		client.Notify("z", "", true)
		if got := client.Addresses(); !slices.Equal(got, []string{"c:1", "b:1"}) {
			t.Errorf("after Close, the addresses are %v, want them unchanged", got)
		}
	})
}

func TestHungLookupdDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		good, silent := listenAs(t, network, "good:1"), listenAs(t, network, "mute:1")
		network.Cut("nsqd", "away:1")
		has := many(3 * maxOutstanding)
		client, _ := newTestLinks(t, network, has, "away:1", "mute:1", "good:1")
		begun := time.Now()
		client.Open()
		silent.accept().hello()
		c := good.accept().welcome()
		for _, r := range has.all {
			c.acknowledge("REGISTER " + r.Topic + " c")
		}
		c.acknowledge("PING")
		client.Notify("new", "", true)
		c.acknowledge("REGISTER new")
		client.Close()
		c.awaitClose()
		if took := time.Since(begun); took > 0 {
			t.Errorf("the healthy nsqlookupd was delayed by %v, want no delay", took)
		}
	})
}

func FuzzAnswers(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x02OK"))
	f.Add([]byte("\xff\xff\xff\xff"))
	f.Add(append(binary.BigEndian.AppendUint32(nil, uint32(len(welcome))), welcome...))
	f.Fuzz(func(t *testing.T, data []byte) {
		synctest.Test(t, func(t *testing.T) {
			network := nsqtest.NewNetwork()
			lookupd := listenAs(t, network, "lookupd:4160")
			client, _ := newTestLinks(t, network, many(3), "lookupd:4160")
			client.Open()
			c := lookupd.accept()
			c.hello()
			c.conn.Write(data)
			c.conn.Close()
			lookupd.accept().welcome() // the link reconnects
			client.Close()
		})
	})
}
