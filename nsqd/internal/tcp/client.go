package tcp

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/clientwatch"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue"
)

const (
	// disconnectTimeout bounds the time for processing the remaining commands of a client that is being
	// disconnected.
	disconnectTimeout = time.Second

	// lingerTimeout bounds the time for which input is discarded after a fatal error.
	lingerTimeout = 2 * time.Second

	// answerTimeout bounds the time for which a shutdown keeps a connection open to answer its stored publishes.
	// It covers the change to another replica.
	answerTimeout = 10 * time.Second

	// unlimitedWrite is the write timeout for a client that has disabled heartbeats.
	unlimitedWrite = time.Minute
)

// clientState is a client's protocol state. The numeric values appear in /stats.
type clientState int32

const (
	stateInit       clientState = 0
	stateSubscribed clientState = 3
	stateClosing    clientState = 4
)

// A client is one TCP connection. The goroutine in serve reads its commands and responds to them.
// After SUB, a second goroutine, in deliver, sends it messages. Publishes that wait for the disk or the
// replica are answered by its pipeline.
type client struct {
	// Read-only.
	srv       *Server
	conn      net.Conn
	connected time.Time
	grace     time.Duration // see disconnectTimeout

	// Owned by the goroutine in serve.
	layer          io.ReadWriter // the connection, or TLS over it
	source         io.Reader     // layer, or a decompressor over it
	in             *bufio.Reader // reads from source
	responses      []byte        // buffered, see read
	lastCommand    time.Time
	lastFlush      time.Time // the value of lastCommand when responses were last written
	interrupted    error     // why nsqd stopped reading, unless the client timed out; see read
	matchesInOrder bool      // see features.matchesInOrder
	nextBeat       time.Time
	deadline       time.Time       // conn's current read deadline
	upgrading      bool            // a TLS handshake is in progress, so heartbeats must not be sent
	topic          *queue.Topic    // the topic of the last publish
	target         string          // the topic name of the publish in progress; see countRefusal
	consumer       *queue.Consumer // nil until SUB
	pipeline       *pipeline       // nil until a publish may have to wait
	delivering     sync.WaitGroup
	fins           []protocol.MessageID
	unloggedErrors int       // see logProtocolError
	lastErrorLog   time.Time // when logProtocolError last logged
	sampleRate     int32
	timeout        time.Duration       // message timeout
	outputBuffer   queue.OutputBuffer  // as negotiated
	replica        *replicationSession // nil until REPLICATE
	certificate    clientwatch.Connection
	topics         access.TopicChecker

	heartbeat     atomic.Int64                  // interval in nanoseconds; 0 if disabled
	disconnecting atomic.Pointer[disconnection] // nil until disconnect
	answered      atomic.Int64                  // when the pipeline last wrote responses, in nanoseconds after connected
	pipelines     atomic.Bool                   // it has published while a publish was pending, and is no consumer
	done          chan struct{}                 // closed when the client has run its last command
	closed        chan struct{}                 // closed when nsqd no longer uses the connection
	outbox        *outbox                       // created by SUB

	// writing is held while a frame is written, so that frames do not interleave. Each write times
	// out after the heartbeat interval.
	writing     iolock.Mutex
	out         io.Writer
	flush       func() error // flushes the compressor after a write; nil without compression
	writeFailed bool         // a write has failed, so further writes are skipped

	mu   sync.Mutex // guards info, which other goroutines read: see stats
	info clientInfo
}

// clientInfo holds the client's metadata and the state that /stats reports.
type clientInfo struct {
	id, hostname, agent string
	zone, region        string
	state               clientState
	sampleRate          int32
	snappy, deflate     bool
	tls                 *tls.ConnectionState // nil without TLS
	auth                *auth.State
	consumer            *queue.Consumer   // nil until SUB
	subscription        subscription      // zero until SUB
	published           map[string]uint64 // by topic
}

// A disconnection holds the reason for disconnecting a client and the deadline for reading its
// remaining commands.
type disconnection struct {
	reason error
	until  time.Time
	abrupt bool // see stopReading
}

