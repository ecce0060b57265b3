package tcp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue"
)

// maxLine is the maximum length of a command line, including its newline, as in upstream nsqd.
const maxLine = 16 << 10

var okText = []byte("OK")

// invalid returns an E_INVALID protocol error.
func invalid(format string, args ...any) error {
	return &wire.Error{Code: "E_INVALID", Text: fmt.Sprintf(format, args...)}
}

// isNonFatal reports whether the connection stays open after an error with this code. These errors
// occur when a message has timed out, which is not a protocol violation.
func isNonFatal(code string) bool {
	return code == "E_FIN_FAILED" || code == "E_REQ_FAILED" || code == "E_TOUCH_FAILED"
}

// toleratesRefusals reports whether the connection stays open after a topicRefusal.
// That is only safe for a client that matches each response to one command. pynsq fails all of its
// outstanding publishes at an error, and would match their responses to later publishes.
func (c *client) toleratesRefusals() bool {
	return c.matchesInOrder || c.srv.opts.NonfatalPublishErrors
}

// serve reads and runs commands until the client disconnects or causes a fatal error. It always
// returns a non-nil error that gives the reason. If that error wraps a *wire.Error, the last buffered
// response reports it to the client.
func (c *client) serve() error {
	var magic [4]byte
	if n, err := io.ReadFull(c.in, magic[:]); n == 0 {
		return io.EOF // a TCP health check, which may end with a reset, is not an error
	} else if err != nil {
		return err
	}
	if string(magic[:]) != "  V2" {
		c.respond(protocol.FrameError, []byte("E_BAD_PROTOCOL"))
		return fmt.Errorf("bad protocol magic %q", magic)
	}

	params := make([][]byte, 0, usualParams)
	for {
		c.flushOverdue()
		line, err := wire.ReadLine(c.in, maxLine)
		if err != nil {
			return c.reportDenial(err)
		}

		words := splitLine(params[:0], line)
		if err := c.joinPipeline(words[0]); err != nil {
			return err
		}
		response, err := c.run(words)
		c.lastCommand = c.now()
		if c.state() != stateInit {
			c.srv.queues.NoteConsumerCommand()
		}

		if err != nil && c.interrupted != nil {
			return c.reportDenial(c.interrupted) // E_BAD_MESSAGE would tell the client not to retry a valid message
		}
		if refused, ok := errors.AsType[*wire.Error](err); ok {
			c.countAuthFailure(refused.Code, err)
			c.respond(protocol.FrameError, []byte(refused.Error()))
			if isNonFatal(refused.Code) || (errors.As(err, new(topicRefusal)) && c.toleratesRefusals()) {
				c.logProtocolError(refused)
				continue
			}
		}
		if err != nil {
			return err
		}
		if response != nil {
			c.respond(protocol.FrameResponse, response)
		}
	}
}

// joinPipeline prepares for a command on a connection that may have pending publishes. It returns an error if one
// of them has failed, and the command must then not run.
func (c *client) joinPipeline(command []byte) error {
	if c.pipeline == nil {
		return nil
	}

	switch string(command) {
	case "PUB", "DPUB", "MPUB", "NOP", "FIN", "REQ", "TOUCH", "RDY":
		return c.pipeline.window.failure()
	}

	// The other commands change how frames are written, or write them directly.
	if err := c.awaitResponses(); err != nil {
		return err
	}
	c.stopPipeline()
	return nil
}

// usualParams is the number of words in the longest commands, including the command name.
const usualParams = 3

// splitLine appends the words of line to params. Each space separates two words, which may be empty.
func splitLine(params [][]byte, line []byte) [][]byte {
	for {
		i := bytes.IndexByte(line, ' ')
		if i < 0 {
			return append(params, line)
		}
		params, line = append(params, line[:i]), line[i+1:]
	}
}

// now is time.Now for deadlines and intervals. It reads only the monotonic clock, at half the cost.
func (c *client) now() time.Time { return c.connected.Add(time.Since(c.connected)) }

// errorLogInterval is the minimum interval between log lines about one client's non-fatal errors. A
// slow consumer can cause thousands of failed FINs in a row.
const errorLogInterval = time.Second

