package consume

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	// Initial reconnect delays. A discovered nsqd may have closed the connection because the
	// topic was deleted; listedPause gives the registry time to remove it. A directly
	// configured nsqd is usually restarting. Upstream NSQ always waits for
	// lookupd_poll_interval; here the delays grow to that value.
	listedPause = 500 * time.Millisecond
	givenPause  = time.Second

	// stopTimeout is how long Stop waits for connection attempts in progress.
	stopTimeout = time.Second

	// drainTimeout is how long Stop waits for handlers.
	drainTimeout = 30 * time.Second
)

// ErrNoMore is returned by a handler to reject this message and all further ones. The message
// is requeued immediately without backoff, and the consumer requests no more messages.
var ErrNoMore = errors.New("the handler accepts no more messages")

// A Consumer consumes one channel of one topic from all its nsqds.
type Consumer struct {
	// Read-only after Start.
	opts    *Options
	topic   string
	channel string
	nsq     *nsq.Consumer
	cancel  context.CancelFunc
	pause   time.Duration // initial reconnect delay; see listedPause

	losses  losses
	keeping sync.WaitGroup // watch and keep
	tunnels sync.Map       // the advertised TCP address, by the address of its tunnel

	connecting  sync.Mutex // held for a turn; see connect
	sharing     sync.Mutex // serializes RDY updates, which can block for write_timeout per nsqd
	maxInFlight int        // guarded by sharing

	// Owned by watch.
	listed map[string]context.CancelFunc // by TCP address; cancels that address's keep goroutine
}

// Start starts a consumer with concurrency goroutines that call handler. It returns an error
// for an invalid topic or channel name, or if none of the configured nsqds is reachable.
// Unreachable nsqlookupds and a topic without producers are not errors.
func (o *Options) Start(topic, channel string, handler nsq.Handler, concurrency int) (*Consumer, error) {
	// A copy, because go-nsq's own polling is replaced: see losses.
	config := *o.Config
	config.LookupdPollInterval = 5 * time.Minute // go-nsq's maximum
	config.LookupdPollJitter = 0
	consumer, err := nsq.NewConsumer(topic, channel, &config)
	if err != nil {
		return nil, fmt.Errorf("consume %s/%s: %w", topic, channel, err)
	}
	consumer.SetLogger(logger{o.log, o.Denied}, nsq.LogLevelInfo) //nolint:staticcheck // Config.Logger would change the log lines of upstream NSQ

	ctx, cancel := context.WithCancel(context.Background())
	c := &Consumer{
		opts: o, topic: topic, channel: channel, nsq: consumer, cancel: cancel, pause: listedPause,
		maxInFlight: config.MaxInFlight, listed: make(map[string]context.CancelFunc),
	}
	c.losses.init()
	consumer.AddConcurrentHandlers(c.naming(c.refusing(handler)), concurrency)
	consumer.SetLookupdHttpClient(&http.Client{Transport: &c.losses})
	if err := consumer.ConnectToNSQLookupd(lossAddress); err != nil {
		c.Stop()
		return nil, fmt.Errorf("consume %s/%s: %w", topic, channel, err)
	}
	if len(o.Lookupds) == 0 {
		c.pause = min(givenPause, o.Config.LookupdPollInterval)
		if err := c.connectAny(o.NSQDs); err != nil {
			c.Stop()
			return nil, err
		}
		c.list(ctx, o.NSQDs)
		return c, nil
	}
	c.keeping.Go(func() { c.watch(ctx) })
	return c, nil
}

// refusing wraps handler to implement ErrNoMore. It sets max-in-flight to 0 before requeuing.
// Otherwise the message would be redelivered repeatedly, and would use up its attempts.
func (c *Consumer) refusing(handler nsq.Handler) nsq.Handler {
	return nsq.HandlerFunc(func(m *nsq.Message) error {
		err := handler.HandleMessage(m)
		if !errors.Is(err, ErrNoMore) {
			return err
		}
		c.ChangeMaxInFlight(0)
		m.RequeueWithoutBackoff(0)
		return nil
	})
}

// connectAny connects to all nsqds concurrently. It returns an error only if every attempt
// fails.
func (c *Consumer) connectAny(nsqds []string) error {
	errs := make([]error, len(nsqds))
	var wg sync.WaitGroup
	for i, addr := range nsqds {
		wg.Go(func() {
			if err := c.connect(addr); err != nil {
				errs[i] = fmt.Errorf("%s: %w", addr, err)
			}
		})
	}
	wg.Wait()
	all := errNoNSQD
	for _, err := range errs {
		if err == nil {
			return nil
		}
		all = fmt.Errorf("%w; %w", all, err)
	}
	return all
}

// Stop stops requesting messages, gives the handlers up to 30 seconds to finish the messages
// in flight, and shuts the consumer down. It may be called twice.
//
// Stop waits at most one second for an nsqd that accepts a connection but does not respond.
// That connection closes after go-nsq's read_timeout.
func (c *Consumer) Stop() {
	c.cancel()
	kept := make(chan struct{})
	go func() {
		c.keeping.Wait()
		close(kept)
	}()
	select {
	case <-kept:
	case <-time.After(stopTimeout):
	}
	c.ChangeMaxInFlight(0)
	drained := c.drain()
	c.nsq.Stop()
	if drained {
		<-c.nsq.StopChan
	}
}

// drain waits until all messages in flight are finished or requeued, and reports whether that
// happened within drainTimeout. go-nsq also waits, but it can close a connection without
// sending the last response if the previous one is still being written.
func (c *Consumer) drain() bool {
	for deadline := time.Now().Add(drainTimeout); c.nsq.IsStarved(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// IsStarved reports whether any connection has reached, or nearly reached, its in-flight
// limit.
func (c *Consumer) IsStarved() bool { return c.nsq.IsStarved() }

// ChangeMaxInFlight sets the maximum number of messages in flight. 0 stops delivery.
func (c *Consumer) ChangeMaxInFlight(n int) {
	c.sharing.Lock()
	defer c.sharing.Unlock()
	c.maxInFlight = n
	c.nsq.ChangeMaxInFlight(n)
}

// StopAll stops the consumers concurrently and waits for them.
func StopAll(consumers []*Consumer) {
	var wg sync.WaitGroup
	for _, c := range consumers {
		wg.Go(c.Stop)
	}
	wg.Wait()
}
