package main

import (
	"fmt"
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

// tenfold measures both sides at each size and adds the row. It returns nsqraft's costs, and
// whether it added the row.
func (b *bench) tenfold(t tenfold) (ours [3]float64, ok bool) {
	show := t.show
	if show == nil {
		show = milliseconds
	}
	sizes, ok := b.trySizes(t.numbers, trial{figures: []figure{cost(t.what, show)}, rounds: usualRounds}, func(s side, n int) ([]float64, error) {
		result, err := t.measure(s, n)
		return []float64{result}, err
	})
	if !ok {
		return ours, false
	}
	b.report.add(t.row(sizes.ours(0), sizes.upstream()))
	return sizes.ours(0), true
}

// sizeOutcomes holds the outcome of a trial at each of three sizes.
type sizeOutcomes [3]outcome

// ours returns nsqraft's median of figure n at each size.
func (s sizeOutcomes) ours(n int) [3]float64 {
	return [3]float64{s[0].ours[n].median(), s[1].ours[n].median(), s[2].ours[n].median()}
}

// upstream returns upstream's first figure at each size.
func (s sizeOutcomes) upstream() [3]float64 {
	return [3]float64{s[0].peers[0][0].median(), s[1].peers[0][0].median(), s[2].peers[0][0].median()}
}

// trySizes runs a trial against upstream for each size. model provides its figures and rounds. ok
// is true if all three trials yield rows.
func (b *bench) trySizes(numbers [3]int, model trial, measure func(s side, n int) ([]float64, error)) (sizes sizeOutcomes, ok bool) {
	ok = true
	for k, n := range numbers {
		t := model
		t.ours, t.peers, t.peerOnce, t.figures = b.sides()[0], []side{b.sides()[1]}, true, nil
		for _, f := range model.figures {
			t.figures = append(t.figures, cost(f.what+"; N = "+count(n), f.show))
		}
		t.measure = func(s side) ([]float64, error) {
			defer b.scope()()
			return measure(s, n)
		}
		var measured bool
		sizes[k], measured = b.try(t)
		ok = ok && measured
	}
	return sizes, ok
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
		Group: "growth", What: t.what + atSizes(t.numbers),
		Ours: strings.Join(own, " / "), Peer: "upstream " + strings.Join(peer, " / "), Ratio: strings.Join(ratios, " / "), Worse: behind,
		Goal: fmt.Sprintf("at most %d × the cost for 10 × the size", maxGrowth), Verdict: verdict(growth <= maxGrowth),
	}
}

// measureGrowth measures how the log grows over time and how costs grow with workload size.
func measureGrowth(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	if err := measureDay(b); err != nil {
		b.fail("Unbatched mutations", err)
	}
	large := [3]int{b.million / 100, b.million / 10, b.million}
	b.tenfold(tenfold{what: "Memory for N queued messages of 200 B", numbers: large, show: size, measure: func(s side, n int) (float64, error) { return b.waiting(s, n, 1) }})
	b.registryGrowth(large)
	b.tenfold(tenfold{what: "CPU for 4,000 deferred messages with N idle consumers", numbers: [3]int{30, 300, 3000}, measure: b.fallingDue})
	b.tenfold(tenfold{what: "200 consumers connect and disconnect with N idle consumers", numbers: [3]int{30, 300, 3000}, measure: b.comingAndGoing})
	b.tenfold(tenfold{what: "Time to the first message after a restart with N deferred messages, --sync-every=1", numbers: large, measure: b.behindDeferred})
	if took, ok := b.tenfold(tenfold{what: "Creating 100 topics of one message each with N existing topics, --sync-every=1", numbers: [3]int{100, 1000, 10_000}, measure: b.newTopics}); ok {
		r := duel{
			what: "Creating 100 topics with 10,000 existing topics, --sync-every=1", sides: [2]side{1: {name: "with 100 topics", overhead: true}}, smaller: true, show: milliseconds, goal: 2,
		}.row([2]rates{took[2:], took[:1]})
		r.Group = "growth"
		b.report.add(r)
	}
	b.tenfold(tenfold{what: "Shutdown time with N non-empty topics", numbers: [3]int{50, 500, 5000}, measure: b.stopping})
	b.takeoverGrowth()
	return nil
}

