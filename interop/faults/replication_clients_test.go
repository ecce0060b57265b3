package faults

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/interop/internal/harness"
)

// This file has the publishers, consumers and slow links of the replication scenarios.

// A ledger records which messages were acknowledged, and how often each was finished. A message is
// identified by the number that starts its body. A ledger is safe for concurrent use.
type ledger struct {
	size int // of a message in bytes; a test may change it before its first publish

	mu       sync.Mutex
	issued   int
	acked    map[int]bool
	finished map[string]map[int]int // by channel
}

func newLedger() *ledger {
	l := &ledger{size: bodySize, acked: make(map[int]bool), finished: make(map[string]map[int]int)}
	for _, channel := range channels {
		l.finished[channel] = make(map[int]int)
	}
	return l
}

// bodySize is the default size of a message in bytes.
const bodySize = 200

// send publishes n new messages with one command, and records the acknowledgement.
func (l *ledger) send(c *harness.V2Client, n int, command func(bodies []string) string) error {
	l.mu.Lock()
	first := l.issued
	l.issued += n
	l.mu.Unlock()
	bodies := make([]string, n)
	for i := range bodies {
		bodies[i] = fmt.Sprintf("%-*d", l.size, first+i)
	}
	if err := c.Do(command(bodies)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range n {
		l.acked[first+i] = true
	}
	return nil
}

func mpub(bodies []string) string { return harness.MPub("t", bodies...) }

func (l *ledger) recordFinish(channel string, number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.finished[channel][number]++
}

// recordDiscard records that a channel was emptied or deleted. A later delivery of one of its messages
// counts as a duplicate.
func (l *ledger) recordDiscard(channel string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for number := range l.acked {
		l.finished[channel][number] = max(l.finished[channel][number], 1)
	}
}

// outstanding returns approximately how many acknowledged messages a channel has not finished.
func (l *ledger) outstanding(channel string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked) - len(l.finished[channel])
}

func (l *ledger) acknowledged() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked)
}

// missing counts the acknowledged messages that a channel has not finished. The error describes them.
func (l *ledger) missing() (total int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, channel := range channels {
		lost, first, last := 0, l.issued, 0
		for number := range l.acked {
			if l.finished[channel][number] == 0 {
				lost, first, last = lost+1, min(first, number), max(last, number)
			}
		}
		total += lost
		if lost > 0 {
			err = errors.Join(err, fmt.Errorf("channel %s lacks %d of %d messages, between numbers %d and %d", channel, lost, len(l.acked), first, last))
		}
	}
	return total, err
}

// duplicates returns how often a message was finished again, in all channels.
func (l *ledger) duplicates() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, finished := range l.finished {
		for _, times := range finished {
			n += times - 1
		}
	}
	return n
}

// publish publishes n messages to topic t, all of which must be acknowledged.
func (s *site) publish(b *broker, n int) {
	s.t.Helper()
	c, err := harness.DialV2(b.TCP)
	s.must(err)
	defer c.Close()
	for batch := max(1, 200*bodySize/s.size); n > 0; n -= batch {
		s.must(s.send(c, min(n, batch), mpub))
	}
}

