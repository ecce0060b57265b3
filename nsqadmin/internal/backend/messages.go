package backend

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/version"
	"nsqraft/nsqadmin/internal/auth"
)

// Limits of a peek.
const (
	MaxPeeked   = 100              // messages
	MaxPeekWait = 30 * time.Second // time to wait for messages
	maxPeekBody = 64 << 10         // bytes shown of each message
	maxPeeks    = 8                // concurrent peeks
)

// peekReadTimeout is how long a peek waits for any frame from an nsqd, including a heartbeat.
const peekReadTimeout = 2500 * time.Millisecond

// A PeekedMessage is a message captured by Peek.
type PeekedMessage struct {
	ID        string
	Node      string // HTTP address of its nsqd
	Published time.Time
	Attempts  uint16
	Body      []byte // the first 64 KiB
	Size      int    // of the whole body
}

// UTF8 returns the body without a last character that truncation has split, and reports whether the
// result is UTF-8.
func (p *PeekedMessage) UTF8() (body []byte, ok bool) {
	body = p.Body
	for i := 1; len(p.Body) < p.Size && i < utf8.UTFMax && i <= len(p.Body); i++ {
		if at := len(p.Body) - i; utf8.RuneStart(p.Body[at]) {
			if !utf8.FullRune(p.Body[at:]) {
				body = p.Body[:at]
			}
			break
		}
	}
	return body, utf8.Valid(body)
}

// A messageReader reads messages for display without taking them from their consumers. It is
// safe for concurrent use.
type messageReader struct {
	client         *clusterinfo.Client
	monitor        *monitor
	disabled       bool // --disable-message-view
	connectTimeout time.Duration
	minTimeout     time.Duration   // see Config
	peeks          chan struct{}   // semaphore for peeks
	stopping       context.Context // ends all peeks
}

// Peek returns up to count (1 to 100) messages that are published to topic after the call, and
// waits at most wait (up to 30 s). It reads from its own ephemeral channel, so other channels
// lose no messages. It checks the topic and the role like Execute, and fails with 403
// MESSAGE_VIEW_DISABLED if --disable-message-view is set.
func (mr *messageReader) Peek(r *http.Request, topic string, count int, wait time.Duration) ([]*PeekedMessage, error) {
	messages, _, err := mr.PeekWithWarnings(r, topic, min(max(count, 1), MaxPeeked), min(wait, MaxPeekWait))
	return messages, err
}

// PeekWithWarnings implements Peek, and also returns a reason for each skipped nsqd. It skips
// nsqds on which the topic has no channel. The ephemeral channel would be the first one there, so
// it would receive the topic's queued messages and lose them.
func (mr *messageReader) PeekWithWarnings(
	r *http.Request, topic string, n int, wait time.Duration,
) (messages []*PeekedMessage, left []string, err error) {
	if mr.disabled {
		return nil, nil, errMessagesHidden
	}
	// This GET temporarily creates a channel, so it must reject cross-site requests.
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" {
		return nil, nil, ErrCrossOrigin
	}
	if err := Authorize(r, auth.Operator); err != nil {
		return nil, nil, err
	}

	v, _, err := mr.monitor.ViewWith(r, topic, "")
	if err != nil {
		return nil, nil, err
	}

	release, err := mr.admit()
	if err != nil {
		return nil, nil, err
	}
	defer release()

	ctx, cancel := context.WithTimeout(r.Context(), wait)
	defer cancel()
	stop := context.AfterFunc(mr.stopping, cancel)
	defer stop()
	return mr.readEphemeral(ctx, v.Topic(topic), n)
}

// readEphemeral reads up to n messages from a temporary channel of t, until ctx ends.
func (mr *messageReader) readEphemeral(
	ctx context.Context, t *clusterinfo.Topic, n int,
) (messages []*PeekedMessage, left []string, err error) {
	nodes, left := mr.peekable(ctx, t)
	channel := fmt.Sprintf("nsqadmin-peek-%08x#ephemeral", rand.Uint32())
	seen, failed := make(chan *PeekedMessage), make(chan string)
	ctx, cancel := context.WithCancel(ctx)

	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() {
			pc := &peekConn{node: node.Address, seen: seen, ctx: ctx, closed: make(chan struct{})}
			pc.tls = mr.client.ConsumerTLS(ctx, node.Address)
			address, release, err := mr.client.Tunnel(ctx, node.TCPAddress())
			if err == nil {
				defer release()
				err = pc.run(address, t.Name, channel, n, mr.connectTimeout, max(peekReadTimeout, mr.minTimeout))
			}
			if err != nil {
				select {
				case failed <- "nsqd " + node.Address + ": " + err.Error():
				case <-ctx.Done():
				}
			}
		})
	}

	for open := len(nodes); len(messages) < n && open > 0 && ctx.Err() == nil; {
		select {
		case m := <-seen:
			messages = append(messages, m)
		case reason := <-failed:
			left = append(left, reason)
			open--
		case <-ctx.Done():
		}
	}

	cancel()
	wg.Wait()
	return messages, left, nil
}

// A peekConn is a peek's connection to one nsqd. It uses go-nsq's Conn, because a Consumer panics
// if it is stopped while connecting, or if an nsqd resumes after a long hang.
type peekConn struct {
	node   string
	seen   chan<- *PeekedMessage
	ctx    context.Context // ends the peek
	closed chan struct{}   // closed when the connection has closed
	tls    *tls.Config     // nil: plaintext

	refusal atomic.Pointer[string] // the error that nsqd sent before closing
}

