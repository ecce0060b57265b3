package replication

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/api/wire"
)

const (
	dialTimeout = 2 * time.Second
	// clientHeartbeat is the interval requested in IDENTIFY. The other nsqd closes a connection that
	// is silent for twice as long.
	clientHeartbeat = 5 * time.Second

	frameResponse = 0
	frameError    = 1
	// maxControl bounds the responses other than those to REPLICATE, in bytes.
	maxControl = 16 << 10
)

// errUnknownCommand means that the other nsqd does not implement a command.
var errUnknownCommand = errors.New("that nsqd does not support the command")

// Peers connects to other nsqds as a client.
type Peers struct {
	Connect func(ctx context.Context, address string) (net.Conn, error)
	// TLS returns the current configuration. If it is nil, TLS is not used.
	TLS func() *tls.Config
	// RequireTLS refuses an nsqd that offers no TLS.
	RequireTLS bool
	// Watch returns a cheap check of an established connection against the current CAs and
	// revocations. The check is called by one goroutine.
	Watch func(tls.ConnectionState) func() error
	// Secret is sent to an nsqd that uses an auth server.
	Secret string
}

// A Conn is an authenticated protocol V2 connection.
type Conn struct {
	net.Conn
	in     *bufio.Reader
	verify func() error // nil without TLS

	receiving func() // called for each part of a large response; may be nil
}

// Dial connects to the TCP address of an nsqd.
func (p Peers) Dial(ctx context.Context, address string) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	raw, err := p.Connect(ctx, address)
	if err != nil {
		return nil, err
	}
	c := &Conn{Conn: raw, in: bufio.NewReader(raw)}
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	if err = p.negotiate(c, address); !stop() {
		err = fmt.Errorf("no response within %v", dialTimeout)
	}
	if err != nil {
		raw.Close()
		return nil, err
	}
	return c, nil
}

// negotiate sends the protocol's magic and IDENTIFY. It then starts TLS if both sides support it, and sends AUTH if
// the other nsqd requires it. The secret is sent over a plain connection only if p.TLS is nil.
func (p Peers) negotiate(c *Conn, address string) error {
	identity, _ := json.Marshal(struct { // cannot fail
		ClientID  string `json:"client_id"`
		UserAgent string `json:"user_agent"`
		Negotiate bool   `json:"feature_negotiation"`
		TLS       bool   `json:"tls_v1"`
		Heartbeat int64  `json:"heartbeat_interval"`
	}{"copies", "nsqd copies", true, p.TLS != nil, clientHeartbeat.Milliseconds()})
	answer, err := c.call("  V2IDENTIFY\n", identity)
	if err != nil {
		return err
	}

	var offers struct {
		TLS  bool `json:"tls_v1"`
		Auth bool `json:"auth_required"`
	}
	if err := json.Unmarshal(answer, &offers); err != nil {
		return fmt.Errorf("decode the IDENTIFY response: %w", err)
	}

	// TLS comes before AUTH, so that TLS protects the secret.
	if offers.TLS && p.TLS != nil {
		if err := p.upgrade(c, address); err != nil {
			return err
		}
	} else { // the connection stays plain
		if p.RequireTLS {
			return errors.New("that nsqd offers no TLS, which this nsqd requires; give it --tls-cert and --tls-key")
		}
		if offers.Auth && p.TLS != nil { // an nsqd that is configured for TLS does not expose its secret
			return errors.New("that nsqd offers no TLS, so --copies-auth-secret is not sent; give it --tls-cert and --tls-key")
		}
	}

	if !offers.Auth {
		return nil
	}
	if p.Secret == "" {
		return errors.New("that nsqd uses an auth server; set --copies-auth-secret on this nsqd")
	}
	_, err = c.call("AUTH\n", []byte(p.Secret))
	return err
}

func (p Peers) upgrade(c *Conn, address string) (err error) {
	config := p.TLS().Clone()
	if config.ServerName, _, err = net.SplitHostPort(address); err != nil {
		return err
	}
	secure := tls.Client(c.Conn, config)
	if err := secure.Handshake(); err != nil {
		return err
	}
	c.Conn = secure
	c.in = bufio.NewReader(secure)
	c.verify = p.Watch(secure.ConnectionState())
	_, err = c.Response(maxControl)
	return err
}

// Ask sends one command line on a new connection, and returns a response of at most limit bytes.
func (p Peers) Ask(ctx context.Context, address, line string, limit int) ([]byte, error) {
	c, err := p.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := io.WriteString(c, line); err != nil {
		return nil, err
	}
	return c.Response(limit)
}

// Close closes the connection without waiting for the other side, as a TLS shutdown could.
func (c *Conn) Close() error {
	if secure, ok := c.Conn.(*tls.Conn); ok {
		return secure.NetConn().Close()
	}
	return c.Conn.Close()
}

// Check returns an error if the other nsqd's certificate is no longer trusted.
func (c *Conn) Check() error {
	if c.verify == nil {
		return nil
	}
	return c.verify()
}

func (c *Conn) call(line string, body []byte) ([]byte, error) {
	if _, err := c.Write(append(binary.BigEndian.AppendUint32([]byte(line), uint32(len(body))), body...)); err != nil {
		return nil, err
	}
	return c.Response(maxControl)
}

// Response returns the next response, which may have at most limit bytes. An error frame is
// returned as a *wire.Error or errUnknownCommand.
func (c *Conn) Response(limit int) ([]byte, error) {
	for {
		var head [8]byte
		if _, err := io.ReadFull(c.in, head[:]); err != nil {
			return nil, err
		}
		size := int64(binary.BigEndian.Uint32(head[:])) - 4 // a frame's size includes its type
		if size < 0 || size > int64(limit) {
			return nil, fmt.Errorf("invalid response size of %d bytes", size)
		}

		body, err := c.readBody(size)
		if err != nil {
			return nil, err
		}

		switch kind := binary.BigEndian.Uint32(head[4:]); {
		case kind == frameResponse && string(body) == "_heartbeat_":
			// A heartbeat answers no command, and is skipped. The NOP with which other clients keep their
			// connection open is not needed: a link sends a request every second, and Peers.Ask reads only one response.
		case kind == frameResponse:
			return body, nil
		case kind != frameError: // this client never subscribes, so it expects no message
			return nil, fmt.Errorf("unexpected frame type %d", kind)
		case bytes.HasPrefix(body, []byte("E_INVALID invalid command ")): // this error has no code of its own
			return nil, errUnknownCommand
		default:
			code, text, _ := strings.Cut(string(body), " ")
			return nil, &wire.Error{Code: code, Text: text}
		}
	}
}

// partSize is the number of bytes that readBody reads at a time.
const partSize = 32 << 10

// readBody reads size bytes, and allocates a large buffer only as the bytes arrive.
func (c *Conn) readBody(size int64) ([]byte, error) {
	body := make([]byte, 0, min(size, 2*readLimit))
	for int64(len(body)) < size {
		if len(body) > 0 && c.receiving != nil {
			c.receiving()
		}
		n := int(min(size-int64(len(body)), partSize))
		body = slices.Grow(body, n)[:len(body)+n]
		if _, err := io.ReadFull(c.in, body[len(body)-n:]); err != nil {
			return nil, err
		}
	}
	return body, nil
}
