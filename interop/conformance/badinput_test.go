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

// A rawClient is a connection to an nsqlookupd's TCP port.
type rawClient struct {
	net.Conn
	r *bufio.Reader
}

func dialRawClient(t testing.TB, addr, greeting string) *rawClient {
	t.Helper()
	conn, err := net.DialTimeout("tcp", addr, harness.RequestTimeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	s := &rawClient{conn, bufio.NewReader(conn)}
	s.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := io.WriteString(s, greeting); err != nil {
		t.Fatal(err)
	}
	return s
}

// frame reads one response.
func (s *rawClient) frame() (string, error) { return harness.ReadFrame(s.r) }

// wantClosed returns an error unless the server has closed the connection.
func (s *rawClient) wantClosed() error {
	switch _, err := s.r.ReadByte(); {
	case err == nil:
		return errors.New("the server sent more data, want a closed connection")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("the connection is still open, want it closed")
	}
	return nil
}

// sized returns the magic and an IDENTIFY that announces size bytes, regardless of the length of
// body.
func sized(size int32, body string) string {
	b := append([]byte(harness.Magic+"IDENTIFY\n"), 0, 0, 0, 0)
	binary.BigEndian.PutUint32(b[len(b)-4:], uint32(size))
	return string(b) + body
}

// TestBadInputDoesNotAffectOtherClients sends invalid input to one member, while an nsqd is
// registered there and lookups continue. The member must reject the input or close that connection.
// Its memory must not grow with the announced or sent sizes.
func TestBadInputDoesNotAffectOtherClients(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd exits or grows without bound on some of this input")
	}
	const idle = 10_000
	files := harness.AllowFiles(idle + 500) // before the start of the members, which inherit the limit
	c := harness.StartCluster(t)
	n := c.Nodes[0]
	good := dialRawClient(t, n.TCP, harness.Magic+string(harness.Identify(harness.Peer("good")))+"REGISTER steady\n")
	good.SetDeadline(time.Time{})
	for range 2 {
		if _, err := good.frame(); err != nil {
			t.Fatal(err)
		}
	}
	addr := "good.example:4151"
	harness.Eventually(t, harness.PropagationTimeout, "the correct client is registered", harness.Listed(harness.HTTPAddrs(c.Nodes), "steady", addr))
	w := harness.StartMonitor(t, c.Nodes, "/lookup?topic=steady", false, harness.AlwaysLists(addr))
	before := n.Memory()
	wantGrowthAtMost := func(what string, most int) {
		t.Helper()
		if *harness.Race {
			most *= 10 // the race detector's maximum overhead, according to Go's documentation
		}
		if after := n.Memory(); after-before > most {
			t.Errorf("%s: memory went from %d to %d MiB, want at most %d more", what, before, after, most)
		} else {
			t.Logf("%s: memory is %d MiB, and was %d MiB before", what, after, before)
		}
	}

	t.Run("V1", func(t *testing.T) {
		tooLong := 64<<10 + 1
		for name, tt := range map[string]struct{ send, want string }{
			"length -1":                  {sized(-1, ""), "E_BAD_BODY"},
			"length 0":                   {sized(0, ""), "E_BAD_BODY"},
			"length 2^31-1":              {sized(1<<31-1, harness.Peer("one")), "E_BAD_BODY"},
			"body of 64 KiB plus 1":      {sized(int32(tooLong), strings.Repeat(" ", tooLong)), "E_BAD_BODY"},
			"invalid JSON":               {sized(5, "{\"a\":"), "E_BAD_BODY"},
			"JSON that is not an object": {sized(4, "1234"), "E_BAD_BODY"},
			"wrong magic":                {"  V2IDENTIFY\n", "E_BAD_PROTOCOL"},
			"HTTP":                       {"GET / HTTP/1.1\r\n\r\n", "E_BAD_PROTOCOL"},
			"unknown command":            {harness.Magic + "SHUTDOWN\n", "E_INVALID"},
			"topic *":                    {harness.Magic + string(harness.Identify(harness.Peer("star"))) + "REGISTER *\n", "E_BAD_TOPIC"},
			"unregister topic *":         {harness.Magic + string(harness.Identify(harness.Peer("star"))) + "UNREGISTER *\n", "E_BAD_TOPIC"},
			"unregister channel *":       {harness.Magic + string(harness.Identify(harness.Peer("star"))) + "UNREGISTER steady *\n", "E_BAD_CHANNEL"},
		} {
			t.Run(name, func(t *testing.T) {
				s := dialRawClient(t, n.TCP, tt.send)
				got, err := s.frame()
				if err == nil && strings.HasPrefix(got, "{") { // the response to IDENTIFY
					got, err = s.frame()
				}
				if err != nil || !strings.HasPrefix(got, tt.want) {
					t.Errorf("got %q, %v, want %s", got, err, tt.want)
				}
				if err := s.wantClosed(); err != nil {
					t.Error(err)
				}
			})
		}
	})
	t.Run("unterminated line", func(t *testing.T) {
		s := dialRawClient(t, n.TCP, harness.Magic)
		sent := 0
		for block := bytes.Repeat([]byte("x"), 64<<10); sent < 256<<20; {
			m, err := s.Write(block)
			sent += m
			if err != nil {
				break
			}
		}
		if sent > 16<<20 {
			t.Errorf("the server read %d MiB of one line, want at most 16", sent>>20)
		}
	})
	wantGrowthAtMost("bad lengths and lines", 64)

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
					if err == nil { // the member may instead close the connection during the upload
						resp.Body.Close()
					}
				})
			}
		}
		senders.Wait()
	})
	wantGrowthAtMost("six bodies of 150 MiB", 128)

	t.Run("slow clients", func(t *testing.T) {
		var slow sync.WaitGroup
		for _, text := range []string{"  V1REGISTER", harness.Magic + "REGISTER steady and so on", sized(200, strings.Repeat(" ", 200))} {
			s := dialRawClient(t, n.TCP, "")
			slow.Go(func() {
				begun := time.Now()
				for i := 0; ; i++ {
					if _, err := io.WriteString(s, text[i%len(text):i%len(text)+1]); err != nil {
						break
					}
					time.Sleep(100 * time.Millisecond)
				}
				if took := time.Since(begun); took > 19*time.Second {
					t.Errorf("a client that sends a byte every 100 ms stayed connected for %v, want at most 19s", took)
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
		late := dialRawClient(t, n.TCP, harness.Magic+string(harness.Identify(harness.Peer("late")))+"REGISTER late\n")
		for range 2 {
			if got, err := late.frame(); err != nil {
				t.Fatalf("a command on an additional connection returned %q, %v", got, err)
			}
		}
		t.Logf("an additional client registered in %v", time.Since(begun).Round(time.Millisecond))
		harness.Eventually(t, harness.PropagationTimeout, "the additional client is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "late", "late.example:4151"))
		wantGrowthAtMost("10,000 idle connections", 400)
	})

	// The first client must still be connected.
	if _, err := io.WriteString(good, "PING\n"); err != nil {
		t.Error(err)
	}
	if got, err := good.frame(); got != "OK" || err != nil {
		t.Errorf("the correct client's PING returned %q, %v; want OK", got, err)
	}
	w.Stop(100)
	if b := host.Tail(n.Log, 1<<20); bytes.Contains(b, []byte("panic")) {
		t.Error("the log contains a panic")
	}
}
