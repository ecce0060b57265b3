package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// maxGrowth is the highest acceptable cost factor for a tenfold workload. A higher factor
// indicates superlinear growth.
const maxGrowth = 11

// A tenfold describes one row that measures a cost at three workload sizes, each ten times the
// previous one.
type tenfold struct {
	what    string
	numbers [3]int
	measure func(s side, n int) (float64, error) // seconds, unless show says otherwise
	show    func(rates) string
}

// tenfold measures nsqraft and then upstream, and adds the row.
func (b *bench) tenfold(t tenfold) error {
	var costs [2][3]float64
	for i, s := range b.sides() {
		for k, n := range t.numbers {
			cost, err := t.measure(s, n)
			if err != nil {
				return fmt.Errorf("%s: %s, %d: %w", t.what, s.name, n, err)
			}
			costs[i][k] = cost
		}
	}
	b.report.add(t.row(costs[0], costs[1]))
	return nil
}

// row formats the costs of both sides. The row is worse if nsqraft is behind at any size.
func (t tenfold) row(ours, upstream [3]float64) row {
	show := t.show
	if show == nil {
		show = milliseconds
	}
	var own, peer, ratios []string
	growth, behind := 0.0, false
	for k, cost := range ours {
		ratio := cost / upstream[k]
		own, peer = append(own, show(rates{cost})), append(peer, show(rates{upstream[k]}))
		ratios = append(ratios, fmt.Sprintf("%.1f", ratio))
		behind = behind || worse(ratio, true)
		if k > 0 && ours[k-1] > 0 {
			growth = max(growth, cost/ours[k-1])
		}
	}
	return row{
		Group: "growth", What: fmt.Sprintf("%s; N = %s / %s / %s", t.what, count(t.numbers[0]), count(t.numbers[1]), count(t.numbers[2])),
		Ours: strings.Join(own, " / "), Peer: "upstream " + strings.Join(peer, " / "), Ratio: strings.Join(ratios, " / "), Worse: behind,
		Goal: fmt.Sprintf("at most %d × the cost for 10 × the size", maxGrowth), Verdict: verdict(growth <= maxGrowth),
	}
}

// measureGrowth measures how the log grows over time and how costs grow with workload size.
func measureGrowth(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	errs := []error{measureDay(b)}
	b.killAll()
	for _, t := range []tenfold{
		{what: "Memory for N queued messages of 200 B", numbers: [3]int{10_000, 100_000, 1_000_000}, show: size, measure: func(s side, n int) (float64, error) { return b.waiting(s, n, 1) }},
		{what: "Member (or upstream nsqlookupd) CPU for N registrations", numbers: [3]int{10_000, 100_000, 1_000_000}, measure: b.registering},
		{what: "CPU for 4,000 deferred messages with N idle consumers", numbers: [3]int{30, 300, 3000}, measure: b.fallingDue},
		{what: "200 consumers connect and disconnect with N idle consumers", numbers: [3]int{30, 300, 3000}, measure: b.comingAndGoing},
		{what: "Time to the first message after a restart with N deferred messages, --sync-every=1", numbers: [3]int{10_000, 100_000, 1_000_000}, measure: b.behindDeferred},
		{what: "Creating 100 topics of one message each with N existing topics, --sync-every=1", numbers: [3]int{100, 1000, 10_000}, measure: b.newTopics},
		{what: "Shutdown time with N non-empty topics", numbers: [3]int{50, 500, 5000}, measure: b.stopping},
	} {
		errs = append(errs, b.tenfold(t))
		b.killAll()
	}
	return errors.Join(append(errs, b.joining())...)
}

func size(r rates) string { return mebibytes(int64(r.median())) }

