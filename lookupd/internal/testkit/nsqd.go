package testkit

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/version"
)

// IdentifyResponse is the response to IDENTIFY that tests configure.
const IdentifyResponse = `{"broadcast_address":"b","hostname":"h","http_port":4161,"tcp_port":4160,"version":"v"}`

// UpstreamTimeout is how long an upstream nsqd waits for a response.
const UpstreamTimeout = time.Second

// A Conn is an nsqd's end of a V1 connection. It must be used inside a synctest bubble.
type Conn struct {
	t     *testing.T
	conn  net.Conn
	ended chan struct{}

	mu  sync.Mutex
	got []byte
}

// Dial returns a connection whose other end handle serves.
func Dial(t *testing.T, handle func(net.Conn)) *Conn {
	nsqd, member := net.Pipe()
	t.Cleanup(func() { nsqd.Close() })
	c := &Conn{t: t, conn: nsqd, ended: make(chan struct{})}
	go func() {
		defer close(c.ended)
		handle(member)
	}()
	go func() {
		buf := make([]byte, 4096)
		for {
			n, err := nsqd.Read(buf)
			c.mu.Lock()
			c.got = append(c.got, buf[:n]...)
			c.mu.Unlock()
			if err != nil {
				return
			}
		}
	}()
	return c
}

// Send writes in and returns the replies that arrive before the clock advances.
func (c *Conn) Send(in string) []string {
	c.t.Helper()
	go c.conn.Write([]byte(in))
	synctest.Wait()
	return c.Replies()
}

// Replies returns the replies that have arrived since the last call.
func (c *Conn) Replies() []string {
	c.t.Helper()
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	replies, err := SplitFrames(c.got)
	if err != nil {
		c.t.Fatalf("%v in %q", err, c.got)
	}
	c.got = nil
	return replies
}

// Exchange sends commands and waits for the given number of replies.
func (c *Conn) Exchange(in string, replies int) {
	c.t.Helper()
	got := c.Send(in)
	for range 1000 {
		if len(got) >= replies {
			return
		}
		time.Sleep(time.Millisecond)
		got = append(got, c.Replies()...)
	}
	c.t.Fatalf("%q: got %q, want %d replies", in, got, replies)
}

// Command returns the reply to one command, which must arrive within UpstreamTimeout.
func (c *Conn) Command(in string) string {
	c.t.Helper()
	got := c.Send(in)
	for start := time.Now(); len(got) == 0; got = c.Replies() {
		time.Sleep(10 * time.Millisecond)
		if time.Since(start) >= UpstreamTimeout {
			c.t.Fatalf("%q: no reply within %v", in, UpstreamTimeout)
		}
	}
	return got[0]
}

// Want stops the test unless the replies got equal want.
func (c *Conn) Want(got []string, want ...string) {
	c.t.Helper()
	if !slices.Equal(got, want) {
		c.t.Fatalf("replies are %q, want %q", got, want)
	}
}

// Closed reports whether the handler has returned, which closes the connection.
func (c *Conn) Closed() bool {
	synctest.Wait()
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// Close closes the connection and waits for the handler to return.
func (c *Conn) Close() {
	c.conn.Close()
	<-c.ended
}

// SplitFrames splits b into size-prefixed frames.
func SplitFrames(b []byte) (frames []string, err error) {
	for len(b) > 0 {
		if len(b) < 4 || len(b)-4 < int(binary.BigEndian.Uint32(b)) {
			return frames, io.ErrUnexpectedEOF
		}
		size := 4 + int(binary.BigEndian.Uint32(b))
		frames = append(frames, string(b[4:size]))
		b = b[size:]
	}
	return frames, nil
}

// Identify returns an IDENTIFY command with the given body.
func Identify(body string) string {
	return "IDENTIFY\n" + string(binary.BigEndian.AppendUint32(nil, uint32(len(body)))) + body
}

// IdentifyAs returns the IDENTIFY command of Producer(i).
func IdentifyAs(i int) string {
	p := Producer(i)
	return Identify(fmt.Sprintf(`{"broadcast_address":%q,"hostname":%q,"http_port":%d,"tcp_port":%d,"version":%q}`,
		p.BroadcastAddress, p.Hostname, p.HttpPort, p.TcpPort, p.Version))
}

// IdentifyWithID returns the IDENTIFY command of an nsqraft nsqd with the data directory ID id.
func IdentifyWithID(id, host, instance string) string {
	return Identify(fmt.Sprintf(`{"broadcast_address":%q,"tcp_port":4150,"http_port":4151,"version":%q,`+
		`"instance":%q,"data_id":%q,"failure_domain":"rack","farewell":true,"accepts_pending":true}`,
		host, version.Version, instance, id))
}
