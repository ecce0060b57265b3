package tcp

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/s2"

	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue"
)

// handshakeTimeout bounds a TLS handshake.
const handshakeTimeout = 5 * time.Second

// features is the body of an IDENTIFY. Times are in milliseconds. A value of -1 disables a feature,
// and 0 selects the default.
type features struct {
	ClientID            string `json:"client_id"`
	Hostname            string `json:"hostname"`
	HeartbeatInterval   int    `json:"heartbeat_interval"`
	OutputBufferSize    int    `json:"output_buffer_size"`
	OutputBufferTimeout int    `json:"output_buffer_timeout"`
	FeatureNegotiation  bool   `json:"feature_negotiation"`
	TLSv1               bool   `json:"tls_v1"`
	Deflate             bool   `json:"deflate"`
	DeflateLevel        int    `json:"deflate_level"`
	Snappy              bool   `json:"snappy"`
	SampleRate          int32  `json:"sample_rate"`
	UserAgent           string `json:"user_agent"`
	MsgTimeout          int    `json:"msg_timeout"`
	TopologyZone        string `json:"topology_zone"`
	TopologyRegion      string `json:"topology_region"`

	// NonfatalPublishErrors asks nsqd to keep the connection open after a policy or a topic permission refuses a publish.
	NonfatalPublishErrors bool `json:"nonfatal_publish_errors"`

	// PublishTopic asks nsqd whether this topic should be loaded in batches.
	PublishTopic string `json:"publish_topic"`
}

// matchesInOrder reports whether the client is known to match each response, including an error, to
// its oldest unanswered command. Every version of go-nsq does. Programs put their own name before
// the library's, as in "to_nsq/1.3.0 go-nsq/1.1.0".
func (f *features) matchesInOrder() bool {
	isGoNSQ := func(product string) bool { return strings.HasPrefix(product, "go-nsq/") }
	return f.NonfatalPublishErrors || slices.ContainsFunc(strings.Fields(f.UserAgent), isGoNSQ)
}

// negotiated is the response to an IDENTIFY with feature negotiation.
type negotiated struct {
	MaxRdyCount         int64  `json:"max_rdy_count"`
	Version             string `json:"version"`
	MaxMsgTimeout       int64  `json:"max_msg_timeout"`
	MsgTimeout          int64  `json:"msg_timeout"`
	TLSv1               bool   `json:"tls_v1"`
	Deflate             bool   `json:"deflate"`
	DeflateLevel        int    `json:"deflate_level"`
	MaxDeflateLevel     int    `json:"max_deflate_level"`
	Snappy              bool   `json:"snappy"`
	SampleRate          int32  `json:"sample_rate"`
	AuthRequired        bool   `json:"auth_required"`
	OutputBufferSize    int    `json:"output_buffer_size"`
	OutputBufferTimeout int64  `json:"output_buffer_timeout"`
	TopologyRegion      string `json:"topology_region"`
	TopologyZone        string `json:"topology_zone"`

	// NonfatalPublishErrors is only sent to a client that asked for it.
	NonfatalPublishErrors bool `json:"nonfatal_publish_errors,omitempty"`

	// BatchPublishes answers features.PublishTopic; see client.batchAdvice.
	BatchPublishes *bool `json:"batch_publishes,omitempty"`
}

// defaultOutputBuffer is the output_buffer_size of a client that requests none.
const defaultOutputBuffer = 16 << 10