// connect calls serve with one connection to address after another, until stop is called or the test
// ends. stop waits for serve.
func (s *site) connect(address string, serve func(context.Context, *harness.V2Client)) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			if c, err := harness.DialV2(address); err == nil {
				release := context.AfterFunc(ctx, func() { c.Close() })
				serve(ctx, c)
				release()
				c.Close()
			}
		}
	})
	stop = func() { cancel(); running.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// publishSteadily publishes about 300 messages per second to address. Some are deferred.
func (s *site) publishSteadily(address string) (stop func()) {
	dpub := func(bodies []string) string { return harness.WithBody("DPUB t 700", bodies[0]) }
	return s.connect(address, func(_ context.Context, c *harness.V2Client) {
		for s.send(c, 9, mpub) == nil && s.send(c, 1, dpub) == nil {
			time.Sleep(30 * time.Millisecond)
		}
	})
}

// A handler returns finish, or the delay with which to requeue a message.
type handler func(ctx context.Context, number, attempts int) time.Duration

const finish time.Duration = -1

func finishAll(context.Context, int, int) time.Duration { return finish }

// consume consumes a channel of topic t at address.
func (s *site) consume(address, channel string, handle handler) (stop func()) {
	return s.connect(address, func(ctx context.Context, c *harness.V2Client) {
		out := bufio.NewWriter(c)
		for err := c.Do("SUB t " + channel + "\nRDY 200\n"); err == nil; {
			if c.R.Buffered() == 0 && out.Flush() != nil {
				return
			}
			var f harness.Frame
			if f, err = c.Next(time.Hour); err != nil || f.Kind != harness.FrameMessage {
				continue
			}
			_, attempts, id, body, _ := f.Message()
			number := s.numberOf(body)
			if delay := handle(ctx, number, int(attempts)); delay != finish {
				_, err = fmt.Fprintf(out, "REQ %s %d\n", id, delay.Milliseconds())
				continue
			}
			s.recordFinish(channel, number)
			_, err = io.WriteString(out, "FIN "+id+"\n")
		}
	})
}

func (s *site) numberOf(body string) int {
	number, err := strconv.Atoi(strings.TrimSpace(body))
	if err != nil || len(body) != s.size {
		s.t.Errorf("a message is delivered that was not accepted: %.200q (%d bytes, %d of them zero)", body, len(body), strings.Count(body, "\x00"))
	}
	return number
}

// consumeChannels consumes every channel on the given nsqds.
func (s *site) consumeChannels(handle handler, brokers ...*broker) (stop func()) {
	var stops []func()
	for _, b := range brokers {
		for _, channel := range channels {
			stops = append(stops, s.consume(b.TCP, channel, handle))
		}
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// wantNoLoss consumes from the running nsqds until every acknowledged message is finished in every
// channel and no message is left.
func (s *site) wantNoLoss() {
	s.t.Helper()
	if s.acknowledged() == 0 {
		s.t.Fatal("no message was acknowledged")
	}
	defer s.consumeChannels(finishAll, s.running()...)()
	// There is no overall timeout, because the speed depends on the machine.
	for left := math.MaxInt; left > 0; {
		s.await("more of the acknowledged messages are delivered", func() error {
			before := left
			var err error
			if left, err = s.missing(); left == before {
				return err
			}
			time.Sleep(50 * time.Millisecond)
			return nil
		})
	}
	s.awaitBacklog(0)
}

// wantExactlyOnce is wantNoLoss for scenarios that must not cause duplicates.
func (s *site) wantExactlyOnce() {
	s.t.Helper()
	s.wantNoLoss()
	if n := s.duplicates(); n > 0 {
		s.t.Errorf("%d messages were delivered twice", n)
	}
}

// A relay carries the connections from other nsqds to one nsqd.
type relay struct {
	rate      atomic.Int64 // limits each connection, in bytes per second; 0: no limit
	forwarded atomic.Int64 // bytes to the nsqd
	resets    atomic.Int64 // raising it closes the connections
}

// Rates of a relay, in bytes per second.
const (
	unlimited = 0
	slowRate  = 500_000
)

// addRelayed starts an nsqd that the others reach through a relay with the given rate.
func (s *site) addRelayed(rate int64, flags ...string) (*broker, *relay) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	s.must(err)
	r := new(relay)
	r.rate.Store(rate)
	b := s.prepare(append(flags, "--broadcast-tcp-port="+harness.PortOf(listener.Addr().String()))...)
	target := b.TCP
	var running sync.WaitGroup
	running.Go(func() {
		for {
			from, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { r.serve(s.t.Context(), from, target) })
		}
	})
	s.t.Cleanup(func() { listener.Close(); running.Wait() })
	b.start()
	return b, r
}

func (r *relay) serve(ctx context.Context, from net.Conn, target string) {
	var back sync.WaitGroup
	defer back.Wait()
	defer from.Close()
	to, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer to.Close()
	defer context.AfterFunc(ctx, func() { to.Close() })()
	back.Go(func() { io.Copy(from, to); from.Close() })
	buffer := make([]byte, 16<<10)
	for resets := r.resets.Load(); r.resets.Load() == resets; {
		n, err := from.Read(buffer)
		if _, errWrite := to.Write(buffer[:n]); err != nil || errWrite != nil {
			return
		}
		r.forwarded.Add(int64(n))
		if rate := r.rate.Load(); rate != unlimited {
			time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
		}
	}
}
