package queue

import (
	"sync/atomic"
	"time"

	"nsqraft/internal/api/stats"
)

// An OutputBuffer holds a client's output_buffer_size and output_buffer_timeout. They limit the coalescing
// of writes and the pause after a requeue. The zero value disables both.
type OutputBuffer struct {
	Size    int64 // in bytes
	Timeout time.Duration
}

// ConsumerConfig holds the settings of a subscription.
type ConsumerConfig struct {
	Timeout      time.Duration // for finishing a message
	Buffer       OutputBuffer  // as negotiated
	SampleRate   int32         // percentage of messages to deliver, dropping the rest; 0 delivers all
	Zone, Region string        // for topology-aware consumption

	// Evict disconnects the client when the channel is deleted. It must not block.
	Evict func()

	// Describe returns the client's statistics without the message counts. It must not call the
	// Consumer or its channel.
	Describe func() stats.Client
}

// Subscribe adds a consumer to the named channel, and creates the topic and the channel if necessary.
// The names must be valid. The consumer receives nothing until SetReady.
func (b *Broker) Subscribe(topic, channel string, c ConsumerConfig) (*Consumer, error) {
	co := &Consumer{
		timeout: int64(c.Timeout), buffer: c.Buffer, sampleRate: c.SampleRate, zone: c.Zone, region: c.Region,
		evict: c.Evict, describe: c.Describe, wake: make(chan struct{}, 1),
	}
	if err := b.topics.subscribe(topic, channel, co); err != nil {
		return nil, err
	}
	return co, nil
}

// A Consumer is one client's subscription to a channel. It tracks the client's RDY count and
// in-flight messages.
type Consumer struct {
	// Read-only once it has subscribed.
	channel    *Channel // set by Channel.subscribe
	timeout    int64    // message timeout, in nanoseconds
	sampleRate int32    // percentage of messages to deliver, dropping the rest; 0 delivers all
	buffer     OutputBuffer
	zone       string
	region     string
	evict      func()              // disconnects the client when the channel is deleted; does not block
	describe   func() stats.Client // client statistics without the counts below; may be nil without stats.Filter.Clients; must not lock the channel
	distance   distance            // from the server; set by Channel.subscribe
	subscribed int64               // by queueEnv.clock; set by Channel.subscribe

	// placeholder is true if it has no client, and only holds requeued messages; see consumer_requeue.go.
	placeholder bool

	// closing is true if the client sent CLS. Its goroutine sets it just before it unsubscribes.
	closing bool

	// retryAfter, if not 0, limits the wait after Channel.take has returned no messages. Only the
	// goroutine that calls take uses it.
	retryAfter time.Duration

	// rivals is set by Channel.take if the channel has other consumers. Only its caller uses it.
	rivals bool

	// sendsLarge is set between memoryPressure.beginSend and endSend.
	sendsLarge atomic.Bool

	// wake signals that the channel may have messages for this consumer. Its capacity is 1.
	wake chan struct{}

	// Guarded by the channel's mutex.
	ready        int64 // RDY count
	inFlight     int64
	flightList   *flightList // holds the in-flight messages; shared by consumers with the same timeout
	waits        wait
	sending      int64 // when it began writing its last batch, by queueEnv.clock; 0 if it is not writing
	caughtUp     int64 // when it last emptied the memory queue, by queueEnv.clock
	countedIn    int64 // the last deliveryLoad.windowEnd that includes it
	unsubscribed bool  // unsubscribed; only its in-flight messages still refer to it
	isolation    isolation
	requeuePause requeuePause
	evidence

	delivered, finished, requeued uint64
	lastFinish                    int64 // by queueEnv.clock; 0 for never
	timeliness                    timeliness
	finishes                      finishSamples
	touched                       []touchedDelivery // oldest first; some may have ended
}

// SetReady sets how many messages the consumer may have in flight.
func (co *Consumer) SetReady(n int64) { co.channel.setReady(co, n) }

// Take marks messages as in flight, within MaxTake and MaxTakeBytes, and appends them to batch. If it appends
// none, the caller must wait as Wait describes before calling again. Calls must not overlap.
func (co *Consumer) Take(batch []Delivery) []Delivery { return co.channel.take(co, batch) }

// Wait returns when to call Take again after it has returned no messages: at a signal on wake, or after
// retryAfter unless that is 0. Only the goroutine that calls Take may call it.
func (co *Consumer) Wait() (wake <-chan struct{}, retryAfter time.Duration) {
	return co.wake, co.retryAfter
}

// HasRivals reports whether the channel had other consumers at the last Take. Only the goroutine that
// calls Take may call it.
func (co *Consumer) HasRivals() bool { return co.rivals }

// Finish removes the messages with the given IDs. It calls failed for each ID that is not in flight
// to the consumer; failed must not call the Consumer or its channel.
func (co *Consumer) Finish(ids []MessageID, failed func(MessageID, error)) {
	co.channel.finish(co, ids, failed)
}

// Requeue returns an in-flight message to the channel, to be delivered again after delay. Without a
// delay, the message may wait for the timeout of the output buffer.
func (co *Consumer) Requeue(id MessageID, delay time.Duration) error {
	return co.channel.requeue(co, id, delay)
}

// Touch restarts the timeout of an in-flight message. The new deadline is at most limit after the
// delivery.
func (co *Consumer) Touch(id MessageID, limit time.Duration) error {
	return co.channel.touch(co, id, limit)
}

// Unsubscribe ends the subscription. In-flight messages stay in flight until they time out. graceful
// means that the client announced its departure.
func (co *Consumer) Unsubscribe(graceful bool) {
	co.closing = graceful
	co.channel.unsubscribe(co)
}

// wait is the reason why a consumer is sleeping.
type wait int8

const (
	waitNone     wait = iota
	waitMessages      // no messages are available; the consumer is in Channel.idle
	waitWoken         // woken for a message, which the other consumers leave to it; counted in Channel.woken
	waitReady         // at its RDY limit, until a message leaves flight or RDY is raised
	waitCoalesce      // until a write is worthwhile or retryAfter has passed; the consumer is in Channel.pausing
)

// freeSlots returns how many more messages the consumer may be sent.
func (co *Consumer) freeSlots() int64 {
	if co.isolation != notIsolated && co.inFlight > 0 {
		return 0
	}
	return max(0, co.ready-co.inFlight)
}

// wakeUp makes the consumer call Channel.take again. The caller updates co.waits.
func (co *Consumer) wakeUp() {
	select {
	case co.wake <- struct{}{}:
	default:
	}
}
