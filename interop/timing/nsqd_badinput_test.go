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

// TestNSQDBadInput sends to an nsqd what no client and no nsqlookupd should, while one
// that behaves publishes and consumes. Each is refused or ends its own connection; none
// disturbs anybody else, and none costs memory in proportion to what it claims.
func TestNSQDBadInput(t *testing.T) {
	if harness.NSQDUnderTest() != "ours" {
		t.Skip("stock nsqd ends or grows without bound over some of it")
	}
	idle := 20_000
	files := harness.AllowFiles(uint64(idle) + 1000) // before nsqd is started, which inherits it
	for ; files != nil && idle > 1000; files = harness.AllowFiles(uint64(idle) + 1000) {
		idle -= 1000
	}
	var flags []string
	for _, answer := range []string{"\xff\xff\xff\xff", "\x7f\xff\xff\xff", "\x00\x00\x00\x00", "\x00\x00\x00\x05hello", "HTTP/1.1 400 Bad Request\r\n\r\n", "", "\x00\x00\x00\x02{}"} {
		flags = append(flags, "--lookupd-tcp-address="+badLookupd(t, answer))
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
	steady := func(what string) {
		t.Helper()
		begun := time.Now()
		published++
		if err := publisher.Do(harness.Pub("steady", fmt.Sprint(published))); err != nil {
			t.Fatalf("%s: PUB of another: %v", what, err)
		}
		if took := time.Since(begun); took > 5*time.Second {
			t.Errorf("%s: PUB of another took %v", what, took)
		}
	}
	before := s.Memory()
	grown := func(what string, most int) {
		t.Helper()
		steady(what)
		if *harness.RaceOurs {
			most *= 10
		}
		if after := s.Memory(); after-before > most {
			t.Errorf("%s: memory went from %d to %d MiB, want at most %d more", what, before, after, most)
		} else {
			t.Logf("%s: memory %d MiB, was %d", what, after, before)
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

	steady("bad nsqlookupds")
	t.Run("lengths that are allowed and bodies that do not come", func(t *testing.T) {
		for range 100 {
			open(harness.MagicV2 + harness.WithSize("PUB big", 1<<20, "x"))
			open(harness.MagicV2 + harness.WithSize("MPUB big", 5<<20, harness.Batch(1_000_000)))
			open(harness.MagicV2 + harness.WithSize("IDENTIFY", 5<<20, "{"))
		}
		steady("lengths")
	})
	grown("300 bodies that do not come", 128)
	t.Run("an endless line", func(t *testing.T) {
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
			t.Errorf("%d MiB of one line were taken", sent>>20)
		}
	})
	t.Run("150 MiB over HTTP", func(t *testing.T) {
		var senders sync.WaitGroup
		for _, target := range []string{"/topic/pause?topic=steady", "/stats", "/pub?topic=steady", "/mpub?topic=steady", "/config/log_level", "/nowhere"} {
			senders.Go(func() {
				resp, err := (&http.Client{Timeout: 20 * time.Second}).Post("http://"+s.HTTP+target, "application/octet-stream", io.LimitReader(harness.Zeros{}, 150<<20))
				if err == nil { // the connection may also be ended in the middle
					resp.Body.Close()
				}
			})
		}
		senders.Wait()
		harness.MustSend(t, "POST", s.HTTP, "/topic/unpause?topic=steady", "")
	})
	grown("six bodies of 150 MiB", 128)
	t.Run("compressed garbage", func(t *testing.T) {
		for _, feature := range []string{"snappy", "deflate"} {
			c := &harness.V2Client{Conn: open(harness.Hello(`{"feature_negotiation":true,"` + feature + `":true}`))}
			if _, err := harness.NextFrame(c, harness.ReplyTimeout); err != nil { // the agreement
				t.Fatal(err)
			}
			if _, err := io.WriteString(c, strings.Repeat("\xff\xfegarbage", 100)); err != nil {
				t.Fatal(err)
			}
			c.SetReadDeadline(time.Now().Add(5 * time.Second))
			if _, err := io.Copy(io.Discard, c); harness.ClosedOr(err) != harness.ErrClosed && err != nil {
				t.Errorf("%s: %v, want it closed", feature, err)
			}
		}
	})
	t.Run("clients that are too slow", func(t *testing.T) {
		conn := open(harness.Hello(`{"heartbeat_interval":1000}`))
		begun := time.Now()
		for i := 0; time.Since(begun) < 8*time.Second; i++ {
			if _, err := io.WriteString(conn, "PUB steady or not"[i%16:i%16+1]); err != nil {
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Error("a byte every 100 ms was listened to for 8 s at a heartbeat interval of 1 s")
	})
	t.Run("consumers that never read", func(t *testing.T) {
		harness.MustSend(t, "POST", s.HTTP, "/topic/create?topic=heavy", "")
		var deaf []net.Conn
		for i := range 20 {
			deaf = append(deaf, open(harness.Hello(`{"heartbeat_interval":1000}`)+fmt.Sprintf("SUB heavy c%d\nRDY 2500\n", i)))
		}
		body := strings.Repeat("x", 10_000)
		for range 1000 {
			if err := publisher.Do(harness.Pub("heavy", body)); err != nil {
				t.Fatal(err)
			}
		}
		steady("consumers that do not read")
		harness.Eventually(t, 15*time.Second, "they are let go", func() error {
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
				return fmt.Errorf("%d of %d are left", n, len(deaf))
			}
			return nil
		})
	})
	grown("consumers that do not read", 400) // 10 MB of messages in 20 channels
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
			t.Fatalf("one more beside them: %v", err)
		}
		grown(fmt.Sprintf("%d idle connections", idle), 1000)
	})

	got := harness.Consume(t, s.TCP, "steady", "c", published+1, 3*time.Second) // and the late one
	for i := 1; i <= published; i++ {
		if got[fmt.Sprint(i)] == 0 {
			t.Errorf("message %d is lost", i)
		}
	}
	if log := host.Tail(s.Log, 1<<20); bytes.Contains(log, []byte("panic")) {
		t.Error("something panicked")
	}
}

// badLookupd is a nsqlookupd that answers everything with the same bytes.
func badLookupd(t testing.TB, answer string) (addr string) {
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
				return // closed
			}
			go func() {
				defer conn.Close()
				buf := make([]byte, 4096)
				for {
					if _, err := conn.Read(buf); err != nil {
						return
					}
					if _, err := io.WriteString(conn, answer); err != nil {
						return
					}
				}
			}()
		}
	}()
	return l.Addr().String()
}
