package main

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"
)

// copied and alone name the sides with and without message replication.
const copied, alone = "copies=2", "copies=1"

// measureCopies compares --copies=2 with --copies=1 and with replicated JetStream. The primary
// and the replica run on the same machine.
func measureCopies(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	registry, err := b.startCluster()
	if err != nil {
		return err
	}
	start := func(s side) (*daemon, error) { return b.startCopied(registry, s.name == copied, inMemory) }
	for _, rows := range []func(*bench, func(side) (*daemon, error)) error{copiedFlow, copiedLatency} {
		if err := rows(b, start); err != nil {
			return err
		}
	}
	return b.besideJetStream("copies", storages[1:], 3, replicasNote, func(flag string) (*daemon, error) { return b.startCopied(registry, true, flag) })
}

// replicasNote describes how the guarantees of the two systems differ.
const replicasNote = "nsqd: 2 copies, an MPUB is acknowledged as a whole; JetStream: 3 replicas, each message is acknowledged when 2 replicas have it; by default, neither syncs before acknowledging"

// startCopied starts an nsqd with topic t and one channel. If copies is set, it also starts a
// replica and waits until that is in sync.
func (b *bench) startCopied(registry cluster, copies bool, flags ...string) (*daemon, error) {
	for _, addr := range registry.tcpAddrs() {
		flags = append(flags, "--lookupd-tcp-address="+addr)
	}
	s := side{"nsqd", b.nsqdBinary}
	if !copies {
		return b.startWithTopic(s, 1, flags...)
	}
	keeper, err := b.startNSQD(side{"keeper", b.nsqdBinary}, "", flags...)
	if err != nil {
		return nil, err
	}
	d, err := b.startWithTopic(s, 1, append(flags, "--copies=2", "--copies-required=2", "--takeover-after=0")...)
	if err != nil {
		return nil, err
	}
	d.keeper = keeper
	return d, eventually("the replica is in sync", func() error {
		a, err := get(d.http, "/copies")
		if err := wantOK(a, err); err != nil {
			return err
		}
		var status struct{ Own struct{ Complete bool } }
		if err := json.Unmarshal(a.body, &status); err != nil {
			return err
		}
		if !status.Own.Complete {
			return fmt.Errorf("%s", a.body)
		}
		return nil
	})
}

// copiedFlow measures the throughput of publishing, of consuming, and of both at once.
func copiedFlow(b *bench, start func(side) (*daemon, error)) error {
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
		{"MPUB 200 × 200 B, 8 publishers", .5, start, mpub(8)},
		{"SUB, RDY 2500, 4 consumers", 0, full, func(d *daemon) (int, time.Duration, error) { return finish(d.tcp, 4, waiting) }},
		{"MPUB to FIN, 1 publisher and consumer", 0, start, func(d *daemon) (int, time.Duration, error) { return pass(d.tcp, 1, 1, b.window) }},
	} {
		err := b.costly(duel{
			group: "copies", sides: [2]side{{name: copied}, {name: alone}}, what: r.what, goal: r.goal,
			note: "--copies=1 stores messages in memory, --copies=2 on two disks; both nsqds and the clients share this machine",
		}, r.start, r.load)
		if err != nil {
			return err
		}
	}
	return nil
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
func copiedLatency(b *bench, start func(side) (*daemon, error)) error {
	sync, err := timeSyncs(b.temp, 200)
	if err != nil {
		return err
	}
	var took [2]samples
	for range min(b.turns, 3) {
		for i, name := range []string{copied, alone} {
			d, err := start(side{name: name})
			if err != nil {
				return err
			}
			some, err := roundTrips(d.tcp, withBody("PUB t", make([]byte, messageSize)), b.window)
			d.end()
			if err != nil {
				return err
			}
			took[i] = append(took[i], some...)
		}
	}
	for _, q := range []struct {
		name string
		of   float64
	}{{"p50", .5}, {"p99", .99}} {
		two, one := took[0].quantile(q.of), took[1].quantile(q.of)
		most := 2*one + sync.quantile(q.of)
		b.report.add(row{
			Group: "copies", What: "Single PUB latency, 200 B, 1 publisher, " + q.name, Ours: short(two), Peer: alone + " " + short(one),
			Ratio: fmt.Sprintf("%.2f", float64(two)/float64(one)), Goal: "≤ " + short(most), Verdict: verdict(two <= most),
			Note: "goal: twice the latency of an unreplicated PUB, plus one disk sync",
		})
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
