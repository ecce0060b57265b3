package main

import (
	"fmt"
	"runtime"
	"slices"
	"time"
)

// measureSpecial compares the two nsqds in cases that the workloads do not cover.
func measureSpecial(b *bench) error {
	if err := b.buildNSQDsAndClients(); err != nil {
		return err
	}
	if err := b.endToEnd(); err != nil {
		return err
	}
	b.largeMemoryQueue()
	b.deferredMemory()
	b.largeShutdown()
	return nil
}

// largeMemoryQueue runs bench_writer with its default number of connections against the memory
// queue size that upstream's benchmark script uses.
func (b *bench) largeMemoryQueue() {
	const flag = "--mem-queue-size=1000000"
	b.duels(func(s side) ([]float64, error) {
		d, err := b.startWithTopic(s, 1, unsynced, flag)
		if err != nil {
			return nil, err
		}
		defer d.end()
		rate, err := b.stockBench("bench_writer", runtime.NumCPU(), "-topic=t", "-nsqd-tcp-address="+d.tcp, "-runfor="+b.window.String())
		if err != nil {
			return nil, err
		}
		used, err := usageOf(d.Process)
		return []float64{rate, float64(used.resident) / (rate * b.window.Seconds())}, err
	}, duel{
		what: "`bench_writer`, 200 B, `" + flag + "`, 1 channel", goal: 2.5,
	}, duel{
		what: "Memory (RSS) after that run, per published message", smaller: true, show: byteCount,
		note: "messages beyond the first million are on disk",
	})
}

// deferredMemory measures the resident memory with deferred messages and a connected consumer. Both
// cases hold the same number of bytes.
func (b *bench) deferredMemory() {
	const limit = 100 << 20
	for _, load := range []struct{ messages, size int }{{b.million, messageSize}, {b.million / 10, 10 * messageSize}} {
		b.duel(duel{
			what:    fmt.Sprintf("Memory (RSS) with %s deferred messages of %s B, `%s`, a consumer connected", count(load.messages), count(load.size), unsynced+" "+onDisk),
			smaller: true, limit: limit, peerOnce: true, show: size,
			note: "upstream runs with " + inMemory + ", because it drops the delay of a message that overflows the topic's memory queue",
			measure: func(s side) (float64, error) {
				flag := onDisk
				if b.isUpstream(s) {
					flag = inMemory
				}
				d, err := b.startWithTopic(s, 1, unsynced, flag)
				if err != nil {
					return 0, err
				}
				defer d.end()
				return d.residentWithDeferred(load.messages, load.size)
			},
		})
	}
}

// residentWithDeferred defers messages of size bytes by half an hour, and returns the resident
// memory in bytes once channel c0 holds them all.
func (d *daemon) residentWithDeferred(messages, size int) (float64, error) {
	consumer, err := dialV2(d.tcp, `{"heartbeat_interval":60000}`)
	if err != nil {
		return 0, err
	}
	defer consumer.conn.Close()
	if err := consumer.subscribe("t", "c0", readyCount); err != nil {
		return 0, err
	}
	if err := fillDeferred(d.tcp, messages, size); err != nil {
		return 0, err
	}
	if err := d.awaitChannels("t", channelStats{Deferred: messages}); err != nil {
		return 0, err
	}
	used, err := usageOf(d.Process)
	return float64(used.resident), err
}

// fillDeferred publishes messages of size bytes to topic t, each deferred by half an hour.
func fillDeferred(addr string, messages, size int) error {
	const perWrite = 100
	producer, err := dialV2(addr, `{"heartbeat_interval":-1}`)
	if err != nil {
		return err
	}
	defer producer.conn.Close()
	command := withBody("DPUB t 1800000", make([]byte, size))
	commands := slices.Repeat(command, perWrite)
	for sent := 0; sent < messages; sent += perWrite {
		n := min(perWrite, messages-sent)
		if err := producer.doAll(commands[:n*len(command)], n); err != nil {
			return err
		}
	}
	return nil
}

// largeShutdown measures how long a graceful shutdown takes to save large messages. A restart then
// checks that all were saved.
func (b *bench) largeShutdown() {
	const messages, size = 500, 1_000_000
	command := withBody("PUB t", make([]byte, size))
	b.duel(duel{
		what: "Shutdown time (SIGTERM) with 500 queued messages of 1 MB", goal: 1, smaller: true, show: milliseconds,
		measure: func(s side) (float64, error) {
			d, err := b.startWithTopic(s, 1, unsynced)
			if err != nil {
				return 0, err
			}
			defer d.end()
			c, err := dialV2(d.tcp, "{}")
			if err != nil {
				return 0, err
			}
			defer c.conn.Close()
			for range messages {
				if err := c.do(command); err != nil {
					return 0, err
				}
			}
			if err := d.settled("t", messages); err != nil {
				return 0, err
			}
			begun := time.Now()
			if err := d.Stop(); err != nil {
				return 0, err
			}
			took := time.Since(begun)
			if err := d.Start(); err != nil {
				return 0, err
			}
			return took.Seconds(), d.settled("t", messages)
		},
	})
}
