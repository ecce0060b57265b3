package limits

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

const (
	// stallTimeout ends a run that makes no progress, as when nsqd thrashes or has lost a message.
	stallTimeout = 45 * time.Second

	// outageDuration is shorter than the five attempts of go-nsq on upstream.
	outageDuration = 500 * time.Millisecond

	// publishBytes bounds the size of an MPUB. A larger message is published alone.
	publishBytes = 128 << 10
)

// An outcome describes a finished run.
type outcome struct {
	PeakMiB   int
	Writes    int   // system calls; counted only under a CPU quota
	Discarded int64 // by go-nsq
	Reordered int64 // first attempts that followed a later message
}

// A run applies a workload to one nsqd.
type run struct {
	workload
	t         *testing.T
	ctx       context.Context // its cause is the first failure
	fail      context.CancelCauseFunc
	nsqd      *container
	producer  *nsq.Producer
	consumers []*consumer

	failing                      atomic.Bool // all handlers fail
	published, received, settled atomic.Int64
	discarded, reordered         atomic.Int64
	progress                     chan struct{} // signalled by advance
}

// finish runs w on the nsqd of dir with limit MiB of memory. It ends the test unless every channel
// has finished or discarded every message.
func finish(t *testing.T, name, dir string, limit int, w workload) (o outcome) {
	finished := t.Run(name, func(t *testing.T) {
		var publisher sync.WaitGroup
		t.Cleanup(publisher.Wait) // follows the removal of the container, which ends a blocked publish
		r := &run{workload: w, t: t, progress: make(chan struct{}, 1)}
		r.ctx, r.fail = context.WithCancelCause(t.Context())
		r.start(dir, limit)
		r.subscribe()

		if w.Live {
			r.setReady()
		}
		publisher.Go(r.publish)
		r.await("published", &r.published, func(t topic) int { return t.Messages })
		r.consume()
		if w.Outage {
			r.outage()
		}

		peak, writes, err := r.nsqd.usage(w.CPUs > 0)
		r.must(err)
		o = outcome{peak, writes, r.discarded.Load(), r.reordered.Load()}
		t.Logf("in %d MiB: %+v", limit, o)
	})
	if !finished {
		t.FailNow()
	}
	return o
}

func (r *run) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// start starts the daemons, and waits until a publish succeeds.
func (r *run) start(dir string, limit int) {
	flags := slices.Concat(r.Flags, []string{"--max-msg-size=10000000", "--msg-timeout=10m"})
	if r.Replicated {
		address := harness.FreeAddr(r.t)
		harness.NewProcess(r.t, "nsqlookupd", filepath.Join(dir, "nsqlookupd"),
			"--broadcast-address=127.0.0.1", "--tcp-address="+address, "--http-address="+harness.FreeAddr(r.t)).MustStart()
		flags = append(flags, "--lookupd-tcp-address="+address, "--copies=2", "--copies-required=2")
		startContainer(r.t, dir, limit, r.workload, slices.Concat(flags, []string{"--node-id=2", "--failure-domain=replica"}), r.fail)
		flags = append(flags, "--node-id=1", "--failure-domain=primary")
	}
	r.nsqd = startContainer(r.t, dir, limit, r.workload, flags, r.fail)

	config := nsq.NewConfig()
	config.WriteTimeout = stallTimeout
	harness.Eventually(r.t, stallTimeout, "nsqd accepts a publish", func() error {
		response, err := harness.Request("POST", r.nsqd.http, "/pub?topic=probe", "probe")
		if err == nil && response.Status != 200 {
			err = fmt.Errorf("%+v", response)
		}
		return err
	})
	producer, err := nsq.NewProducer(r.nsqd.tcp, config)
	r.must(err)
	producer.SetLogger(nil, nsq.LogLevelError)
	r.producer = producer
	r.t.Cleanup(producer.Stop)
}

func topicName(i int) string { return fmt.Sprint("topic", i) }

