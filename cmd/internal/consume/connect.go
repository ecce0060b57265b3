package consume

import (
	"context"
	"errors"
	"log"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
)

// steady is how long a connection must last to reset the reconnect backoff.
const steady = 10 * time.Second

// turn is the longest time for which a connection attempt delays the next one.
const turn = 50 * time.Millisecond

// watch keeps the set of nsqds in line with the topic's producers until ctx is canceled.
func (c *Consumer) watch(ctx context.Context) {
	changed := func(producers []*clusterinfo.Producer) {
		addrs := make([]string, len(producers))
		for i, p := range producers {
			addrs[i] = c.opts.Client().Dialled(ctx, p)
		}
		c.list(ctx, addrs)
	}
	failed := func(err error) { c.opts.log.Printf("ERROR: topic %s: nsqlookupd: %v", c.topic, err) }
	c.opts.Client().WatchProducers(ctx, c.opts.Lookupds, c.topic, c.channel, c.opts.Config.LookupdPollInterval, changed, failed)
}

// list sets the nsqds to which the consumer reconnects. Existing connections to other nsqds
// stay open, but are not re-established.
func (c *Consumer) list(ctx context.Context, addrs []string) {
	now := make(map[string]bool, len(addrs))
	for _, addr := range addrs {
		now[addr] = true
		if c.listed[addr] == nil {
			kept, cancel := context.WithCancel(ctx)
			c.listed[addr] = cancel
			c.keeping.Go(func() { c.keep(kept, addr) })
		}
	}
	for addr, cancel := range c.listed {
		if !now[addr] {
			cancel()
			delete(c.listed, addr)
		}
	}
}

// keep connects to the nsqd at addr and reconnects with backoff until ctx is canceled.
func (c *Consumer) keep(ctx context.Context, addr string) {
	dialled, release, err := c.opts.Client().Tunnel(ctx, addr)
	if err != nil {
		c.opts.log.Printf("ERROR: topic %s: %v", c.topic, err)
		return
	}
	defer release()
	if dialled != addr {
		c.tunnels.Store(dialled, addr)
		defer c.tunnels.Delete(dialled)
	}

	var since time.Time // when the last connection was established
	pause := c.pause
	for ctx.Err() == nil {
		lost := c.losses.next()
		err := c.connect(dialled)
		connected := err == nil || errors.Is(err, nsq.ErrAlreadyConnected)
		if err == nil {
			if time.Since(since) > steady+pause {
				pause = c.pause
			}
			since = time.Now()
		}
		if !connected {
			c.opts.log.Printf("ERROR: topic %s: connect to nsqd %s: %v; retrying in %v", c.topic, addr, err, pause)
		} else if !wait(ctx, lost) {
			return
		}
		if !wait(ctx, time.After(pause)) {
			return
		}
		if !errors.Is(err, nsq.ErrAlreadyConnected) {
			pause = min(2*pause, max(c.pause, c.opts.Config.LookupdPollInterval))
		}
	}
}

// connect connects to an nsqd, and gives it a share of max-in-flight. go-nsq updates all RDY counts after a handshake,
// without a lock. Simultaneous updates can exceed max-in-flight, and go-nsq then refuses to lower the counts.
// Attempts therefore take turns. A slow one continues after its turn, so that an unresponsive nsqd blocks no other.
func (c *Consumer) connect(addr string) error {
	c.connecting.Lock()
	endTurn := sync.OnceFunc(c.connecting.Unlock)
	defer endTurn()
	defer time.AfterFunc(turn, endTurn).Stop()

	if err := c.nsq.ConnectToNSQD(addr); err != nil {
		return err
	}
	c.shareOut()
	return nil
}

// naming wraps handler so that a message from a tunnel has the advertised address of its nsqd.
func (c *Consumer) naming(handler nsq.Handler) nsq.Handler {
	return nsq.HandlerFunc(func(m *nsq.Message) error {
		if advertised, ok := c.tunnels.Load(m.NSQDAddress); ok {
			m.NSQDAddress, _ = advertised.(string)
		}
		return handler.HandleMessage(m)
	})
}

// shareOut redistributes max-in-flight after a new connection. go-nsq does so itself, but without a lock. If
// slow attempts end at the same time, one may get a count that was computed for fewer connections,
// which can leave another at RDY 0 permanently. If max-in-flight is below the number of connections, go-nsq
// rotates RDY among them.
func (c *Consumer) shareOut() {
	c.sharing.Lock()
	defer c.sharing.Unlock()
	if connected := c.nsq.Stats().Connections; connected > 1 && c.maxInFlight >= connected {
		// go-nsq updates all connections only when the value changes.
		c.nsq.ChangeMaxInFlight(c.maxInFlight - 1)
		c.nsq.ChangeMaxInFlight(c.maxInFlight)
	}
}

// wait blocks until it receives a value. It returns false if ctx is canceled first.
func wait[T any](ctx context.Context, received <-chan T) bool {
	select {
	case <-received:
		return true
	case <-ctx.Done():
		return false
	}
}

// lossAddress is the address of the fake nsqlookupd that losses implements.
const lossAddress = "connection-lost:1"

// losses detects lost connections. go-nsq has no callback for them, but it queries an
// nsqlookupd immediately after each loss. losses is the HTTP transport for those queries, and
// returns an empty response.
type losses struct {
	mu   sync.Mutex
	lost chan struct{} // closed at the next loss
}

func (l *losses) init() { l.lost = make(chan struct{}) }

// next returns a channel that is closed when a connection is lost after the call.
func (l *losses) next() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lost
}

// RoundTrip implements http.RoundTripper.
func (l *losses) RoundTrip(req *http.Request) (*http.Response, error) {
	l.mu.Lock()
	close(l.lost)
	l.lost = make(chan struct{})
	l.mu.Unlock()
	return &http.Response{
		Status: "200 OK", StatusCode: http.StatusOK,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header:  http.Header{"X-Nsq-Content-Type": {"nsq; version=1.0"}},
		Body:    http.NoBody,
		Request: req,
	}, nil
}

// logger forwards go-nsq's log, except for lines about the fake nsqlookupd, and about RDY counts that it
// withholds to stay within max-in-flight.
type logger struct {
	*log.Logger
	denied func(error) // see Options.Denied
}

func (l logger) Output(depth int, line string) error {
	if strings.Contains(line, lossAddress) || strings.Contains(line, nsq.ErrOverMaxInFlight.Error()) {
		return nil
	}
	// A go-nsq Consumer reports error frames only in its log.
	if _, text, ok := strings.Cut(line, "protocol error - E_UNAUTHORIZED "); ok && l.denied != nil {
		l.denied(&wire.Error{Code: "E_UNAUTHORIZED", Text: text})
	}
	return l.Logger.Output(depth+1, line)
}
