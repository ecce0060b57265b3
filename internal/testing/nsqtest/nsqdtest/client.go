package nsqdtest

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/testing/nsqtest"
)

// A client is a connection with protocol V2. Unlike go-nsq's own, it also works in a simulation.
type client struct {
	t    testing.TB
	conn net.Conn
}

// connect opens a connection that closes at the end of the test at the latest. Its operations fail
// the test after nsqtest.Timeout.
func (n *NSQD) connect(t testing.TB) client {
	t.Helper()
	conn, err := nsqtest.Dial(t)(t.Context(), n.TCP)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(nsqtest.Timeout))
	c := client{t, conn}
	c.send("  V2")
	return c
}

func (c client) send(commands string) {
	c.t.Helper()
	if _, err := io.WriteString(c.conn, commands); err != nil {
		c.t.Fatal(err)
	}
}

// receive returns the next frame other than a heartbeat, which must have the type want. what
// describes the frame in a failure.
func (c client) receive(want int32, what string) []byte {
	c.t.Helper()
	for {
		kind, data, err := nsq.ReadUnpackedResponse(c.conn, 0)
		switch {
		case err != nil:
			c.t.Fatalf("wait for %s: %v", what, err)
		case kind == nsq.FrameTypeResponse && string(data) == "_heartbeat_":
			c.send("NOP\n")
		case kind != want:
			c.t.Fatalf("received %q, want %s", data, what)
		default:
			return data
		}
	}
}

// call sends a command with a body, and waits for its response.
func (c client) call(command, body string) {
	c.t.Helper()
	c.send(command + "\n" + string(binary.BigEndian.AppendUint32(nil, uint32(len(body)))) + body)
	c.receive(nsq.FrameTypeResponse, "the response to "+command)
}

// PublishAs publishes one message over a TCP connection with the given client ID. The connection stays open
// until the test ends.
func (n *NSQD) PublishAs(t testing.TB, clientID, topic string) {
	t.Helper()
	c := n.connect(t)
	c.call("IDENTIFY", fmt.Sprintf(`{"client_id":%q,"hostname":"localhost","user_agent":"nsqdtest","heartbeat_interval":-1}`, clientID))
	c.call("PUB "+topic, "message")
}

// Take consumes count messages of a channel and returns their bodies in order. It fails the
// test after nsqtest.Timeout.
func (n *NSQD) Take(topic, channel string, count int) []string {
	n.t.Helper()
	if count == 0 {
		return nil
	}
	c := n.connect(n.t)
	defer c.conn.Close()
	c.send("SUB " + topic + " " + channel + "\n")
	c.receive(nsq.FrameTypeResponse, "the response to SUB")
	c.send("RDY 1\n")

	var bodies []string
	for len(bodies) < count {
		what := fmt.Sprintf("message %d of %d in %s/%s", len(bodies)+1, count, topic, channel)
		m, err := nsq.DecodeMessage(c.receive(nsq.FrameTypeMessage, what))
		if err != nil {
			n.t.Fatal(err)
		}
		bodies = append(bodies, string(m.Body))
		if len(bodies) == count {
			c.send("RDY 0\n")
		}
		c.send("FIN " + string(m.ID[:]) + "\n")
	}
	c.send("CLS\n")
	c.receive(nsq.FrameTypeResponse, "the response to CLS") // nsqd has now processed the last FIN
	return bodies
}
