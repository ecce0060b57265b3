package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/forward"
	"nsqraft/cmd/internal/load"
	"nsqraft/internal/ctxtime"
)

// pingPatience is the timeout for pinging a discovered nsqd, and for asking an nsqd for its limits.
const pingPatience = 2 * time.Second

// A dialer makes connections for one topic.
type dialer struct {
	topic  string
	config *nsq.Config
	log    *log.Logger
}

// connection returns a connection to addr, which connects on first use.
func (d *dialer) connection(addr string) *connection { return &connection{dialer: d, addr: addr} }

// repeatWhileFull calls publish until its result is not a full queue, or ctx is canceled.
func (d *dialer) repeatWhileFull(ctx context.Context, publish func() (int, error)) (int, error) {
	for begun, logged := time.Now(), false; ; logged = true {
		n, err := publish()
		if !forward.QueueFull(err) {
			return n, err
		}
		if !logged {
			d.log.Printf("WARNING: waiting for space: %v", err)
		}
		if !ctxtime.Sleep(ctx, forward.FullPause(time.Since(begun))) {
			return 0, fmt.Errorf("interrupted while waiting for space: %w", err)
		}
	}
}

// A connection publishes to one nsqd. Only stop may be called concurrently with other methods.
type connection struct {
	*dialer
	addr     string
	accepted sizes // the largest that the nsqd has acknowledged

	mu       sync.Mutex
	producer *nsq.Producer // nil until the next use
	stopped  bool
}

// send publishes a batch, and records the outcome in progress. A single record is sent as PUB,
// to which --max-body-size does not apply.
func (c *connection) send(batch []load.Record, progress *load.Progress) error {
	p, err := c.open()
	switch {
	case err != nil:
	case len(batch) == 1:
		err = p.Publish(c.topic, batch[0].Body)
	default:
		err = c.sendMany(p, batch)
	}

	last := batch[len(batch)-1].Number
	if err == nil {
		progress.Acknowledged = last
		return nil
	}
	if mayBeStored(err) {
		progress.Uncertain = max(progress.Uncertain, last)
	}

	// A retry must not be written to a connection that nsqd is closing, because its outcome would be
	// unknown. nsqd keeps the connection only at a full queue, and only if it recognizes go-nsq.
	if !forward.QueueFull(err) || !strings.Contains(c.config.UserAgent, "go-nsq/") {
		c.disconnect()
	}
	return fmt.Errorf("publish to %s: %w", c.addr, err)
}

// sendMany publishes a batch as MPUB.
func (c *connection) sendMany(p *nsq.Producer, batch []load.Record) error {
	size := sizesOf(batch)
	err := p.MultiPublish(c.topic, load.Bodies(batch))
	if err == nil {
		c.accepted = sizes{max(c.accepted.body, size.body), max(c.accepted.message, size.message)}
		return nil
	}

	if errors.Is(err, nsq.ErrNotConnected) && size.exceeds(c.accepted) && !c.isStopped() {
		if refusal := c.sizeRefusal(size); refusal != nil {
			err = refusal
		}
	}
	return err
}

// ping connects to the nsqd, waiting at most pingPatience. After a timeout, the connection
// stays open until go-nsq's read_timeout.
func (c *connection) ping() error {
	p, err := c.open()
	if err != nil {
		return err
	}

	answered := make(chan error, 1)
	go func() { answered <- p.Ping() }()
	select {
	case err := <-answered:
		return err
	case <-time.After(pingPatience):
		go c.stop()
		return fmt.Errorf("no response after %v", pingPatience)
	}
}

// open returns the producer, and creates it if necessary.
func (c *connection) open() (*nsq.Producer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return nil, nsq.ErrStopped
	}
	if c.producer == nil {
		p, err := nsq.NewProducer(c.addr, c.config)
		if err != nil {
			return nil, err
		}
		p.SetLogger(c.log, nsq.LogLevelInfo)
		c.producer = p
	}
	return c.producer, nil
}

// disconnect stops the producer. The next publish connects again.
func (c *connection) disconnect() {
	c.mu.Lock()
	p := c.producer
	c.producer = nil
	c.mu.Unlock()
	if p != nil {
		p.Stop()
	}
}

// stop disconnects permanently, and unblocks send.
func (c *connection) stop() {
	c.mu.Lock()
	c.stopped = true
	c.mu.Unlock()
	c.disconnect()
}

func (c *connection) isStopped() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stopped
}
