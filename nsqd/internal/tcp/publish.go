package tcp

import (
	"errors"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue"
)

// publish handles PUB.
func (c *client) publish(params [][]byte) ([]byte, error) { return c.countRefusal(c.runPUB(params)) }

// publishDeferred handles DPUB.
func (c *client) publishDeferred(params [][]byte) ([]byte, error) {
	return c.countRefusal(c.runDPUB(params))
}

// publishMany handles MPUB.
func (c *client) publishMany(params [][]byte) ([]byte, error) {
	return c.countRefusal(c.runMPUB(params))
}

func (c *client) runPUB(params [][]byte) ([]byte, error) {
	if len(params) < 2 {
		return nil, invalid("PUB insufficient number of parameters")
	}
	return c.publishOne("PUB", params[1], 0)
}

func (c *client) runDPUB(params [][]byte) ([]byte, error) {
	if len(params) < 3 {
		return nil, invalid("DPUB insufficient number of parameters")
	}
	if !wire.ValidTopic(string(params[1])) {
		return nil, protocol.Errorf("E_BAD_TOPIC", "DPUB topic name %q is not valid", params[1])
	}
	delay, err := parseDelay(params[2])
	if err != nil {
		return nil, invalid("DPUB could not parse timeout %s", params[2])
	}
	if most := options.MaxDefer(c.srv.opts); delay > most {
		return nil, invalid("DPUB timeout %s out of range 0-%d", params[2], most.Milliseconds())
	}
	return c.publishOne("DPUB", params[1], delay)
}

func (c *client) publishOne(command string, topic []byte, delay time.Duration) ([]byte, error) {
	name, valid := c.topicName(topic)
	if !valid {
		return nil, protocol.Errorf("E_BAD_TOPIC", "%s topic name %q is not valid", command, name)
	}
	c.target = name

	size, err := protocol.ReadSize(c.in)
	if err != nil {
		return nil, protocol.Errorf("E_BAD_MESSAGE", "%s failed to read message body size", command)
	}
	if size <= 0 {
		return nil, protocol.Errorf("E_BAD_MESSAGE", "%s invalid message body size %d", command, size)
	}
	if most := c.srv.opts.MaxMsgSize; int64(size) > most {
		return nil, queue.TooLarge(protocol.Errorf("E_BAD_MESSAGE", "%s message too big %d > %d", command, size, most))
	}

	defer c.srv.queues.AwaitBodyTurn(int64(size)).End()
	var one queue.Batch
	if err := one.Read(c.in, int(size), 0); err != nil {
		return nil, protocol.Errorf("E_BAD_MESSAGE", "%s failed to read message body", command)
	}

	if err := c.authorize(command, name, ""); err != nil {
		return nil, err
	}
	return c.put(command, name, &one, delay)
}

// topicName returns param as a string, and reports whether it is a valid topic name. The name of the
// previous publish needs neither a copy nor a check.
func (c *client) topicName(param []byte) (name string, valid bool) {
	if c.topic != nil && c.topic.Name() == string(param) {
		return c.topic.Name(), true
	}
	name = string(param)
	return name, wire.ValidTopic(name)
}

func (c *client) runMPUB(params [][]byte) ([]byte, error) {
	if len(params) < 2 {
		return nil, invalid("MPUB insufficient number of parameters")
	}
	name, valid := c.topicName(params[1])
	c.target = name
	if !valid {
		// The code is repeated, as in upstream's text, which clients may match.
		return nil, protocol.Errorf("E_BAD_TOPIC", "E_BAD_TOPIC MPUB topic name %q is not valid", name)
	}

	if err := c.admitBatch(name); err != nil {
		return nil, err
	}

	size, err := protocol.ReadSize(c.in)
	if err != nil {
		return nil, protocol.Errorf("E_BAD_BODY", "MPUB failed to read body size")
	}
	if size <= 0 {
		return nil, protocol.Errorf("E_BAD_BODY", "MPUB invalid body size %d", size)
	}
	if most := c.srv.opts.MaxBodySize; int64(size) > most {
		return nil, queue.TooLarge(protocol.Errorf("E_BAD_BODY", "MPUB body too big %d > %d", size, most))
	}

	defer c.srv.queues.AwaitBodyTurn(int64(size)).End()
	many, err := queue.ReadBatch(c.in, c.srv.opts)
	if err != nil {
		return nil, err
	}
	return c.put("MPUB", name, many, 0)
}

