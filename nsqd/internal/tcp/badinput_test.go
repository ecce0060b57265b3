package tcp

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/server/logline"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/parts"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

func TestInvalidLengthsAreRefusedBeforeAllocation(t *testing.T) {
	const (
		zero, minus, least, huge = "\x00\x00\x00\x00", "\xff\xff\xff\xff", "\x80\x00\x00\x00", "\x7f\xff\xff\xff"
		one, ten                 = "\x00\x00\x00\x01", "\x00\x00\x00\x0a"
	)
	tooBig := "\x00\x10\x00\x01" // a byte more than 1 MiB
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		other := l.Consumer("t", "c", 1)
		for _, tt := range []struct{ input, want string }{
			{"PUB t\n" + zero, "E_BAD_MESSAGE PUB invalid message body size 0"},
			{"PUB t\n" + minus, "E_BAD_MESSAGE PUB invalid message body size -1"},
			{"PUB t\n" + least, "E_BAD_MESSAGE PUB invalid message body size -2147483648"},
			{"PUB t\n" + tooBig, "E_BAD_MESSAGE PUB message too big 1048577 > 1048576"},
			{"PUB t\n" + huge, "E_BAD_MESSAGE PUB message too big 2147483647 > 1048576"},
			{"DPUB t 1\n" + zero, "E_BAD_MESSAGE DPUB invalid message body size 0"},
			{"DPUB t 1\n" + minus, "E_BAD_MESSAGE DPUB invalid message body size -1"},
			{"DPUB t 1\n" + huge, "E_BAD_MESSAGE DPUB message too big 2147483647 > 1048576"},
			{"MPUB t\n" + zero, "E_BAD_BODY MPUB invalid body size 0"},
			{"MPUB t\n" + minus, "E_BAD_BODY MPUB invalid body size -1"},
			{"MPUB t\n" + huge, "E_BAD_BODY MPUB body too big 2147483647 > 5242880"},
			{"MPUB t\n" + ten + zero, "E_BAD_BODY MPUB invalid message count 0"},
			{"MPUB t\n" + ten + minus, "E_BAD_BODY MPUB invalid message count -1"},
			{"MPUB t\n" + ten + huge, "E_BAD_BODY MPUB invalid message count 2147483647"},
			{"MPUB t\n" + ten + one + zero, "E_BAD_MESSAGE MPUB invalid message(0) body size 0"},
			{"MPUB t\n" + ten + one + minus, "E_BAD_MESSAGE MPUB invalid message(0) body size -1"},
			{"MPUB t\n" + ten + one + huge, "E_BAD_MESSAGE MPUB message too big 2147483647 > 1048576"},
			// The messages exceed the declared body size.
			{"MPUB t\n" + ten + "\x00\x00\x00\x06" + strings.Repeat("\x00\x10\x00\x00"+strings.Repeat("x", 1<<20), 5) + one, "E_BAD_BODY MPUB body too big 5242881 > 5242880"},
		} {
			before := testkit.Heap()
			p := l.Dial(tt.input)
			p.Want(tt.want)
			p.WantClosed()
			if grown := testkit.Heap() - before; grown > 1<<20 {
				t.Errorf("%q: memory has grown by %d bytes", tt.input, grown)
			}
		}
		// None of these commands has published a message.
		l.Publish("t", "m")
		other.Fin(other.WantMessage("m", 1))
		other.WantNone(time.Hour)
	})
}