// logProtocolError logs a non-fatal protocol error, because consumers seldom report these themselves.
func (c *client) logProtocolError(refused *wire.Error) {
	c.unloggedErrors++
	if now := time.Now(); now.Sub(c.lastErrorLog) >= errorLogInterval {
		c.srv.log.Error("PROTOCOL(V2): ["+c.conn.RemoteAddr().String()+"] "+refused.Error(), "refused", c.unloggedErrors)
		c.lastErrorLog = now
	}
}

// run runs one command. An error of type *wire.Error is sent to the client.
func (c *client) run(params [][]byte) (response []byte, err error) {
	command := string(params[0])
	if command == "IDENTIFY" {
		return c.identify()
	}

	if c.srv.opts.TLSRequired != options.TLSOptional && c.info.tls == nil {
		err := invalid("cannot %s in current state (TLS required)", params[0])
		if command == "PUB" || command == "MPUB" || command == "DPUB" {
			return c.countRefusal(nil, err)
		}
		return nil, err
	}
	if err := c.checkRole(params[0]); err != nil {
		return nil, err
	}

	switch command {
	case "FIN":
		return nil, c.finish(params)
	case "RDY":
		return nil, c.ready(params)
	case "REQ":
		return nil, c.requeue(params)
	case "PUB":
		return c.publish(params)
	case "MPUB":
		return c.publishMany(params)
	case "DPUB":
		return c.publishDeferred(params)
	case "NOP":
		return nil, nil
	case "TOUCH":
		return nil, c.touch(params)
	case "SUB":
		return c.subscribe(params)
	case "REPLICATE":
		c.certificate.FromNSQD()
		return c.replicate()
	case "LOAD":
		return c.load(params)
	case "KEEP", "LINEAGE", "TAKE", "TAKEN":
		return nil, c.refuseOldPeer(params)
	case "CLS":
		return c.startClose()
	case "AUTH":
		return c.authenticate(params)
	}
	return nil, invalid("invalid command %s", params[0])
}

func (c *client) state() clientState { return c.info.state } // only serve's goroutine sets it

func (c *client) setState(s clientState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.info.state = s
}

// subscribe handles SUB, which makes the client a consumer.
func (c *client) subscribe(params [][]byte) ([]byte, error) {
	if c.state() != stateInit {
		return nil, invalid("cannot SUB in current state")
	}
	if c.heartbeat.Load() == 0 {
		return nil, invalid("cannot SUB with heartbeats disabled")
	}
	if len(params) < 3 {
		return nil, invalid("SUB insufficient number of parameters")
	}

	topic, channel := string(params[1]), string(params[2])
	if !wire.ValidTopic(topic) {
		return nil, protocol.Errorf("E_BAD_TOPIC", "SUB topic name %q is not valid", topic)
	}
	if !wire.ValidChannel(channel) {
		return nil, protocol.Errorf("E_BAD_CHANNEL", "SUB channel name %q is not valid", channel)
	}

	if err := c.authorizeSubscription(topic, channel); err != nil {
		return nil, err
	}
	if c.srv.queues.Draining() {
		return nil, queue.Refuse(protocol.Errorf("E_SUB_FAILED", "SUB failed %v", queue.ErrClosing), progress.Closing)
	}

	consumer, err := c.srv.queues.Subscribe(topic, channel, queue.ConsumerConfig{
		Timeout:    c.timeout,
		Buffer:     c.outputBuffer,
		SampleRate: c.sampleRate,
		Zone:       c.info.zone,
		Region:     c.info.region,
		Evict:      func() { c.disconnect(queue.ErrChannelNotFound) },
		Describe:   c.stats,
	})
	if err != nil {
		return nil, protocol.Errorf("E_SUB_FAILED", "SUB failed %v", err)
	}

	c.consumer = consumer
	c.pipelines.Store(false)
	c.mu.Lock()
	c.info.consumer = consumer
	c.mu.Unlock()
	c.setState(stateSubscribed)

	// The response must precede the first message.
	c.respond(protocol.FrameResponse, okText)
	c.flushResponses()

	clear(params[:cap(params)]) // they would retain the larger buffer
	c.shrinkInput()
	c.outbox = &outbox{client: c, idle: make(chan struct{})}
	c.delivering.Go(c.deliver)
	return nil, nil
}

