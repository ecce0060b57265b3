package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A workload describes an application that uses go-nsq. Each channel has one consumer with one
// handler.
type workload struct {
	name             string
	topics, channels int // channels is per topic
	size             int // of a message body, in bytes
	publishers       int
	shared           bool // the publishers use one connection, instead of one each
	overHTTP         bool // the publishers use /pub
	batch            int  // messages per publish
	maxInFlight      int
	handling         time.Duration // that the handler takes per message
	msgTimeout       time.Duration // 0: nsqd's default
	deferral         time.Duration // of a single publish, which is then a DPUB

	// backlog is the number of messages that each channel holds before its consumer starts, after which
	// nothing is published. If it is 0, publishers and consumers run concurrently.
	backlog int
	restart bool // nsqd restarts gracefully with the backlog
	stopped bool // the channels have no consumers
	rate    int  // publishes per second without a backlog; 0: unlimited

	windows int // longest duration of the measurement, in units of -window
	rounds  int // 0: usualRounds
}

var (
	services = workload{name: "Services", topics: 50, channels: 4, size: 1000, publishers: 32, batch: 1, maxInFlight: 200, windows: 3}
	// jobs is a handler of 0.75 s with the default timeout of 60 s, at 30 times the speed.
	jobs = workload{
		name: "Jobs", topics: 4, channels: 1, size: 200_000, publishers: 4, batch: 1, maxInFlight: 200,
		handling: 25 * time.Millisecond, msgTimeout: 2 * time.Second, backlog: 200, windows: 10, rounds: 2,
	}
	tenants = workload{
		name: "Tenants", topics: 250, channels: 4, size: 4000, publishers: 4, batch: 100, maxInFlight: 1,
		handling: 50 * time.Millisecond, backlog: 100, restart: true, windows: 5, rounds: 2,
	}
	firehose = workload{name: "Firehose", topics: 1, channels: 1, size: messageSize, publishers: 4, batch: batchSize, maxInFlight: readyCount, windows: 2}
)

// A configuration holds the flags of both nsqds.
type configuration struct {
	name           string
	ours, upstream []string
	replicated     bool // nsqraft's nsqd has a replica
}

// syncEach is nsqraft's default. An earlier release, as a baseline, needs the flag.
const syncEach = "--sync-every=1"

var (
	unsyncedFlags = configuration{name: "`" + unsynced + "`", ours: []string{unsynced}, upstream: []string{unsynced}}
	// Upstream writes every message to disk only without a memory queue, and it has no replication.
	diskFlags       = configuration{name: "`" + unsynced + " " + onDisk + "`", ours: []string{unsynced, onDisk}, upstream: []string{unsynced, onDisk}}
	durableFlags    = configuration{name: "`" + syncEach + "`", ours: []string{syncEach}, upstream: []string{syncEach, onDisk}}
	replicatedFlags = configuration{name: "`" + unsynced + " --copies=2`", ours: []string{unsynced}, upstream: []string{unsynced, onDisk}, replicated: true}

	configurations = []configuration{unsyncedFlags, diskFlags, durableFlags, replicatedFlags}
)

// measure compares the nsqds under w in each configuration.
func (w workload) measure(b *bench) error { return w.measureIn(b, configurations...) }

// measureSharedServices runs the services workload as a Go service does, with one producer.
func measureSharedServices(b *bench) error {
	w := services
	w.name, w.shared = "Services with one producer", true
	return w.measureIn(b, unsyncedFlags, durableFlags)
}

func (w workload) measureIn(b *bench, chosen ...configuration) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	shown := slices.Concat(clientMetrics, processMetrics)
	_, err := fsyncTracepoint(b.temp)
	if err == nil {
		shown = append(shown, fsyncMetric)
	} else {
		b.report.add(row{Group: b.group, What: w.name + ": " + fsyncMetric.what, Verdict: notMeasured, Note: err.Error()})
	}
	b.countFsyncs = err == nil
	for _, c := range chosen {
		b.compareWorkload(w, c, c.name, shown)
	}
	return nil
}

// minimalThroughput names the figure that only the firehose has.
const minimalThroughput = "throughput with minimal clients"

// measureFirehose also measures with this program's minimal clients, because go-nsq sends each FIN in
// its own system call and so limits the throughput.
func measureFirehose(b *bench) error {
	if err := firehose.measure(b); err != nil {
		return err
	}
	for _, c := range configurations {
		rows := b.alternate(func(s side) ([]float64, error) {
			defer b.scope()()
			d, err := b.startConfigured(firehose, c, s)
			if err != nil {
				return nil, err
			}
			defer d.end()
			n, took, err := pass(d.tcp, firehose.publishers, b.window)
			return []float64{perSecond(n, took)}, err
		}, duel{what: firehose.name + ", " + c.name + ": " + minimalThroughput})
		for _, r := range rows {
			r.Figure, r.Column, r.Cost = minimalThroughput, c.name, c.replicated
			b.report.add(r)
		}
	}
	return nil
}