// identify handles IDENTIFY. It applies the client's metadata and settings, responds, and upgrades
// the connection to the negotiated TLS and compression.
func (c *client) identify() ([]byte, error) {
	if c.state() != stateInit {
		return nil, invalid("cannot IDENTIFY in current state")
	}
	body, err := c.readCommandBody("IDENTIFY")
	if err != nil {
		return nil, err
	}

	f, err := decodeFeatures(body)
	if err != nil {
		return nil, protocol.Errorf("E_BAD_BODY", "IDENTIFY failed to decode JSON body")
	}
	if err := f.validate(c.srv.opts); err != nil {
		return nil, protocol.Errorf("E_BAD_BODY", "IDENTIFY %v", err)
	}

	c.applyIdentify(f)
	if !f.FeatureNegotiation {
		return okText, nil
	}

	n := c.negotiate(f)
	if n.Deflate && n.Snappy {
		return nil, protocol.Errorf("E_IDENTIFY_FAILED", "cannot enable both deflate and snappy compression")
	}
	answer, err := json.Marshal(n)
	if err != nil {
		return nil, protocol.Errorf("E_IDENTIFY_FAILED", "IDENTIFY failed %v", err)
	}
	c.respond(protocol.FrameResponse, answer)
	return nil, c.upgrade(n)
}

// readCommandBody reads the size-prefixed body of a command.
func (c *client) readCommandBody(command string) ([]byte, error) {
	size, err := protocol.ReadSize(c.in)
	if err != nil {
		return nil, protocol.Errorf("E_BAD_BODY", "%s failed to read body size", command)
	}
	if most := c.srv.opts.MaxBodySize; int64(size) > most {
		return nil, protocol.Errorf("E_BAD_BODY", "%s body too big %d > %d", command, size, most)
	}
	if size <= 0 {
		return nil, protocol.Errorf("E_BAD_BODY", "%s invalid body size %d", command, size)
	}
	body, err := protocol.ReadBytes(c.in, int(size))
	if err != nil {
		return nil, protocol.Errorf("E_BAD_BODY", "%s failed to read body", command)
	}
	return body, nil
}

func decodeFeatures(body []byte) (*features, error) {
	f := new(features)
	return f, json.Unmarshal(body, f)
}

// validate returns an error with upstream's text if a value is out of range.
func (f *features) validate(o *options.Options) error {
	within := func(ms int, least, most time.Duration) bool {
		return ms >= int(least.Milliseconds()) && ms <= int(most.Milliseconds())
	}
	if v := f.HeartbeatInterval; v != -1 && v != 0 && !within(v, time.Second, o.MaxHeartbeatInterval) {
		return fmt.Errorf("heartbeat interval (%d) is invalid", v)
	}
	if v := f.OutputBufferTimeout; v != -1 && v != 0 && !within(v, o.MinOutputBufferTimeout, o.MaxOutputBufferTimeout) {
		return fmt.Errorf("output buffer timeout (%d) is invalid", v)
	}
	if v := f.OutputBufferSize; v != -1 && v != 0 && (v < 64 || int64(v) > o.MaxOutputBufferSize) {
		return fmt.Errorf("output buffer size (%d) is invalid", v)
	}
	if v := f.SampleRate; v < 0 || v > 99 {
		return fmt.Errorf("sample rate (%d) is invalid", v)
	}
	if v := f.MsgTimeout; v != 0 && !within(v, time.Second, o.MaxMsgTimeout) {
		return fmt.Errorf("msg timeout (%d) is invalid", v)
	}
	return nil
}

// applyIdentify applies the client's metadata and the settings that need no negotiation.
func (c *client) applyIdentify(f *features) {
	switch f.HeartbeatInterval {
	case -1:
		c.setHeartbeat(0)
	case 0:
	default:
		c.setHeartbeat(time.Duration(f.HeartbeatInterval) * time.Millisecond)
	}
	if f.MsgTimeout != 0 {
		c.timeout = time.Duration(f.MsgTimeout) * time.Millisecond
	}
	c.sampleRate = f.SampleRate
	c.outputBuffer = f.outputBuffer(c.srv.opts)
	c.matchesInOrder = f.matchesInOrder()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.info.id, c.info.hostname, c.info.agent = f.ClientID, f.Hostname, f.UserAgent
	c.info.zone, c.info.region = f.TopologyZone, f.TopologyRegion
	c.info.sampleRate = f.SampleRate
}