// disconnect closes the connection after the commands already received have been processed, because
// discarding a FIN would cause a duplicate delivery. It does not block.
func (c *client) disconnect(why error) {
	last := &disconnection{reason: why, until: time.Now().Add(c.grace)}
	if !c.disconnecting.CompareAndSwap(nil, last) {
		return
	}
	c.conn.SetWriteDeadline(last.until)
	// After CloseRead, data already received can still be read, followed by EOF.
	if half, ok := c.conn.(interface{ CloseRead() error }); ok {
		half.CloseRead() // fails only if the connection is closed
	} else {
		c.conn.Close()
	}
}

// stopReading is disconnect without any further read. It leaves the socket open for input, so that the client cannot
// cause a reset that would discard its last responses; see discardInput. It does not block.
func (c *client) stopReading(why error) {
	last := &disconnection{reason: why, until: time.Now().Add(c.grace), abrupt: true}
	if c.disconnecting.CompareAndSwap(nil, last) {
		c.conn.SetWriteDeadline(last.until)
		c.conn.SetReadDeadline(time.Now())
	}
}

// shutDown disconnects the client because nsqd exits. A pipelining publisher repeats every publish whose response
// it misses, so the delivery of the responses matters more than its unread commands.
func (c *client) shutDown() {
	if c.pipelines.Load() {
		c.stopReading(queue.ErrClosing)
	} else {
		c.disconnect(queue.ErrClosing)
	}
}

// consumesDurable reports whether the client has subscribed to a durable channel. Any goroutine may call it.
func (c *client) consumesDurable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.info.consumer != nil && !wire.Ephemeral(c.info.subscription.channel)
}

// stoppedReading returns the argument of stopReading, or nil.
func (c *client) stoppedReading() error {
	if last := c.disconnecting.Load(); last != nil && last.abrupt {
		return last.reason
	}
	return nil
}

// endsFirst reports whether nsqd ends the connection while the client may still be sending commands. reason is the
// result of serve.
func (c *client) endsFirst(reason error) bool {
	_, refused := errors.AsType[*wire.Error](reason)
	return refused || c.stoppedReading() != nil
}

// lastAnswer returns when the pipeline last wrote responses, or else when the client connected.
func (c *client) lastAnswer() time.Time { return c.connected.Add(time.Duration(c.answered.Load())) }

// end releases the client's replication session and subscription, and waits for deliver to exit.
// reason is the result of serve. closeWrite must have been called.
func (c *client) end(reason error) {
	close(c.done)
	c.certificate.Close()
	if c.replica != nil {
		byPeer := errors.Is(reason, io.EOF) || errors.Is(reason, io.ErrUnexpectedEOF) || errors.Is(reason, syscall.ECONNRESET)
		c.replica.session.Close(byPeer)
		c.replica.reporting.Wait()
	}
	if c.consumer == nil {
		return
	}
	c.delivering.Wait()
	c.consumer.Unsubscribe(c.state() == stateClosing)
}

// closeWrite ends the stream of frames, and interrupts a write in deliver. After an error frame or
// stopReading, it leaves the connection open for reading if possible, and then returns true: see discardInput.
func (c *client) closeWrite(reason error) (lingers bool) {
	if half, ok := c.conn.(interface{ CloseWrite() error }); ok && c.endsFirst(reason) {
		// The interrupted write calls disconnect, which must not stop the reading.
		c.disconnecting.CompareAndSwap(nil, &disconnection{reason: reason, until: time.Now()})
		if half.CloseWrite() == nil {
			return true
		}
	}
	if c.consumer != nil {
		c.conn.Close()
	}
	return false
}

// discardInput reads from conn until the client closes it, for at most timeout. Closing a
// socket with unread input resets the connection, and a client that is still sending commands could
// then lose the error frame and the responses before it.
func discardInput(conn net.Conn, timeout time.Duration) {
	if conn.SetReadDeadline(time.Now().Add(timeout)) == nil {
		io.Copy(io.Discard, conn) // ends at EOF or at the deadline
	}
}

