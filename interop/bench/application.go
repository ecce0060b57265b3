package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

// maxOutstanding is the number of outstanding deliveries at which publishers wait, so that a run does
// not measure the growth of a backlog. With the batches in progress, it fits the default memory queue.
const maxOutstanding = 9000

// An application runs the go-nsq clients of a workload. A message body starts with the time of its
// publish in Unix nanoseconds.
type application struct {
	workload
	prefix  string // of the topics' names
	nsqds   []*daemon
	proxy   string      // the publishers' address; empty: those of the nsqds
	tls     *tls.Config // nil: no TLS
	created time.Time
	workers []*worker
	// connect returns the connection of publisher i. It is connectToNSQD, except for HTTP or another broker.
	connect func(i int) (sender, error)

	published, handled, redelivered atomic.Int64
	recording                       atomic.Bool
	// stopPublishers waits for the publishers and returns their first error. It may be called again.
	stopPublishers func() error

	mu               sync.Mutex
	publishLatencies samples
}

// traffic holds what the clients of an application have measured.
type traffic struct {
	latencies        samples // one per delivery
	publishLatencies samples // until the acknowledgement; only for a workload with a rate
	publishes        int     // messages
	took             time.Duration
	timeouts         int
}

func (t traffic) deliveries() int { return len(t.latencies) }

// newApplication returns an application without clients. The caller must call stop.
func newApplication(w workload, prefix string, nsqds []*daemon) *application {
	a := &application{workload: w, prefix: prefix, nsqds: nsqds, created: time.Now(), stopPublishers: func() error { return nil }}
	a.connect = a.connectToNSQD
	if w.overHTTP {
		a.connect = a.connectOverHTTP
	}
	return a
}

func (a *application) topic(i int) string { return a.prefix + strconv.Itoa(i) }

func (a *application) outstanding() int64 {
	return a.published.Load()*int64(a.channels) - a.handled.Load()
}

// start calls subscribe. A workload without a backlog then starts its traffic, and start returns after
// warmUp.
func (a *application) start(warmUp time.Duration) error {
	if err := a.subscribe(); err != nil || a.backlog > 0 {
		return err
	}
	a.startPublishers()
	time.Sleep(warmUp)
	return nil
}

func (a *application) clientConfig() *nsq.Config {
	cfg := nsq.NewConfig()
	cfg.TlsV1, cfg.TlsConfig = a.tls != nil, a.tls
	cfg.DialTimeout, cfg.WriteTimeout = readyTimeout, readyTimeout // the default of 1 s would fail a run on a busy machine
	return cfg
}

// subscribe connects each consumer to all nsqds. With a backlog, the consumers stay paused.
func (a *application) subscribe() error {
	cfg := a.clientConfig()
	cfg.MaxInFlight, cfg.MaxAttempts = 0, 0
	if a.msgTimeout > 0 {
		cfg.MsgTimeout, cfg.HeartbeatInterval = a.msgTimeout, a.msgTimeout/2 // the proportion of the defaults
	}
	for i := range a.topics * a.channels {
		consumer, err := nsq.NewConsumer(a.topic(i/a.channels), fmt.Sprintf("channel-%d", i%a.channels), cfg)
		if err != nil {
			return err
		}
		w := &worker{app: a, consumer: consumer, seen: make(map[nsq.MessageID]bool)}
		consumer.SetLogger(nil, nsq.LogLevelError)
		consumer.AddHandler(w)
		a.workers = append(a.workers, w)
		for _, d := range a.nsqds {
			if err := consumer.ConnectToNSQD(d.tcp); err != nil {
				return err
			}
		}
	}
	// go-nsq does not wait for the response to SUB.
	err := a.awaitTotal("consumers", len(a.workers)*len(a.nsqds), func(t channelTotals) int { return t.Clients })
	if err != nil || a.backlog > 0 {
		return err
	}
	a.setMaxInFlight(a.maxInFlight)
	return nil
}

// createChannels creates all channels on all nsqds, without consumers.
func (a *application) createChannels() error {
	return each(a.topics*len(a.nsqds), 2*len(a.nsqds), func(i int) error {
		d, topic := a.nsqds[i%len(a.nsqds)], a.topic(i/len(a.nsqds))
		targets := []string{"/topic/create?topic=" + topic}
		for n := range a.channels {
			targets = append(targets, fmt.Sprintf("/channel/create?topic=%s&channel=channel-%d", topic, n))
		}
		for _, target := range targets {
			if err := wantOK(post(d.http, target, "")); err != nil {
				return fmt.Errorf("POST %s%s: %w", d.http, target, err)
			}
		}
		return nil
	})
}

// addWorkers returns n new workers for the consumers of another broker.
func (a *application) addWorkers(n int) []*worker {
	for range n {
		a.workers = append(a.workers, &worker{app: a})
	}
	return a.workers[len(a.workers)-n:]
}