// negotiate returns the settings that the server grants.
func (c *client) negotiate(f *features) negotiated {
	o := c.srv.opts
	level := 6
	if f.Deflate && o.DeflateEnabled && f.DeflateLevel > 0 {
		level = f.DeflateLevel
	}
	buffer := f.outputBuffer(o)
	return negotiated{
		MaxRdyCount:         o.MaxRdyCount,
		Version:             version.Version,
		MaxMsgTimeout:       o.MaxMsgTimeout.Milliseconds(),
		MsgTimeout:          c.timeout.Milliseconds(),
		TLSv1:               f.TLSv1 && c.srv.security.TLS != nil,
		Deflate:             f.Deflate && o.DeflateEnabled,
		DeflateLevel:        min(level, o.MaxDeflateLevel),
		MaxDeflateLevel:     o.MaxDeflateLevel,
		Snappy:              f.Snappy && o.SnappyEnabled,
		SampleRate:          f.SampleRate,
		AuthRequired:        c.srv.security.Auth.Enabled(),
		OutputBufferSize:    int(buffer.Size),
		OutputBufferTimeout: buffer.Timeout.Milliseconds(),
		TopologyRegion:      o.TopologyRegion,
		TopologyZone:        o.TopologyZone,

		NonfatalPublishErrors: f.NonfatalPublishErrors,
		BatchPublishes:        c.batchAdvice(f.PublishTopic),
	}
}

// upgrade adds the negotiated TLS and compression layers to the connection. It sends an OK through
// each new layer.
func (c *client) upgrade(n negotiated) error {
	if !n.TLSv1 && !n.Snappy && !n.Deflate {
		return nil
	}
	c.flushResponses()
	if n.TLSv1 {
		if err := c.upgradeTLS(); err != nil {
			c.srv.security.Clients.HandshakeFailed(c.conn.RemoteAddr().String(), err)
			return protocol.Errorf("E_IDENTIFY_FAILED", "IDENTIFY failed %v", err)
		}
		c.writeFrame(protocol.FrameResponse, okText)
	}
	if n.Snappy {
		c.upgradeSnappy()
		c.writeFrame(protocol.FrameResponse, okText)
	}
	if n.Deflate {
		if err := c.upgradeDeflate(n.DeflateLevel); err != nil {
			return protocol.Errorf("E_IDENTIFY_FAILED", "IDENTIFY failed %v", err)
		}
		c.writeFrame(protocol.FrameResponse, okText)
	}
	return nil
}

func (c *client) upgradeTLS() error {
	c.upgrading = true
	defer func() {
		c.upgrading = false
		c.setHeartbeat(time.Duration(c.heartbeat.Load()))
	}()

	deadline := time.Now().Add(c.srv.timeout(handshakeTimeout))
	if err := c.conn.SetReadDeadline(deadline); err != nil {
		return err
	}
	conn := tls.Server(baseConn{c}, c.srv.security.TLS)
	if err := conn.Handshake(); err != nil {
		return err
	}

	c.mu.Lock()
	state := conn.ConnectionState()
	c.info.tls = &state
	c.mu.Unlock()

	// A revocation during the handshake has missed this client.
	if err := c.srv.security.Verify(state); err != nil {
		return err
	}

	c.certificate.Close() // of an earlier IDENTIFY
	c.certificate = c.srv.security.Clients.Connected(c.conn.RemoteAddr().String(), &state)
	c.layer = conn
	c.stack(conn, conn, nil)
	return nil
}

// snappyBlock is the maximum decompressed size of one snappy block, in bytes.
const snappyBlock = 64 << 10

// compressedBuffer is the size of the buffer below a compressor, in bytes. The compressors write their
// headers and sync markers separately, and pynsq closes its connection if a read contains nothing else.
const compressedBuffer = 16 << 10

// sentSnappyBlock is snappyBlock for the blocks that nsqd sends. An incompressible block fits into the
// buffer with the stream header (10 bytes) and its own header (8 bytes). Every write therefore completes a
// block, which pynsq requires of every read.
const sentSnappyBlock = compressedBuffer - 10 - 8

