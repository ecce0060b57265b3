package nsqd

import "time"

// A consumer is one client's subscription to a channel. It tracks the client's RDY count and
// in-flight messages.
type consumer struct {
	// Read-only once it has subscribed.
	timeout    int64 // message timeout, in nanoseconds
	coalesce   int64 // longest pause for coalescing writes, in nanoseconds; 0 disables it
	sampleRate int32 // percentage of messages to deliver, dropping the rest; 0 delivers all
	zone       string
	region     string
	evict      func()             // disconnects the client when the channel is deleted; does not block
	describe   func() ClientStats // client statistics without the counts below; may be nil without StatsFilter.Clients; must not lock the channel
	distance   distance           // from the server; set by Channel.subscribe
	subscribed int64              // by queueEnv.clock; set by Channel.subscribe

	// closing is true if the client sent CLS. Its goroutine sets it just before it unsubscribes.
	closing bool

	// retryAfter, if not 0, limits the wait after Channel.take has returned no messages. Only the
	// goroutine that calls take uses it.
	retryAfter time.Duration

	// wake signals that the channel may have messages for this consumer. Its capacity is 1.
	wake chan struct{}

	// Guarded by the channel's mutex.
	ready        int64 // RDY count
	inFlight     int64
	flightList   *flightList // holds the in-flight messages; shared by consumers with the same timeout
	waits        wait
	sending      int64 // when it began writing its last batch, by queueEnv.clock; 0 if it is not writing
	caughtUp     int64 // when it last emptied the memory queue, by queueEnv.clock
	unsubscribed bool  // unsubscribed; only its in-flight messages still refer to it

	delivered, finished, requeued uint64
	lastFinish, hungAt            int64 // by queueEnv.clock; 0 for never; see hung
}

// wait is the reason why a consumer is sleeping.
type wait int8

const (
	waitNone     wait = iota
	waitMessages      // no messages are available; the consumer is in Channel.idle
	waitReady         // at its RDY limit, until a message leaves flight or RDY is raised
	waitCoalesce      // busy, until it has finished most of its messages or retryAfter has passed
)

// freeSlots returns how many more messages the consumer may be sent.
func (co *consumer) freeSlots() int64 { return max(0, co.ready-co.inFlight) }

// wakeUp wakes the consumer, so that it calls Channel.take again.
func (co *consumer) wakeUp() {
	co.waits = waitNone
	select {
	case co.wake <- struct{}{}:
	default:
	}
}
