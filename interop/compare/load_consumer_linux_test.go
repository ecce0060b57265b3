package compare

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"nsqraft/interop/internal/harness"
)

// A loadConsumer handles one message at a time, and reads nothing meanwhile, as go-nsq and pynsq do. It
// keeps its last message in flight, so that the channel never becomes empty.
type loadConsumer struct {
	load
	queue queue
	conn  *harness.V2Client

	done       chan error // receives nil once all messages have arrived
	duplicates int        // valid after done
}

func (c *loadConsumer) subscribe() error {
	// The kernel would otherwise grow the buffer, and with it the number of messages in flight.
	if err := c.conn.Conn.(*net.TCPConn).SetReadBuffer(128 << 10); err != nil {
		return err
	}
	return c.conn.Do("SUB " + c.queue.Topic + " " + c.queue.Channel + "\n")
}

// run consumes the backlog, and touches its last message until trickling is closed. It then finishes
// each message when the next arrives. It returns once ctx has ended and the connection is closed.
func (c *loadConsumer) run(ctx context.Context, trickling <-chan struct{}) {
	last, err := c.consume()
	c.done <- err
	for err == nil {
		_, err = fmt.Fprintf(c.conn, "TOUCH %s\n", last)
		select {
		case <-ctx.Done():
			return
		case <-trickling:
			err = c.follow(last)
		case <-time.After(c.timeout() / 10):
		}
	}
}

// follow keeps only the latest message in flight, until the connection fails.
func (c *loadConsumer) follow(held string) error {
	_, err := fmt.Fprint(c.conn, "RDY 2\n")
	for err == nil {
		previous := held
		_, held, err = c.next()
		if err == nil {
			_, err = fmt.Fprintf(c.conn, "FIN %s\n", previous)
		}
	}
	return err
}

// consume finishes all messages except the last, and returns the ID of that.
func (c *loadConsumer) consume() (last string, err error) {
	seen := make(map[int]bool)
	due := time.Now() // a schedule keeps the pace on a busy machine, where every sleep is too long
	_, err = fmt.Fprintf(c.conn, "RDY %d\n", c.Ready)
	for err == nil {
		var n int
		n, last, err = c.next()
		if err != nil {
			break
		}
		if seen[n] {
			c.duplicates++
		} else {
			due = due.Add(c.handling())
		}
		seen[n] = true
		if len(seen) == c.messages() {
			return last, nil
		}
		time.Sleep(time.Until(due))
		_, err = fmt.Fprintf(c.conn, "FIN %s\n", last)
	}
	return "", fmt.Errorf("%v, after %d of %d messages: %w", c.queue, len(seen), c.messages(), err)
}

// next returns the number and the ID of the next message, and checks its body.
func (c *loadConsumer) next() (n int, id string, err error) {
	f, err := c.conn.Next(stepTimeout)
	for err == nil && f.Kind != harness.FrameMessage {
		if !strings.HasPrefix(string(f.Data), "E_FIN_FAILED") { // follows a timeout, which nsqd counts
			return 0, "", fmt.Errorf("unexpected response %q", f.Data)
		}
		f, err = c.conn.Next(stepTimeout)
	}
	if err != nil {
		return 0, "", err
	}
	_, _, id, body, err := f.Message()
	if err != nil {
		return 0, "", err
	}
	number, _, _ := strings.Cut(body, " ")
	n, err = strconv.Atoi(number)
	if err != nil || n >= c.messages() || body != c.body(c.queue.Topic, n) {
		return 0, "", fmt.Errorf("message %s of %d bytes was not published: %.40q", id, len(body), body)
	}
	return n, id, nil
}
