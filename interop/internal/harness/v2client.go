package harness

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nsqio/go-nsq"
)

// Consumer returns an unconnected go-nsq consumer for the channel "c" of topic. By default it has
// no attempt limit, backoff or requeue delay. Each of settings, in the form key=value, overrides a
// go-nsq option. The consumer is stopped when the test ends.
func Consumer(t *testing.T, topic string, handle nsq.HandlerFunc, settings ...string) *nsq.Consumer {
	t.Helper()
	config := nsq.NewConfig()
	config.MaxAttempts, config.MaxBackoffDuration, config.DefaultRequeueDelay = 0, 0, 0
	config.LookupdPollInterval = 100 * time.Millisecond // also the reconnect delay
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		if err := config.Set(key, value); err != nil {
			t.Fatal(err)
		}
	}
	c, err := nsq.NewConsumer(topic, "c", config)
	if err != nil {
		t.Fatal(err)
	}
	c.SetLogger(log.New(io.Discard, "", 0), nsq.LogLevelError)
	c.AddHandler(handle)
	t.Cleanup(c.Stop)
	return c
}

// A V2Client is a minimal client of nsqd's TCP protocol, for tests that need speed or must control
// when the connection closes.
type V2Client struct {
	net.Conn
	R *bufio.Reader
}

// DialV2 connects to the nsqd at the TCP address addr and sends the protocol magic.
func DialV2(addr string) (*V2Client, error) {
	conn, err := net.DialTimeout("tcp", addr, ReplyTimeout)
	if err != nil {
		return nil, err
	}
	c := &V2Client{Conn: conn, R: bufio.NewReaderSize(conn, 64<<10)}
	if _, err := io.WriteString(c, MagicV2); err != nil {
		conn.Close()
		return nil, err
	}
	return c, nil
}

// Next returns the next frame that is not a heartbeat, or an error if none arrives within the given
// time. It responds to heartbeats with NOP.
func (c *V2Client) Next(within time.Duration) (Frame, error) {
	c.SetReadDeadline(time.Now().Add(within))
	for {
		f, err := readV2Frame(c.R, 8<<20)
		if err != nil {
			return Frame{}, err
		}
		if f.Kind == frameResponse && string(f.Data) == "_heartbeat_" {
			if _, err := io.WriteString(c, "NOP\n"); err != nil {
				return Frame{}, err
			}
			continue
		}
		return f, nil
	}
}

// Do sends an encoded command and returns an error unless the response is OK. It waits up to 10 s.
func (c *V2Client) Do(command string) error {
	if _, err := io.WriteString(c, command); err != nil {
		return err
	}
	f, err := c.Next(10 * time.Second)
	if err == nil && (f.Kind != frameResponse || string(f.Data) != "OK") {
		err = errors.New(string(f.Data))
	}
	return err
}

// subscribe returns a connection that is ready for 100 messages of a channel. It is closed when the test
// ends at the latest.
func subscribe(t testing.TB, addr, topic, channel string) *V2Client {
	t.Helper()
	c, err := DialV2(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.Do("SUB " + topic + " " + channel + "\n"); err != nil {
		t.Fatalf("SUB %s %s: %v", topic, channel, err)
	}
	if _, err := io.WriteString(c, "RDY 100\n"); err != nil {
		t.Fatal(err)
	}
	return c
}

// Consume subscribes to a channel and finishes messages until it has received n distinct bodies, or
// until no message arrives for the duration idleTimeout. It returns the number of deliveries of each
// body. Receiving fewer than n does not fail the test. Further deliveries stay in flight, so use
// Drain to empty a channel whose exact number of messages is unknown.
func Consume(t testing.TB, addr, topic, channel string, n int, idleTimeout time.Duration) map[string]int {
	t.Helper()
	got := make(map[string]int)
	for body, attempts := range ConsumeAttempts(t, addr, topic, channel, n, idleTimeout) {
		got[body] = len(attempts)
	}
	return got
}

// ConsumeAttempts is like Consume, but returns the attempts counter of every delivery of each body.
func ConsumeAttempts(t testing.TB, addr, topic, channel string, n int, idleTimeout time.Duration) map[string][]int {
	t.Helper()
	c := subscribe(t, addr, topic, channel)
	defer c.Close()
	got := make(map[string][]int)
	for len(got) < n {
		f, err := c.Next(idleTimeout)
		if err != nil {
			break // the caller detects missing messages
		}
		_, attempts, id, body, err := f.Message()
		if f.Kind != FrameMessage || err != nil {
			t.Fatalf("frame of kind %d: %q", f.Kind, f.Data)
		}
		got[body] = append(got[body], int(attempts))
		if _, err := io.WriteString(c, "FIN "+id+"\n"); err != nil {
			t.Fatal(err)
		}
	}
	// The response to Barrier shows that nsqd has processed every FIN.
	if _, err := io.WriteString(c, Barrier); err != nil {
		t.Fatal(err)
	}
	for {
		f, err := c.Next(ReplyTimeout)
		if err != nil {
			t.Fatalf("%s: %v", Barrier, err)
		}
		if f.Kind == FrameError {
			return got
		}
	}
}

// CompareCounts fails the test unless each message was delivered the wanted number of times.
func CompareCounts(t *testing.T, what string, want, got map[string]int) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("messages of %s, wanted (-) and delivered (+):\n%s", what, diff)
	}
}