func (c *client) ready(params [][]byte) error {
	if c.state() == stateClosing {
		return nil
	}
	if c.state() != stateSubscribed {
		return invalid("cannot RDY in current state")
	}
	count := int64(1)
	if len(params) > 1 {
		var err error
		if count, err = parseNumber(params[1]); err != nil {
			return invalid("RDY could not parse count %s", params[1])
		}
	}
	if most := c.srv.opts.MaxRdyCount; count > most {
		return invalid("RDY count %s out of range 0-%d", params[1], most)
	}
	c.flushResponses()
	c.consumer.SetReady(count)
	return nil
}

// parseNumber parses decimal digits. Empty input is 0, as in upstream nsqd. A number that overflows
// an int64 yields math.MaxInt64, whereas upstream wraps around.
func parseNumber(digits []byte) (int64, error) {
	if len(digits) == 0 {
		return 0, nil
	}
	n, err := strconv.ParseUint(string(digits), 10, 63)
	if errors.Is(err, strconv.ErrRange) {
		return math.MaxInt64, nil
	}
	return int64(n), err
}

// parseDelay parses a number of milliseconds, and caps it at the longest time.Duration.
func parseDelay(digits []byte) (time.Duration, error) {
	const longest = int64(math.MaxInt64 / time.Millisecond)
	ms, err := parseNumber(digits)
	return time.Duration(min(ms, longest)) * time.Millisecond, err
}

// messageIDParam validates a FIN, REQ or TOUCH command and returns its message ID. least is the minimum
// length of params, including the command name.
func (c *client) messageIDParam(command string, params [][]byte, least int) (id protocol.MessageID, err error) {
	if c.state() != stateSubscribed && c.state() != stateClosing {
		return id, invalid("cannot %s in current state", command)
	}
	if len(params) < least {
		return id, invalid("%s insufficient number of params", command)
	}
	if len(params[1]) != len(id) {
		return id, invalid("invalid message ID")
	}
	return protocol.MessageID(params[1]), nil
}

// finLine is the length of a FIN command. Because it is fixed, buffered FINs can be recognized
// without full parsing and finished in one batch.
const finLine = len("FIN ") + len(protocol.MessageID{}) + len("\n")

func (c *client) finish(params [][]byte) error {
	id, err := c.messageIDParam("FIN", params, 2)
	if err != nil {
		return err
	}

	c.fins = append(c.fins[:0], id)
	for c.in.Buffered() >= finLine && len(c.fins) < queue.MaxTake {
		next, err := c.in.Peek(finLine)
		if err != nil || string(next[:4]) != "FIN " || bytes.IndexByte(next, '\n') != finLine-1 || bytes.IndexByte(next[4:], ' ') >= 0 {
			break
		}
		c.fins = append(c.fins, protocol.MessageID(next[4:]))
		c.in.Discard(finLine) // cannot fail after Peek
	}

	c.flushResponses()
	var refused []error
	c.consumer.Finish(c.fins, func(id protocol.MessageID, err error) {
		refused = append(refused, protocol.Errorf("E_FIN_FAILED", "FIN %s failed %v", id, err))
	})
	for i, r := range refused {
		if i == len(refused)-1 {
			return r
		}
		c.respond(protocol.FrameError, []byte(r.Error()))
	}
	return nil
}

func (c *client) requeue(params [][]byte) error {
	id, err := c.messageIDParam("REQ", params, 3)
	if err != nil {
		return err
	}
	delay, err := parseDelay(params[2])
	if err != nil {
		return invalid("REQ could not parse timeout %s", params[2])
	}
	c.flushResponses()
	if err := c.consumer.Requeue(id, min(delay, c.srv.opts.MaxReqTimeout)); err != nil {
		return protocol.Errorf("E_REQ_FAILED", "REQ %s failed %v", id, err)
	}
	return nil
}

func (c *client) touch(params [][]byte) error {
	id, err := c.messageIDParam("TOUCH", params, 2)
	if err != nil {
		return err
	}
	if err := c.consumer.Touch(id, c.srv.opts.MaxMsgTimeout); err != nil {
		return protocol.Errorf("E_TOUCH_FAILED", "TOUCH %s failed %v", id, err)
	}
	return nil
}

func (c *client) startClose() ([]byte, error) {
	if c.state() != stateSubscribed {
		return nil, invalid("cannot CLS in current state")
	}
	c.setState(stateClosing)
	c.consumer.SetReady(0)
	c.outbox.holdUntilIdle() // clients stop reading after CLOSE_WAIT, so no message may follow it
	return []byte("CLOSE_WAIT"), nil
}
