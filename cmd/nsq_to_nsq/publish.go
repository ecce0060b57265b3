package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/consume"
	"nsqraft/cmd/internal/forward"
)

// republish forwards messages until ctx is canceled, and then waits for the publishes in
// progress.
func (o *options) republish(ctx context.Context, log *log.Logger) error {
	pool := o.forward.Open(o.destinations, log)
	defer pool.Close()
	p, err := newPublisher(o, pool, log)
	if err != nil {
		return err
	}
	// go-nsq would drop a message without trying it, even if only a full destination had used its attempts.
	p.maxAttempts, o.source.Config.MaxAttempts = o.source.Config.MaxAttempts, 0
	p.full = &forward.Waiter{Stopping: ctx.Done(), Log: log}
	var consumers []*consume.Consumer
	// Stop the producers after the consumers. Stopping completes their outstanding
	// transactions.
	defer func() {
		consume.StopAll(consumers)
		p.stop()
	}()
	for _, topic := range o.topics {
		to := o.topic
		if to == "" {
			to = topic
		}
		// Use one handler per destination, so that a single destination receives messages in
		// order.
		c, err := o.source.Start(topic, o.channel, &handler{p, to}, len(o.destinations))
		if err != nil {
			return err
		}
		consumers = append(consumers, c)
	}
	<-ctx.Done()
	return nil
}

// A publisher publishes the messages of all topics asynchronously, without waiting for each
// acknowledgement.
type publisher struct {
	// Read-only once the consumers run.
	full        *forward.Waiter
	maxAttempts uint16 // 0: no limit
	filter      *filter
	pool        *forward.Pool
	producers   map[string]*nsq.Producer // by address
	log         *log.Logger

	confirmed chan *nsq.ProducerTransaction
	open      sync.WaitGroup // unacknowledged messages
	answering sync.WaitGroup // the goroutine that runs answer
}

func newPublisher(o *options, pool *forward.Pool, log *log.Logger) (*publisher, error) {
	p := &publisher{
		filter: o.filter.compile(), pool: pool, log: log,
		producers: make(map[string]*nsq.Producer),
		confirmed: make(chan *nsq.ProducerTransaction, len(o.destinations)),
	}
	for _, addr := range o.destinations {
		producer, err := nsq.NewProducer(addr, o.producer)
		if err != nil {
			return nil, fmt.Errorf("publish to %s: %w", addr, err)
		}
		producer.SetLogger(log, nsq.LogLevelInfo) //nolint:staticcheck // Config.Logger would change the log lines of upstream NSQ
		p.producers[addr] = producer
	}
	p.answering.Go(p.answer)
	return p, nil
}

// stop shuts the publisher down. Call it after the last handler has returned. Unacknowledged
// messages are not finished, so nsqd redelivers them.
func (p *publisher) stop() {
	for _, producer := range p.producers {
		producer.Stop()
	}
	p.open.Wait()
	close(p.confirmed)
	p.answering.Wait()
}

// A handler handles the messages of one topic.
type handler struct {
	*publisher
	topic string // destination topic
}

// HandleMessage filters m and publishes it asynchronously. answer finishes or requeues it
// later.
func (h *handler) HandleMessage(m *nsq.Message) error {
	body, err := h.filter.apply(m.Body)
	switch {
	case errors.Is(err, errNotWanted):
		return nil
	case errors.Is(err, errNoObject):
		h.log.Printf("ERROR: dropping message %s: %v", m.ID, err)
		return nil
	case err != nil:
		return err
	}
	m.DisableAutoResponse()
	h.open.Add(1)
	h.publish(&delivery{message: m, topic: h.topic, body: body})
	return nil
}

// A delivery is a message in flight that no destination has acknowledged yet.
type delivery struct {
	message   *nsq.Message
	topic     string
	body      []byte
	fullSince time.Time // of the first rejection by a full queue; zero if there was none
}

// exhausted reports whether m is dropped if its current attempt fails.
func (p *publisher) exhausted(m *nsq.Message) bool {
	return p.maxAttempts > 0 && m.Attempts > p.maxAttempts
}

// publish sends d to the next destination. settle receives the result.
func (p *publisher) publish(d *delivery) {
	attempt := p.pool.Next()
	if err := p.producers[attempt.Address].PublishAsync(d.topic, d.body, p.confirmed, d, attempt); err != nil {
		p.settle(d, attempt, err)
	}
}

// answer calls settle for each completed publish, until confirmed is closed.
func (p *publisher) answer() {
	for t := range p.confirmed {
		p.settle(t.Args[0].(*delivery), t.Args[1].(*forward.Attempt), t.Error)
	}
}

// settle finishes, requeues or repeats d, depending on the result err of its publish.
func (p *publisher) settle(d *delivery, attempt *forward.Attempt, err error) {
	attempt.Done(err)
	err = forward.WithLimitFlag(err)
	switch m := d.message; {
	case err == nil:
		m.Finish()
	case forward.QueueFull(err):
		p.open.Go(func() { p.repeat(d, fmt.Errorf("publish to %s: %w", attempt.Address, err)) })
	case p.exhausted(m) && d.fullSince.IsZero() && !errors.Is(err, nsq.ErrStopped):
		p.log.Printf("ERROR: dropping message %s after %d attempts: publish to %s: %v", m.ID, m.Attempts, attempt.Address, err)
		m.Finish()
	default:
		p.log.Printf("ERROR: message %s: publish to %s: %v", m.ID, attempt.Address, err)
		m.Requeue(-1)
	}
	p.open.Done()
}

// repeat publishes d again after a pause.
func (p *publisher) repeat(d *delivery, refusal error) {
	if d.fullSince.IsZero() {
		d.fullSince = time.Now()
	}
	if p.full.Pause(d.message, d.fullSince, refusal) {
		p.open.Add(1)
		p.publish(d)
	}
}
