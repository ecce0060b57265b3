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

// Consumer returns one of channel c of topic that never gives up a message, nor pauses after failures, but
// for what settings say, each as key=value.
func Consumer(t *testing.T, topic string, handle nsq.HandlerFunc, settings ...string) *nsq.Consumer {
	t.Helper()
	config := nsq.NewConfig()
	config.MaxAttempts, config.MaxBackoffDuration, config.DefaultRequeueDelay = 0, 0, 0
	config.LookupdPollInterval = 100 * time.Millisecond // of reconnects, too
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

// A V2Client is a plain client of nsqd's protocol, for what needs speed or a
// connection that breaks when it is told to.
type V2Client struct {
	net.Conn
	R *bufio.Reader
}

// DialV2 connects to an nsqd.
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

// Next reads the next frame that is no heartbeat. It answers heartbeats.
func (c *V2Client) Next(within time.Duration) (Frame, error) {
	c.SetReadDeadline(time.Now().Add(within))
	for {
		var head [8]byte
		if _, err := io.ReadFull(c.R, head[:]); err != nil {
			return Frame{}, err
		}
		size := binary.BigEndian.Uint32(head[:4])
		if size < 4 || size > 8<<20 {
			return Frame{}, fmt.Errorf("a frame of %d bytes", size)
		}
		f := Frame{Kind: binary.BigEndian.Uint32(head[4:]), Data: make([]byte, size-4)}
		if _, err := io.ReadFull(c.R, f.Data); err != nil {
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

// Do sends a command that is answered with OK.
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

// Consume subscribes and finishes messages until n different ones have come, or none
// comes for a while; it returns how often each body came.
func Consume(t testing.TB, addr, topic, channel string, n int, patience time.Duration) map[string]int {
	t.Helper()
	got := make(map[string]int)
	for body, attempts := range ConsumeAttempts(t, addr, topic, channel, n, patience) {
		got[body] = len(attempts)
	}
	return got
}

// ConsumeAttempts is consume, and returns the attempts that each body came with.
func ConsumeAttempts(t testing.TB, addr, topic, channel string, n int, patience time.Duration) map[string][]int {
	t.Helper()
	c, err := DialV2(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Do("SUB " + topic + " " + channel + "\n"); err != nil {
		t.Fatalf("SUB %s %s: %v", topic, channel, err)
	}
	if _, err := io.WriteString(c, "RDY 100\n"); err != nil {
		t.Fatal(err)
	}
	got := make(map[string][]int)
	for len(got) < n {
		f, err := c.Next(patience)
		if err != nil {
			break // the caller counts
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
	// What was sent last has been carried out once this is answered.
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

// Acked are the bodies that were published and answered with OK.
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

// MagicV2 opens a connection of nsqd's protocol.
const MagicV2 = "  V2"

// The frames of the V2 protocol.
const (
	frameResponse = 0
	FrameError    = 1
	FrameMessage  = 2
)

// A Frame is one that an nsqd sent.
type Frame struct {
	Kind uint32
	Data []byte
}

// Fatal reports whether stock closes the connection after the frame.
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

// WithSize returns a command line followed by a length, right or wrong, and bytes.
func WithSize(line string, size int32, body string) string {
	return string(binary.BigEndian.AppendUint32([]byte(line+"\n"), uint32(size))) + body
}

// Pub returns a PUB.
func Pub(topic, body string) string { return Measured("PUB "+topic, body) }

// MPub returns an MPUB.
func MPub(topic string, bodies ...string) string {
	return Measured("MPUB "+topic, Batch(len(bodies), bodies...))
}

// Batch returns the body of an MPUB that announces count messages.
func Batch(count int, bodies ...string) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(count))
	for _, body := range bodies {
		b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
		b = append(b, body...)
	}
	return string(b)
}

// Hello returns what opens a connection and identifies it.
func Hello(body string) string { return MagicV2 + Measured("IDENTIFY", body) }

// NextFrame reads one frame.
func NextFrame(conn net.Conn, within time.Duration) (Frame, error) {
	conn.SetReadDeadline(time.Now().Add(within))
	var head [8]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return Frame{}, err
	}
	size := binary.BigEndian.Uint32(head[:4])
	if size < 4 || size > MaxReply {
		return Frame{}, fmt.Errorf("a frame of %d bytes", size)
	}
	f := Frame{Kind: binary.BigEndian.Uint32(head[4:]), Data: make([]byte, size-4)}
	_, err := io.ReadFull(conn, f.Data)
	return f, err
}
