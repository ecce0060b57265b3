package main

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

// The shape of an application that uses go-nsq.
const (
	appMessageSize = 1000
	appProducers   = 8
	appHandlers    = 8
	appInFlight    = 200
	appRequeued    = 100  // one in this many messages is requeued once
	appSteadyRate  = 5000 // messages per second while the latency is measured
)

// endToEnd compares the nsqds, with TLS, as an application that uses go-nsq sees them.
// Throughput and CPU time are measured at saturation. Latency is measured at a rate that both sides
// sustain, because at saturation it only reflects the backlog.
func (b *bench) endToEnd() error {
	secure, err := b.newCertificate()
	if err != nil {
		return err
	}
	b.duels(func(s side) ([]float64, error) {
		d, err := b.startWithTopic(s, 1, append([]string{unsynced}, secure.flags...)...)
		if err != nil {
			return nil, err
		}
		defer d.end()
		steady, err := runApplication(d, secure.client, appSteadyRate, b.window)
		if err != nil {
			return nil, err
		}
		saturated, err := runApplication(d, secure.client, 0, 2*b.window)
		return []float64{saturated.rate, saturated.cpuPerMillion, steady.latencies.quantile(.99).Seconds()}, err
	}, duel{
		what: "go-nsq end to end, with TLS: throughput", goal: 1,
		note: fmt.Sprintf(unsynced+", 1 KB, single PUBs from %d producers, 1 consumer with %d in flight, 1 %% requeued", appProducers, appInFlight),
	}, duel{
		what: "go-nsq end to end, with TLS: nsqd's CPU per million messages", goal: 1, smaller: true, show: seconds,
	}, duel{
		what: fmt.Sprintf("go-nsq end to end, with TLS: p99 latency at %s messages/s", count(appSteadyRate)), goal: 1, smaller: true, show: milliseconds,
	})
	return nil
}

// An appResult holds the measurements of one run of an application.
type appResult struct {
	rate          float64 // messages finished per second while the producers ran
	cpuPerMillion float64 // seconds of nsqd's CPU time, until all messages were finished
	latencies     samples // from the publish to the delivery that finished the message
}

// runApplication publishes to topic t for the given duration, and waits until a consumer has
// finished every message. rate is in messages per second, and 0 means unlimited. secure is nil
// without TLS.
func runApplication(d *daemon, secure *tls.Config, rate int, during time.Duration) (r appResult, err error) {
	cfg := nsq.NewConfig()
	cfg.MaxInFlight, cfg.TlsV1, cfg.TlsConfig = appInFlight, secure != nil, secure
	silent := log.New(io.Discard, "", 0)
	handler := &appHandler{origin: time.Now()}
	consumer, err := nsq.NewConsumer("t", "c0", cfg)
	if err != nil {
		return r, err
	}
	consumer.SetLogger(silent, nsq.LogLevelError)
	consumer.AddConcurrentHandlers(handler, appHandlers)
	defer func() {
		consumer.Stop()
		<-consumer.StopChan
	}()
	if err := consumer.ConnectToNSQD(d.tcp); err != nil {
		return r, err
	}
	producers := make([]*nsq.Producer, appProducers)
	for i := range producers {
		if producers[i], err = nsq.NewProducer(d.tcp, cfg); err != nil {
			return r, err
		}
		producers[i].SetLogger(silent, nsq.LogLevelError)
		defer producers[i].Stop()
		if err := producers[i].Ping(); err != nil { // connects
			return r, err
		}
	}

	before, err := d.cpu()
	if err != nil {
		return r, err
	}
	var published atomic.Int64
	begun := time.Now()
	err = each(appProducers, appProducers, func(i int) error {
		body := make([]byte, appMessageSize)
		for time.Since(begun) < during {
			serial := published.Add(1)
			if rate > 0 {
				time.Sleep(time.Until(begun.Add(time.Duration(serial) * time.Second / time.Duration(rate))))
			}
			binary.BigEndian.PutUint64(body, uint64(serial))
			binary.BigEndian.PutUint64(body[8:], uint64(time.Since(handler.origin)))
			if err := producers[i].Publish("t", body); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return r, err
	}
	r.rate = perSecond(len(handler.finished()), time.Since(begun))
	err = eventually("all messages are finished", func() error {
		r.latencies = handler.finished()
		if int64(len(r.latencies)) != published.Load() {
			return fmt.Errorf("%d of %d are finished", len(r.latencies), published.Load())
		}
		return nil
	})
	if err != nil {
		return r, err
	}
	after, err := d.cpu()
	r.cpuPerMillion = (after - before).Seconds() / float64(len(r.latencies)) * 1e6
	return r, err
}

// An appHandler finishes messages, and requeues some on their first delivery. A body starts with a
// serial number and the time of the publish in nanoseconds since origin.
type appHandler struct {
	origin time.Time

	mu        sync.Mutex
	latencies samples
}

// HandleMessage implements nsq.Handler.
func (h *appHandler) HandleMessage(m *nsq.Message) error {
	if m.Attempts == 1 && binary.BigEndian.Uint64(m.Body)%appRequeued == 0 {
		m.RequeueWithoutBackoff(0)
		return nil
	}
	took := time.Since(h.origin) - time.Duration(binary.BigEndian.Uint64(m.Body[8:]))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latencies = append(h.latencies, took)
	return nil
}

// finished returns the latency of each message that has been finished.
func (h *appHandler) finished() samples {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.latencies
}
