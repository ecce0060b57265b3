package main

import (
	"bytes"
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/host"
)

// networkVolumeDelay is added to each fsync to simulate a network volume.
const networkVolumeDelay = 2 * time.Millisecond

const (
	burstPublishes = 10_000
	loadedLines    = 3000

	// sharedProducerGoal is the lowest acceptable throughput, relative to a producer for each publisher.
	sharedProducerGoal = 0.9
	fsyncsPerLineGoal  = 0.05
)

// measurePipelining measures clients that publish much on one connection, to an nsqd that syncs each
// publish to a slow disk.
func measurePipelining(b *bench) error {
	if _, err := fsyncTracepoint(b.temp); err != nil {
		b.report.add(row{Group: b.group, What: "Pipelining", Verdict: notMeasured, Note: err.Error()})
		return nil
	}
	toNSQ := filepath.Join(b.temp, "to_nsq")
	if err := cmp.Or(b.buildNSQDs(), b.buildNSQCtl(), host.Build("..", toNSQ, "./cmd/to_nsq")); err != nil {
		return err
	}
	if err := b.addFsyncTime(networkVolumeDelay); err != nil {
		return err
	}

	separate := side{name: fmt.Sprint(services.publishers, " producers"), bin: b.nsqdBinary}
	b.duel(duel{
		what:  fmt.Sprintf("Publishes of %d goroutines that share one producer", services.publishers),
		sides: [2]side{b.sides()[0], separate}, goal: sharedProducerGoal,
		measure: func(s side) (float64, error) {
			return b.onSlowDisk(s, func(d *daemon) (float64, error) { return publishRate(d, s != separate, 2*b.window) })
		},
	})

	b.addLimitedRow(incidents("Failures in bursts of "+count(burstPublishes)+" `PublishAsync`"), 0, failuresInBurst)
	b.addLimitedRow(cost("Fsyncs per line: `to_nsq`", thousandths), fsyncsPerLineGoal, func(d *daemon) (float64, error) {
		return b.fsyncsPerLine(d, toNSQ, "--topic=t", "--nsqd-tcp-address="+d.tcp)
	})
	b.addLimitedRow(cost("Fsyncs per line: `nsqctl pub`", thousandths), fsyncsPerLineGoal, func(d *daemon) (float64, error) {
		return b.fsyncsPerLine(d, b.nsqctl, "pub", "t", "--nsqd-http-address="+d.http)
	})
	return nil
}

// addFsyncTime adds a row with the duration of an fsync that is delayed by delay.
func (b *bench) addFsyncTime(delay time.Duration) error {
	return withSlowFsyncs(delay, func() error {
		took, err := timeSyncs(b.temp, 200)
		if err == nil {
			b.report.add(row{Group: b.group, What: "Fsync time: 4 KiB written and synced", Ours: took.String()})
		}
		return err
	})
}

// onSlowDisk returns the result of load on a new nsqd with topic t, which syncs each publish to a slow disk.
func (b *bench) onSlowDisk(s side, load func(*daemon) (float64, error)) (result float64, err error) {
	err = withSlowFsyncs(networkVolumeDelay, func() error {
		defer b.scope()()
		d, err := b.startWithTopic(s, 1, syncEach)
		if err != nil {
			return err
		}
		defer d.end()

		result, err = load(d)
		return err
	})
	return result, err
}

// addLimitedRow adds the row of a load on a slow disk, whose result should not exceed limit.
func (b *bench) addLimitedRow(f figure, limit float64, load func(*daemon) (float64, error)) {
	o, ok := b.try(trial{figures: []figure{f}, ours: b.sides()[0], rounds: usualRounds, measure: func(s side) ([]float64, error) {
		result, err := b.onSlowDisk(s, load)
		return []float64{result}, err
	}})
	if !ok {
		return
	}

	result := o.ours[0]
	if f.summed {
		result = rates{result.sum()}
	}
	b.report.add(row{Group: b.group, What: f.what, Ours: f.show(result), Goal: fmt.Sprint("≤ ", limit), Verdict: verdict(result.median() <= limit)})
}

// publishRate returns the publishes per second of the services workload's publishers on one topic.
func publishRate(d *daemon, shared bool, during time.Duration) (float64, error) {
	w := services
	w.shared = shared
	app := newApplication(w, "topic-", []*daemon{d})

	begun := time.Now()
	err := app.eachPublisher(func(_ int, publish func(int) error) error {
		for time.Since(begun) < during {
			if err := publish(0); err != nil {
				return err
			}
		}
		return nil
	})
	return perSecond(int(app.published.Load()), time.Since(begun)), err
}

// failuresInBurst returns the number of failed publishes in a burst from a producer with go-nsq's
// default timeouts.
func failuresInBurst(d *daemon) (failures float64, err error) {
	producer, err := nsq.NewProducer(d.tcp, nsq.NewConfig())
	if err != nil {
		return 0, err
	}
	defer producer.Stop()
	producer.SetLogger(nil, nsq.LogLevelError)
	if err := producer.Ping(); err != nil { // connects
		return 0, err
	}

	body := make([]byte, services.size)
	responses := make(chan *nsq.ProducerTransaction, burstPublishes)
	sent := 0
	for range burstPublishes {
		if producer.PublishAsync("t", body, responses) == nil {
			sent++
		}
	}

	failures = burstPublishes
	for range sent {
		select {
		case response := <-responses:
			if response.Error == nil {
				failures--
			}
		case <-time.After(readyTimeout):
			return 0, fmt.Errorf("a publish had no response within %v", readyTimeout)
		}
	}
	return failures, nil
}

// fsyncsPerLine pipes loadedLines into a program that publishes them to topic t, and counts the fsyncs of d.
func (b *bench) fsyncsPerLine(d *daemon, program string, args ...string) (float64, error) {
	counter, err := processes{pids: []int{d.PID()}, dir: d.data}.countFsyncs()
	if err != nil {
		return 0, err
	}
	defer counter.close()

	loader := b.newProcess(filepath.Base(program), program, args...)
	line := append(slices.Repeat([]byte{'x'}, messageSize), '\n')
	loader.In = bytes.NewReader(slices.Repeat(line, loadedLines))
	if err := loader.Start(); err != nil {
		return 0, err
	}
	status, err := loader.Wait(readyTimeout)
	if err != nil {
		return 0, err
	}
	if status != 0 {
		return 0, fmt.Errorf("%s exited with status %d: %s", loader.Name, status, host.Tail(loader.Log, 5))
	}

	fsyncs, err := counter.read()
	return float64(fsyncs) / loadedLines, cmp.Or(err, d.settled("t", loadedLines))
}
