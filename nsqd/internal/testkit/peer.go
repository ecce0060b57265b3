package testkit

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/protocol"
)

// A Peer is a client of protocol V2 that sends raw commands.
type Peer struct {
	T      testing.TB
	Conn   net.Conn
	Reader *bufio.Reader

	Timeout time.Duration // how long it waits for a frame
}

// Dial connects to the server, and sends the protocol magic and the commands.
func Dial(t testing.TB, s *Server, commands ...string) *Peer {
	t.Helper()
	conn, err := net.Dial(s.TCPAddr().Network(), s.TCPAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	p := &Peer{T: t, Conn: conn, Reader: bufio.NewReader(conn), Timeout: nsqtest.Timeout}
	p.Send("  V2" + strings.Join(commands, ""))
	return p
}

// Send sends text.
func (p *Peer) Send(text string) {
	p.T.Helper()
	if _, err := io.WriteString(p.Conn, text); err != nil {
		p.T.Fatal(err)
	}
}

// Sized returns body with a size prefix.
func Sized(body string) string {
	return string(binary.BigEndian.AppendUint32(nil, uint32(len(body)))) + body
}

// Pub returns a PUB command.
func Pub(topic, body string) string { return "PUB " + topic + "\n" + Sized(body) }

// Sub returns a SUB command.
func Sub(topic, channel string) string { return "SUB " + topic + " " + channel + "\n" }

// MPub returns an MPUB command.
func MPub(topic string, bodies ...string) string {
	return "MPUB " + topic + "\n" + Sized(string(MPubBody(bodies...)))
}

// Next returns the next frame.
func (p *Peer) Next() (kind uint32, payload []byte, err error) {
	p.Conn.SetReadDeadline(time.Now().Add(p.Timeout))
	var head [8]byte
	if _, err := io.ReadFull(p.Reader, head[:]); err != nil {
		return 0, nil, err
	}
	payload = make([]byte, binary.BigEndian.Uint32(head[:])-4)
	_, err = io.ReadFull(p.Reader, payload)
	return binary.BigEndian.Uint32(head[4:]), payload, err
}

// Frame returns the next frame that is not a heartbeat. It responds to heartbeats.
func (p *Peer) Frame() (kind uint32, payload []byte, err error) {
	for {
		kind, payload, err := p.Next()
		if err != nil || !bytes.Equal(payload, protocol.Heartbeat) {
			return kind, payload, err
		}
		io.WriteString(p.Conn, "NOP\n") // the next read reports a closed connection
	}
}

// Want fails the test unless the next frames are these responses or errors.
func (p *Peer) Want(texts ...string) {
	p.T.Helper()
	for _, want := range texts {
		kind, payload, err := p.Frame()
		if err != nil {
			p.T.Fatalf("waiting for %q: %v", want, err)
		}
		if string(payload) != want || kind == protocol.FrameMessage {
			p.T.Fatalf("got frame %d %q, want %q", kind, payload, want)
		}
	}
}

// WantClosed fails the test unless the connection ends now.
func (p *Peer) WantClosed() {
	p.T.Helper()
	if kind, payload, err := p.Frame(); err == nil {
		p.T.Fatalf("got frame %d %q, want the end of the connection", kind, payload)
	} else if e, ok := err.(net.Error); ok && e.Timeout() {
		p.T.Fatal("the connection stays open")
	}
}

// Message returns the next frame, which must be a message.
func (p *Peer) Message() *Message {
	p.T.Helper()
	kind, payload, err := p.Frame()
	if err != nil {
		p.T.Fatalf("waiting for a message: %v", err)
	}
	if kind != protocol.FrameMessage {
		p.T.Fatalf("got frame %d %q, want a message", kind, payload)
	}
	m, err := DecodeMessage(payload)
	if err != nil {
		p.T.Fatal(err)
	}
	return m
}

// A Message is a message as a consumer receives it.
type Message struct {
	ID        protocol.MessageID
	Timestamp int64
	Attempts  uint16
	Body      []byte
}

// DecodeMessage decodes the payload of a message frame.
func DecodeMessage(payload []byte) (*Message, error) {
	if len(payload) < protocol.HeaderSize {
		return nil, fmt.Errorf("a message of %d bytes is shorter than the message header", len(payload))
	}
	return &Message{
		Timestamp: int64(binary.BigEndian.Uint64(payload)), Attempts: binary.BigEndian.Uint16(payload[8:]),
		ID: protocol.MessageID(payload[10:protocol.HeaderSize]), Body: payload[protocol.HeaderSize:],
	}, nil
}

// WantNone fails the test if a frame other than a heartbeat arrives within d.
func (p *Peer) WantNone(d time.Duration) {
	p.T.Helper()
	timeout := p.Timeout
	defer func() { p.Timeout = timeout }()
	for end := time.Now().Add(d); ; {
		p.Timeout = time.Until(end)
		kind, payload, err := p.Next()
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return
		case err != nil:
			p.T.Fatalf("got %v, want an open connection without frames", err)
		case !bytes.Equal(payload, protocol.Heartbeat):
			p.T.Fatalf("got frame %d %q, want none", kind, payload)
		}
		p.Send("NOP\n")
	}
}

// WantMessage returns the next frame, which must be a message with the given body and attempt count.
func (p *Peer) WantMessage(body string, attempts int) *Message {
	p.T.Helper()
	m := p.Message()
	if string(m.Body) != body || int(m.Attempts) != attempts {
		p.T.Fatalf("got message %q, attempt %d, want %q, attempt %d", m.Body, m.Attempts, body, attempts)
	}
	return m
}

// Identify returns an IDENTIFY command with the given JSON fields.
func Identify(fields string) string { return "IDENTIFY\n" + Sized("{"+fields+"}") }

// Fin sends FIN for m.
func (p *Peer) Fin(m *Message) { p.T.Helper(); p.Send(fmt.Sprintf("FIN %s\n", m.ID)) }

// MPubBody returns the body of an MPUB command.
func MPubBody(bodies ...string) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(bodies)))
	for _, body := range bodies {
		b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
		b = append(b, body...)
	}
	return b
}

// WantHeartbeat fails the test unless the next frame is a heartbeat.
func (p *Peer) WantHeartbeat() {
	p.T.Helper()
	if kind, payload, err := p.Next(); err != nil || kind != protocol.FrameResponse || string(payload) != "_heartbeat_" {
		p.T.Fatalf("got frame %d %q, %v, want a heartbeat", kind, payload, err)
	}
}

// DPub returns a DPUB command.
func DPub(topic, ms, body string) string { return "DPUB " + topic + " " + ms + "\n" + Sized(body) }