// run subscribes and forwards messages until the context ends or the connection closes. It
// returns nil in the first case, and otherwise the cause.
func (p *peekConn) run(address, topic, channel string, n int, connectTimeout, readTimeout time.Duration) error {
	config := nsq.NewConfig()
	config.Logger = nil
	// These are the ranges that go-nsq accepts.
	config.DialTimeout = min(max(connectTimeout, time.Millisecond), time.Minute)
	config.WriteTimeout = min(max(connectTimeout, 100*time.Millisecond), 5*time.Minute)
	config.ReadTimeout = readTimeout
	config.HeartbeatInterval = readTimeout * 2 / 5 // tolerates one late heartbeat
	config.UserAgent = "nsqadmin/" + version.Version
	config.TlsV1, config.TlsConfig = p.tls != nil, p.tls
	if err := config.Validate(); err != nil {
		return err
	}

	conn := nsq.NewConn(address, config, p)
	if _, err := conn.Connect(); err != nil {
		return err
	}

	err := conn.WriteCommand(nsq.Subscribe(topic, channel))
	if err == nil {
		err = conn.WriteCommand(nsq.Ready(n))
	}
	if err == nil {
		select {
		case <-p.ctx.Done():
		case <-p.closed:
			if err = errClosed; p.refusal.Load() != nil {
				err = errors.New(*p.refusal.Load())
			}
		}
	}

	conn.Close()
	<-p.closed // bounded by the time-outs above
	return err
}

var errClosed = errors.New("the connection was closed")

// OnMessage forwards a message and finishes it, which affects only the peek's channel. The
// connection calls it sequentially.
func (p *peekConn) OnMessage(_ *nsq.Conn, m *nsq.Message) {
	select {
	case p.seen <- newPeekedMessage(m, p.node):
	case <-p.ctx.Done():
	}
	m.Finish()
}

// OnError records an error from nsqd and closes the connection, because no message follows.
func (p *peekConn) OnError(conn *nsq.Conn, text []byte) {
	reason := string(text)
	p.refusal.CompareAndSwap(nil, &reason)
	conn.Close()
}

// OnClose is called exactly once.
func (p *peekConn) OnClose(*nsq.Conn) { close(p.closed) }

// OnIOError is followed by OnClose.
func (p *peekConn) OnIOError(*nsq.Conn, error) {}

// The remaining methods of nsq.ConnDelegate do nothing.

func (p *peekConn) OnResponse(*nsq.Conn, []byte)              {}
func (p *peekConn) OnMessageFinished(*nsq.Conn, *nsq.Message) {}
func (p *peekConn) OnMessageRequeued(*nsq.Conn, *nsq.Message) {}
func (p *peekConn) OnBackoff(*nsq.Conn)                       {}
func (p *peekConn) OnContinue(*nsq.Conn)                      {}
func (p *peekConn) OnResume(*nsq.Conn)                        {}
func (p *peekConn) OnHeartbeat(*nsq.Conn)                     {}

// peekable returns the nsqds of t that are safe to peek at, and a reason for each other one. It
// queries the nsqds directly, because a channel may have been deleted since the last View.
func (mr *messageReader) peekable(ctx context.Context, t *clusterinfo.Topic) (nodes []*clusterinfo.Node, left []string) {
	if t.Inactive() {
		return nil, []string{"no nsqd has the topic"}
	}
	refusals := make([]string, len(t.Nodes))
	var wg sync.WaitGroup
	for i, on := range t.Nodes {
		wg.Go(func() { refusals[i] = mr.skipReason(ctx, on, t.Name) })
	}
	wg.Wait()
	for i, on := range t.Nodes {
		if refusals[i] != "" {
			left = append(left, "nsqd "+on.Node.Address+": "+refusals[i])
			continue
		}
		if on.Stats != nil && on.Stats.Paused {
			left = append(left, "nsqd "+on.Node.Address+": the topic is paused on this nsqd")
		}
		nodes = append(nodes, on.Node)
	}
	return nodes, left
}

// skipReason returns the reason why an nsqd must not be peeked at, or "" if it is safe.
func (mr *messageReader) skipReason(ctx context.Context, on *clusterinfo.TopicOnNode, topic string) string {
	if on.Node.Stale() {
		return "unreachable"
	}
	stats, err := mr.client.Stats(ctx, on.Node.Address, clusterinfo.StatsFilter{Topic: topic})
	switch {
	case err != nil:
		return clusterinfo.Cause(err)
	case !hasChannel(stats, topic):
		return "the topic has no channel on this nsqd, so peeking would consume its queued messages"
	}
	return ""
}

func hasChannel(stats *clusterinfo.NodeStats, topic string) bool {
	for _, t := range stats.Topics {
		if t.Name == topic {
			return t.HasOrdinaryChannel()
		}
	}
	return false
}

func newPeekedMessage(m *nsq.Message, node string) *PeekedMessage {
	return &PeekedMessage{
		ID:        string(m.ID[:]),
		Node:      node,
		Published: time.Unix(0, m.Timestamp).UTC(),
		Attempts:  m.Attempts,
		Body:      m.Body[:min(len(m.Body), maxPeekBody)],
		Size:      len(m.Body),
	}
}