// flushBoth returns a function that flushes a compressor, and then the buffer below it.
func flushBoth(flushCompressor func() error, out *bufio.Writer) func() error {
	return func() error {
		if err := flushCompressor(); err != nil {
			return err
		}
		return out.Flush()
	}
}

func (c *client) upgradeSnappy() {
	out := bufio.NewWriterSize(c.layer, compressedBuffer)
	w := s2.NewWriter(out, s2.WriterSnappyCompat(), s2.WriterConcurrency(1), s2.WriterBlockSize(sentSnappyBlock))
	c.stack(s2.NewReader(c.layer, s2.ReaderMaxBlockSize(snappyBlock), s2.ReaderAllocBlock(1<<10)), w, flushBoth(w.Flush, out))
	c.mu.Lock()
	c.info.snappy = true
	c.mu.Unlock()
}

func (c *client) upgradeDeflate(level int) error {
	out := bufio.NewWriterSize(c.layer, compressedBuffer)
	w, err := flate.NewWriter(out, level)
	if err != nil {
		return err
	}
	c.stack(flate.NewReader(c.layer), w, flushBoth(w.Flush, out))
	c.mu.Lock()
	c.info.deflate = true
	c.mu.Unlock()
	return nil
}

// stack makes the client read commands from in and write frames to out. Both must wrap the previous
// top layer of the connection.
func (c *client) stack(in io.Reader, out io.Writer, flush func() error) {
	c.source = in
	c.in = bufio.NewReaderSize(in, protocol.ReadBuffer)
	c.writing.Lock()
	defer c.writing.Unlock()
	c.out, c.flush = out, flush
}

// baseConn is the client's connection as seen by the TLS and compression layers. Read sends
// heartbeats: see client.read. Write times out after one heartbeat interval, which disconnects a
// client that has stopped reading.
type baseConn struct{ c *client }

func (b baseConn) Read(p []byte) (int, error) { return b.c.read(p) }

func (b baseConn) Write(p []byte) (int, error) {
	patience := time.Duration(b.c.heartbeat.Load())
	if patience == 0 {
		patience = unlimitedWrite
	}
	if err := b.c.conn.SetWriteDeadline(time.Now().Add(patience)); err != nil {
		return 0, err
	}
	if last := b.c.disconnecting.Load(); last != nil {
		until := last.until
		if late := b.c.lastAnswer().Add(b.c.grace); late.After(until) { // the disk or the replica was slow
			until = late
		}
		b.c.conn.SetWriteDeadline(until)
	}
	return b.c.conn.Write(p)
}

func (b baseConn) Close() error                       { return b.c.conn.Close() }
func (b baseConn) LocalAddr() net.Addr                { return b.c.conn.LocalAddr() }
func (b baseConn) RemoteAddr() net.Addr               { return b.c.conn.RemoteAddr() }
func (b baseConn) SetDeadline(t time.Time) error      { return b.c.conn.SetDeadline(t) }
func (b baseConn) SetReadDeadline(t time.Time) error  { return b.c.conn.SetReadDeadline(t) }
func (b baseConn) SetWriteDeadline(t time.Time) error { return b.c.conn.SetWriteDeadline(t) }

// outputBuffer returns the requested output buffer, with defaults for the omitted settings. Its timeout is 0
// if the client has disabled output buffering.
func (f *features) outputBuffer(o *options.Options) queue.OutputBuffer {
	size := int64(cmp.Or(f.OutputBufferSize, defaultOutputBuffer))
	switch {
	case size == -1:
		return queue.OutputBuffer{Size: 1} // as upstream reports it
	case f.OutputBufferTimeout == -1:
		return queue.OutputBuffer{Size: size}
	}
	timeout := time.Duration(f.OutputBufferTimeout) * time.Millisecond
	return queue.OutputBuffer{Size: size, Timeout: cmp.Or(timeout, o.OutputBufferTimeout)}
}