// A declared body that is not sent uses no memory, and its connection times out.
func TestUnsentBodiesUseNoMemoryAndTimeOut(t *testing.T) {
	testkit.InLab(t, func(o *options.Options) { o.ClientTimeout = time.Minute }, func(l *testkit.Lab) {
		before := testkit.Heap()
		var peers []*testkit.Peer
		for range 100 {
			for _, input := range []string{
				"PUB t#ephemeral\n\x00\x10\x00\x00half", // 1 MiB
				"IDENTIFY\n\x00\x50\x00\x00{",           // 5 MiB
				"AUTH\n\x00\x50\x00\x00s",
				"MPUB t#ephemeral\n\x00\x50\x00\x00\x00\x0f\xff\xff\x00\x00\x00\x01x", // with a million messages
				"MPUB t#ephemeral\n\x00\x50\x00\x00\x00\x00\x00\x01\x00\x10\x00\x00x", // with a large one
			} {
				peers = append(peers, l.Dial(input))
			}
		}
		synctest.Wait()
		// Each connection has its buffers on both sides, and the first chunk of its body.
		if grown, most := testkit.Heap()-before, int64(len(peers))*(protocol.BodyChunk+128<<10); grown > most {
			t.Errorf("%d declared bodies use %d bytes, want less than %d", len(peers), grown, most)
		}
		begun := time.Now()
		for _, p := range peers {
			p.Conn.SetReadDeadline(time.Now().Add(2 * time.Minute))
			if _, err := io.Copy(io.Discard, p.Conn); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatal("the connection stays open")
			}
		}
		testkit.Elapsed(t, begun, time.Minute, "closed")
	})
}

func TestOverlongLineClosesTheConnection(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		// The longest line, including its newline.
		p := l.Dial(strings.Repeat("x", maxLine-1) + "\n")
		p.Want("E_INVALID invalid command " + strings.Repeat("x", maxLine-1))
		p.WantClosed()
		// As in upstream, a longer line closes the connection without a response.
		p = l.Dial(strings.Repeat("x", maxLine) + "\n")
		p.WantClosed()
		p = l.Dial(strings.Repeat("NOP ", maxLine))
		p.WantClosed()
	})
}

// A client that sends one byte at a time has two heartbeat intervals for each part of a command.
func TestSlowSenderIsDisconnected(t *testing.T) {
	for name, input := range map[string]string{
		"magic": "  V2", "line": "NOP and so on, for ever", "size": "PUB t\n\x00\x00\x00\x40", "body": "PUB t\n\x00\x00\x00\x40" + strings.Repeat("x", 64),
		"MPUB": "MPUB t\n\x00\x00\x00\x40\x00\x00\x00\x01\x00\x00\x00\x38" + strings.Repeat("x", 56), "IDENTIFY": "IDENTIFY\n\x00\x00\x00\x40{" + strings.Repeat(" ", 63),
	} {
		testkit.InLab(t, func(o *options.Options) { o.ClientTimeout = 2 * time.Second }, func(l *testkit.Lab) {
			p := l.Connect()
			begun := time.Now()
			if name != "magic" {
				p.Send("  V2NOP\n")
			}
			if i := strings.Index(input, "\x00\x00\x00\x40"); i >= 0 && name != "size" {
				p.Send(input[:i+4])
				input = input[i+4:]
			}
			go func() {
				for i := range input {
					if _, err := io.WriteString(p.Conn, input[i:i+1]); err != nil {
						return
					}
					time.Sleep(800 * time.Millisecond)
				}
			}()
			p.Conn.SetReadDeadline(time.Now().Add(time.Hour))
			if _, err := io.Copy(io.Discard, p.Conn); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatal("the connection stays open")
			}
			if d := time.Since(begun); d > 3*time.Second {
				t.Errorf("%s: closed after %v, want at most 3s", name, d)
			}
			time.Sleep(time.Second) // lets the writer exit
		})
	}
}

// A consumer that never reads is disconnected once a write has blocked for a heartbeat interval. Until then it
// holds at most its RDY count of messages, and blocks no other consumer.
func TestConsumerThatNeverReadsIsDisconnected(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		blocked := l.Dial(testkit.Identify(`"heartbeat_interval":10000`), testkit.Sub("t", "c"), "RDY 2500\n")
		blocked.Want("OK", "OK")
		synctest.Wait()
		body := strings.Repeat("x", 100<<10)
		for range 3 {
			l.Publish("t", body, body, body, body, body) // more than the connection buffers
		}
		begun := time.Now()
		quick := l.Consumer("t", "c", 10)
		l.Publish("t", "small")
		for m := quick.Message(); string(m.Body) != "small"; m = quick.Message() {
			quick.Fin(m)
		}
		testkit.Elapsed(t, begun, 0, "delivery to another consumer")
		flying := l.Channel("t", "c").InFlightCount
		if flying > 15 {
			t.Errorf("%d messages are in flight, want at most 15", flying)
		}
		// The blocked write times out.
		time.Sleep(10 * time.Second)
		synctest.Wait()
		c := l.Channel("t", "c")
		if c.ClientCount != 1 {
			t.Errorf("after 10 s there are %d clients, want 1", c.ClientCount)
		}
		// Its in-flight messages are delivered again.
		time.Sleep(time.Minute)
		for c := l.Channel("t", "c"); c.InFlightCount+int(c.Depth) > 0; c = l.Channel("t", "c") {
			quick.Fin(quick.Message())
		}
	})
}

