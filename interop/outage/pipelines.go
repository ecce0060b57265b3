package outage

import (
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/testing/shipped"
)

const (
	// openTopic has room for all messages. fullTopic has no active consumer, and rejects publishes
	// beyond fullDepth on each nsqd.
	openTopic, fullTopic = "pipelined", "pipelined-full"
	fullDepth            = 3

	burstLength   = 32 // publishes, of which one on average is to fullTopic
	burstInterval = 250 * time.Millisecond
)

// pipelines are publishers that send bursts through HAProxy without waiting for each response. A response
// does not name its publish, so the bursts mix the two topics. A response that reaches the wrong publish
// then appears as an acknowledged message that is missing, or as a rejected message that is delivered.
type pipelines struct {
	*cluster
	config *nsq.Config
	ledger responseLedger

	consumers  map[string]*nsq.Consumer // by topic
	publishers sync.WaitGroup
	anyHost    atomic.Bool // the publishers accept whichever host HAProxy chooses
	stopping   atomic.Bool
}

// start returns when each kind of client has had publishes acknowledged and rejected. The caller
// must call stop, also after an error.
func (p *pipelines) start() error {
	limit := []string{fullTopic, fmt.Sprint("--max-depth=", fullDepth), "--overflow=reject"}
	if err := p.setPolicy(shipped.Policy{Args: limit}); err != nil {
		return err
	}
	p.consumers = make(map[string]*nsq.Consumer)
	for _, topic := range []string{openTopic, fullTopic} {
		if err := p.subscribe(topic); err != nil {
			return err
		}
	}

	p.resume(openTopic)

	for _, kind := range clientKinds {
		for _, m := range p.machines {
			config := *p.config
			config.TlsConfig = p.preferring(m)
			client, err := kind.create(&config)
			if err != nil {
				return err
			}
			name := kind.name + " of " + m.queue
			p.ledger.expect(name)
			p.publishers.Go(func() { p.publish(name, client) })
		}
	}
	return p.await("all pipelining publishers have met a full queue", p.ledger.checkRejected)
}

// subscribe connects a paused consumer to all nsqds.
func (p *pipelines) subscribe(topic string) error {
	config := *p.config
	config.MaxInFlight, config.MaxAttempts = 0, 0
	consumer, err := nsq.NewConsumer(topic, "worker", &config)
	if err != nil {
		return err
	}
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		p.ledger.deliver(topic, m.Body)
		return nil
	}))
	p.consumers[topic] = consumer

	for _, m := range p.machines {
		if err := consumer.ConnectToNSQD(m.queue + ":4150"); err != nil {
			return fmt.Errorf("subscribe to %s on %s: %w", topic, m.queue, err)
		}
	}
	return nil
}

// preferring returns TLS settings that accept only m until the fault. HAProxy chooses at random, so the
// failing host might otherwise have no pipelining publisher.
func (p *pipelines) preferring(m *machine) *tls.Config {
	config := p.tls.Clone()
	config.ServerName = "127.0.0.1"
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if p.anyHost.Load() {
			return nil
		}
		return state.PeerCertificates[0].VerifyHostname(m.queue)
	}
	return config
}

// publish sends bursts until stopPublishers is called. It repeats no publish, so each has one outcome.
func (p *pipelines) publish(name string, client pipeliningClient) {
	defer client.close()
	for !p.stopping.Load() {
		if client.connect() != nil {
			time.Sleep(retryInterval / 5)
			continue
		}
		time.Sleep(untilNextBurst())

		burst := make([]publication, burstLength)
		for i := range burst {
			topic := openTopic
			if rand.IntN(burstLength) == 0 {
				topic = fullTopic
			}
			burst[i] = p.ledger.begin(name, topic)
		}
		outcomes, err := client.publish(burst)
		p.ledger.conclude(burst, outcomes, err)
	}
}

// untilNextBurst returns the time until all publishers send their next burst.
func untilNextBurst() time.Duration {
	return time.Until(time.Now().Truncate(burstInterval).Add(burstInterval))
}

// awaitBurst returns just after the start of a burst, so that a fault meets pending publishes.
func (p *pipelines) awaitBurst() {
	time.Sleep(untilNextBurst() + 3*time.Millisecond)
	p.anyHost.Store(true)
}

// resume starts the consumer of a topic.
func (p *pipelines) resume(topic string) { p.consumers[topic].ChangeMaxInFlight(600) }

func (p *pipelines) pause(topic string) { p.consumers[topic].ChangeMaxInFlight(0) }

// awaitDeliveries waits for the messages of a topic that were acknowledged by until.
func (p *pipelines) awaitDeliveries(topic string, until time.Time) error {
	err := p.await("all pipelined messages are delivered", func() error { return p.ledger.checkDelivered(topic, until) })
	return errors.Join(p.ledger.checkResponses(), err)
}

// finish stops the publishers, empties both topics, and compares the deliveries with the responses.
func (p *pipelines) finish() error {
	p.stopPublishers()
	for topic := range p.consumers {
		p.resume(topic)
		if err := p.awaitDeliveries(topic, time.Now()); err != nil {
			return err
		}
	}

	// A rejected message could be queued behind the last acknowledged one.
	for _, m := range p.machines {
		err := p.await("the pipelined topics are empty", func() error {
			depths, err := p.depths(m)
			if n := depths[openTopic] + depths[fullTopic]; n > 0 {
				return fmt.Errorf("%s has %d messages left", m.queue, n)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	for _, consumer := range p.consumers {
		consumer.Stop()
		<-consumer.StopChan // the handler has seen the messages in flight
	}
	return p.ledger.checkResponses()
}

func (p *pipelines) stopPublishers() {
	p.stopping.Store(true)
	p.publishers.Wait()
}

// stop does not wait for the consumers, as in application.stop.
func (p *pipelines) stop() {
	p.stopPublishers()
	for _, consumer := range p.consumers {
		consumer.Stop()
	}
}
