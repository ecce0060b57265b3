package outage

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"
)

// A pipeliningClient publishes through HAProxy on one connection. It is not safe for concurrent use.
type pipeliningClient interface {
	// connect does nothing if the client is connected.
	connect() error
	// publish sends the whole burst before it waits, and always returns one outcome for each publication.
	// The error reports a response that the client would have given to the wrong publish.
	publish(burst []publication) ([]outcome, error)
	close()
}

var clientKinds = []struct {
	name   string
	create func(*nsq.Config) (pipeliningClient, error)
}{
	{"go-nsq", newGoClient},
	{"pynsq", func(config *nsq.Config) (pipeliningClient, error) { return &pynsqClient{config: config}, nil }},
}

// reportsFullQueue reports whether an error frame rejects a PUB at a full queue. The protocol has the
// same code for a publish that failed after it was stored, so only the text distinguishes them.
func reportsFullQueue(frame string) bool {
	return strings.HasPrefix(frame, "E_PUB_FAILED ") && strings.Contains(frame, "queue is full")
}

// A goClient uses go-nsq, which gives each response to the oldest unanswered publish.
type goClient struct{ producer *nsq.Producer }

func newGoClient(config *nsq.Config) (pipeliningClient, error) {
	producer, err := nsq.NewProducer(proxyTCP, config)
	if err != nil {
		return nil, err
	}
	producer.SetLogger(nil, nsq.LogLevelError)
	return goClient{producer}, nil
}

func (c goClient) connect() error { return c.producer.Ping() }

func (c goClient) close() { c.producer.Stop() }

func (c goClient) publish(burst []publication) ([]outcome, error) {
	var pending []chan *nsq.ProducerTransaction
	for _, p := range burst {
		done := make(chan *nsq.ProducerTransaction, 1)
		if c.producer.PublishAsync(p.topic, []byte(p.body), done) != nil {
			break
		}
		pending = append(pending, done)
	}

	outcomes := make([]outcome, len(burst))
	for i, done := range pending {
		var refusal nsq.ErrProtocol
		switch err := (<-done).Error; {
		case err == nil:
			outcomes[i] = acknowledged
		case errors.As(err, &refusal) && reportsFullQueue(refusal.Reason):
			outcomes[i] = rejected
		}
	}
	return outcomes, nil
}

// A pynsqClient behaves like the Writer of pynsq 0.9.1. OK completes the oldest unanswered publish, and an
// error fails all of them. The client then keeps the connection until nsqd closes it.
type pynsqClient struct {
	config *nsq.Config
	conn   net.Conn // nil: not connected
}

func (c *pynsqClient) connect() (err error) {
	if c.conn != nil {
		return nil
	}
	if c.conn, err = net.DialTimeout("tcp", proxyTCP, c.config.DialTimeout); err != nil {
		return err
	}
	if err := c.identify(); err != nil {
		c.close()
		return err
	}
	return nil
}

// identify starts the protocol, and upgrades the connection to TLS.
func (c *pynsqClient) identify() error {
	c.conn.SetDeadline(time.Now().Add(c.config.ReadTimeout))
	if _, err := c.conn.Write(nsq.MagicV2); err != nil {
		return err
	}
	identify := nsq.Command{Name: []byte("IDENTIFY"), Body: []byte(`{"user_agent":"pynsq/0.9.1","feature_negotiation":true,"tls_v1":true}`)}
	if _, err := identify.WriteTo(c.conn); err != nil {
		return err
	}
	if _, _, err := c.nextFrame(); err != nil {
		return err
	}

	c.conn = tls.Client(c.conn, c.config.TlsConfig)
	_, text, err := c.nextFrame()
	if err == nil && text != "OK" {
		err = fmt.Errorf("upgrade to TLS: %s", text)
	}
	return err
}

// nextFrame returns the next frame that is not a heartbeat.
func (c *pynsqClient) nextFrame() (kind int32, text string, err error) {
	for {
		c.conn.SetDeadline(time.Now().Add(c.config.ReadTimeout))
		kind, data, err := nsq.ReadUnpackedResponse(c.conn)
		if err != nil || string(data) != "_heartbeat_" {
			return kind, string(data), err
		}
		nsq.Nop().WriteTo(c.conn) // the next read reports a closed connection
	}
}

func (c *pynsqClient) publish(burst []publication) ([]outcome, error) {
	c.conn.SetDeadline(time.Now().Add(c.config.ReadTimeout))
	for _, p := range burst {
		if _, err := nsq.Publish(p.topic, []byte(p.body)).WriteTo(c.conn); err != nil {
			break // the responses to the earlier publishes may have arrived
		}
	}

	outcomes := make([]outcome, len(burst))
	for i := range burst {
		kind, text, err := c.nextFrame()
		if err != nil {
			c.close()
			break
		}
		if kind == nsq.FrameTypeError {
			return outcomes, c.failAll(outcomes[i:], text)
		}
		outcomes[i] = acknowledged
	}
	return outcomes, nil
}

// failAll sets the outcomes of the unanswered publishes after an error frame, and waits for nsqd to close
// the connection. It fails at a further response, which pynsq would give to a later publish.
func (c *pynsqClient) failAll(unanswered []outcome, frame string) error {
	defer c.close()
	if reportsFullQueue(frame) {
		for i := range unanswered {
			unanswered[i] = skipped
		}
		unanswered[0] = rejected
	}
	if _, text, err := c.nextFrame(); err == nil {
		return fmt.Errorf("nsqd sent %q to pynsq after %q", text, frame)
	}
	return nil
}

func (c *pynsqClient) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}
