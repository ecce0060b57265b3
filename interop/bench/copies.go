package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// copied and alone name the sides with and without message replication.
const copied, alone = "copies=2", "copies=1"

// measureCopies compares --copies=2 with --copies=1. The primary and the replica run on the same
// machine. All sides share one registry, because a second one would take CPU time from them.
func measureCopies(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	registry, err := b.startCluster(ourRegistry)
	if err != nil {
		return err
	}
	sides := [2]side{{name: copied, bin: b.nsqdBinary}, {name: alone, bin: b.nsqdBinary, overhead: true}}
	start := func(s side) (*daemon, error) { return b.startCopied(s, registry, s.name == copied, unsynced, inMemory) }
	b.copiedFlow(sides, start)
	return b.copiedLatency(sides, start)
}

// startCopied starts an nsqd with topic t and one channel. If copies is set, it also starts a
// replica and waits until that is in sync.
func (b *bench) startCopied(s side, registry cluster, copies bool, flags ...string) (*daemon, error) {
	flags = append(flags, registry.lookupdFlags()...)
	if !copies {
		return b.startWithTopic(s, 1, flags...)
	}
	d, err := b.startReplicated(s, "", flags)
	if err != nil {
		return nil, err
	}
	return d, d.topic("t", 1)
}

// startReplicated is startNSQD with a replica that is in sync. flags must name a registry.
func (b *bench) startReplicated(s side, data string, flags []string) (*daemon, error) {
	keeper, err := b.startNSQD(side{name: "keeper", bin: s.bin}, "", flags...)
	if err != nil {
		return nil, err
	}
	d, err := b.startNSQD(s, data, append(flags, "--copies=2", "--copies-required=2", "--takeover-after=0")...)
	if err != nil {
		return nil, err
	}
	d.keeper = keeper
	return d, d.awaitSync()
}

// awaitSync waits until both the nsqd and its replica report that they are in sync. Either alone
// may not have noticed a restart of the other yet.
func (d *daemon) awaitSync() error {
	return eventually("the replica is in sync", func() error {
		type link struct{ Connected, Complete bool }
		var status [2]struct {
			Own  link
			Kept []link
		}
		for i, addr := range []string{d.keeper.http, d.http} {
			a, err := get(addr, "/copies")
			if err := wantOK(a, err); err != nil {
				return err
			}
			if err := json.Unmarshal(a.body, &status[i]); err != nil {
				return err
			}
		}
		if !slices.Contains(status[0].Kept, link{true, true}) || !status[1].Own.Complete {
			return fmt.Errorf("the replica reports %+v, and the primary %+v", status[0].Kept, status[1].Own)
		}
		return nil
	})
}

// measureResync restarts the primary and the replica of a large backlog. It measures the time from
// the start of the process until they are in sync, and the bytes that the primary writes meanwhile.
func measureResync(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	var started []*daemon
	defer func() {
		for _, d := range started {
			d.end()
		}
	}()
	queued := 2 * b.million
	primary := perSide(func(s side) (*daemon, error) {
		registry, err := b.startCluster(s)
		if err != nil {
			return nil, err
		}
		d, err := b.startCopied(s, registry, true, unsynced)
		if err != nil {
			return nil, err
		}
		started = append(started, d)
		return d, fillTopic(d.tcp, "t", queued)
	})
	const goal = 2 * time.Second
	for _, r := range []struct {
		what           string
		replica, crash bool
	}{
		{"a restart of the primary", false, false}, {"kill -9 of the primary", false, true},
		{"a restart of the replica", true, false}, {"kill -9 of the replica", true, true},
	} {
		figures := []figure{duration(fmt.Sprintf("Time until in sync after %s, %s queued", r.what, count(queued))), cost("Bytes sent after "+r.what, kibibytes)}
		o, ok := b.try(trial{figures: figures, ours: b.sides()[0], measure: func(s side) ([]float64, error) {
			d, err := primary(s)
			if err != nil {
				return nil, err
			}
			down := d
			if r.replica {
				down = d.keeper
			}
			took, written, err := d.resync(down, r.crash)
			return []float64{took.Seconds(), float64(written)}, err
		}})
		if !ok {
			continue
		}
		took, most, backlog := o.ours[0], slices.Max(o.ours[1]), int64(queued)*messageSize
		b.report.add(row{
			Group: "resync", What: figures[0].what,
			Ours: milliseconds(took), Goal: "≤ " + short(goal), Verdict: verdict(took.median() <= goal.Seconds()), Note: "median, from the start of the process",
		}, row{
			Group: "resync", What: figures[1].what, Ours: kibibytes(rates{most}),
			Goal: "≤ 1% of " + mebibytes(backlog), Verdict: verdict(int64(most) <= backlog/100),
			Note: "highest of all runs; an upper bound that includes everything the primary writes to sockets and files",
		})
	}
	return nil
}

