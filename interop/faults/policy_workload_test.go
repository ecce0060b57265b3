package faults

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/internal/harness"
)

// This file has the workload of the policy drill and the soak test.

// The settings of the workload's policies.
const (
	billingAttempts = 3
	abandonedLimit  = 200
	workLimit       = 100
)

// A policyWorkload is three members and three replicated nsqds under load, with these queues:
//
//	orders/billing          has dead letters; its consumer fails the poison messages
//	orders/audit            is healthy and has no policy of its own
//	orders/abandoned        has no consumer, and drops its oldest messages
//	orders/stale            has no consumer, and its messages expire
//	orders.dead/archive     shows the dead letters to the ledger
//	orders.dead/retry       keeps the dead letters for a redrive
//	orders.expired/archive  shows the expired messages to the ledger
//	jobs/work               rejects publishes when it is full; it starts without a consumer
//	jobs/log                is healthy, and must not receive rejected messages
//	events/store            is healthy; its publishes are pipelined with those of jobs
type policyWorkload struct {
	*site
	history    policyLedger
	publishers map[*broker]*workloadPublisher
	consumers  map[string]*nsq.Consumer // by queue

	earlierDrops int // in orders/abandoned, by processes that have exited
	redrives     int
	lastAttempts atomic.Int64 // deliveries in orders/billing that were a last attempt
}

var workloadQueues = []string{
	"orders/billing", "orders/audit", "orders/abandoned", "orders/stale",
	"orders.dead/archive", "orders.dead/retry", "orders.expired/archive", "jobs/work", "jobs/log", "events/store",
}

// finishedAs is the event that the consumer of each queue records.
var finishedAs = map[string]eventSet{
	"orders/billing": billed, "orders/audit": audited, "orders.dead/archive": deadLettered,
	"orders.expired/archive": expired, "jobs/work": worked, "jobs/log": logged, "events/store": stored,
}

// newPolicyWorkload starts the workload with the given nsqd flags and default policies, in addition to its own.
func newPolicyWorkload(t *testing.T, flags []string, defaults []shipped.Policy) *policyWorkload {
	s := &policyWorkload{
		site:       newQuorumSite(t, append([]string{"--max-bytes-per-file=1000000", "--msg-timeout=5s"}, flags...)...),
		publishers: make(map[*broker]*workloadPublisher), consumers: make(map[string]*nsq.Consumer),
	}
	for _, policy := range defaults {
		s.registry.MustNSQCtl("policy set --yes " + strings.Join(policy.Args, " "))
	}
	for _, policy := range []string{
		fmt.Sprintf("orders --channel=billing --max-attempts=%d --dead-letter-topic=orders.dead", billingAttempts),
		fmt.Sprintf("orders --channel=abandoned --max-depth=%d --overflow=drop-oldest", abandonedLimit),
		"orders --channel=stale --max-age=1s --dead-letter-topic=orders.expired",
		fmt.Sprintf("jobs --channel=work --max-depth=%d --overflow=reject", workLimit),
	} {
		s.registry.MustNSQCtl("policy set --yes " + policy)
	}
	t.Cleanup(func() {
		for queue := range s.consumers {
			s.stopConsumer(queue)
		}
	})
	for range 3 {
		s.open()
	}
	s.settle()
	for queue := range finishedAs {
		if queue != "jobs/work" {
			s.startConsumer(queue)
		}
	}
	return s
}

// open starts a new nsqd and its publisher.
func (s *policyWorkload) open() {
	b := s.add()
	s.registry.AwaitPolicies(b.NSQD)
	b.CreateQueues(workloadQueues...)
	s.startPublisher(b)
}

// A workloadPublisher publishes about 80 orders and 20 jobs per second to one nsqd. On a second
// connection, it pipelines events and jobs. suspend does not affect that connection, so faults interrupt it.
type workloadPublisher struct {
	turn chan struct{} // holds a token during a publish, or while the publisher is suspended
	stop func()        // waits for the publisher
}

// suspend waits for the current publish, and prevents the next one until resume is called.
func (p *workloadPublisher) suspend() (resume func()) {
	p.turn <- struct{}{}
	return func() { <-p.turn }
}

