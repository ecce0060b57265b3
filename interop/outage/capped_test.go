//go:build long

package outage

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/capped"
	"nsqraft/interop/internal/harness"
)

const (
	fleetTopics     = 250
	fleetChannels   = 4   // per topic
	fleetPublishers = 45  // each has a connection through HAProxy
	fleetRate       = 450 // publishes per second, while the cluster keeps up

	// stoppedTime includes the kernel's writeback, which begins after 30 s.
	stoppedTime = 35 * time.Second
)

var stoppedConsumers = host.Isolated[Scenario, Result]{Variable: "NSQ_OUTAGE_STOPPED_CONSUMERS", Func: func(s Scenario) (Result, error) {
	c := &cluster{Scenario: s}
	result, err := c.runWithStoppedConsumers()
	if err != nil {
		return Result{}, fmt.Errorf("%w\n%s", err, c.logs())
	}
	return result, nil
}}

func init() { children = append(children, stoppedConsumers.RunIfChild) }

// The hosts have basic cloud volumes, links of 100 Mbit/s and the production timeouts. No acknowledged message
// may be lost, and the load of the failover must not make another host fail over.
func TestCappedClusterSurvivesAHostFailureWithStoppedConsumers(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	if err := cmp.Or(Available(), capped.Available()); err != nil {
		t.Skip(err)
	}
	s := Scenario{Fault: Kill, Leader: true, Backlog: 50e6, Dir: t.TempDir()}
	s.NSQD, s.NSQLookupd, s.NSQCtl = harness.NSQRaftBin("nsqd"), harness.NSQRaftBin("nsqlookupd"), harness.NSQRaftBin("nsqctl")

	var result Result
	err := capped.With(s.Dir, 3, capped.Basic, func(volumes capped.Volumes) (err error) {
		s.Volumes = volumes
		result, err = stoppedConsumers.Run(s)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("first channel of each topic: %+v", result)
}

// runWithStoppedConsumers prepares the queues at full speed, and then runs the scenario with the limits.
func (c *cluster) runWithStoppedConsumers() (result Result, err error) {
	if err := c.start(); err != nil {
		return result, err
	}
	queued := &backlog{cluster: c} // it fills the links while a replica catches up
	for _, m := range c.machines {
		if err := queued.fill(m); err != nil {
			return result, err
		}
	}

	f := &fleet{cluster: c, consumerConfig: queued.clientConfig()}
	f.consumerConfig.MaxInFlight = 200
	defer f.stopPublishers()
	if err := f.start(); err != nil {
		return result, err
	}

	if err := c.limitLinks(); err != nil {
		return result, err
	}
	err = c.Volumes.Enforce(func() (err error) {
		result, err = c.failWithStoppedConsumers(f, queued)
		return err
	})
	return result, err
}

func (c *cluster) failWithStoppedConsumers(f *fleet, queued *backlog) (Result, error) {
	f.stopConsumers()
	time.Sleep(stoppedTime)
	ids, err := c.nsqdIDs()
	if err != nil {
		return Result{}, err
	}
	victim, err := c.chooseVictim()
	if err != nil {
		return Result{}, err
	}
	if err := c.checkBacklog(victim); err != nil {
		return Result{}, err
	}

	// The victim stays down, so its messages can come only from its replica.
	killed := time.Now()
	if _, err := c.Fault.inject(victim); err != nil {
		return Result{}, err
	}
	c.machines = slices.DeleteFunc(c.machines, func(m *machine) bool { return m == victim })
	if err := c.await("the failover has begun", func() error { return c.checkOnlyFailover(victim, ids) }); err != nil {
		return Result{}, err
	}

	if err := f.startConsumers(); err != nil {
		return Result{}, err
	}
	err = c.await("the other hosts have taken over and are in sync", func() error { return cmp.Or(c.checkFailedOver(victim), c.checkHealthy()) })
	if err != nil {
		return Result{}, err
	}
	recovery := time.Since(killed)
	if err := f.finish(); err != nil {
		return Result{}, err
	}

	result := f.ledgers[0].result(killed)
	result.Recovery = recovery
	if result.BacklogDuplicates, err = queued.consume(); err != nil {
		return Result{}, err
	}
	return result, c.checkOnlyFailover(victim, ids)
}

// limitLinks limits each direction of each host's link.
func (c *cluster) limitLinks() error {
	const limit = "root tbf rate 100mbit burst 128kb latency 50ms"
	for i, m := range c.machines {
		if err := cmp.Or(m.shell("tc qdisc add dev eth0 "+limit), shell(fmt.Sprintf("tc qdisc add dev to%d %s", i+1, limit))); err != nil {
			return err
		}
	}
	return nil
}

// nsqdIDs returns the IDs of all nsqds, by HTTP address.
func (c *cluster) nsqdIDs() (map[string]string, error) {
	type node struct {
		ID      string
		Address string `json:"http_address"`
	}
	list, err := getJSON[struct{ Nodes []node }](c, c.machines[0].memberURL()+"/replication/nodes")
	if err != nil {
		return nil, err
	}
	ids := make(map[string]string)
	for _, n := range list.Nodes {
		ids[n.Address] = n.ID
	}
	if len(ids) != len(c.machines) {
		return nil, fmt.Errorf("only the nsqds %v are registered", ids)
	}
	return ids, nil
}

// checkOnlyFailover fails unless victim is the only nsqd that has ever failed over. A replication record
// keeps its last failover after the primary has returned.
func (c *cluster) checkOnlyFailover(victim *machine, ids map[string]string) error {
	for address, id := range ids {
		record, err := getJSON[struct{ Failover map[string]any }](c, c.machines[0].memberURL()+"/replication?id="+id)
		if err != nil {
			return err
		}
		switch killed := address == victim.queue+":4151"; {
		case killed && record.Failover == nil:
			return fmt.Errorf("%s has not failed over", address)
		case !killed && record.Failover != nil:
			return fmt.Errorf("the healthy nsqd %s has failed over: %v", address, record.Failover)
		}
	}
	return nil
}

// A fleet publishes to random topics, so every nsqd has messages in every channel.
type fleet struct {
	*cluster
	consumerConfig *nsq.Config
	consumers      []*nsq.Consumer
	publishers     sync.WaitGroup
	stopping       atomic.Bool

	numbering sync.Mutex            // makes all ledgers give a message the same body
	ledgers   [fleetChannels]ledger // by channel
}

// padding extends a ledger's body to 1 KB.
var padding = bytes.Repeat([]byte{'x'}, 800)

// start returns when messages flow. The caller must call stopPublishers, also after an error.
func (f *fleet) start() error {
	if err := f.startConsumers(); err != nil {
		return err
	}
	if err := f.await("all channels exist", f.checkChannels); err != nil {
		return err
	}

	config := nsq.NewConfig()
	config.TlsV1, config.TlsConfig = true, f.tls
	for option, value := range recommended {
		if err := config.Set(option, value); err != nil {
			return err
		}
	}
	for range fleetPublishers {
		producer, err := nsq.NewProducer(proxyTCP, config)
		if err != nil {
			return err
		}
		producer.SetLogger(nil, nsq.LogLevelError)
		f.publishers.Go(func() { f.publish(producer) })
	}

	if err := f.awaitPublishes(); err != nil {
		return err
	}
	return f.awaitDeliveries()
}

// checkChannels fails unless each nsqd has all channels. go-nsq does not wait for the response to SUB.
func (f *fleet) checkChannels() error {
	type topicStats struct {
		Channels []struct{}
	}
	for _, m := range f.machines {
		stats, err := getJSON[struct{ Topics []topicStats }](f.cluster, m.nsqdURL()+"/stats?format=json&include_clients=false")
		if err != nil {
			return err
		}
		complete := slices.DeleteFunc(stats.Topics, func(t topicStats) bool { return len(t.Channels) != fleetChannels })
		if len(complete) < fleetTopics {
			return fmt.Errorf("only %d topics of %s have all channels", len(complete), m.queue)
		}
	}
	return nil
}

// publish publishes until stopPublishers is called. A failed publish stays unacknowledged.
func (f *fleet) publish(producer *nsq.Producer) {
	defer producer.Stop()
	const interval = fleetPublishers * time.Second / fleetRate
	time.Sleep(rand.N(interval))
	for tick := time.Tick(interval); !f.stopping.Load(); <-tick {
		topic := rand.IntN(fleetTopics)
		body := f.begin(topic)
		if producer.Publish(topicName(topic), slices.Concat(body, padding)) != nil {
			continue
		}
		for channel := range fleetChannels {
			f.ledgers[channel].acknowledge(body)
		}
	}
}

func (f *fleet) begin(topic int) (body []byte) {
	f.numbering.Lock()
	defer f.numbering.Unlock()
	for channel := range fleetChannels {
		body = f.ledgers[channel].begin(topic)
	}
	return body
}

func (f *fleet) stopPublishers() {
	f.stopping.Store(true)
	f.publishers.Wait()
}

// startConsumers connects a new consumer of each channel to all running nsqds.
func (f *fleet) startConsumers() error {
	var addresses []string
	for _, m := range f.machines {
		addresses = append(addresses, m.queue+":4150")
	}

	f.consumers = make([]*nsq.Consumer, fleetTopics*fleetChannels)
	errs := make([]error, len(f.consumers))
	var connecting sync.WaitGroup
	const atATime = 8
	for first := range atATime {
		connecting.Go(func() {
			for i := first; i < len(f.consumers); i += atATime {
				f.consumers[i], errs[i] = f.consume(i/fleetChannels, i%fleetChannels, addresses)
			}
		})
	}
	connecting.Wait()
	return cmp.Or(errs...)
}

func (f *fleet) consume(topic, channel int, addresses []string) (*nsq.Consumer, error) {
	consumer, err := nsq.NewConsumer(topicName(topic), fmt.Sprint("channel-", channel), f.consumerConfig)
	if err != nil {
		return nil, err
	}
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		f.ledgers[channel].deliver(topic, bytes.TrimSuffix(m.Body, padding))
		return nil
	}))
	return consumer, consumer.ConnectToNSQDs(addresses)
}

func (f *fleet) stopConsumers() {
	for _, consumer := range f.consumers {
		consumer.Stop()
	}
	for _, consumer := range f.consumers {
		<-consumer.StopChan
	}
}

// finish waits for further publishes, stops the publishers, and waits for all deliveries.
func (f *fleet) finish() error {
	if err := f.awaitPublishes(); err != nil {
		return err
	}
	f.stopPublishers()
	return f.awaitDeliveries()
}

func (f *fleet) awaitPublishes() error {
	now := time.Now()
	return f.await("publishes succeed", func() error { return f.ledgers[0].checkPublished(now) })
}

// awaitDeliveries waits until each channel has delivered all messages that are acknowledged so far.
func (f *fleet) awaitDeliveries() error {
	now := time.Now()
	for channel := range fleetChannels {
		what := fmt.Sprintf("channel-%d has delivered all messages", channel)
		if err := f.await(what, func() error { return f.ledgers[channel].checkDelivered(now) }); err != nil {
			return err
		}
	}
	return nil
}