// admitBatch returns an error if the body of an MPUB must not be read. It creates the topic if the client may use it.
func (c *client) admitBatch(name string) error {
	if err := c.authorize("MPUB", name, ""); err != nil {
		return err
	}

	switch denial := c.checkTopic(access.Publish, name); {
	case denial == nil:
		return c.createTopic(name)
	case denial.TopicOnly && c.toleratesRefusals():
		return nil // put refuses the batch, because the next command follows its body
	default:
		return c.denyTopic(denial, "MPUB", name, "")
	}
}

// createTopic creates the topic of an MPUB before its body is read, as upstream does. That can wait for the disk, so
// the MPUB counts as pending meanwhile.
func (c *client) createTopic(name string) error {
	if options.WritesPublishes(c.srv.opts) {
		use, err := c.claimWindow(0)
		if err != nil {
			return err
		}
		defer c.pipeline.window.release(use)
	}

	if _, err := c.srv.queues.Topic(name); err != nil {
		return publishFailed("MPUB", err)
	}
	return nil
}

// put publishes to the named topic. If the publish has to wait for the disk or the replica, put returns no response,
// and the pipeline sends it later.
func (c *client) put(command, name string, s *queue.Batch, delay time.Duration) (response []byte, err error) {
	if err := c.permitPublish(command, name); err != nil {
		return nil, err
	}

	var use windowUse
	if options.WritesPublishes(c.srv.opts) {
		if use, err = c.claimWindow(s.Size()); err != nil {
			return nil, err
		}
		defer func() { c.pipeline.window.release(use) }()
	}

	publish, err := c.store(name, s, delay)
	switch {
	case violatesPolicy(err):
		return nil, topicRefusal{publishFailed(command, err)}
	case err != nil:
		return nil, publishFailed(command, err)
	case !publish.Waits():
		return okText, c.acknowledge(command, &publish, nil)
	}

	c.pipeline.add(reply{use: use, command: command, publish: publish})
	use = windowUse{} // the pipeline releases it
	return nil, nil
}

// claimWindow waits until the pipeline has room for a publish of size bytes.
func (c *client) claimWindow(size int64) (windowUse, error) {
	if c.pipeline == nil {
		c.startPipeline()
	}
	c.flushResponses() // they belong to earlier commands

	if !c.pipeline.window.isEmpty() && c.consumer == nil {
		c.pipelines.Store(true)
	}
	return c.pipeline.window.claim(size)
}

// store is Topic.Store for the named topic, which it creates if necessary.
func (c *client) store(name string, s *queue.Batch, delay time.Duration) (publish queue.Pending, err error) {
	if c.topic == nil || c.topic.Name() != name {
		if c.topic, err = c.srv.queues.Topic(name); err != nil {
			return queue.Pending{}, err
		}
	}

	publish, err = c.topic.Store(s, delay)
	if errors.Is(err, queue.ErrClosing) { // the topic was deleted: recreate it, unless the server is closing
		if c.topic, err = c.srv.queues.Topic(name); err != nil {
			return queue.Pending{}, err
		}
		publish, err = c.topic.Store(s, delay)
	}
	return publish, err
}

// acknowledge is Pending.Acknowledge with a protocol error. It counts the result. Any goroutine may call it.
func (c *client) acknowledge(command string, publish *queue.Pending, synced error) error {
	if err := publish.Acknowledge(synced); err != nil {
		c.srv.queues.CountRefusedPublish(queue.RefusalReason(err), publish.Topic(), c.conn.RemoteAddr().String())
		return publishFailed(command, err)
	}
	c.countPublished(publish.Topic(), publish.Len())
	return nil
}

// publishFailed returns the protocol error for an error of package queue.
func publishFailed(command string, err error) error {
	return queue.Refuse(protocol.Errorf("E_"+command+"_FAILED", "%s failed %v", command, err), queue.RefusalReason(err))
}
