package outage

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	topics          = 50
	publishInterval = 250 * time.Millisecond // for each topic
	retryInterval   = 250 * time.Millisecond
)

// recommended holds the go-nsq options that the manual recommends.
var recommended = map[string]string{
	"heartbeat_interval":    "2s",
	"read_timeout":          "5s",
	"lookupd_poll_interval": "2s",
	"lookupd_poll_timeout":  "1s",
	"max_in_flight":         "10",
}

// An application has one publisher and one consumer for each topic. Each topic therefore starts on
// a single nsqd, and its consumer must discover the replica after a failover.
type application struct {
	*cluster
	ledger     ledger
	config     *nsq.Config
	consumers  []*nsq.Consumer
	publishers sync.WaitGroup
	stopping   atomic.Bool
	pipelines  *pipelines // nil without Scenario.Pipelining
}

func topicName(topic int) string { return fmt.Sprint("topic-", topic) }

// start returns when messages flow on all topics. The caller must call stop, also after an error.
func (a *application) start() error {
	a.config = nsq.NewConfig()
	a.config.TlsV1, a.config.TlsConfig = true, a.tls
	if !a.Defaults {
		for option, value := range recommended {
			if err := a.config.Set(option, value); err != nil {
				return err
			}
		}
	}
	if a.Pipelining {
		a.pipelines = &pipelines{cluster: a.cluster, config: a.config}
		if err := a.pipelines.start(); err != nil {
			return err
		}
	}

	for topic := range topics {
		if err := a.startPublisher(topic); err != nil {
			return err
		}
	}
	for topic := range topics {
		if err := a.startConsumer(topic); err != nil {
			return err
		}
	}
	return a.awaitProgress()
}

func (a *application) startPublisher(topic int) error {
	addresses := []string{proxyTCP}
	if a.Defaults {
		addresses = nil
		for _, m := range a.machines {
			addresses = append(addresses, m.queue+":4150")
		}
	}
	var producers []*nsq.Producer
	for _, address := range addresses {
		producer, err := nsq.NewProducer(address, a.config)
		if err != nil {
			return err
		}
		producer.SetLogger(nil, nsq.LogLevelError)
		producers = append(producers, producer)
	}
	a.publishers.Go(func() {
		a.publish(topic, producers)
		for _, producer := range producers {
			producer.Stop()
		}
	})
	return nil
}

// publish publishes until the application stops. It retries a failed publish on the next producer.
func (a *application) publish(topic int, producers []*nsq.Producer) {
	time.Sleep(publishInterval * time.Duration(topic) / topics)
	current := topic
	for !a.stopping.Load() {
		body := a.ledger.begin(topic)
		for producers[current%len(producers)].Publish(topicName(topic), body) != nil {
			if a.stopping.Load() {
				return
			}
			current++
			time.Sleep(retryInterval)
		}
		a.ledger.acknowledge(body)
		time.Sleep(publishInterval)
	}
}

func (a *application) startConsumer(topic int) error {
	var urls []string
	for i := range members {
		urls = append(urls, a.machines[(topic+i)%members].memberURL())
	}
	// A consumer that starts before its topic would wait for a whole poll interval.
	err := a.await("the topic is registered", func() error {
		_, err := a.get(urls[0] + "/lookup?inspect=true&topic=" + topicName(topic))
		return err
	})
	if err != nil {
		return err
	}
	consumer, err := nsq.NewConsumer(topicName(topic), "worker", a.config)
	if err != nil {
		return err
	}
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.AddConcurrentHandlers(nsq.HandlerFunc(func(m *nsq.Message) error {
		a.ledger.deliver(topic, m.Body)
		time.Sleep(a.HandlerTime)
		return nil
	}), a.config.MaxInFlight)
	a.consumers = append(a.consumers, consumer)
	return consumer.ConnectToNSQLookupds(urls)
}

func (a *application) pauseConsumers() {
	for _, consumer := range a.consumers {
		consumer.ChangeMaxInFlight(0)
	}
	if a.pipelines != nil {
		a.pipelines.pause(openTopic)
	}
}

func (a *application) resumeConsumers() {
	for _, consumer := range a.consumers {
		consumer.ChangeMaxInFlight(a.config.MaxInFlight)
	}
	if a.pipelines != nil {
		a.pipelines.resume(openTopic)
	}
}

// prepareFault returns at the moment when a fault interrupts the most publishes.
func (a *application) prepareFault() {
	if a.pipelines != nil {
		a.pipelines.awaitBurst()
	}
}

// awaitProgress waits for a new publish on each topic, and for the delivery of all messages so far.
func (a *application) awaitProgress() error {
	if err := a.awaitPublishes(); err != nil {
		return err
	}
	return a.awaitDeliveries()
}

func (a *application) awaitPublishes() error {
	now := time.Now()
	return a.await("all publishers succeed", func() error {
		err := a.ledger.checkPublished(now)
		if err == nil && a.pipelines != nil {
			err = a.pipelines.ledger.checkAcknowledged(now)
		}
		return err
	})
}

func (a *application) awaitDeliveries() error {
	now := time.Now()
	err := a.await("all messages are delivered", func() error { return a.ledger.checkDelivered(now) })
	if err != nil || a.pipelines == nil {
		return err
	}
	return a.pipelines.awaitDeliveries(openTopic, now)
}

// finish stops the publishers after one more publish each, and waits for all deliveries.
func (a *application) finish() error {
	if err := a.awaitPublishes(); err != nil {
		return err
	}
	a.stopPublishers()
	if a.pipelines != nil {
		if err := a.pipelines.finish(); err != nil {
			return err
		}
	}
	if !a.Defaults { // a max-in-flight of 1 would need minutes to visit each nsqd
		if err := a.await("all duplicates are delivered", a.checkDrained); err != nil {
			return err
		}
	}
	return a.awaitDeliveries()
}

// result summarizes the messages after finish.
func (a *application) result(fault time.Time) Result {
	result := a.ledger.result(fault)
	if a.pipelines != nil {
		result.Pipelined = a.pipelines.ledger.counts()
	}
	return result
}

func (a *application) stopPublishers() {
	a.stopping.Store(true)
	a.publishers.Wait()
}

// stop does not wait for the consumers, because go-nsq needs 30 s to give up a silent connection.
func (a *application) stop() {
	a.stopPublishers()
	if a.pipelines != nil {
		a.pipelines.stop()
	}
	for _, consumer := range a.consumers {
		consumer.Stop()
	}
}
