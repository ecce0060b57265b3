package workload

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

const (
	// stockTimeout is an upstream nsqd's timeout for each dial, write and response. ourTimeout
	// is nsqraft's timeout for each write and response.
	stockTimeout = time.Second
	ourTimeout   = 5 * time.Second

	// maxAnswer is the maximum response size in bytes. The longest response is that to
	// IDENTIFY.
	maxAnswer = 16 << 10
	// answerSize is the read buffer size. It fits most responses, including the length prefix.
	answerSize = 256

	// confirmInterval is the pause before a client that needs a commit repeats a PENDING command.
	confirmInterval = 250 * time.Millisecond

	tcpPort  = 4150 // shared by all simulated nsqds, which differ by host
	httpPort = 4151
)

// producerName returns the address under which lookups list the simulated nsqd on host.
func producerName(host string) string { return net.JoinHostPort(host, strconv.Itoa(tcpPort)) }

// A session is a simulated nsqd's connection to an nsqlookupd, starting with IDENTIFY. It is
// not safe for concurrent use. After it has ended, its methods do nothing.
type session struct {
	// Read-only after connect.
	w        *Workload
	id       int64
	node     *daemon
	client   int
	producer string
	conn     net.Conn
	in       *bufio.Reader // reads conn
	timeout  time.Duration
	ours     bool        // the nsqd behaves like nsqraft's, which accepts PENDING
	release  func() bool // cancels the closing of conn at the end of Run

	// The recorder time at which the end of Run closed conn, or 0.
	cut atomic.Int64

	// Owned by the calling goroutine.
	ended   bool
	pending int           // REGISTERs and UNREGISTERs answered with PENDING since the last one with OK
	heard   time.Duration // time of the last response
	ping    time.Time     // when the next PING is due
}

// connect opens a session with n for the simulated nsqd on host, and records the attempt. It
// returns nil on failure.
func (w *Workload) connect(ctx context.Context, client int, n *daemon, host string, timeout time.Duration) *session {
	s := &session{w: w, id: w.rec.Session(), node: n, client: client, producer: producerName(host)}
	s.timeout = n.Limit(timeout)
	s.ours = timeout == ourTimeout
	op := s.op(history.Connect)
	err := s.dial(ctx, &op, host)
	op.Return = w.rec.Now()

	op.Outcome = history.Done
	if err != nil {
		op.Error = err.Error()
		op.Outcome = history.Unknown
		if s.conn == nil || errors.Is(err, errRefused) {
			op.Outcome = history.Refused
		}
	} else if op.Pending {
		op.Outcome, op.Error = history.Unknown, wire.Pending
	}
	w.record(op)

	if err != nil {
		if s.conn != nil {
			s.conn.Close()
		}
		return nil
	}

	s.heard = op.Return
	s.ping = time.Now().Add(w.tick())
	s.release = context.AfterFunc(w.run, func() {
		s.cut.Store(int64(w.rec.Now()))
		s.conn.Close()
	})
	w.progress.sessions.Add(1)
	return s
}

// dialLookupd connects to the nsqlookupd's TCP port. It uses TLS if the HTTP address does.
func (d *daemon) dialLookupd(ctx context.Context) (net.Conn, error) {
	dialer := net.Dialer{Timeout: d.Limit(stockTimeout)}
	if d.Secure() {
		return (&tls.Dialer{NetDialer: &dialer, Config: d.Shown.TLS.Clone()}).DialContext(ctx, "tcp", d.TCP)
	}
	return dialer.DialContext(ctx, "tcp", d.TCP)
}

// errRefused is wrapped by the error when nsqlookupd rejects IDENTIFY.
var errRefused = errors.New("refused")

func (s *session) dial(ctx context.Context, op *history.Op, host string) (err error) {
	conn, err := s.node.dialLookupd(ctx)
	if err != nil {
		return err
	}
	s.conn = conn
	op.Dialed = s.w.rec.Now()
	s.in = bufio.NewReaderSize(conn, answerSize)
	conn.SetDeadline(time.Now().Add(s.timeout)) // first, so that it cannot replace the deadline of a cancellation
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()

	identity := map[string]any{
		"broadcast_address": host, "hostname": host, "tcp_port": tcpPort, "http_port": httpPort, "version": wire.SimulatedVersion,
	}
	if s.ours {
		identity["accepts_pending"] = true
	}
	if token := s.node.Shown.LookupdToken; token != "" {
		identity["auth_token"] = token
	}
	body, err := json.Marshal(identity)
	if err != nil {
		return err
	}

	command := append([]byte("  V1IDENTIFY\n"), binary.BigEndian.AppendUint32(nil, uint32(len(body)))...)
	if _, err := conn.Write(append(command, body...)); err != nil {
		return err
	}
	answer, err := wire.ReadBody(s.in, maxAnswer)
	if err != nil {
		return err
	}

	var welcome struct {
		Pending bool `json:"pending"`
		Closing bool `json:"closing"`
	}
	if json.Unmarshal(answer, &welcome) != nil {
		return fmt.Errorf("%w: %s", errRefused, answer)
	}
	if welcome.Closing { // the member has not accepted the session; the outcome is that of the close
		_, err := wire.ReadBody(s.in, maxAnswer)
		if err == nil {
			err = fmt.Errorf("%w: the connection stays open after %s", errRefused, answer)
		}
		return err
	}
	op.Pending = welcome.Pending
	return nil
}

// op returns a new operation of this session that starts now.
func (s *session) op(kind history.Kind) history.Op {
	return history.Op{Kind: kind, Client: s.client, Node: s.node.Name, Call: s.w.rec.Now(), Session: s.id, Producer: s.producer}
}

// A command is a protocol command from an nsqd, including PING.
type command struct {
	kind           history.Kind
	verb           string
	topic, channel string // "" if absent
}

