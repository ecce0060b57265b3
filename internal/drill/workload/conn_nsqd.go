package workload

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/api/wire"
)

const (
	// queueTimeout is the timeout for each write to an nsqd and each read from it.
	queueTimeout = 2 * time.Second
	// heartbeat is the shortest heartbeat interval that nsqd accepts. An nsqd that is silent
	// for queueTimeout is considered lost.
	heartbeat = time.Second
	// messageTimeout is the time after which nsqd redelivers an unfinished message.
	messageTimeout = 5 * time.Second

	maxFrame = 1 << 20
)

// heartbeatInterval returns the heartbeat interval of the workload's connections. It is half of the
// read timeout.
func (w *Workload) heartbeatInterval() time.Duration { return w.limit(2*heartbeat) / 2 }

// A queueConn is a TCP connection to an nsqd. It uses go-nsq's commands but not its
// connections, which do not report whether a FIN was written and cannot be closed while an
// nsqd hangs.
type queueConn struct {
	conn    net.Conn
	r       *bufio.Reader
	timeout time.Duration // of each read and write
	release func() bool   // cancels the closing of conn by the context
}

// dialQueue connects to an nsqd and sends IDENTIFY. The connection closes when ctx is done.
// beat enables heartbeats; publishers disable them because they do not read between publishes.
// If secure is not nil, the connection uses TLS if the nsqd offers it.
func (w *Workload) dialQueue(ctx context.Context, addr string, beat bool, secure *tls.Config) (*queueConn, error) {
	dialer := net.Dialer{Timeout: w.limit(dialTimeout)}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	q := &queueConn{conn: conn, r: bufio.NewReaderSize(conn, 8<<10), timeout: w.limit(queueTimeout)}
	q.release = context.AfterFunc(ctx, func() { conn.Close() })

	interval := w.heartbeatInterval().Milliseconds()
	if !beat {
		interval = -1
	}
	identify, err := nsq.Identify(map[string]any{
		"client_id": "drill", "user_agent": "nsqdrill",
		"heartbeat_interval": interval, "msg_timeout": messageTimeout.Milliseconds(),
		"feature_negotiation": secure != nil, "tls_v1": secure != nil,
	})
	if err == nil {
		conn.SetWriteDeadline(time.Now().Add(q.timeout))
		if _, err = conn.Write(nsq.MagicV2); err == nil && secure != nil {
			err = q.negotiate(identify, addr, secure)
		} else if err == nil {
			err = q.do(identify)
		}
	}
	if err != nil {
		q.close()
		return nil, err
	}
	return q, nil
}

// negotiate sends an IDENTIFY that requests TLS, and upgrades the connection if the nsqd at
// addr supports it.
func (q *queueConn) negotiate(identify *nsq.Command, addr string, secure *tls.Config) error {
	if err := q.send(identify); err != nil {
		return err
	}

	_, body, err := q.next()
	if err != nil {
		return err
	}
	var has struct {
		TLS bool `json:"tls_v1"`
	}
	if err := json.Unmarshal(body, &has); err != nil || !has.TLS {
		return err
	}

	config := secure.Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(addr)
	}
	q.conn = tls.Client(q.conn, config)
	q.r.Reset(q.conn)

	kind, body, err := q.next()
	if err == nil && (kind != nsq.FrameTypeResponse || string(body) != "OK") {
		err = fmt.Errorf("unexpected response from nsqd: %.100s", body)
	}
	return err
}

func (q *queueConn) close() {
	q.release()
	q.conn.Close()
}

// send writes a command.
func (q *queueConn) send(c *nsq.Command) error {
	q.conn.SetWriteDeadline(time.Now().Add(q.timeout))
	_, err := c.WriteTo(q.conn)
	return err
}

// A protocolError is an error frame from nsqd, such as E_BAD_TOPIC.
type protocolError string

func (e protocolError) Error() string { return string(e) }

// do sends a command and returns when it has been answered with OK.
func (q *queueConn) do(c *nsq.Command) error {
	if err := q.send(c); err != nil {
		return err
	}
	kind, body, err := q.next()
	switch {
	case err != nil:
		return err
	case kind != nsq.FrameTypeResponse || string(body) != "OK":
		return fmt.Errorf("unexpected response from nsqd: %.100s", body)
	}
	return nil
}

// next returns the next frame other than a heartbeat. It answers heartbeats with NOP.
func (q *queueConn) next() (kind int32, body []byte, err error) {
	for {
		q.conn.SetReadDeadline(time.Now().Add(q.timeout))
		frame, err := wire.ReadBody(q.r, maxFrame)
		if err != nil {
			return 0, nil, err
		}
		if len(frame) < 4 {
			return 0, nil, io.ErrUnexpectedEOF
		}
		kind, body = int32(binary.BigEndian.Uint32(frame)), frame[4:]
		switch {
		case kind == nsq.FrameTypeError:
			return kind, nil, protocolError(body)
		case kind == nsq.FrameTypeResponse && string(body) == "_heartbeat_":
			if err := q.send(nsq.Nop()); err != nil {
				return 0, nil, err
			}
		default:
			return kind, body, nil
		}
	}
}

// nextMessage returns the next message.
func (q *queueConn) nextMessage() (*nsq.Message, error) {
	kind, body, err := q.next()
	if err != nil {
		return nil, err
	}
	if kind != nsq.FrameTypeMessage {
		return nil, errors.New("received a frame that is not a message")
	}
	return nsq.DecodeMessage(body)
}