func (s *policyWorkload) startPublisher(b *broker) {
	producer, pipelining := quietProducer(s.t, b.TCP), quietProducer(s.t, b.TCP)
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	p := &workloadPublisher{turn: make(chan struct{}, 1), stop: func() { cancel(); running.Wait(); producer.Stop(); pipelining.Stop() }}
	address := b.HTTP
	running.Go(func() {
		for {
			select {
			case p.turn <- struct{}{}:
			case <-ctx.Done():
				return
			}
			s.publishOrders(producer, 40)
			s.publishJobs(address, 10)
			<-p.turn
			time.Sleep(500 * time.Millisecond)
		}
	})
	running.Go(func() {
		for ctx.Err() == nil {
			s.publishPipelined(pipelining, 20)
			time.Sleep(250 * time.Millisecond)
		}
	})
	s.t.Cleanup(p.stop)
	s.publishers[b] = p
}

func quietProducer(t *testing.T, address string) *nsq.Producer {
	t.Helper()
	producer, err := nsq.NewProducer(address, nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	producer.SetLogger(nil, nsq.LogLevelError)
	t.Cleanup(producer.Stop)
	return producer
}

// publishOrders publishes a batch with one poison message. After an error, the batch may be queued.
func (s *policyWorkload) publishOrders(producer *nsq.Producer, n int) {
	first, bodies := s.history.issue(n)
	s.history.record(poisoned, first+first%n, 1)
	if producer.MultiPublish("orders", bodies) == nil {
		s.history.record(orderAcked, first, n)
	}
}

// publishJobs uses HTTP, whose status distinguishes a rejection from a failure of replication.
func (s *policyWorkload) publishJobs(address string, n int) {
	first, bodies := s.history.issue(n)
	var texts []string
	for _, body := range bodies {
		texts = append(texts, string(body))
	}
	switch a, _ := harness.Request("POST", address, "/mpub?topic=jobs&binary=true", harness.Batch(n, texts...)); a.Status {
	case http.StatusOK:
		s.history.record(jobAcked, first, n)
	case http.StatusTooManyRequests:
		s.history.record(jobRejected, first, n)
	}
}

// publishPipelined sends n publishes before it waits for their responses. One is a job, and the others are
// events. While jobs/work is full, a response that reaches the wrong publish rejects an event.
func (s *policyWorkload) publishPipelined(producer *nsq.Producer, n int) {
	first, bodies := s.history.issue(n)
	job := rand.IntN(n)
	var pending []chan *nsq.ProducerTransaction
	for i, body := range bodies {
		topic := "events"
		if i == job {
			topic = "jobs"
		}
		done := make(chan *nsq.ProducerTransaction, 1)
		if producer.PublishAsync(topic, body, done) != nil {
			break
		}
		pending = append(pending, done)
	}

	for i, done := range pending {
		err := (<-done).Error
		// A publish that fails after it was stored has the same error code, so only the text identifies a rejection.
		var refusal nsq.ErrProtocol
		full := errors.As(err, &refusal) && strings.Contains(refusal.Reason, "queue is full")
		switch {
		case err == nil && i == job:
			s.history.record(jobAcked|pipelined, first+i, 1)
		case err == nil:
			s.history.record(eventAcked, first+i, 1)
		case full && i == job:
			s.history.record(jobRejected|pipelined, first+i, 1)
		case full:
			s.t.Errorf("event %d received the response to a job: %v", first+i, err)
		}
	}
}

// startConsumer starts a go-nsq consumer that finds the nsqds through the members.
func (s *policyWorkload) startConsumer(queue string) {
	config := nsq.NewConfig()
	config.MaxAttempts, config.MaxBackoffDuration, config.DefaultRequeueDelay = 0, 0, 0
	config.MaxInFlight, config.LookupdPollInterval = 300, time.Second
	topic, channel, _ := strings.Cut(queue, "/")
	consumer, err := nsq.NewConsumer(topic, channel, config)
	s.must(err)
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.SetLookupdHttpClient(harness.Client) // go-nsq's own client stays connected for 90 s after Stop
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error { return s.handle(queue, m) }))
	s.consumers[queue] = consumer
	s.must(consumer.ConnectToNSQLookupds(harness.HTTPAddrs(s.registry.Nodes)))
}

func (s *policyWorkload) stopConsumer(queue string) {
	s.consumers[queue].Stop()
	<-s.consumers[queue].StopChan
	delete(s.consumers, queue)
}

var errPoison = errors.New("poison message")

// handle is the handler of all consumers.
func (s *policyWorkload) handle(queue string, m *nsq.Message) error {
	number, soFar, err := s.history.identify(m.Body)
	if err != nil {
		s.t.Errorf("%s: %v", queue, err)
		return nil
	}
	if queue == "orders/billing" {
		switch {
		case m.Attempts > billingAttempts:
			s.t.Errorf("%s delivered attempt %d of message %d", queue, m.Attempts, number)
		case m.Attempts == billingAttempts:
			s.lastAttempts.Add(1)
		}
		if soFar.has(poisoned) && !soFar.has(cured) {
			return errPoison
		}
	}
	s.history.record(finishedAs[queue], number, 1)
	return nil
}