// Acked is the set of message bodies whose publish was acknowledged with OK. Bodies must be
// initialised before Add, which is safe for concurrent use.
type Acked struct {
	mu     sync.Mutex
	Bodies map[string]bool
}

// Add records messages as acknowledged.
func (a *Acked) Add(bodies ...string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, body := range bodies {
		a.Bodies[body] = true
	}
}

// MagicV2 starts a connection of nsqd's V2 protocol.
const MagicV2 = "  V2"

// The frame types of the V2 protocol.
const (
	frameResponse = 0
	FrameError    = 1
	FrameMessage  = 2
)

// A Frame is a V2 protocol frame received from nsqd.
type Frame struct {
	Kind uint32
	Data []byte
}

// Fatal reports whether the frame is an error after which upstream nsqd closes the connection.
func (f Frame) Fatal() bool {
	if f.Kind != FrameError {
		return false
	}
	code, _, _ := strings.Cut(string(f.Data), " ")
	return !slices.Contains([]string{"E_FIN_FAILED", "E_REQ_FAILED", "E_TOUCH_FAILED"}, code)
}

// Message returns the parts of a message frame.
func (f Frame) Message() (stamp time.Time, attempts uint16, id, body string, err error) {
	if len(f.Data) < 26 {
		return stamp, 0, "", "", fmt.Errorf("a message of %d bytes", len(f.Data))
	}
	stamp = time.Unix(0, int64(binary.BigEndian.Uint64(f.Data)))
	return stamp, binary.BigEndian.Uint16(f.Data[8:]), string(f.Data[10:26]), string(f.Data[26:]), nil
}

var messageID = regexp.MustCompile(`^[0-9a-f]{16}$`)

// WithSize is like WithBody, but sends size as the length, even if it differs from the length of
// body.
func WithSize(line string, size int32, body string) string {
	return string(binary.BigEndian.AppendUint32([]byte(line+"\n"), uint32(size))) + body
}

// Pub returns an encoded PUB command.
func Pub(topic, body string) string { return WithBody("PUB "+topic, body) }

// MPub returns an encoded MPUB command.
func MPub(topic string, bodies ...string) string {
	return WithBody("MPUB "+topic, Batch(len(bodies), bodies...))
}

// Batch returns the body of an MPUB command. It declares count messages, even if count differs from
// the number of bodies.
func Batch(count int, bodies ...string) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(count))
	for _, body := range bodies {
		b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
		b = append(b, body...)
	}
	return string(b)
}

// Hello returns the V2 protocol magic followed by an IDENTIFY command with the given body.
func Hello(body string) string { return MagicV2 + WithBody("IDENTIFY", body) }

// NextFrame reads one V2 frame from conn within the given time. Unlike V2Client.Next, it also
// returns heartbeats.
func NextFrame(conn net.Conn, within time.Duration) (Frame, error) {
	conn.SetReadDeadline(time.Now().Add(within))
	return readV2Frame(conn, MaxReply)
}

// readV2Frame reads one frame of at most limit bytes.
func readV2Frame(r io.Reader, limit uint32) (Frame, error) {
	var head [8]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return Frame{}, err
	}
	size := binary.BigEndian.Uint32(head[:4])
	if size < 4 || size > limit {
		return Frame{}, fmt.Errorf("a frame of %d bytes", size)
	}
	f := Frame{Kind: binary.BigEndian.Uint32(head[4:]), Data: make([]byte, size-4)}
	_, err := io.ReadFull(r, f.Data)
	return f, err
}