func TestPublisherThatNeverReadsIsDisconnected(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		p := l.Dial(testkit.Identify(`"heartbeat_interval":10000`))
		p.Want("OK")
		begun := time.Now()
		many := strings.Repeat(testkit.Pub("t#ephemeral", "m"), 1000)
		for {
			if _, err := io.WriteString(p.Conn, many); err != nil {
				break
			}
		}
		testkit.Elapsed(t, begun, 10*time.Second, "closed")
	})
}

// A panic in one connection is logged, and closes only that connection.
func TestPanicClosesOnlyItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lines := new(testkit.LogBuffer)
		log, err := logline.New(logline.Options{Output: lines})
		if err != nil {
			t.Fatal(err)
		}
		l := testkit.NewLabLogging(t, log, nil)
		other := l.Consumer("t", "c", 1)
		victim := l.Consumer("u", "c", 1)
		for c := range serverOf(l.TCP).clients.all {
			if c.conn.RemoteAddr().String() == victim.Conn.LocalAddr().String() {
				c.srv = nil // the next publish panics
			}
		}
		victim.Send(testkit.Pub("t", "x"))
		victim.WantClosed()
		l.Publish("t", "m")
		other.Fin(other.WantMessage("m", 1))
		if c := l.Channel("u", "c"); c.ClientCount != 0 {
			t.Errorf("%d clients of the channel, want none", c.ClientCount)
		}
		if n := serverOf(l.TCP).clients.len(); n != 1 {
			t.Errorf("%d clients, want 1", n)
		}
		if !strings.Contains(lines.String(), "panic in connection") {
			t.Errorf("the panic is not in the log:\n%s", lines)
		}
	})
}

// len returns the number of connected clients.
func (cs *clients) len() int {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return len(cs.all)
}

// A connection that closes at any byte of its input leaves no client and no ephemeral channel.
func TestInterruptedConnectionsLeakNothing(t *testing.T) {
	input := "  V2" + testkit.Identify(`"client_id":"x"`) + testkit.Sub("t#ephemeral", "c#ephemeral") + "RDY 1\n" + testkit.Pub("t#ephemeral", "m") + testkit.MPub("t#ephemeral", "m", "n") +
		testkit.DPub("t#ephemeral", "1000", "m") + "FIN 0123456789abcdef\nREQ 0123456789abcdef 0\nCLS\n"
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		for i := range len(input) {
			p := l.Connect()
			p.Send(input[:i])
			if i%2 == 0 {
				synctest.Wait()
			}
			p.Conn.Close()
		}
		synctest.Wait()
		if n := serverOf(l.TCP).clients.len(); n != 0 {
			t.Errorf("%d clients remain, want 0", n)
		}
		if topics := l.Stats(stats.Filter{Topic: "t#ephemeral"}).Topics; len(topics) > 0 && len(topics[0].Channels) > 0 {
			t.Errorf("the ephemeral topic has the channels %v, want none", topics[0].Channels)
		}
	})
}

// serverOf returns the Server of a testkit.Server.
func serverOf(s parts.TCP) *Server { return s.(*Server) }

// unsynced opts out of the fsync before each OK, so that one goroutine reads, stores and responds.
func unsynced(o *options.Options) { o.SyncEvery = 2500 }

// startServer starts a server on real sockets whose fixed timeouts do not expire on a slow machine.
func startServer(t *testing.T, change func(*options.Options)) *testkit.Server {
	t.Helper()
	s := testkit.StartServer(t, change)
	s.TCP.SetMinTimeout(nsqtest.Timeout)
	return s
}
