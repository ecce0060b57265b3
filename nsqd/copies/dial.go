package copies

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
	"strconv"
	"time"
)

const (
	dialTimeout = 2 * time.Second
	// heartbeat is the interval requested in IDENTIFY. The replica disconnects a primary that is
	// silent for twice as long, because the connections of a powered-off host stay open. For the
	// interval between commands, see idleInterval.
	heartbeat = 5 * time.Second

	frameResponse = 0
	frameError    = 1
	maxAnswer     = 16 << 10
	// maxTaken bounds the size of a TAKEN response: the IDs of 16 million messages.
	maxTaken = 256 << 20
)

// A connection is a protocol V2 connection to a replica.
type connection struct {
	net.Conn
	in *bufio.Reader
}

// dial connects to an nsqd. It uses TLS if both sides are configured for it, and sends the secret
// if that nsqd requires authentication.
func (s *Sender) dial(ctx context.Context, addr string) (*connection, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	raw, err := s.o.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	c := &connection{raw, bufio.NewReader(raw)}
	deadline, _ := ctx.Deadline()
	c.SetDeadline(deadline)
	var config *tls.Config
	if s.o.TLS != nil {
		config = s.o.TLS()
	}
	if err := c.introduce(ctx, addr, config, s.o.Secret); err != nil {
		c.Close()
		return nil, err
	}
	c.SetDeadline(time.Time{})
	return c, nil
}

func (c *connection) introduce(ctx context.Context, addr string, config *tls.Config, secret string) error {
	about, err := json.Marshal(map[string]any{
		"client_id": "copies", "user_agent": "nsqd copies", "feature_negotiation": true,
		"tls_v1": config != nil, "heartbeat_interval": heartbeat.Milliseconds(),
	})
	if err != nil {
		return err
	}
	if err := c.command("  V2IDENTIFY", about); err != nil {
		return err
	}

	answer, err := c.answer()
	if err != nil {
		return err
	}
	var has struct {
		TLS  bool `json:"tls_v1"`
		Auth bool `json:"auth_required"`
	}
	if err := json.Unmarshal(answer, &has); err != nil {
		return fmt.Errorf("decode the IDENTIFY response: %w", err)
	}

	if has.TLS {
		config = config.Clone()
		if config.ServerName, _, err = net.SplitHostPort(addr); err != nil {
			return err
		}
		secure := tls.Client(c.Conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			return err
		}
		c.Conn, c.in = secure, bufio.NewReader(secure)
		if _, err := c.answer(); err != nil {
			return err
		}
	}

	if !has.Auth {
		return nil
	}
	if secret == "" {
		return errors.New("that nsqd uses an auth server; set --copies-auth-secret on this nsqd")
	}
	if err := c.command("AUTH", []byte(secret)); err != nil {
		return err
	}
	_, err = c.answer()
	return err
}

// Taken asks the nsqd at addr which of this primary's messages it took over: see Keeper.Taken.
func (s *Sender) Taken(ctx context.Context, addr string) ([]byte, error) {
	return s.ask(ctx, addr, "TAKEN "+s.o.ID+"\n", maxTaken)
}

// Take asks the nsqd at addr to take over this primary's messages. It returns when the failover is
// complete.
func (s *Sender) Take(ctx context.Context, addr string) error {
	_, err := s.ask(ctx, addr, "TAKE "+s.o.ID+"\n", maxAnswer)
	return err
}

// Load returns the load of the nsqd at addr. A higher load makes it less suitable as a replica.
func (s *Sender) Load(ctx context.Context, addr string) (int, error) {
	answer, err := s.ask(ctx, addr, "LOAD\n", maxAnswer)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(answer))
}

// ask sends a command line on a new connection and returns the response, whose size is limited to
// most bytes.
func (s *Sender) ask(ctx context.Context, addr, line string, most int) ([]byte, error) {
	conn, err := s.dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := conn.Write([]byte(line)); err != nil {
		return nil, err
	}
	return conn.read(most)
}

// command writes a command and its body in a single write.
func (c *connection) command(line string, body []byte) error {
	b := make([]byte, 0, len(line)+1+4+len(body))
	b = append(append(b, line...), '\n')
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(body))), body...)
	_, err := c.Write(b)
	return err
}

// answer returns the next response. An error frame is returned as an error.
func (c *connection) answer() ([]byte, error) { return c.read(maxAnswer) }

// read is like answer, but limits the response to most bytes.
func (c *connection) read(most int) ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(c.in, head[:]); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(head[:])) - 4
	if size < 0 || size > most {
		return nil, fmt.Errorf("invalid response size of %d bytes", size)
	}

	body := make([]byte, size)
	if _, err := io.ReadFull(c.in, body); err != nil {
		return nil, err
	}

	switch kind := binary.BigEndian.Uint32(head[4:]); kind {
	case frameResponse:
		if string(body) == "_heartbeat_" {
			return c.read(most)
		}
		return body, nil
	case frameError:
		if bytes.HasSuffix(body, []byte("invalid command KEEP")) {
			return nil, errors.New("that nsqd runs a version that does not support replication")
		}
		return nil, errors.New(string(body))
	default:
		return nil, fmt.Errorf("unexpected frame type %d", kind)
	}
}