// abandoned returns the state of orders/abandoned on an nsqd, and fails the test if it is over its
// limit. The publisher must be suspended or stopped, because a publish adds before it drops.
func (s *policyWorkload) abandoned(b *broker) harness.Queue {
	s.t.Helper()
	q, err := b.Queue("orders/abandoned")
	s.must(err)
	if q.Depth > abandonedLimit {
		s.t.Fatalf("orders/abandoned on %s exceeds its limit of %d: %+v", b.Name, abandonedLimit, q)
	}
	return q
}

// wantWithinLimit checks orders/abandoned on each nsqd between two publishes.
func (s *policyWorkload) wantWithinLimit() {
	s.t.Helper()
	for _, b := range s.running() {
		resume := s.publishers[b].suspend()
		s.abandoned(b)
		resume()
	}
}

// awaitRecovery waits until the nsqds are in sync, and have dropped the excess of a restart or failover.
// The depth alone does not show that: a limit counts no recovered message, so the depth grows until the first drop.
func (s *policyWorkload) awaitRecovery() {
	s.t.Helper()
	s.settle()
	s.awaitDrops()
}

// awaitDrops waits until orders/abandoned is full and drops messages on every nsqd.
func (s *policyWorkload) awaitDrops() {
	s.t.Helper()
	for _, b := range s.running() {
		b.AwaitQueue("orders/abandoned", "drops messages", func(q harness.Queue) bool { return q.Depth == abandonedLimit && q.Policy.Dropped.Total > 0 })
	}
}

// end calls terminate, which must end the process of b. The drop counter is lost with the process,
// so it is read first, between two publishes. Deliveries, dead letters and expiry continue.
func (s *policyWorkload) end(b *broker, terminate func()) {
	defer s.publishers[b].suspend()()
	s.earlierDrops += s.abandoned(b).Policy.Dropped.Total
	terminate()
}

// loseHost destroys an nsqd and its disk.
func (s *policyWorkload) loseHost(b *broker) {
	s.end(b, b.lose)
	s.publishers[b].stop()
	delete(s.publishers, b)
}

// replaceHost waits until the messages of a lost nsqd have two copies again, and opens another nsqd.
func (s *policyWorkload) replaceHost(lost *broker) {
	s.awaitRecord(lost, "the failover is replicated", func(r replicationRecord) bool { return r.State == "failed_over" && r.Failover.Replicated })
	s.open()
}

// awaitMore waits until n more messages have all of events, and checks the size limit meanwhile.
func (s *policyWorkload) awaitMore(what string, events eventSet, n int) {
	s.t.Helper()
	want := s.history.count(events) + n
	s.await(fmt.Sprintf("%d more %s", n, what), func() error {
		s.wantWithinLimit()
		if got := s.history.count(events); got < want {
			time.Sleep(50 * time.Millisecond)
			return fmt.Errorf("%d are missing", want-got)
		}
		return nil
	})
}

// awaitProgress waits until publishing, delivery, dead letters and expiry have all continued.
func (s *policyWorkload) awaitProgress() {
	s.t.Helper()
	s.awaitMore("healthy orders", orderAcked|billed|audited, 100)
	s.awaitMore("pipelined events", eventAcked|stored, 50)
	s.awaitMore("dead letters", poisoned|deadLettered, 1)
	s.awaitMore("expired orders", expired, 1)
}

// redrive cures the dead letters and returns them to orders/billing.
func (s *policyWorkload) redrive() {
	s.t.Helper()
	s.history.cure()
	s.registry.MustNSQCtl("redrive orders.dead --from-channel=retry --to=orders --channel=billing --yes")
	s.redrives++
}

// total returns the sum of a value of a queue on all running nsqds.
func (s *policyWorkload) total(queue string, value func(harness.Queue) int) (n int) {
	s.t.Helper()
	for _, b := range s.running() {
		q, err := b.Queue(queue)
		s.must(err)
		n += value(q)
	}
	return n
}

// awaitEmpty waits until each of queues is empty on all nsqds.
func (s *policyWorkload) awaitEmpty(queues ...string) {
	s.t.Helper()
	for _, queue := range queues {
		for _, b := range s.running() {
			b.AwaitQueue(queue, "is empty", func(q harness.Queue) bool { return q.Unfinished() == 0 })
		}
	}
}

