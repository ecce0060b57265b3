package nsqd

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"time"

	"nsqraft/internal/wire"
)

// bodyChunk is the initial allocation, in bytes, for a body that was declared but has not arrived
// yet. It is also the approximate maximum size of a buffer shared by the messages of one request,
// and so bounds the memory that one long-lived message retains.
const bodyChunk = 64 << 10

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
		return nil, protocolError("E_BAD_TOPIC", "DPUB topic name %q is not valid", params[1])
	}
	delay, err := parseDelay(params[2])
	if err != nil {
		return nil, invalid("DPUB could not parse timeout %s", params[2])
	}
	if most := c.srv.opts.maxDefer(); delay > most {
		return nil, invalid("DPUB timeout %s out of range 0-%d", params[2], most.Milliseconds())
	}
	return c.publishOne("DPUB", params[1], delay)
}

// maxDefer is the longest delay of a deferred publish.
func (o *Options) maxDefer() time.Duration {
	if o.MaxDeferTimeout != 0 {
		return o.MaxDeferTimeout
	}
	return o.MaxReqTimeout
}

func (c *client) publishOne(command string, topic []byte, delay time.Duration) ([]byte, error) {
	if !wire.ValidTopic(string(topic)) {
		return nil, protocolError("E_BAD_TOPIC", "%s topic name %q is not valid", command, topic)
	}
	name := string(topic)
	c.target = name
	size, err := readSize(c.in)
	if err != nil {
		return nil, protocolError("E_BAD_MESSAGE", "%s failed to read message body size", command)
	}
	if size <= 0 {
		return nil, protocolError("E_BAD_MESSAGE", "%s invalid message body size %d", command, size)
	}
	if most := c.srv.opts.MaxMsgSize; int64(size) > most {
		return nil, tooLarge(protocolError("E_BAD_MESSAGE", "%s message too big %d > %d", command, size, most))
	}
	var one publishBatch
	if err := one.read(c.in, int(size), 0); err != nil {
		return nil, protocolError("E_BAD_MESSAGE", "%s failed to read message body", command)
	}
	if err := c.authorize(command, name, ""); err != nil {
		return nil, err
	}
	if err := c.put(name, &one, delay); err != nil {
		return nil, refusal{protocolError("E_"+command+"_FAILED", "%s failed %v", command, err), storeReason(err)}
	}
	return okText, nil
}

// put publishes to the named topic, and creates it if necessary.
func (c *client) put(name string, s *publishBatch, delay time.Duration) error {
	if c.topic == nil || c.topic.name != name {
		t, err := c.srv.topics.getOrCreate(name)
		if err != nil {
			return err
		}
		c.topic = t
	}
	err := c.topic.publish(s, delay)
	if errors.Is(err, ErrClosing) { // the topic was deleted: recreate it, unless the server is closing
		if c.topic, err = c.srv.topics.getOrCreate(name); err != nil {
			return err
		}
		err = c.topic.publish(s, delay)
	}
	if err == nil {
		c.countPublished(name, s.count)
	}
	return err
}

func (c *client) runMPUB(params [][]byte) ([]byte, error) {
	if len(params) < 2 {
		return nil, invalid("MPUB insufficient number of parameters")
	}
	name := string(params[1])
	c.target = name
	if !wire.ValidTopic(name) {
		// The code is repeated, as in upstream's text, which clients may match.
		return nil, protocolError("E_BAD_TOPIC", "E_BAD_TOPIC MPUB topic name %q is not valid", name)
	}
	if err := c.authorize("MPUB", name, ""); err != nil {
		return nil, err
	}
	if _, err := c.srv.topics.getOrCreate(name); err != nil {
		return nil, refusal{protocolError("E_MPUB_FAILED", "MPUB failed %v", err), storeReason(err)}
	}
	size, err := readSize(c.in)
	if err != nil {
		return nil, protocolError("E_BAD_BODY", "MPUB failed to read body size")
	}
	if size <= 0 {
		return nil, protocolError("E_BAD_BODY", "MPUB invalid body size %d", size)
	}
	if most := c.srv.opts.MaxBodySize; int64(size) > most {
		return nil, tooLarge(protocolError("E_BAD_BODY", "MPUB body too big %d > %d", size, most))
	}
	many, err := readBatch(c.in, c.srv.opts)
	if err != nil {
		return nil, err
	}
	if err := c.put(name, many, 0); err != nil {
		return nil, refusal{protocolError("E_MPUB_FAILED", "MPUB failed %v", err), storeReason(err)}
	}
	return okText, nil
}

// readBatch reads the body of an MPUB after its total size: a message count, followed by
// size-prefixed messages. As in upstream nsqd, the count and the message sizes determine where the
// body ends. The total size is not used, because existing clients compute it in three different
// ways. Every *wire.Error indicates a client error.
func readBatch(r *bufio.Reader, o *Options) (*publishBatch, error) {
	count, err := readSize(r)
	if err != nil {
		return nil, protocolError("E_BAD_BODY", "MPUB failed to read message count")
	}
	if most := (o.MaxBodySize - 4) / 5; count <= 0 || int64(count) > most { // 4 bytes of size and 1 of body at least
		return nil, protocolError("E_BAD_BODY", "MPUB invalid message count %d", count)
	}
	s := new(publishBatch)
	for i := range int(count) {
		size, err := readSize(r)
		if err != nil {
			return nil, protocolError("E_BAD_MESSAGE", "MPUB failed to read message(%d) body size", i)
		}
		switch all := s.size + int64(size); {
		case size <= 0:
			return nil, protocolError("E_BAD_MESSAGE", "MPUB invalid message(%d) body size %d", i, size)
		case int64(size) > o.MaxMsgSize:
			return nil, tooLarge(protocolError("E_BAD_MESSAGE", "MPUB message too big %d > %d", size, o.MaxMsgSize))
		case all > o.MaxBodySize:
			return nil, tooLarge(protocolError("E_BAD_BODY", "MPUB body too big %d > %d", all, o.MaxBodySize))
		}
		if err := s.read(r, int(size), int(count)-i-1); err != nil {
			return nil, protocolError("E_BAD_MESSAGE", "MPUB failed to read message body")
		}
	}
	return s, nil
}

// readSize reads a big-endian int32.
func readSize(r *bufio.Reader) (int32, error) {
	b, err := r.Peek(4)
	if err != nil {
		return 0, err
	}
	n := int32(binary.BigEndian.Uint32(b))
	r.Discard(4)
	return n, nil
}

// readBytes reads n bytes, and allocates memory only as the data arrives.
func readBytes(r *bufio.Reader, n int) ([]byte, error) { return readWithHeader(r, 0, n) }

// readWithHeader is like readBytes, but precedes the data with header zero bytes.
func readWithHeader(r *bufio.Reader, header, n int) ([]byte, error) {
	n += header
	body := make([]byte, min(n, bodyChunk))
	for have := header; ; {
		read, err := io.ReadFull(r, body[have:])
		if err != nil {
			return nil, err
		}
		if have += read; have == n {
			return body, nil
		}
		grown := make([]byte, min(n, 4*len(body)))
		copy(grown, body)
		body = grown
	}
}
