package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/testing/nsqtest/commandtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

// queueInMemory makes an nsqd keep messages in memory, so that it does not advise batches.
func queueInMemory(o *nsqd.Options) { o.SyncEvery = 2500 }

func TestEachNSQDDecidesWhetherItReceivesBatches(t *testing.T) {
	t.Parallel()
	nsqds := []*nsqdtest.NSQD{nsqdtest.StartWith(t, queueInMemory), nsqdtest.StartWith(t, syncEach), nsqdtest.StartWith(t, syncEach)}
	flags, publishes := make([]string, len(nsqds)), make([]*atomic.Int64, len(nsqds))
	for i, n := range nsqds {
		sink(n)
		flags[i], publishes[i] = countPublishes(t, n)
	}
	nsqds[2].Post("/channel/create?topic=t&channel=tail%23ephemeral", "")

	records := numbered(50)
	if code := start(t, records, flags...).Wait(); code != 0 {
		t.Fatalf("exit code %d, want 0", code)
	}
	for i, want := range []int64{50, 1, 50} {
		if got := publishes[i].Load(); got != want {
			t.Errorf("nsqd %d acknowledged %d publishes, want %d", i, got, want)
		}
		expectExactly(t, nsqds[i], records)
	}
}

func TestBatchesEndWhenAnEphemeralChannelAppears(t *testing.T) {
	t.Parallel()
	n := nsqdtest.StartWith(t, syncEach)
	sink(n)
	address, publishes := countPublishes(t, n)
	r, w := io.Pipe()
	defer w.Close()
	c := commandtest.StartWith(t, runWithLongTimeouts, r, nil, "--topic=t", address)
	for range 4 {
		before := publishes.Load()
		fmt.Fprint(w, strings.Repeat("x\n", 1000))
		n.AwaitChannel("t", "sink", func(nsqdtest.Channel) bool { return publishes.Load() > before })
	}

	n.Post("/channel/create?topic=t&channel=tail%23ephemeral", "")
	fmt.Fprint(w, strings.Repeat("x\n", 20))
	w.Close()
	if code := c.Wait(); code != 0 || publishes.Load() != 4+20 {
		t.Errorf("exit code %d after %d publishes, want 0 after 4 batches and 20 single records", code, publishes.Load())
	}
}

// Behind a load balancer, the next connection can reach an nsqd with other flags.
func TestAdviceEndsWithItsConnection(t *testing.T) {
	t.Parallel()
	n := nsqdtest.StartWith(t, syncEach)
	sink(n)
	address, publishes := countPublishes(t, n)
	r, w := io.Pipe()
	defer w.Close()
	c := commandtest.StartWith(t, runWithLongTimeouts, r, nil, "--topic=t", address)
	fmt.Fprint(w, "1\n2\n3\n")
	n.AwaitChannel("t", "sink", func(nsqdtest.Channel) bool { return publishes.Load() > 0 })

	n.Close()
	c.Stderr.Await(t, "clean close complete")
	restarted := nsqdtest.StartWith(t, func(o *nsqd.Options) {
		queueInMemory(o)
		o.DataPath, o.TCPAddress, o.HTTPAddress = n.Data, n.TCP, n.HTTP
	})
	fmt.Fprint(w, "4\n5\n6\n")
	w.Close()
	if code := c.Wait(); code != 0 || publishes.Load() != 1+3 {
		t.Errorf("exit code %d after %d publishes, want 0 after a batch and 3 single records", code, publishes.Load())
	}
	if got := slices.Sorted(slices.Values(received(t, restarted, 6))); !slices.Equal(got, numbered(6)) {
		t.Errorf("received %q, want 1 to 6", got)
	}
}

func TestLostAdviceIsNotReportedAsAPossiblePublish(t *testing.T) {
	t.Parallel()
	address := filterFrames(t, nsqdtest.StartWith(t, syncEach), func(frame string) bool { return !strings.Contains(frame, "batch_publishes") })
	c := start(t, numbered(3), address)
	if code := c.Wait(); code != 1 {
		t.Fatalf("exit code %d, want 1", code)
	}
	c.Stderr.Await(t, "no record was published")
}

// serveOneIdentify acknowledges the commands of conn until a second IDENTIFY, and returns their lines.
func serveOneIdentify(conn net.Conn) (lines []string) {
	defer conn.Close()
	respond := func(kind int32, text string) {
		binary.Write(conn, binary.BigEndian, []int32{int32(4 + len(text)), kind})
		io.WriteString(conn, text)
	}

	in := bufio.NewReader(conn)
	in.Discard(len(nsq.MagicV2))
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return lines
		}
		nsq.ReadResponse(in, 0) // a command's body also follows its size
		if line == "IDENTIFY\n" && len(lines) > 0 {
			respond(nsq.FrameTypeError, "E_INVALID cannot IDENTIFY again")
			return lines
		}
		lines = append(lines, strings.TrimSpace(line))
		respond(nsq.FrameTypeResponse, "OK")
	}
}

func TestServerThatRefusesASecondIdentifyReceivesSingleRecords(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var commands []string
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			commands = append(commands, serveOneIdentify(conn)...)
		}
	})

	code := start(t, numbered(3), "--nsqd-tcp-address="+listener.Addr().String()).Wait()
	listener.Close()
	serving.Wait()
	if want := []string{"IDENTIFY", "IDENTIFY", "PUB t", "PUB t", "PUB t"}; code != 0 || !slices.Equal(commands, want) {
		t.Errorf("exit code %d after %q, want 0 after %q", code, commands, want)
	}
}
