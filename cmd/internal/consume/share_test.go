package consume

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// A scriptedNSQD is the server's end of a consumer's connection.
type scriptedNSQD struct {
	t        *testing.T
	conn     net.Conn
	commands *bufio.Reader
}

// acceptSubscription accepts a connection, and reads its commands up to SUB.
func acceptSubscription(t *testing.T, listener *net.TCPListener) *scriptedNSQD {
	listener.SetDeadline(time.Now().Add(nsqtest.Timeout))
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(nsqtest.Timeout))

	n := &scriptedNSQD{t: t, conn: conn, commands: bufio.NewReader(conn)}
	n.readUntil("  V2IDENTIFY")
	if _, err := nsq.ReadResponse(n.commands, 0); err != nil { // a command's body also follows its size
		t.Fatal(err)
	}
	n.respond("OK")
	n.readUntil("SUB ")
	return n
}

func (n *scriptedNSQD) respond(text string) {
	frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(text)))
	frame = binary.BigEndian.AppendUint32(frame, uint32(nsq.FrameTypeResponse))
	if _, err := n.conn.Write(append(frame, text...)); err != nil {
		n.t.Fatal(err)
	}
}

// readUntil returns the commands that precede the next one with the prefix.
func (n *scriptedNSQD) readUntil(prefix string) (before []string) {
	for {
		line, err := n.commands.ReadString('\n')
		if err != nil {
			n.t.Fatalf("waiting for %q: %v", prefix, err)
		}
		if strings.HasPrefix(line, prefix) {
			return before
		}
		before = append(before, line)
	}
}

// readyCount returns the last RDY count that the consumer has sent since SUB, or 0. The response to a
// heartbeat marks the end of those commands.
func (n *scriptedNSQD) readyCount() (count int) {
	n.respond("_heartbeat_")
	for _, command := range n.readUntil("NOP") {
		fmt.Sscanf(command, "RDY %d", &count) // leaves count unchanged for other commands
	}
	return count
}

// An nsqd that is added later gets its share of max-in-flight while the consumer connects, without waiting
// five seconds for go-nsq to redistribute it.
func TestNewNSQDGetsItsShareOfMaxInFlight(t *testing.T) {
	t.Parallel()
	const nsqds = 12
	for round := range 4 { // the order in which go-nsq updates its connections is random
		t.Run(fmt.Sprint("round ", round), func(t *testing.T) {
			t.Parallel()
			first, in := nsqdtest.Start(t), make(inbox, 1)
			first.Publish("topic", "m")
			c, err := options(t, io.Discard, fmt.Sprint("--max-in-flight=", nsqds), "--nsqd-tcp-address="+first.TCP).Start("topic", "ch", in, 1)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(c.Stop)
			in.expect(t, "m")

			for connected := 2; connected <= nsqds; connected++ {
				listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
				if err != nil {
					t.Fatal(err)
				}
				defer listener.Close()
				c.list(t.Context(), []string{listener.Addr().String()})
				added := acceptSubscription(t, listener)
				c.list(t.Context(), nil) // the connections stay open
				c.keeping.Wait()         // for the end of the connection attempt
				if got, want := added.readyCount(), nsqds/connected; got != want {
					t.Errorf("nsqd %d has RDY %d, want %d", connected, got, want)
				}
			}
		})
	}
}
