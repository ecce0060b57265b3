package outage

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/nsqio/go-nsq"
)

const (
	// backlogTopic sorts before the application's topics, so an import in name order would delay them.
	backlogTopic = "backlog"
	backlogBody  = 1000 // bytes
	backlogBatch = 2000 // messages per MPUB
)

// A backlog is a topic whose channel has no consumer until the scenario ends. Each body starts with its number.
type backlog struct {
	*cluster
	filled []*machine

	mu         sync.Mutex
	delivered  []bool // by number
	deliveries int
}

func (b *backlog) clientConfig() *nsq.Config {
	config := nsq.NewConfig()
	config.TlsV1, config.TlsConfig = true, b.tls
	config.DialTimeout, config.WriteTimeout = config.ReadTimeout, config.ReadTimeout // this traffic is not measured
	return config
}

// fill queues Scenario.Backlog on m, unless it has done so since the last consume.
func (b *backlog) fill(m *machine) error {
	if b.Backlog == 0 || slices.Contains(b.filled, m) {
		return nil
	}
	b.filled = append(b.filled, m)
	idle, err := b.subscribe(0, m)
	if err != nil {
		return err
	}
	defer idle.Stop()
	if err := b.await("the backlog has a channel", func() error { return b.checkChannel(m) }); err != nil {
		return err
	}

	producer, err := nsq.NewProducer(m.queue+":4150", b.clientConfig())
	if err != nil {
		return err
	}
	defer producer.Stop()
	producer.SetLogger(nil, nsq.LogLevelError)
	bodies := slices.Collect(slices.Chunk(make([]byte, backlogBatch*backlogBody), backlogBody))
	for left := b.Backlog / backlogBody; left > 0; left -= backlogBatch {
		batch := bodies[:min(left, backlogBatch)]
		b.number(batch)
		if err := producer.MultiPublish(backlogTopic, batch); err != nil {
			return fmt.Errorf("queue the backlog on %s: %w", m.queue, err)
		}
	}
	return nil
}

// number writes the next numbers into the bodies.
func (b *backlog) number(bodies [][]byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, body := range bodies {
		binary.BigEndian.PutUint64(body, uint64(len(b.delivered)))
		b.delivered = append(b.delivered, false)
	}
}

func (b *backlog) subscribe(maxInFlight int, m *machine) (*nsq.Consumer, error) {
	config := b.clientConfig()
	config.MaxInFlight = maxInFlight
	consumer, err := nsq.NewConsumer(backlogTopic, "worker", config)
	if err != nil {
		return nil, err
	}
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.AddHandler(b)
	return consumer, consumer.ConnectToNSQD(m.queue + ":4150")
}

// HandleMessage implements nsq.Handler.
func (b *backlog) HandleMessage(m *nsq.Message) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.delivered[binary.BigEndian.Uint64(m.Body)] = true
	b.deliveries++
	return nil
}

// consume empties the topic on all hosts, and returns the number of duplicates. A lost message is an error.
func (b *backlog) consume() (duplicates int, err error) { return b.consumeFrom(b.machines) }

// consumeFrom is consume for a cluster in which only the given machines run.
func (b *backlog) consumeFrom(machines []*machine) (duplicates int, err error) {
	b.filled = nil
	for _, m := range machines {
		consumer, err := b.subscribe(2500, m)
		if err != nil {
			return 0, err
		}
		defer consumer.Stop()
	}
	for _, m := range machines {
		if err := b.await("the backlog is consumed", func() error { return b.checkConsumed(m) }); err != nil {
			return 0, err
		}
	}

	err = b.await("the whole backlog is delivered", func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		duplicates = b.deliveries - len(b.delivered)
		if n := slices.Index(b.delivered, false); n >= 0 {
			return fmt.Errorf("message %d is missing after %d deliveries of %d messages", n, b.deliveries, len(b.delivered))
		}
		return nil
	})
	return duplicates, err
}

func (b *backlog) checkChannel(m *machine) error {
	depths, err := b.depths(m)
	if _, exists := depths[backlogTopic]; err == nil && !exists {
		return fmt.Errorf("%s has no channel of the topic", m.queue)
	}
	return err
}

func (b *backlog) checkFilled(m *machine) error {
	depths, err := b.depths(m)
	if n := depths[backlogTopic]; err == nil && int64(n) < b.Backlog/backlogBody {
		return fmt.Errorf("%s has only %d queued messages", m.queue, n)
	}
	return err
}

func (b *backlog) checkConsumed(m *machine) error {
	depths, err := b.depths(m)
	if n := depths[backlogTopic]; n > 0 {
		return fmt.Errorf("%s has %d messages left", m.queue, n)
	}
	return err
}
