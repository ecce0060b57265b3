package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/interop/host"
)

const (
	messageSize = 200
	batchSize   = 200 // messages of an MPUB
	readyCount  = 2500

	// unsynced acknowledges a publish before it is synced. It is upstream's default.
	unsynced = "--sync-every=2500"

	// With unsynced, inMemory keeps all messages of a run in memory, and onDisk keeps none.
	inMemory = "--mem-queue-size=3000000"
	onDisk   = "--mem-queue-size=0"

	// notWorse is the goal where nsqraft only has to match upstream. It allows for variation
	// between runs.
	notWorse = 1.1
	// halfCPU is the goal for the ratio of CPU time per message.
	halfCPU = 0.5
)

// queues are the two ways to keep messages, with the goal for each.
var queues = []struct {
	name, flag string
	goal       float64
}{{"memory", inMemory, 2}, {"disk", onDisk, 4}}

// measureNSQD compares nsqraft's nsqd with upstream's, using new daemons for each run.
func measureNSQD(b *bench) error {
	if err := b.buildNSQDsAndClients(); err != nil {
		return err
	}
	for _, rows := range []func(){b.publishing, b.consuming, b.latencies, b.syncing, b.queued, b.collecting, b.idling} {
		rows()
		b.killAll()
	}
	return nil
}

// publishing measures MPUB throughput with upstream's bench_writer.
func (b *bench) publishing() {
	for _, q := range queues {
		for _, producers := range []int{1, 8} {
			b.duel(duel{
				what: fmt.Sprintf("MPUB (bench_writer) 200 × 200 B, %s, %s, 1 channel", q.name, counted(producers, "publisher")), goal: q.goal,
				measure: func(s side) (float64, error) {
					d, err := b.startWithTopic(s, 1, unsynced, q.flag)
					if err != nil {
						return 0, err
					}
					defer d.end()
					return b.stockBench("bench_writer", producers, "-topic=t", "-nsqd-tcp-address="+d.tcp, "-runfor="+(b.window/2).String())
				},
			})
		}
	}
}

// measureSingles measures single publishes, where each publisher waits for the previous
// acknowledgement.
func measureSingles(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	body := make([]byte, messageSize)
	for _, load := range []struct {
		what                string
		flag                string
		command             string
		producers, channels int
	}{
		{"Single PUB 200 B, memory", inMemory, "PUB t", 1, 1},
		{"Single PUB 200 B, memory", inMemory, "PUB t", 16, 1},
		{"Single PUB 200 B, memory", inMemory, "PUB t", 256, 1},
		{"Single PUB 200 B, disk", onDisk, "PUB t", 1, 1},
		{"Single PUB 200 B, disk", onDisk, "PUB t", 16, 1},
		{"Single PUB 200 B, memory", inMemory, "PUB t", 16, 100},
		{"Single DPUB 200 B, deferred by one hour, memory", inMemory, "DPUB t 3600000", 16, 1},
	} {
		b.costly(duel{
			what: fmt.Sprintf("%s, %s, %s", load.what, counted(load.producers, "publisher"), counted(load.channels, "channel")), goal: 1.5, cpu: halfCPU,
		}, func(s side) (*daemon, error) { return b.startWithTopic(s, load.channels, unsynced, load.flag) }, func(d *daemon) (int, time.Duration, error) {
			return publish(d.tcp, load.producers, withBody(load.command, body), b.window/2)
		})
	}
	return nil
}

// consuming measures how fast upstream's bench_reader consumes prefilled channels.
func (b *bench) consuming() {
	during := b.window * 3 / 10
	for _, q := range queues {
		// More messages than can be consumed in that time. Upstream gets fewer, because it
		// fills a disk queue slowly.
		messages := map[string]int{"nsqraft-nsqd": 800_000, "upstream-nsqd": 400_000}
		if q.flag == onDisk {
			messages = map[string]int{"nsqraft-nsqd": 500_000, "upstream-nsqd": 120_000}
		}
		for _, load := range []struct{ consumers, channels int }{{1, 1}, {8, 1}, {8, 3}} {
			if q.flag == onDisk && load.consumers == 1 {
				continue // bench_reader is the limit
			}
			b.duel(duel{
				what: fmt.Sprintf("SUB with RDY 2500 (bench_reader), %s, %s", q.name, consumersOn(load.consumers, load.channels)), goal: q.goal,
				note: "the client, upstream's bench_reader, can be the bottleneck",
				measure: func(s side) (float64, error) {
					d, err := b.startWithTopic(s, load.channels, unsynced, q.flag)
					if err != nil {
						return 0, err
					}
					defer d.end()
					if err := fillTopic(d.tcp, "t", messages[s.name]); err != nil {
						return 0, err
					}
					if err := d.settled("t", messages[s.name]); err != nil {
						return 0, err
					}
					got := make([]float64, load.channels)
					err = each(load.channels, load.channels, func(i int) (err error) {
						got[i], err = b.stockBench("bench_reader", load.consumers, "-topic=t", fmt.Sprintf("-channel=c%d", i), "-nsqd-tcp-address="+d.tcp,
							"-runfor="+during.String(), "-rdy="+strconv.Itoa(readyCount))
						return err
					})
					total := 0.0
					for _, rate := range got {
						total += rate
					}
					return total, err
				},
			})
		}
	}
}

