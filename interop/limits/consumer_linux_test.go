package limits

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

// A consumer is the go-nsq handler of one channel. It reports to its run.
type consumer struct {
	run    *run
	topic  topic
	client *nsq.Consumer

	mu      sync.Mutex
	holding bool // messages go to held
	held    []*nsq.Message
	settled map[int]bool // the numbers of the finished and discarded messages
	last    int          // the number of the latest first attempt
}

func numberOf(m *nsq.Message) int { return int(binary.BigEndian.Uint32(m.Body)) }

// HandleMessage checks the body and the order, and holds or answers the message.
func (c *consumer) HandleMessage(m *nsq.Message) error {
	if len(m.Body) < 4 || !bytes.Equal(m.Body, c.topic.body(numberOf(m))) {
		c.run.fail(fmt.Errorf("message %s of %d bytes was not published: %.40q", m.ID, len(m.Body), m.Body))
		return nil
	}
	m.DisableAutoResponse()
	m.Body = bytes.Clone(m.Body[:4])

	c.mu.Lock()
	defer c.mu.Unlock()
	if m.Attempts == 1 {
		if numberOf(m) < c.last {
			c.run.reordered.Add(1)
		}
		c.last = numberOf(m)
		c.run.advance(&c.run.received, 1)
	}
	if c.holding {
		c.held = append(c.held, m)
	} else {
		c.answerLocked(m)
	}
	return nil
}

// LogFailedMessage counts a message that go-nsq discards after five attempts.
func (c *consumer) LogFailedMessage(m *nsq.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.run.discarded.Add(1)
	c.settleLocked(m)
}

// release answers the held messages, and holds the following ones if hold is set.
func (c *consumer) release(hold bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.held {
		c.answerLocked(m)
	}
	c.holding, c.held = hold, nil
}

func (c *consumer) answerLocked(m *nsq.Message) {
	failure := c.run.Failure
	switch {
	case c.run.failing.Load(), failure == requeueOnce && m.Attempts == 1, failure == poison && numberOf(m)%10 == 0:
		m.RequeueWithoutBackoff(0)
	case failure == deferOnce && m.Attempts == 1:
		m.RequeueWithoutBackoff(time.Second)
	default:
		m.Finish()
		c.settleLocked(m)
	}
}

func (c *consumer) settleLocked(m *nsq.Message) {
	n := numberOf(m)
	if c.settled[n] {
		c.run.fail(fmt.Errorf("message %d was delivered after it was finished", n))
		return
	}
	c.settled[n] = true
	c.run.advance(&c.run.settled, 1)
}