func (a *application) setMaxInFlight(n int) {
	for _, w := range a.workers {
		w.mu.Lock()
		w.idleSince = time.Now()
		w.mu.Unlock()
		w.consumer.ChangeMaxInFlight(n)
	}
}

// A sender is a publishing connection. It is safe for concurrent use.
type sender struct {
	send  func(topic string, bodies [][]byte) error // waits for the acknowledgement
	close func()
}

// connectToNSQD spreads the publishers over the nsqds, unless a proxy does.
func (a *application) connectToNSQD(i int) (sender, error) {
	producer, err := nsq.NewProducer(cmp.Or(a.proxy, a.nsqds[i%len(a.nsqds)].tcp), a.clientConfig())
	if err != nil {
		return sender{}, err
	}
	producer.SetLogger(nil, nsq.LogLevelError)
	return sender{close: producer.Stop, send: func(topic string, bodies [][]byte) error {
		switch {
		case len(bodies) > 1:
			return producer.MultiPublish(topic, bodies)
		case a.deferral > 0:
			return producer.DeferredPublish(topic, a.deferral, bodies[0])
		}
		return producer.Publish(topic, bodies[0])
	}}, nil
}

// eachPublisher runs the publishers, and waits for them. publish sends one batch.
func (a *application) eachPublisher(run func(i int, publish func(topic int) error) error) error {
	connect := a.connect
	if a.shared {
		conn, err := a.connect(0)
		if err != nil {
			return err
		}
		defer conn.close()
		connect = func(int) (sender, error) { return sender{send: conn.send, close: func() {}}, nil }
	}

	return each(a.publishers, a.publishers, func(i int) error {
		conn, err := connect(i)
		if err != nil {
			return err
		}
		defer conn.close()
		return run(i, a.publisher(conn))
	})
}

// publisher returns a function that sends one batch on conn. It is not safe for concurrent use.
func (a *application) publisher(conn sender) func(topic int) error {
	body := slices.Repeat([]byte{'x'}, a.size)
	bodies := slices.Repeat([][]byte{body}, a.batch)
	return func(topic int) error {
		a.published.Add(int64(a.batch))
		sent := time.Now()
		binary.BigEndian.PutUint64(body, uint64(sent.UnixNano()))
		err := conn.send(a.topic(topic), bodies)
		if a.rate > 0 && a.recording.Load() {
			a.mu.Lock()
			a.publishLatencies = append(a.publishLatencies, time.Since(sent))
			a.mu.Unlock()
		}
		return err
	}
}

// useAllQueues publishes from each publisher to each topic, and waits for the deliveries. A light load
// would otherwise measure the creation of files.
func (a *application) useAllQueues() error {
	err := a.eachPublisher(func(_ int, publish func(int) error) error { return each(a.topics, 1, publish) })
	if err != nil {
		return err
	}
	return a.awaitDeliveries()
}

// startPublishers publishes to random topics until stopPublishers is called.
func (a *application) startPublishers() {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	a.stopPublishers = sync.OnceValue(func() error {
		cancel()
		return <-result
	})
	begun := time.Now()
	var turns atomic.Int64
	go func() {
		result <- a.eachPublisher(func(i int, publish func(int) error) error {
			random := rand.New(rand.NewPCG(uint64(i), 0))
			for ctx.Err() == nil {
				if a.outstanding() >= maxOutstanding {
					time.Sleep(2 * time.Millisecond)
					continue
				}
				if a.rate > 0 {
					time.Sleep(time.Until(begun.Add(time.Duration(turns.Add(1)) * time.Second / time.Duration(a.rate))))
				}
				if err := publish(random.IntN(a.topics)); err != nil {
					return err
				}
			}
			return nil
		})
	}()
}

