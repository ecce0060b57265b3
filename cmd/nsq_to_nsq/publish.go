package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"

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
	// Read-only after newPublisher.
	filter    *filter
	pool      *forward.Pool
	producers map[string]*nsq.Producer // by address
	log       *log.Logger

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
		producer.SetLogger(log, nsq.LogLevelInfo)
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
	attempt := h.pool.Next()
	m.DisableAutoResponse()
	h.open.Add(1)
	if err := h.producers[attempt.Address].PublishAsync(h.topic, body, h.confirmed, m, attempt); err != nil {
		h.settle(m, attempt, err)
	}
	return nil
}

// answer calls settle for each completed publish, until confirmed is closed.
func (p *publisher) answer() {
	for t := range p.confirmed {
		p.settle(t.Args[0].(*nsq.Message), t.Args[1].(*forward.Attempt), t.Error)
	}
}

// settle finishes m, or requeues it if err is not nil.
func (p *publisher) settle(m *nsq.Message, attempt *forward.Attempt, err error) {
	attempt.Done(err)
	if err == nil {
		m.Finish()
	} else {
		p.log.Printf("ERROR: message %s: publish to %s: %v", m.ID, attempt.Address, err)
		m.Requeue(-1)
	}
	p.open.Done()
}
