package consume

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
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
				// go-nsq gives the remainder of the division to the nsqds with the lowest addresses.
				least, most := nsqds/connected, (nsqds+connected-1)/connected
				if got := added.readyCount(); got < least || got > most {
					t.Errorf("nsqd %d has RDY %d, want %d to %d", connected, got, least, most)
				}
			}
		})
	}
}

// A consumer connects to its nsqds concurrently. None may stay without a share of max-in-flight.
func TestConcurrentConnectionsShareMaxInFlight(t *testing.T) {
	t.Parallel()
	const nsqds = 8
	for round := range 4 {
		t.Run(fmt.Sprint("round ", round), func(t *testing.T) {
			args := []string{fmt.Sprint("--max-in-flight=", nsqds)}
			added := make([]*scriptedNSQD, nsqds)
			var accepting sync.WaitGroup
			for i := range added {
				listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
				if err != nil {
					t.Fatal(err)
				}
				defer listener.Close()
				args = append(args, "--nsqd-tcp-address="+listener.Addr().String())
				accepting.Go(func() { added[i] = acceptSubscription(t, listener) })
			}
			var log nsqtest.Output
			c, err := options(t, &log, args...).Start("topic", "ch", make(inbox), 1)
			accepting.Wait()
			if err != nil {
				t.Fatal(err)
			}
			defer c.Stop()
			for i, n := range added {
				if got := n.readyCount(); got != 1 {
					t.Errorf("nsqd %d has RDY %d, want 1", i, got)
				}
			}
			if strings.Contains(log.String(), "error sending RDY") {
				t.Errorf("the log warns of a withheld RDY count:\n%s", log.String())
			}
			c.cancel()
			for _, n := range added {
				n.conn.Close()
			}
		})
	}
}

func TestUnresponsiveNSQDDoesNotBlockTheNextConnection(t *testing.T) {
	t.Parallel()
	c, err := options(t, io.Discard, "--nsqd-tcp-address="+nsqdtest.Start(t).TCP, "--consumer-opt=read_timeout,5m").Start("topic", "ch", make(inbox), 1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Stop)
	add := func() *net.TCPListener {
		listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		c.list(t.Context(), []string{listener.Addr().String()})
		return listener
	}

	silent, err := add().Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	acceptSubscription(t, add())
}