// registering returns one nsqlookupd's CPU seconds for the given number of pipelined
// registrations.
func (b *bench) registering(s side, registrations int) (float64, error) {
	start := func() (cluster, error) { return b.startStock(1, idle) }
	if s.bin == b.nsqdBinary {
		start = func() (cluster, error) { return b.startCluster(idle, grace) }
	}
	c, err := start()
	if err != nil {
		return 0, err
	}
	defer b.killAll()
	before, err := usages(c[:1])
	if err != nil {
		return 0, err
	}
	conns, _, err := fill(c[0].tcp, registrations/perNSQD, perNSQD, registration)
	if err != nil {
		return 0, err
	}
	defer closeAll(conns)
	after, err := usages(c[:1])
	return after[0].since(before[0]).cpu.Seconds(), err
}

// registration returns the i-th of the perNSQD commands of a simulated nsqd.
func registration(nsqd, i int) string {
	return fmt.Sprintf("REGISTER topic-%d channel-%d", nsqd*topicsPerNSQD+i/channelsPerTopic, i%channelsPerTopic)
}

// joining measures how long a new member takes to join, for three registry sizes.
func (b *bench) joining() error {
	var times, bytes []string
	var before time.Duration
	growth := 0.0
	for _, registrations := range []int{10_000, 100_000, 1_000_000} {
		took, read, err := b.join(registrations)
		b.killAll()
		if err != nil {
			return err
		}
		if before > 0 {
			growth = max(growth, took.Seconds()/before.Seconds())
		}
		before = took
		times, bytes = append(times, short(took)), append(bytes, mebibytes(read))
	}
	b.report.add(row{
		Group: "growth", What: "A member joins with N registrations: time until ready, and bytes read; N = 10,000 / 100,000 / 1,000,000",
		Ours: strings.Join(times, " / ") + "; " + strings.Join(bytes, " / "),
		Goal: fmt.Sprintf("at most %d × the cost for 10 × the size", maxGrowth), Verdict: verdict(growth <= maxGrowth),
	})
	return nil
}

func (b *bench) join(registrations int) (took time.Duration, read int64, err error) {
	c, err := b.startCluster(idle, grace)
	if err != nil {
		return 0, 0, err
	}
	conns, _, err := fill(c[0].tcp, registrations/perNSQD, perNSQD, registration)
	if err != nil {
		return 0, 0, err
	}
	defer closeAll(conns)
	n, err := b.newNode("n4", b.temp)
	if err != nil {
		return 0, 0, err
	}
	begun := time.Now()
	if err := b.startNode(n, "--join="+c[0].raft); err != nil {
		return 0, 0, err
	}
	err = eventually("the new member is ready", func() error { return wantOK(get(n.http, "/readyz")) })
	took = time.Since(begun)
	if err != nil {
		return 0, 0, err
	}
	used, err := usageOf(n.Process)
	return took, used.read, err
}

// crowd connects n consumers with RDY 1 to topic t. They finish each message and count it in
// got. leave disconnects them.
func crowd(addr string, n int, got *atomic.Int64) (leave func(), err error) {
	clients, err := dialAllV2(addr, n)
	if err != nil {
		return nil, err
	}
	var consuming sync.WaitGroup
	leave = func() {
		closeAllV2(clients)
		consuming.Wait()
	}
	for _, c := range clients {
		if err := c.subscribe("t", "c0", 1); err != nil {
			leave()
			return nil, err
		}
		consuming.Go(func() {
			c.consume(func([]byte) bool { got.Add(1); return true }) // ends with the connection
		})
	}
	return leave, nil
}