// awaitAll waits until each message that has all events of given has one of anyOf. There is no
// overall timeout, because the speed depends on the machine.
func (s *policyWorkload) awaitAll(what string, given, anyOf eventSet) {
	s.t.Helper()
	if s.history.count(given) == 0 {
		s.t.Fatalf("%s: the workload has produced no such message", what)
	}
	for left := math.MaxInt; left > 0; {
		s.await(what, func() (err error) {
			before := left
			if left, err = s.history.lacking(given, anyOf); left < before {
				return nil
			}
			time.Sleep(50 * time.Millisecond)
			return err
		})
	}
}

// balance stops the publishers, accounts for every acknowledged message in every channel, and logs the
// totals. All nsqds must be running or replaced.
func (s *policyWorkload) balance() {
	s.t.Helper()
	if s.consumers["jobs/work"] == nil {
		s.startConsumer("jobs/work")
	}
	s.awaitDrops()
	for _, p := range s.publishers {
		p.stop()
	}
	s.awaitAll("the healthy channel delivers every order", orderAcked, audited)
	s.awaitAll("every poison message reaches the dead-letter topic", orderAcked|poisoned, deadLettered)
	s.awaitAll("every order is billed or a dead letter", orderAcked, billed|deadLettered)
	s.awaitAll("every stale order reaches the topic of expired messages", orderAcked, expired)
	s.awaitAll("the limited channel delivers every accepted job", jobAcked, worked)
	s.awaitAll("the other channel delivers every accepted job", jobAcked, logged)
	s.awaitAll("every pipelined event is delivered", eventAcked, stored)
	s.awaitEmpty("orders/billing", "orders/audit", "orders/stale", "orders.dead/archive", "jobs/work", "jobs/log")
	if s.lastAttempts.Load() == 0 {
		s.t.Errorf("no poison message was delivered %d times", billingAttempts)
	}
	s.balanceRejections()
	s.balanceDrops()
	s.balanceRedrive()
}

func (s *policyWorkload) balanceRejections() {
	s.t.Helper()
	rejected := s.history.count(jobRejected)
	delivered := s.history.count(jobRejected|worked) + s.history.count(jobRejected|logged)
	if rejected == 0 || delivered > 0 {
		s.t.Errorf("%d jobs were rejected and %d of those were delivered; want at least 1 and 0", rejected, delivered)
	}
	s.t.Logf("jobs: %d acknowledged and finished in both channels, %d rejected", s.history.count(jobAcked), rejected)

	if s.history.count(jobRejected|pipelined) == 0 {
		s.t.Error("no pipelined job was rejected, so the order of the responses was not checked")
	}
	s.t.Logf("pipelined: %d events acknowledged and finished, %d jobs rejected", s.history.count(eventAcked), s.history.count(jobRejected|pipelined))
}

// balanceDrops checks that the orders which have left orders/abandoned were counted as dropped. A crash
// or failover can make nsqd drop a message twice, so the count may be higher.
func (s *policyWorkload) balanceDrops() {
	s.t.Helper()
	acked, queued, dropped := s.history.count(orderAcked), 0, s.earlierDrops
	for _, b := range s.running() {
		q := s.abandoned(b)
		if q.Depth < abandonedLimit {
			s.t.Errorf("orders/abandoned on %s has dropped messages below its limit of %d: %+v", b.Name, abandonedLimit, q)
		}
		queued, dropped = queued+q.Depth, dropped+q.Policy.Dropped.Total
	}
	if queued+dropped < acked {
		s.t.Errorf("orders/abandoned has %d messages and has counted %d drops, but %d orders were acknowledged", queued, dropped, acked)
	}
	s.t.Logf("orders: %d acknowledged, %d audited, %d expired, %d dead letters; abandoned channel: %d queued, %d dropped",
		acked, s.history.count(orderAcked|audited), s.history.count(orderAcked|expired), s.history.count(orderAcked|deadLettered), queued, dropped)
}

// balanceRedrive checks that a redrive delivers the remaining dead letters in orders/billing only.
func (s *policyWorkload) balanceRedrive() {
	s.t.Helper()
	others := func() (received int) {
		for _, queue := range []string{"orders/audit", "orders/abandoned", "orders/stale"} {
			received += s.total(queue, func(q harness.Queue) int { return q.Messages })
		}
		return received
	}
	before := others()
	s.redrive()
	s.awaitAll("every order is billed after the redrive", orderAcked, billed)
	s.awaitEmpty("orders.dead/retry", "orders/billing")
	if after := others(); after != before {
		s.t.Errorf("the redrive has added %d messages to other channels", after-before)
	}
	s.t.Logf("redrives: %d, after which %d dead letters were billed", s.redrives, s.history.count(orderAcked|deadLettered|billed))
}
