package conformance

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// A stranger is a raw connection to port 4160.
type stranger struct {
	net.Conn
	r *bufio.Reader
}

func dialStranger(t testing.TB, addr, greeting string) *stranger {
	t.Helper()
	conn, err := net.DialTimeout("tcp", addr, harness.RequestTimeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	s := &stranger{conn, bufio.NewReader(conn)}
	s.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := io.WriteString(s, greeting); err != nil {
		t.Fatal(err)
	}
	return s
}

// frame reads one answer.
func (s *stranger) frame() (string, error) { return harness.ReadFrame(s.r) }

// ended returns an error unless the connection has been ended by the other side.
func (s *stranger) ended() error {
	switch _, err := s.r.ReadByte(); {
	case err == nil:
		return errors.New("it goes on")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("it is still open")
	}
	return nil
}

// sized is an IDENTIFY that announces size bytes and brings body.
func sized(size int32, body string) string {
	b := append([]byte(harness.Magic+"IDENTIFY\n"), 0, 0, 0, 0)
	binary.BigEndian.PutUint32(b[len(b)-4:], uint32(size))
	return string(b) + body
}

// TestBadInput sends to one node of a cluster what no client should, while an nsqd is
// registered there and lookups go on. Each is refused or ends its own connection; none
// disturbs anybody else, and none costs memory in proportion to what it claims or sends.
func TestBadInput(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd ends or grows without bound over some of it")
	}
	const idle = 10_000
	files := harness.AllowFiles(idle + 500) // before the nodes are started, which inherit it
	c := harness.StartCluster(t)
	n := c.Nodes[0]
	good := dialStranger(t, n.TCP, harness.Magic+string(harness.Identify(harness.Peer("good")))+"REGISTER steady\n")
	good.SetDeadline(time.Time{})
	for range 2 {
		if _, err := good.frame(); err != nil {
			t.Fatal(err)
		}
	}
	addr := "good.example:4151"
	harness.Eventually(t, harness.SeenTimeout, "registered", harness.Listed(harness.HTTPAddrs(c.Nodes), "steady", addr))
	w := harness.StartWatch(t, c.Nodes, "/lookup?topic=steady", false, harness.AlwaysLists(addr))
	before := n.Memory()
	grown := func(what string, most int) {
		t.Helper()
		if *harness.RaceOurs {
			most *= 10 // what the race detector adds at the most, by Go's documentation
		}
		if after := n.Memory(); after-before > most {
			t.Errorf("%s: memory went from %d to %d MiB, want at most %d more", what, before, after, most)
		} else {
			t.Logf("%s: memory %d MiB, was %d", what, after, before)
		}
	}

	t.Run("V1", func(t *testing.T) {
		tooLong := 64<<10 + 1
		for name, tt := range map[string]struct{ send, want string }{
			"length -1":              {sized(-1, ""), "E_BAD_BODY"},
			"length 0":               {sized(0, ""), "E_BAD_BODY"},
			"length 2^31-1":          {sized(1<<31-1, harness.Peer("one")), "E_BAD_BODY"},
			"a body of 64 KiB and 1": {sized(int32(tooLong), strings.Repeat(" ", tooLong)), "E_BAD_BODY"},
			"no JSON":                {sized(5, "{\"a\":"), "E_BAD_BODY"},
			"JSON of another kind":   {sized(4, "1234"), "E_BAD_BODY"},
			"wrong magic":            {"  V2IDENTIFY\n", "E_BAD_PROTOCOL"},
			"HTTP":                   {"GET / HTTP/1.1\r\n\r\n", "E_BAD_PROTOCOL"},
			"unknown command":        {harness.Magic + "SHUTDOWN\n", "E_INVALID"},
			"topic *":                {harness.Magic + string(harness.Identify(harness.Peer("star"))) + "REGISTER *\n", "E_BAD_TOPIC"},
			"unregister topic *":     {harness.Magic + string(harness.Identify(harness.Peer("star"))) + "UNREGISTER *\n", "E_BAD_TOPIC"},
			"unregister channel *":   {harness.Magic + string(harness.Identify(harness.Peer("star"))) + "UNREGISTER steady *\n", "E_BAD_CHANNEL"},
		} {
			t.Run(name, func(t *testing.T) {
				s := dialStranger(t, n.TCP, tt.send)
				got, err := s.frame()
				if err == nil && strings.HasPrefix(got, "{") { // the answer to IDENTIFY
					got, err = s.frame()
				}
				if err != nil || !strings.HasPrefix(got, tt.want) {
					t.Errorf("got %q, %v, want %s", got, err, tt.want)
				}
				if err := s.ended(); err != nil {
					t.Error(err)
				}
			})
		}
	})
	t.Run("an endless line", func(t *testing.T) {
		s := dialStranger(t, n.TCP, harness.Magic)
		sent := 0
		for block := bytes.Repeat([]byte("x"), 64<<10); sent < 256<<20; {
			m, err := s.Write(block)
			sent += m
			if err != nil {
				break
			}
		}
		if sent > 16<<20 {
			t.Errorf("%d MiB of one line were taken", sent>>20)
		}
	})
	grown("bad lengths and lines", 64)

	t.Run("topic=*", func(t *testing.T) {
		for _, target := range []string{
			"/topic/create?topic=*", "/topic/delete?topic=*", "/topic/tombstone?topic=*&node=good.example:4151",
			"/channel/create?topic=steady&channel=*", "/channel/delete?topic=steady&channel=*",
			"/channel/create?topic=*&channel=c", "/channel/delete?topic=*&channel=c",
			"/topic/create?topic=%2A", "/topic/delete?topic=steady%00", "/topic/create?topic=" + strings.Repeat("x", 65),
		} {
			if a, err := harness.Request("POST", n.HTTP, target, ""); err != nil || a.Status != http.StatusBadRequest {
				t.Errorf("%s: %d %s %v, want 400", target, a.Status, a.Body, err)
			}
		}
	})
	t.Run("150 MiB over HTTP", func(t *testing.T) {
		var senders sync.WaitGroup
		for _, target := range []string{"/topic/create?topic=big", "/lookup?topic=steady", "/nowhere"} {
			for range 2 {
				senders.Go(func() {
					body := io.LimitReader(harness.Zeros{}, 150<<20)
					resp, err := (&http.Client{Timeout: 20 * time.Second}).Post("http://"+n.HTTP+target, "application/octet-stream", body)
					if err == nil { // the connection may also be ended in the middle
						resp.Body.Close()
					}
				})
			}
		}
		senders.Wait()
	})
	grown("six bodies of 150 MiB", 128)

	t.Run("slow clients", func(t *testing.T) {
		var slow sync.WaitGroup
		for _, text := range []string{"  V1REGISTER", harness.Magic + "REGISTER steady and so on", sized(200, strings.Repeat(" ", 200))} {
			s := dialStranger(t, n.TCP, "")
			slow.Go(func() {
				begun := time.Now()
				for i := 0; ; i++ {
					if _, err := io.WriteString(s, text[i%len(text):i%len(text)+1]); err != nil {
						break
					}
					time.Sleep(100 * time.Millisecond)
				}
				if took := time.Since(begun); took > 19*time.Second {
					t.Errorf("a byte every 100 ms was listened to for %v", took)
				}
			})
		}
		slow.Wait()
	})
	t.Run("10000 idle connections", func(t *testing.T) {
		if files != nil {
			t.Skipf("needs %d open files: %v", idle, files)
		}
		conns := make([]net.Conn, 0, idle)
		defer func() {
			for _, conn := range conns {
				conn.Close()
			}
		}()
		for range idle {
			conn, err := net.DialTimeout("tcp", n.TCP, harness.RequestTimeout)
			if err != nil {
				t.Fatalf("connection %d: %v", len(conns), err)
			}
			conns = append(conns, conn)
			if _, err := io.WriteString(conn, harness.Magic); err != nil {
				t.Fatalf("connection %d: %v", len(conns), err)
			}
		}
		begun := time.Now()
		late := dialStranger(t, n.TCP, harness.Magic+string(harness.Identify(harness.Peer("late")))+"REGISTER late\n")
		for range 2 {
			if got, err := late.frame(); err != nil {
				t.Fatalf("one more beside them: %q, %v", got, err)
			}
		}
		t.Logf("one more registers in %v", time.Since(begun).Round(time.Millisecond))
		harness.Eventually(t, harness.SeenTimeout, "one more is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "late", "late.example:4151"))
		grown("10,000 idle connections", 400)
	})

	// The one that was there before all of this.
	if _, err := io.WriteString(good, "PING\n"); err != nil {
		t.Error(err)
	}
	if got, err := good.frame(); got != "OK" || err != nil {
		t.Errorf("PING of the good one: %q, %v", got, err)
	}
	w.Stop(100)
	if b := host.Tail(n.Log, 1<<20); bytes.Contains(b, []byte("panic")) {
		t.Error("something panicked")
	}
}
