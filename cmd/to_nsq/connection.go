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

// A dialer makes connections for one topic.
type dialer struct {
	topic  string
	config *nsq.Config
	log    *log.Logger

	pingTimeout time.Duration // see timeouts.ping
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

	advice         advice
	identifiesOnce bool // the server has refused a further IDENTIFY, as a protocol proxy might

	mu      sync.Mutex
	session *session // nil until the next use
	stopped bool
}

// send publishes a batch, and records the outcome in progress. A single record is sent as PUB,
// to which --max-body-size does not apply. Several records may be refused with errUnbatched.
func (c *connection) send(batch []load.Record, progress *load.Progress) error {
	s, err := c.open()
	switch {
	case err != nil:
	case len(batch) == 1:
		err = c.sendOne(s, batch[0].Body)
	default:
		err = c.sendMany(s, batch)
	}
	if errors.Is(err, errUnbatched) {
		return err
	}

	last := batch[len(batch)-1].Number
	if err == nil {
		progress.Acknowledged = last
		c.advice.records += len(batch)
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
	return fmt.Errorf("publish to %s: %w", c.addr, forward.WithLimitFlag(err))
}

// bufferedRecord is the size up to which a PUB fits into a socket's send buffer, so that its refusal can be read.
const bufferedRecord = 32 << 10

// sendOne publishes a record as PUB.
func (c *connection) sendOne(s *session, body []byte) error {
	command := nsq.Publish(c.topic, body)
	if len(body) <= bufferedRecord {
		_, err := s.do(command)
		return err
	}
	return c.doSized(s, command, sizes{body: 1, message: len(body)}) // any --max-body-size admits 1 byte
}

// sendMany publishes a batch as MPUB, if the nsqd advises that.
func (c *connection) sendMany(s *session, batch []load.Record) error {
	if err := c.checkAdvice(s); err != nil {
		return err
	}
	command, err := nsq.MultiPublish(c.topic, load.Bodies(batch))
	if err != nil {
		return err
	}
	return c.doSized(s, command, sizesOf(batch))
}

// doSized sends a publish of the given sizes. If its response is lost, it checks whether nsqd refuses those sizes.
func (c *connection) doSized(s *session, command *nsq.Command, size sizes) error {
	_, err := s.do(command)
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

// ping connects to the nsqd, waiting at most pingTimeout. After a timeout, the connection
// stays open until go-nsq's read_timeout.
func (c *connection) ping() error {
	answered := make(chan error, 1)
	go func() {
		_, err := c.open()
		answered <- err
	}()
	select {
	case err := <-answered:
		return err
	case <-time.After(c.pingTimeout):
		c.stop()
		return fmt.Errorf("no response after %v", c.pingTimeout)
	}
}

// open returns the session. It connects if there is none, or if the nsqd has closed the idle session.
func (c *connection) open() (*session, error) {
	c.mu.Lock()
	s, stopped := c.session, c.stopped
	c.mu.Unlock()
	switch {
	case stopped:
		return nil, nsq.ErrStopped
	case s != nil && s.usable():
		return s, nil
	}

	c.disconnect()
	c.log.Printf("connecting to nsqd %s", c.addr)
	s, err := dial(c.addr, c.config, c.log)
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		s.close()
		return nil, nsq.ErrStopped
	}
	c.session = s
	return s, nil
}

// disconnect closes the session. The next publish connects again.
func (c *connection) disconnect() {
	c.mu.Lock()
	s := c.session
	c.session = nil
	c.mu.Unlock()
	if s != nil {
		s.close()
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