// subscribe creates the channels and connects their consumers, which are not ready yet.
func (r *run) subscribe() {
	for i, t := range r.Topics {
		harness.MustSend(r.t, "POST", r.nsqd.http, "/topic/create?topic="+topicName(i), "")
		for j := range t.Channels {
			channel := fmt.Sprint("channel", j)
			if r.Ephemeral {
				channel += "#ephemeral"
			}
			c := &consumer{run: r, topic: t, holding: r.FullBatch, settled: make(map[int]bool)}
			c.client = r.connect(topicName(i), channel, c)
			r.consumers = append(r.consumers, c)
		}

		if r.Tail {
			r.connect(topicName(i), "tail#ephemeral", nsq.HandlerFunc(func(*nsq.Message) error {
				<-r.ctx.Done()
				return nil
			})).ChangeMaxInFlight(1)
		}
	}
}

func (r *run) connect(topic, channel string, handler nsq.Handler) *nsq.Consumer {
	// go-nsq does not wait for the response to SUB, so a publish could overtake it.
	harness.MustSend(r.t, "POST", r.nsqd.http, "/channel/create?topic="+topic+"&channel="+url.QueryEscape(channel), "")

	config := nsq.NewConfig()
	config.MaxInFlight, config.WriteTimeout = 0, stallTimeout
	client, err := nsq.NewConsumer(topic, channel, config)
	r.must(err)
	client.SetLogger(nil, nsq.LogLevelError)
	client.AddHandler(handler)
	r.t.Cleanup(client.Stop)
	r.must(client.ConnectToNSQD(r.nsqd.tcp))
	return client
}

func (r *run) setReady() {
	for _, c := range r.consumers {
		c.client.ChangeMaxInFlight(r.MaxInFlight)
	}
}

func (r *run) publish() {
	for i, t := range r.Topics {
		perBatch := max(1, publishBytes/t.Size)
		if r.Singles {
			perBatch = 1
		}
		for first := 0; first < t.Messages; first += perBatch {
			var bodies [][]byte
			for n := first; n < min(first+perBatch, t.Messages); n++ {
				bodies = append(bodies, t.body(n))
			}

			var err error
			if len(bodies) == 1 {
				err = r.producer.Publish(topicName(i), bodies[0])
			} else {
				err = r.producer.MultiPublish(topicName(i), bodies)
			}
			if err != nil {
				r.fail(fmt.Errorf("publish: %w", err))
				return
			}
			r.advance(&r.published, len(bodies))
		}
	}
}

// consume waits until the consumers have finished or discarded the published messages.
func (r *run) consume() {
	r.setReady()
	for batch, hold := 1, r.FullBatch; hold; batch++ {
		r.await("received", &r.received, func(t topic) int { return t.Channels * min(t.Messages, batch*r.MaxInFlight) })
		// The second batch of a burst comes from the queue. Requeued messages would mix with it.
		hold = batch == 1 && r.Failure == noFailure
		for _, c := range r.consumers {
			c.release(hold)
		}
	}
	r.await("finished or discarded", &r.settled, func(t topic) int { return t.Channels * t.Messages })
}

// outage publishes further messages while the handlers fail, and waits until they are finished or discarded.
func (r *run) outage() {
	r.failing.Store(true)
	recovery := time.AfterFunc(outageDuration, func() { r.failing.Store(false) })
	defer recovery.Stop()
	for n := range outageMessages {
		for i, t := range r.Topics {
			r.must(r.producer.Publish(topicName(i), t.body(t.Messages+n)))
		}
		time.Sleep(outageDuration / outageMessages / 2)
	}
	r.await("finished or discarded", &r.settled, func(t topic) int { return t.Channels * (t.Messages + outageMessages) })
}

// advance adds n to a counter that await may be waiting for.
func (r *run) advance(counter *atomic.Int64, n int) {
	counter.Add(int64(n))
	select {
	case r.progress <- struct{}{}:
	default:
	}
}

// await waits until counter reaches the sum of perTopic. It ends the test if the run fails or stalls.
func (r *run) await(state string, counter *atomic.Int64, perTopic func(topic) int) {
	var want int64
	for _, t := range r.Topics {
		want += int64(perTopic(t))
	}
	for counter.Load() < want && r.ctx.Err() == nil {
		select {
		case <-r.progress:
		case <-r.ctx.Done():
		case <-time.After(stallTimeout):
			r.fail(fmt.Errorf("no progress for %v", stallTimeout))
		}
	}
	if err := context.Cause(r.ctx); err != nil {
		r.t.Fatalf("%d of %d messages are %s: %v", counter.Load(), want, state, err)
	}
}
