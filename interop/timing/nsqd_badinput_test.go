package timing

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// TestNSQDBadInputDoesNotAffectOtherClients sends invalid input to an nsqd, from clients and from
// nsqlookupds, while a correct client publishes and consumes. nsqd must reject the input or close
// that connection. Its memory must not grow with the announced sizes.
func TestNSQDBadInputDoesNotAffectOtherClients(t *testing.T) {
	if harness.NSQDUnderTest() != "ours" {
		t.Skip("upstream nsqd exits or grows without bound on some of this input")
	}
	idle := 20_000
	files := harness.AllowFiles(uint64(idle) + 1000) // before the start of nsqd, which inherits the limit
	for ; files != nil && idle > 1000; files = harness.AllowFiles(uint64(idle) + 1000) {
		idle -= 1000
	}
	var flags []string
	for _, response := range []string{"\xff\xff\xff\xff", "\x7f\xff\xff\xff", "\x00\x00\x00\x00", "\x00\x00\x00\x05hello", "HTTP/1.1 400 Bad Request\r\n\r\n", "", "\x00\x00\x00\x02{}"} {
		flags = append(flags, "--lookupd-tcp-address="+badLookupd(t, response))
	}
	s := harness.StartNSQDSubject(t, "ours", flags...)
	harness.MustSend(t, "POST", s.HTTP, "/topic/create?topic=steady", "")
	harness.MustSend(t, "POST", s.HTTP, "/channel/create?topic=steady&channel=c", "")
	publisher, err := harness.DialV2(s.TCP)
	if err != nil {
		t.Fatal(err)
	}
	defer publisher.Close()
	published := 0
	wantPublishWorks := func(what string) {
		t.Helper()
		begun := time.Now()
		published++
		if err := publisher.Do(harness.Pub("steady", fmt.Sprint(published))); err != nil {
			t.Fatalf("%s: the correct client's PUB failed: %v", what, err)
		}
		if took := time.Since(begun); took > 5*time.Second {
			t.Errorf("%s: the correct client's PUB took %v, want at most 5s", what, took)
		}
	}
	before := s.Memory()
	wantGrowthAtMost := func(what string, most int) {
		t.Helper()
		wantPublishWorks(what)
		if *harness.Race {
			most *= 10
		}
		if after := s.Memory(); after-before > most {
			t.Errorf("%s: memory went from %d to %d MiB, want at most %d more", what, before, after, most)
		} else {
			t.Logf("%s: memory is %d MiB, and was %d MiB before", what, after, before)
		}
	}
	open := func(text string) net.Conn {
		t.Helper()
		conn, err := net.DialTimeout("tcp", s.TCP, harness.RequestTimeout)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		if _, err := io.WriteString(conn, text); err != nil {
			t.Fatal(err)
		}
		return conn
	}

	wantPublishWorks("bad nsqlookupds")
	t.Run("valid lengths with incomplete bodies", func(t *testing.T) {
		for range 100 {
			open(harness.MagicV2 + harness.WithSize("PUB big", 1<<20, "x"))
			open(harness.MagicV2 + harness.WithSize("MPUB big", 5<<20, harness.Batch(1_000_000)))
			open(harness.MagicV2 + harness.WithSize("IDENTIFY", 5<<20, "{"))
		}
		wantPublishWorks("lengths")
	})
	wantGrowthAtMost("300 incomplete bodies", 128)
	t.Run("unterminated line", func(t *testing.T) {
		conn := open(harness.MagicV2)
		conn.SetDeadline(time.Now().Add(10 * time.Second))
		sent := 0
		for block := bytes.Repeat([]byte("x"), 64<<10); sent < 256<<20; {
			n, err := conn.Write(block)
			sent += n
			if err != nil {
				break
			}
		}
		if sent > 16<<20 {
			t.Errorf("the server read %d MiB of one line, want at most 16", sent>>20)
		}
	})
	t.Run("150 MiB over HTTP", func(t *testing.T) {
		var senders sync.WaitGroup
		for _, target := range []string{"/topic/pause?topic=steady", "/stats", "/pub?topic=steady", "/mpub?topic=steady", "/config/log_level", "/nowhere"} {
			senders.Go(func() {
				resp, err := (&http.Client{Timeout: 20 * time.Second}).Post("http://"+s.HTTP+target, "application/octet-stream", io.LimitReader(harness.Zeros{}, 150<<20))
				if err == nil { // nsqd may instead close the connection during the upload
					resp.Body.Close()
				}
			})
		}
		senders.Wait()
		harness.MustSend(t, "POST", s.HTTP, "/topic/unpause?topic=steady", "")
	})
	wantGrowthAtMost("six bodies of 150 MiB", 128)
	t.Run("invalid compressed data", func(t *testing.T) {
		for _, feature := range []string{"snappy", "deflate"} {
			c := &harness.V2Client{Conn: open(harness.Hello(`{"feature_negotiation":true,"` + feature + `":true}`))}
			if _, err := harness.NextFrame(c, harness.ReplyTimeout); err != nil { // the response to IDENTIFY
				t.Fatal(err)
			}
			if _, err := io.WriteString(c, strings.Repeat("\xff\xfegarbage", 100)); err != nil {
				t.Fatal(err)
			}
			c.SetReadDeadline(time.Now().Add(5 * time.Second))
			if _, err := io.Copy(io.Discard, c); harness.ClosedOr(err) != harness.ErrClosed && err != nil {
				t.Errorf("%s: got %v, want a closed connection", feature, err)
			}
		}
	})
	t.Run("slow clients", func(t *testing.T) {
		conn := open(harness.Hello(`{"heartbeat_interval":1000}`))
		begun := time.Now()
		for i := 0; time.Since(begun) < 8*time.Second; i++ {
			if _, err := io.WriteString(conn, "PUB steady or not"[i%16:i%16+1]); err != nil {
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Error("a client that sends a byte every 100 ms is still connected after 8 s, with a heartbeat interval of 1 s")
	})
	t.Run("consumers that never read", func(t *testing.T) {
		harness.MustSend(t, "POST", s.HTTP, "/topic/create?topic=heavy", "")
		var stalled []net.Conn
		for i := range 20 {
			stalled = append(stalled, open(harness.Hello(`{"heartbeat_interval":1000}`)+fmt.Sprintf("SUB heavy c%d\nRDY 2500\n", i)))
		}
		body := strings.Repeat("x", 10_000)
		for range 1000 {
			if err := publisher.Do(harness.Pub("heavy", body)); err != nil {
				t.Fatal(err)
			}
		}
		wantPublishWorks("consumers that do not read")
		harness.Eventually(t, 15*time.Second, "nsqd disconnects the stalled consumers", func() error {
			var stats struct {
				Topics []struct {
					Channels []struct {
						Clients int `json:"client_count"`
					} `json:"channels"`
				} `json:"topics"`
			}
			if err := harness.Get(s.HTTP, "/stats?format=json&topic=heavy", &stats); err != nil {
				return err
			}
			n := 0
			for _, topic := range stats.Topics {
				for _, c := range topic.Channels {
					n += c.Clients
				}
			}
			if n > 0 {
				return fmt.Errorf("%d of %d are still connected", n, len(stalled))
			}
			return nil
		})
	})
	wantGrowthAtMost("consumers that do not read", 400) // 10 MB of messages in 20 channels
	t.Run("idle connections", func(t *testing.T) {
		if files != nil {
			t.Skipf("needs %d open files: %v", idle, files)
		}
		var conns []net.Conn
		defer func() {
			for _, conn := range conns {
				conn.Close()
			}
		}()
		for range idle {
			conn, err := net.DialTimeout("tcp", s.TCP, harness.RequestTimeout)
			if err != nil {
				t.Fatalf("connection %d: %v", len(conns), err)
			}
			conns = append(conns, conn)
			if _, err := io.WriteString(conn, harness.MagicV2); err != nil {
				t.Fatalf("connection %d: %v", len(conns), err)
			}
		}
		late, err := harness.DialV2(s.TCP)
		if err != nil {
			t.Fatal(err)
		}
		defer late.Close()
		if err := late.Do(harness.Pub("steady", "late")); err != nil {
			t.Fatalf("a publish on an additional connection failed: %v", err)
		}
		wantGrowthAtMost(fmt.Sprintf("%d idle connections", idle), 1000)
	})

	got := harness.Consume(t, s.TCP, "steady", "c", published+1, 3*time.Second) // one more for the additional connection
	for i := 1; i <= published; i++ {
		if got[fmt.Sprint(i)] == 0 {
			t.Errorf("message %d is lost", i)
		}
	}
	if log := host.Tail(s.Log, 1<<20); bytes.Contains(log, []byte("panic")) {
		t.Error("the log contains a panic")
	}
}

// badLookupd starts a fake nsqlookupd that sends the same response to all input.
func badLookupd(t testing.TB, response string) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return // the listener is closed
			}
			go func() {
				defer conn.Close()
				buf := make([]byte, 4096)
				for {
					if _, err := conn.Read(buf); err != nil {
						return
					}
					if _, err := io.WriteString(conn, response); err != nil {
						return
					}
				}
			}()
		}
	}()
	return l.Addr().String()
}