func (b *bench) fallingDue(s side, consumers int) (float64, error) {
	const messages = 4000
	d, err := b.startWithTopic(s, 1)
	if err != nil {
		return 0, err
	}
	defer d.end()
	var got atomic.Int64
	leave, err := crowd(d.tcp, consumers, &got)
	if err != nil {
		return 0, err
	}
	defer leave()
	before, err := usageOf(d.Process)
	if err != nil {
		return 0, err
	}
	if err := deferAll(d.tcp, messages, func(i int) int { return 200 + i/4 }); err != nil { // 4 a millisecond
		return 0, err
	}
	err = eventually("all messages are delivered", func() error {
		if n := got.Load(); n < messages {
			return fmt.Errorf("%d delivered so far", n)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	after, err := usageOf(d.Process)
	return after.since(before).cpu.Seconds(), err
}

// deferAll publishes n messages to topic t, deferring message i by ms(i) milliseconds.
func deferAll(addr string, n int, ms func(i int) int) error {
	const producers = 8
	clients, err := dialAllV2(addr, producers)
	if err != nil {
		return err
	}
	defer closeAllV2(clients)
	return each(producers, producers, func(i int) error {
		for k := i; k < n; k += producers {
			if err := clients[i].do(withBody(fmt.Sprintf("DPUB t %d", ms(k)), make([]byte, messageSize))); err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *bench) comingAndGoing(s side, consumers int) (float64, error) {
	d, err := b.startWithTopic(s, 1)
	if err != nil {
		return 0, err
	}
	defer d.end()
	var got atomic.Int64
	leave, err := crowd(d.tcp, consumers, &got)
	if err != nil {
		return 0, err
	}
	defer leave()
	begun := time.Now()
	for range 200 {
		one, err := crowd(d.tcp, 1, &got)
		if err != nil {
			return 0, err
		}
		one()
	}
	return time.Since(begun).Seconds(), nil
}

func (b *bench) behindDeferred(s side, deferred int) (float64, error) {
	d, err := b.startWithTopic(s, 1, inMemory)
	if err != nil {
		return 0, err
	}
	defer d.end()
	if err := deferAll(d.tcp, deferred, func(int) int { return 1_800_000 }); err != nil {
		return 0, err
	}
	if err := d.Stop(); err != nil {
		return 0, err
	}
	begun := time.Now()
	again, err := b.startNSQD(s, d.data, "--sync-every=1")
	if err != nil {
		return 0, err
	}
	defer again.end()
	consumer, err := dialV2(again.tcp, "{}")
	if err != nil {
		return 0, err
	}
	defer consumer.conn.Close()
	if err := consumer.do(withBody("PUB t", make([]byte, messageSize))); err != nil {
		return 0, err
	}
	if err := consumer.subscribe("t", "c0", 1); err != nil {
		return 0, err
	}
	err = consumer.consume(func([]byte) bool { return false })
	return time.Since(begun).Seconds(), err
}

func (b *bench) newTopics(s side, topics int) (float64, error) {
	data := b.path(s.name + "-topics")
	if err := os.Mkdir(data, 0o755); err != nil {
		return 0, err
	}
	if err := os.WriteFile(filepath.Join(data, "nsqd.dat"), idleMetadata(topics, 1), 0o600); err != nil {
		return 0, err
	}
	d, err := b.startNSQD(s, data, "--sync-every=1")
	if err != nil {
		return 0, err
	}
	defer d.end()
	return fillTopics(d.tcp, 100)
}

// fillTopics publishes a message to each of n new topics, one after the other, and returns
// how many seconds that took.
func fillTopics(addr string, n int) (float64, error) {
	c, err := dialV2(addr, "{}")
	if err != nil {
		return 0, err
	}
	defer c.conn.Close()
	begun := time.Now()
	for i := range n {
		if err := c.do(withBody(fmt.Sprintf("PUB new-%d", i), make([]byte, messageSize))); err != nil {
			return 0, err
		}
	}
	return time.Since(begun).Seconds(), nil
}

func (b *bench) stopping(s side, topics int) (float64, error) {
	d, err := b.startNSQD(s, "")
	if err != nil {
		return 0, err
	}
	defer d.end()
	if _, err := fillTopics(d.tcp, topics); err != nil {
		return 0, err
	}
	begun := time.Now()
	err = d.Stop()
	return time.Since(begun).Seconds(), err
}