// resync restarts down, which is d or its replica. It returns the time until they are in sync, and
// the bytes that d wrote in that time.
func (d *daemon) resync(down *daemon, crash bool) (took time.Duration, written int64, err error) {
	if crash {
		down.Kill()
	} else if err := down.Stop(); err != nil {
		return 0, 0, err
	}
	var before usage
	if down != d {
		if before, err = usageOf(d.Process); err != nil {
			return 0, 0, err
		}
	}
	begun := time.Now()
	if err := down.Start(); err != nil {
		return 0, 0, err
	}
	if err := d.awaitSync(); err != nil {
		return 0, 0, err
	}
	took = time.Since(begun)
	after, err := usageOf(d.Process)
	return took, after.since(before).written, err
}

// copiedFlow measures the throughput of publishing, of consuming, and of both at once.
func (b *bench) copiedFlow(sides [2]side, start func(side) (*daemon, error)) {
	const waiting = 400_000
	full := func(s side) (*daemon, error) {
		d, err := start(s)
		if err == nil {
			err = fillTopic(d.tcp, "t", waiting)
		}
		return d, err
	}
	mpub := func(producers int) func(*daemon) (int, time.Duration, error) {
		return func(d *daemon) (int, time.Duration, error) {
			n, took, err := publish(d.tcp, producers, mpubOf("t", batchSize, messageSize), b.window)
			return n * batchSize, took, err
		}
	}
	for _, r := range []struct {
		what  string
		goal  float64
		start func(side) (*daemon, error)
		load  func(*daemon) (int, time.Duration, error)
	}{
		{"MPUB 200 × 200 B, 1 publisher", .5, start, mpub(1)},
		{"MPUB 200 × 200 B, 8 publishers", .7, start, mpub(8)},
		{"SUB, RDY 2500, 4 consumers", 0, full, func(d *daemon) (int, time.Duration, error) { return finish(d.tcp, 4, waiting) }},
		{"MPUB to FIN, 1 publisher and consumer", .45, start, func(d *daemon) (int, time.Duration, error) { return pass(d.tcp, 1, b.window) }},
	} {
		b.costly(duel{
			sides: sides, what: r.what, goal: r.goal,
			note: "--copies=1 stores messages in memory, --copies=2 on two disks; both nsqds and the clients share this machine",
		}, r.start, r.load)
	}
}

// finish consumes the given number of queued messages, and returns that number and the elapsed
// time.
func finish(addr string, consumers, messages int) (int, time.Duration, error) {
	clients, err := dialAllV2(addr, consumers)
	if err != nil {
		return 0, 0, err
	}
	defer closeAllV2(clients)
	var got atomic.Int64
	begun := time.Now()
	err = each(consumers, consumers, func(i int) error {
		if err := clients[i].subscribe("t", "c0", readyCount); err != nil {
			return err
		}
		err := clients[i].consume(func([]byte) bool {
			if got.Add(1) == int64(messages) {
				closeAllV2(clients)
			}
			return true
		})
		if got.Load() < int64(messages) {
			return err
		}
		return nil // the connections were closed after the last message
	})
	return messages, time.Since(begun), err
}

// copiedLatency measures the latency of a single PUB. The goal allows replication one extra
// round trip and one disk sync.
func (b *bench) copiedLatency(sides [2]side, start func(side) (*daemon, error)) error {
	sync, err := timeSyncs(b.temp, 200)
	if err != nil {
		return err
	}
	const what = "Single PUB latency, 200 B, 1 publisher, "
	figures := []figure{duration(what + "p50"), duration(what + "p99")}
	o, ok := b.try(trial{figures: figures, ours: sides[0], peers: sides[1:], rounds: usualRounds, measure: func(s side) ([]float64, error) {
		d, err := start(s)
		if err != nil {
			return nil, err
		}
		defer d.end()
		took, err := roundTrips(d.tcp, withBody("PUB t", make([]byte, messageSize)), b.window)
		return took.medianAndTail(), err
	}})
	if !ok {
		return nil
	}
	for n, syncTime := range sync.medianAndTail() {
		r := duel{
			what: figures[n].what, sides: sides, smaller: true, show: milliseconds, limit: 2*o.peers[0][n].median() + syncTime,
			note: "goal: twice the latency of an unreplicated PUB, plus one disk sync",
		}.row([2]rates{o.ours[n], o.peers[0][n]})
		r.Group = "copies"
		b.report.add(r)
	}
	return nil
}

// roundTrips sends command repeatedly for the given duration, and returns the latency of each
// response.
func roundTrips(addr string, command []byte, during time.Duration) (took samples, err error) {
	c, err := dialV2(addr, `{}`)
	if err != nil {
		return nil, err
	}
	defer c.conn.Close()
	for begun := time.Now(); time.Since(begun) < during; {
		sent := time.Now()
		if err := c.do(command); err != nil {
			return nil, err
		}
		took = append(took, time.Since(sent))
	}
	return took, nil
}