// fill publishes the backlog, and waits until the channels hold it.
func (a *application) fill() error {
	err := a.eachPublisher(func(i int, publish func(int) error) error {
		for n := i; n < a.topics*a.backlog/a.batch; n += a.publishers {
			if err := publish(n % a.topics); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return a.awaitTotal("queued messages", int(a.outstanding()), func(t channelTotals) int { return t.Depth })
}

// measure records deliveries until limit has passed or the backlog is consumed. It publishes the
// backlog first, unless fill was called.
func (a *application) measure(limit time.Duration) (t traffic, err error) {
	if a.backlog > 0 && a.published.Load() == 0 {
		if err := a.fill(); err != nil {
			return t, err
		}
	}
	begun, before := time.Now(), a.published.Load()
	a.recording.Store(true)
	if a.backlog > 0 {
		a.setMaxInFlight(a.maxInFlight)
	}
	for time.Since(begun) < limit && (a.backlog == 0 || a.outstanding() > 0) {
		time.Sleep(10 * time.Millisecond)
	}
	a.recording.Store(false)
	t.took, t.publishes = time.Since(begun), int(a.published.Load()-before)

	a.mu.Lock()
	t.publishLatencies, a.publishLatencies = a.publishLatencies, nil
	a.mu.Unlock()
	for _, w := range a.workers {
		w.mu.Lock()
		t.latencies = append(t.latencies, w.latencies...)
		w.latencies = nil
		w.mu.Unlock()
	}
	return t, nil
}

// conclude stops the traffic, and adds the timeouts to t.
func (a *application) conclude(t *traffic) error {
	publishErr := a.stopPublishers()
	if t.deliveries() == 0 {
		return cmp.Or(publishErr, errors.New("no message was delivered"))
	}
	// Upstream's /stats waits for each busy disk queue, so a request can time out. With the many backlogs
	// of a restart, it can take minutes.
	if a.restart {
		t.timeouts = int(a.redelivered.Load())
		return publishErr
	}
	a.setMaxInFlight(0)
	err := eventually("nsqd reports its timeouts", func() error {
		totals, err := a.totals()
		t.timeouts = totals.Timeouts
		return err
	})
	return cmp.Or(publishErr, err)
}

// drain consumes until there are as many deliveries as the published messages require.
func (a *application) drain() error {
	a.setMaxInFlight(a.maxInFlight)
	return a.awaitDeliveries()
}

// finish stops the publishers, and waits for the delivery of their messages.
func (a *application) finish() error {
	if err := a.stopPublishers(); err != nil {
		return err
	}
	return a.awaitDeliveries()
}

func (a *application) awaitDeliveries() error {
	return eventually("all messages are delivered", func() error {
		n := a.outstanding()
		if n > 0 {
			return fmt.Errorf("%d deliveries are missing", n)
		}
		return nil
	})
}

// stop disconnects all clients.
func (a *application) stop() {
	a.stopPublishers() // conclude reports the error
	for _, w := range a.workers {
		w.consumer.Stop()
	}
	for _, w := range a.workers {
		<-w.consumer.StopChan
	}
}

// channelTotals holds counters of /stats, of one channel or summed.
type channelTotals struct {
	Depth    int `json:"depth"`
	Clients  int `json:"client_count"`
	Timeouts int `json:"timeout_count"`
}

// totals returns the sums over the application's channels on all nsqds.
func (a *application) totals() (sum channelTotals, err error) {
	for _, d := range a.nsqds {
		var stats struct {
			Topics []struct {
				Name     string `json:"topic_name"`
				Channels []struct {
					Name string `json:"channel_name"`
					channelTotals
				}
			}
		}
		if err := getJSON(d.http, "/stats?format=json&include_mem=false&include_clients=false", &stats); err != nil {
			return sum, err
		}
		for _, t := range stats.Topics {
			for _, c := range t.Channels {
				if strings.HasPrefix(t.Name, a.prefix) && strings.HasPrefix(c.Name, "channel-") {
					sum = channelTotals{sum.Depth + c.Depth, sum.Clients + c.Clients, sum.Timeouts + c.Timeouts}
				}
			}
		}
	}
	return sum, nil
}

// awaitTotal waits until one of the totals is at least want.
func (a *application) awaitTotal(what string, want int, of func(channelTotals) int) error {
	return eventually(fmt.Sprintf("the channels have %d %s", want, what), func() error {
		totals, err := a.totals()
		if err == nil && of(totals) < want {
			err = fmt.Errorf("they have %d", of(totals))
		}
		return err
	})
}

// A worker is the consumer of one channel.
type worker struct {
	app      *application
	consumer *nsq.Consumer
	seen     map[nsq.MessageID]bool // the handled part of a backlog

	mu        sync.Mutex
	idleSince time.Time
	latencies samples
}

// HandleMessage implements nsq.Handler. The latency of a message starts at its publish. After a restart,
// it starts when the handler becomes idle. In a backlog, a redelivery takes time but does not count.
func (w *worker) HandleMessage(m *nsq.Message) error {
	a, arrived := w.app, time.Now()
	if len(m.Body) != a.size {
		return nil // from another publisher
	}
	since := time.Unix(0, int64(binary.BigEndian.Uint64(m.Body)))
	if since.Before(a.created) {
		return nil // from an interrupted run
	}
	time.Sleep(a.handling)
	w.mu.Lock()
	defer w.mu.Unlock()
	if a.restart {
		since, w.idleSince = w.idleSince, time.Now()
	}
	if a.backlog > 0 {
		if w.seen[m.ID] {
			a.redelivered.Add(1)
			return nil
		}
		w.seen[m.ID] = true
	}
	if a.recording.Load() {
		w.latencies = append(w.latencies, arrived.Sub(since))
	}
	a.handled.Add(1)
	return nil
}