func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// setHeartbeat sets the heartbeat interval; 0 disables heartbeats.
func (c *client) setHeartbeat(interval time.Duration) {
	c.heartbeat.Store(int64(interval))
	c.nextBeat = time.Now().Add(interval)
	c.deadline = staleDeadline
}

// staleDeadline precedes every real deadline and is not the zero time, so armRead replaces it.
var staleDeadline = time.Time{}.Add(1)

// consumerReadBuffer is the size of a consumer's command buffer in bytes. It holds more than queue.MaxTake FINs.
const consumerReadBuffer = 4 << 10

// shrinkInput replaces the command buffer with a smaller one, and keeps the commands that it holds.
func (c *client) shrinkInput() {
	buffered, _ := c.in.Peek(c.in.Buffered()) // cannot fail
	c.in = bufio.NewReaderSize(io.MultiReader(bytes.NewReader(bytes.Clone(buffered)), c.source), consumerReadBuffer)
}

// read reads from the connection on behalf of the layers above it: TLS, a decompressor and the
// command buffer. Before it blocks, it writes the buffered responses. While it blocks, it sends
// heartbeats. It disconnects a client that completes no command within two heartbeat intervals.
func (c *client) read(p []byte) (int, error) {
	c.flushResponses()
	for {
		if err := c.armRead(); err != nil {
			return 0, err
		}
		if why := c.stoppedReading(); why != nil { // armRead may have replaced the deadline of stopReading
			c.interrupted = why
			return 0, why
		}

		n, err := c.conn.Read(p)
		if n > 0 && c.replica != nil { // a large request may take long on a slow link
			c.lastCommand = time.Now()
			c.replica.session.Receiving()
		}
		if n > 0 || err == nil {
			return n, err
		}

		if last := c.disconnecting.Load(); last != nil {
			if !errors.Is(last.reason, os.ErrDeadlineExceeded) {
				c.interrupted = last.reason
			}
			return 0, last.reason
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || c.upgrading {
			return 0, err
		}
		c.checkHeartbeat(err)
	}
}

// checkHeartbeat follows the timeout of a read. It sends a heartbeat if one is due, and disconnects a silent client.
func (c *client) checkHeartbeat(timeout error) {
	interval := time.Duration(c.heartbeat.Load())
	now := time.Now()
	c.deadline = staleDeadline

	if !now.Before(c.nextBeat) {
		if c.pipeline == nil {
			c.respond(protocol.FrameResponse, protocol.Heartbeat)
			c.flushResponses()
		}
		c.nextBeat = now.Add(interval)
	}

	// A publish is complete only with its response. A synchronous client sends nothing until then.
	if c.pipeline != nil && !c.pipeline.window.isEmpty() {
		c.lastCommand = now
	} else if answered := c.lastAnswer(); answered.After(c.lastCommand) {
		c.lastCommand = answered
	}

	if now.Sub(c.lastCommand) >= 2*interval {
		c.disconnect(fmt.Errorf("the client sent no command for two heartbeat intervals of %v: %w", interval, timeout))
	}
}

// armRead updates the read deadline if necessary.
func (c *client) armRead() error {
	if c.upgrading {
		return nil // upgradeTLS has set the deadline
	}
	if last := c.disconnecting.Load(); last != nil {
		return c.conn.SetReadDeadline(last.until)
	}
	interval := time.Duration(c.heartbeat.Load())
	want := time.Time{}
	if interval > 0 {
		want = c.nextBeat
		if patience := c.lastCommand.Add(2 * interval); patience.Before(want) {
			want = patience
		}
	}
	// Keep a deadline that is too early. It costs one more iteration of the loop in read, which is
	// cheaper than moving the deadline for every command. read replaces a deadline that has passed.
	if c.deadline.Equal(want) || (interval > 0 && c.deadline.After(c.lastCommand) && c.deadline.Before(want)) {
		return nil
	}
	c.deadline = want
	return c.conn.SetReadDeadline(want)
}