// pass publishes and consumes concurrently, and returns the number of finished messages and
// the elapsed time. Publishers wait when they are far ahead, so that the result does not
// measure backlog growth.
func pass(addr string, clients int, during time.Duration) (finished int, took time.Duration, err error) {
	const ahead = 50_000
	var published, got atomic.Int64
	var consumers, producers sync.WaitGroup
	subscribed, err := dialAllV2(addr, clients)
	if err != nil {
		return 0, 0, err
	}
	for _, c := range subscribed {
		if err := c.subscribe("t", "c0", readyCount); err != nil {
			return 0, 0, err
		}
		consumers.Go(func() {
			c.consume(func([]byte) bool { got.Add(1); return true }) // ends with the connection
		})
	}
	defer consumers.Wait()
	defer closeAllV2(subscribed)
	publishing, err := dialAllV2(addr, clients)
	if err != nil {
		return 0, 0, err
	}
	defer closeAllV2(publishing)
	command := mpubOf("t", batchSize, messageSize)
	errs := make([]error, clients)
	begun := time.Now()
	until := begun.Add(during)
	for i, c := range publishing {
		producers.Go(func() {
			for errs[i] == nil && time.Now().Before(until) {
				if published.Load()-got.Load() > ahead {
					runtime.Gosched()
					time.Sleep(time.Millisecond)
					continue
				}
				errs[i] = c.do(command)
				published.Add(batchSize)
			}
		})
	}
	producers.Wait()
	n := int(got.Load())
	took = time.Since(begun)
	if n == 0 {
		errs = append(errs, errors.New("no message was delivered"))
	}
	return n, took, errors.Join(errs...)
}

// syncing measures publish throughput with --sync-every=1.
func (b *bench) syncing() {
	for _, load := range []struct {
		what      string
		producers int
		command   []byte
		messages  int
	}{
		{"Single PUB 200 B", 1, withBody("PUB t", make([]byte, messageSize)), 1},
		{"Single PUB 200 B", 8, withBody("PUB t", make([]byte, messageSize)), 1},
		{"MPUB 200 × 200 B", 8, mpubOf("t", batchSize, messageSize), batchSize},
	} {
		b.duel(duel{
			what: fmt.Sprintf("%s, --sync-every=1, disk, %s, no channel", load.what, counted(load.producers, "publisher")), goal: 4,
			note: "nsqraft acknowledges after the sync; upstream may acknowledge before it",
			measure: func(s side) (float64, error) {
				d, err := b.startWithTopic(s, 0, onDisk, "--sync-every=1")
				if err != nil {
					return 0, err
				}
				defer d.end()
				n, took, err := publish(d.tcp, load.producers, load.command, b.window)
				return perSecond(n*load.messages, took), err
			},
		})
	}
}

var opsPerSecond = regexp.MustCompile(`([\d.]+)ops/s`)

// stockBench runs upstream's bench_writer or bench_reader and returns the messages per second
// that it reports. Those programs open GOMAXPROCS connections.
func (b *bench) stockBench(name string, connections int, args ...string) (float64, error) {
	cmd := exec.Command(filepath.Join(b.temp, name), args...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS="+strconv.Itoa(connections))
	cmd.SysProcAttr = host.DieWithParent()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("%s: %w\n%s", name, err, out[max(0, len(out)-1000):])
	}
	match := opsPerSecond.FindSubmatch(out)
	if match == nil {
		return 0, fmt.Errorf("%s printed no rate: %q", name, out)
	}
	return strconv.ParseFloat(string(match[1]), 64)
}

// consumersOn describes a number of consumers on each of a number of channels.
func consumersOn(consumers, channels int) string {
	if channels == 1 {
		return counted(consumers, "consumer") + " on 1 channel"
	}
	return fmt.Sprintf("%s on each of %d channels", counted(consumers, "consumer"), channels)
}
