package compare

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"nsqraft/interop/internal/harness"
)

// A consumer is one subscribed connection. It reads only during send.
type consumer struct {
	conn     *harness.V2Client // nil once the connection is closed
	received []delivery
	held     map[string]string // the IDs of the messages that it has not finished or requeued, by body
}

// A delivery is one receipt of a message.
type delivery struct {
	body     string
	attempts uint16
}

// newConsumer connects to the nsqd at addr and subscribes with a RDY count of 0.
func newConsumer(addr string, q queue) (*consumer, error) {
	conn, err := harness.DialV2(addr)
	if err != nil {
		return nil, err
	}
	if err := conn.Do("SUB " + q.Topic + " " + q.Channel + "\n"); err != nil {
		conn.Close()
		return nil, fmt.Errorf("SUB: %w", err)
	}
	return &consumer{conn: conn, held: make(map[string]string)}, nil
}

// connected reports whether the connection was open at the last send. c may be nil.
func (c *consumer) connected() bool { return c != nil && c.conn != nil }

// send sends commands, which may be empty, waits until nsqd has processed them, and returns their
// error codes. It also receives the messages that nsqd has sent or buffered, because nsqd flushes
// its output with the response to harness.Barrier.
func (c *consumer) send(commands string) (codes string, err error) {
	if !c.connected() {
		return "", nil
	}
	_, err = io.WriteString(c.conn, commands+harness.Barrier)
	for err == nil {
		var f harness.Frame
		if f, err = c.conn.Next(stepTimeout); err != nil {
			break
		}
		switch text := string(f.Data); {
		case f.Kind == harness.FrameMessage:
			err = c.record(f)
		case strings.Contains(text, strings.TrimSpace(harness.Barrier)):
			return codes, nil
		default:
			code, _, _ := strings.Cut(text, " ")
			codes += code + " "
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		c.close()
		return codes, nil
	}
	return codes, err
}

func (c *consumer) record(f harness.Frame) error {
	_, attempts, id, body, err := f.Message()
	if err == nil {
		c.received, c.held[body] = append(c.received, delivery{body, attempts}), id
	}
	return err
}

// firstHeld returns the bodies of up to n held messages. The result does not depend on the order
// of delivery. c may be nil.
func (c *consumer) firstHeld(n int) []string {
	if c == nil {
		return nil
	}
	bodies := slices.Sorted(maps.Keys(c.held))
	return bodies[:min(n, len(bodies))]
}

// respond sends the FIN or REQ of o for each of the held messages with the given bodies.
func (c *consumer) respond(o operation, bodies []string) (codes string, err error) {
	var commands strings.Builder
	for _, body := range bodies {
		if o.Verb == finish {
			fmt.Fprintf(&commands, "FIN %s\n", c.held[body])
		} else {
			fmt.Fprintf(&commands, "REQ %s %d\n", c.held[body], o.Delay.Milliseconds())
		}
		delete(c.held, body)
	}
	return c.send(commands.String())
}

// disconnect closes the connection with its messages in flight, and waits until nsqd has closed
// its side.
func (c *consumer) disconnect() error {
	if !c.connected() {
		return nil
	}
	defer c.close()
	if err := c.conn.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		return err
	}
	// V2Client.Next would respond to a heartbeat, and fail on the closed side.
	c.conn.SetReadDeadline(time.Now().Add(stepTimeout))
	_, err := io.Copy(io.Discard, c.conn.R)
	return err
}

func (c *consumer) close() {
	if c.connected() {
		c.conn.Close()
		c.conn = nil
	}
}