func size(r rates) string { return mebibytes(int64(r.median())) }

// atSizes returns the end of a row's name that lists its sizes.
func atSizes(n [3]int) string {
	return fmt.Sprintf("; N = %s / %s / %s", count(n[0]), count(n[1]), count(n[2]))
}

// registryGrowth measures the CPU time of registrations, and how long a new member then takes to
// join, for three registry sizes.
func (b *bench) registryGrowth(numbers [3]int) {
	const joins = "A member joins with N registrations: "
	cpu := tenfold{what: "Member (or upstream nsqlookupd) CPU for N registrations", numbers: numbers}
	sizes, ok := b.trySizes(numbers, trial{
		figures: []figure{duration(cpu.what), duration(joins + "time until ready"), cost(joins+"bytes read", size)}, slow: true,
	}, b.registerAndJoin)
	if !ok {
		return
	}
	took, read := sizes.ours(1), sizes.ours(2)
	var times, bytes []string
	for k := range numbers {
		times, bytes = append(times, milliseconds(rates{took[k]})), append(bytes, size(rates{read[k]}))
	}
	b.report.add(cpu.row(sizes.ours(0), sizes.upstream()), row{
		Group: "growth", What: joins + "time until ready, and bytes read" + atSizes(numbers),
		Ours: strings.Join(times, " / ") + "; " + strings.Join(bytes, " / "),
		Goal: fmt.Sprintf("at most %d × the cost for 10 × the size", maxGrowth), Verdict: verdict(max(took[1]/took[0], took[2]/took[1]) <= maxGrowth),
	})
}

// registerAndJoin returns one nsqlookupd's CPU seconds for the given number of pipelined
// registrations. Except for upstream, it adds the seconds and the bytes that a new member then needs
// to become ready.
func (b *bench) registerAndJoin(s side, registrations int) ([]float64, error) {
	flags := []string{idle, grace}
	if b.isUpstream(s) {
		flags = flags[:1]
	}
	c, err := b.startRegistry(s, 1, flags...)
	if err != nil {
		return nil, err
	}
	before, err := usageOf(c[0].Process)
	if err != nil {
		return nil, err
	}
	conns, _, err := fill(c[0].tcp, registrations/perNSQD, perNSQD, registration)
	if err != nil {
		return nil, err
	}
	b.hold(conns)
	after, err := usageOf(c[0].Process)
	cpu := after.since(before).cpu.Seconds()
	if err != nil || b.isUpstream(s) {
		return []float64{cpu}, err
	}
	n, err := b.newNode("n4", b.temp)
	if err != nil {
		return nil, err
	}
	begun := time.Now()
	if err := b.startNode(s, n, "--join="+c[0].raft); err != nil {
		return nil, err
	}
	if err := eventually("the new member is ready", func() error { return wantOK(get(n.http, "/readyz")) }); err != nil {
		return nil, err
	}
	took := time.Since(begun)
	used, err := usageOf(n.Process)
	return []float64{cpu, took.Seconds(), float64(used.read)}, err
}

// registration returns the i-th of the perNSQD commands of a simulated nsqd.
func registration(nsqd, i int) string {
	return fmt.Sprintf("REGISTER topic-%d channel-%d", nsqd*topicsPerNSQD+i/channelsPerTopic, i%channelsPerTopic)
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
	d, err := b.startWithTopic(s, 1, unsynced)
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
	d, err := b.startWithTopic(s, 1, unsynced)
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
	d, err := b.startWithTopic(s, 1, unsynced, inMemory)
	if err != nil {
		return 0, err
	}
	defer d.end()
	if err := fillDeferred(d.tcp, deferred, messageSize); err != nil {
		return 0, err
	}
	if err := d.awaitChannels("t", channelStats{Deferred: deferred}); err != nil {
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
	data, err := b.dataWithTopics(topics, 1)
	if err != nil {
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
	d, err := b.startNSQD(s, "", unsynced)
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