func (c command) line() string {
	line := c.verb
	for _, name := range []string{c.topic, c.channel} {
		if name != "" {
			line += " " + name
		}
	}
	return line
}

func registers(topic, channel string) command {
	return command{history.Register, "REGISTER", topic, channel}
}

var ping = command{kind: history.Ping, verb: "PING"}

// register sends REGISTER for topic and, unless it is "", channel. It returns false if the
// session has ended. unregister does the same with UNREGISTER.
func (s *session) register(topic, channel string) bool {
	return s.do(registers(topic, channel))
}

func (s *session) unregister(topic, channel string) bool {
	return s.do(command{history.Unregister, "UNREGISTER", topic, channel})
}

// confirm repeats r, the session's last registration, until the member answers OK. It
// returns false if the session or ctx ends first.
func (s *session) confirm(ctx context.Context, r registration) bool {
	for s.pending > 0 {
		if !ctxtime.Sleep(ctx, confirmInterval) || !s.register(r.topic, r.channel) {
			return false
		}
	}
	return true
}

// sendPing sends a PING.
func (s *session) sendPing() bool {
	s.ping = time.Now().Add(s.w.tick())
	return s.do(ping)
}

func (s *session) do(c command) bool { return s.pipeline([]command{c}, []int{s.client}) }

// pipeline sends all commands before reading their responses. It records commands[i] as a call
// of clients[i], and returns false if the session has ended.
func (s *session) pipeline(commands []command, clients []int) bool {
	if s.ended {
		return false
	}
	ops := make([]history.Op, len(commands))
	var lines []byte
	for i, c := range commands {
		ops[i] = s.op(c.kind)
		ops[i].Client = clients[i]
		ops[i].Topic = c.topic
		ops[i].Channel = c.channel
		lines = append(append(lines, c.line()...), '\n')
	}
	s.conn.SetDeadline(time.Now().Add(s.timeout))
	_, err := s.conn.Write(lines)
	for i, c := range commands {
		err = s.readResponse(&ops[i], c, err)
		s.w.record(ops[i])
	}
	if err != nil {
		s.lose(err)
	}
	return err == nil
}

// readResponse reads the response to c and stores the outcome in op. If err is not nil, the connection
// has already failed and nothing is read. A returned error ends the session.
func (s *session) readResponse(op *history.Op, c command, err error) error {
	var answer []byte
	if err == nil {
		s.conn.SetReadDeadline(time.Now().Add(s.timeout))
		if answer, err = wire.ReadBody(s.in, maxAnswer); err != nil {
			err = fmt.Errorf("%s: %w", c.verb, err)
		}
	}

	op.Return = s.w.rec.Now()
	switch {
	case err != nil:
		op.Outcome, op.Error = history.Unknown, err.Error()
	case string(answer) == wire.Pending:
		op.Outcome = history.Unknown
		op.Pending = true
		op.Error = wire.Pending
		s.heard = op.Return
	case string(answer) != "OK":
		err = fmt.Errorf("%s: %s", c.line(), answer)
		op.Outcome, op.Error = history.Refused, string(answer)
	default:
		op.Outcome = history.Done
		s.heard = op.Return
	}

	if op.Writes() {
		s.pending++
		if !op.Pending {
			s.pending = 0
		}
	}
	return err
}

// keepAlive sends PINGs until the given time, or indefinitely if it is zero, or until ctx is done.
// It returns false if the session has ended, and detects a closed connection immediately.
func (s *session) keepAlive(ctx context.Context, until time.Time) bool {
	for !s.ended && ctx.Err() == nil {
		next := s.ping
		last := !until.IsZero() && until.Before(next)
		if last {
			next = until
		}
		if err := s.listen(ctx, next); err != nil {
			s.lose(err)
			return false
		}
		if last {
			return true
		}
		if ctx.Err() == nil && !time.Now().Before(next) {
			s.sendPing()
		}
	}
	return !s.ended
}

// listen blocks on a read until the given time or until ctx is done. It returns an error if
// the connection closes or unexpected data arrives.
func (s *session) listen(ctx context.Context, until time.Time) error {
	s.conn.SetReadDeadline(until)
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		s.conn.SetReadDeadline(time.Unix(1, 0))
		close(interrupted)
	})
	_, err := s.in.ReadByte()
	if !stop() {
		<-interrupted // otherwise the deadline could interrupt a later call
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil
	case err == nil:
		return errors.New("received a response without a request")
	}
	return err
}

// lose ends the session and records it as lost. If the end of Run closed the connection, it
// records a normal disconnect instead.
func (s *session) lose(err error) {
	if s.cut.Load() > 0 {
		s.close()
		return
	}
	op := s.op(history.Lost)
	// The loss is not a client call: it may have happened at any time since the last response.
	op.Client = 0
	op.Call = s.heard
	op.Outcome, op.Error = history.Unknown, err.Error()
	s.end(op, true)
}

// close disconnects the session deliberately and records it.
func (s *session) close() {
	if !s.ended {
		op := s.op(history.Disconnect)
		op.Outcome = history.Unknown
		s.end(op, true)
	}
}

// vanish abandons the session without closing it. The connection stays open and silent until
// Run ends.
func (s *session) vanish() {
	if !s.ended {
		op := s.op(history.Vanish)
		op.Outcome = history.Unknown
		s.end(op, false)
	}
}

func (s *session) end(op history.Op, hangUp bool) {
	s.ended = true
	if hangUp {
		s.release()
		if cut := s.cut.Load(); cut > 0 {
			op.Client, op.Call = 0, time.Duration(cut) // as in lose
		}
		s.conn.Close()
	}
	op.Return = s.w.rec.Now()
	s.w.record(op)
	s.w.progress.sessions.Add(-1)
}