// measureIdle compares the delivery latency of the services workload far below saturation.
func measureIdle(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	for _, rate := range []int{100, 2000} {
		w := services
		w.rate, w.windows = rate, 2
		b.compareWorkload(w, unsyncedFlags, count(rate)+" PUB/s", latencyMetrics)
	}
	return nil
}

// compareWorkload adds one row per metric. The rows form one column on the benchmark page, unless column is empty.
func (b *bench) compareWorkload(w workload, c configuration, column string, metrics []metric) {
	sides := b.sides()
	t := trial{name: strings.TrimSuffix(w.name+", "+column, ", "), ours: sides[0], peers: sides[1:], rounds: cmp.Or(w.rounds, usualRounds)}
	t.figures = figuresOf(t.name, metrics)
	t.measure = func(s side) ([]float64, error) {
		result, err := b.runWorkload(w, c, s)
		if err != nil {
			return nil, err
		}
		return result.values(metrics), nil
	}
	o, ok := b.try(t)
	if !ok {
		return
	}
	for n, m := range metrics {
		r := m.row(o.ours[n], o.peers[0][n])
		r.Group, r.What, r.Column = b.group, t.figures[n].what, column
		r.Cost = c.replicated && !m.summed // a second copy explains no timeout
		b.report.add(r)
	}
}

// runWorkload runs w once on a new nsqd.
func (b *bench) runWorkload(w workload, c configuration, s side) (r workloadResult, err error) {
	defer b.scope()()
	d, err := b.startConfigured(w, c, s)
	if err != nil {
		return r, err
	}
	defer d.end()
	app := newApplication(w, "topic-", []*daemon{d})
	defer app.stop()
	if w.restart {
		defer d.Kill() // before the consumers stop, which would wait for a busy nsqd
		err = b.restartWithBacklog(app, d, s)
		if err != nil {
			return r, err
		}
	}
	if err := app.start(b.window / 2); err != nil {
		return r, err
	}
	m, err := startMeter(d, b.countFsyncs)
	if err != nil {
		return r, err
	}
	r.traffic, err = app.measure(time.Duration(w.windows) * b.window)
	used, meterErr := m.stop()
	r.resources = used
	err = cmp.Or(err, meterErr, app.conclude(&r.traffic))
	return r, err
}

// startConfigured starts an nsqd that has the queues of w. They exist from the start, because upstream
// ignores the timeouts of a new channel for up to 5 s.
func (b *bench) startConfigured(w workload, c configuration, s side) (*daemon, error) {
	data, err := b.dataWithTopics(w.topics, w.channels)
	switch {
	case err != nil:
		return nil, err
	case b.isUpstream(s):
		return b.startNSQD(s, data, c.upstream...)
	case !c.replicated:
		return b.startNSQD(s, data, c.ours...)
	}
	registry, err := b.startCluster(s)
	if err != nil {
		return nil, err
	}
	return b.startReplicated(s, data, slices.Concat(c.ours, registry.lookupdFlags()))
}

// restartWithBacklog publishes the application's backlog to d, and restarts d gracefully.
func (b *bench) restartWithBacklog(app *application, d *daemon, s side) error {
	args := d.Args
	if b.isUpstream(s) && slices.Contains(args, syncEach) {
		// One fsync per message and channel would take minutes, and result in the same files.
		faster := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == syncEach })
		if err := d.restart(faster); err != nil {
			return err
		}
	}
	if err := app.fill(); err != nil {
		return err
	}
	return d.restart(args)
}

// runOnCluster runs the services workload on running nsqds, and prints the clients' figures. addresses
// lists their HTTP addresses. It returns an error unless every channel receives all its messages.
func runOnCluster(addresses string, window time.Duration) error {
	var nsqds []*daemon
	for address := range strings.SplitSeq(addresses, ",") {
		d, err := runningNSQD(address)
		if err != nil {
			return fmt.Errorf("-nsqd-http-address: %w", err)
		}
		nsqds = append(nsqds, d)
	}
	app := newApplication(services, "bench-", nsqds)
	defer app.stop()
	if err := app.start(window / 2); err != nil {
		return err
	}
	measured, err := app.measure(time.Duration(services.windows) * window)
	if err != nil {
		return err
	}
	if err := app.conclude(&measured); err != nil {
		return err
	}
	for _, m := range clientMetrics {
		fmt.Printf("%s: %s\n", m.what, m.show(rates{m.of(workloadResult{traffic: measured})}))
	}
	if err := app.drain(); err != nil {
		return err
	}
	fmt.Printf("published %s to the topics %s to %s, and delivered each to %d channels\n",
		counted(int(app.published.Load()), "message"), app.topic(0), app.topic(services.topics-1), services.channels)
	return nil
}
