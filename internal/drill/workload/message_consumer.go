package workload

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/admin/credentials"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

const (
	// findInterval is how often consumers look up nsqds. Each lookup goes to the next
	// nsqlookupd.
	findInterval = time.Second
	maxInFlight  = 50
	// stopTimeout is how long the go-nsq consumer may take to stop gracefully.
	stopTimeout = 500 * time.Millisecond
	// slowConsumerDelay is a slow consumer's processing time per message. It is short enough to finish
	// ownInFlight messages before any of them times out.
	slowConsumerDelay = 200 * time.Millisecond
	ownInFlight       = 10
)

// Slow slows the consumers of one of the two channels, so that a backlog builds on every nsqd.
// Calling hurry restores their speed.
func (w *Workload) Slow() (hurry func()) {
	w.slow.Store(true)
	return func() { w.slow.Store(false) }
}

// consumeAll runs a consumer for each nsqd that any nsqlookupd has listed.
func (w *Workload) consumeAll() {
	var consumers sync.WaitGroup
	defer consumers.Wait()
	known := make(map[string]bool)
	turn := 0
	find := func() {
		n := w.nodes[turn%len(w.nodes)]
		turn++
		for _, addr := range w.find(w.run, n) {
			if !known[addr] {
				known[addr] = true
				consumers.Go(func() { w.consumeFrom(addr) })
			}
		}
	}
	find()
	every(w.run, findInterval, find)
}

// find returns the TCP addresses of the nsqds that member n lists for the message topic.
func (w *Workload) find(ctx context.Context, n *daemon) []string {
	r, err := n.api.do(ctx, http.MethodGet, "/lookup?topic="+url.QueryEscape(w.names.messages()), "")
	if err != nil || r.Status != http.StatusOK {
		return nil
	}
	answer, err := readAnswer(r)
	if err != nil {
		return nil
	}
	return w.reach.at(answer.Producers)
}

// An addressMap maps the addresses that nsqds advertise to addresses reachable from this machine.
// They differ for nsqds in containers.
type addressMap struct {
	mu    sync.Mutex
	to    map[string]string // reachable TCP address by advertised address
	named []string          // the advertised TCP and HTTP addresses of the environment's nsqds
}

// isNamed reports whether one of the environment's nsqds advertises the TCP or HTTP address addr.
func (m *addressMap) isNamed(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Contains(m.named, addr)
}

// at translates advertised addresses to reachable ones. Unknown addresses are unchanged.
func (m *addressMap) at(addrs []string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]string, len(addrs))
	for i, addr := range addrs {
		out[i] = cmp.Or(m.to[addr], addr)
	}
	return out
}

// learn reads n's advertised address from /info and adds its mapping. If the response has no
// address, consumers use the address from nsqlookupd unchanged.
func (m *addressMap) learn(ctx context.Context, n *daemon) error {
	answer, err := n.api.do(ctx, http.MethodGet, "/info", "")
	if err != nil {
		return err
	}
	var info wire.Info
	if answer.Status != http.StatusOK || json.Unmarshal(answer.Body, &info) != nil || info.BroadcastAddress == "" {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.to == nil {
		m.to = make(map[string]string)
	}
	tcp := net.JoinHostPort(info.BroadcastAddress, strconv.Itoa(info.TCPPort))
	m.to[tcp] = n.TCP
	m.named = append(m.named, tcp, net.JoinHostPort(info.BroadcastAddress, strconv.Itoa(info.HTTPPort)))
	return nil
}

// consumeFrom consumes from one nsqd until Run ends, reconnecting after each failure.
func (w *Workload) consumeFrom(addr string) {
	client := w.rec.Client()
	for w.run.Err() == nil {
		if q, err := w.dialQueue(w.run, addr, true, w.consumerTLS()); err == nil {
			w.consumeOver(q, client)
			q.close()
		}
		ctxtime.Sleep(w.run, 200*time.Millisecond)
	}
}

// consumeOver subscribes and finishes each message until the connection fails.
func (w *Workload) consumeOver(q *queueConn, client int) {
	if q.do(nsq.Subscribe(w.names.messages(), ownChannel)) != nil || q.send(nsq.Ready(ownInFlight)) != nil {
		return
	}

	for {
		m, err := q.nextMessage()
		if _, refused := errors.AsType[protocolError](err); refused {
			continue // such as a late FIN; nsqd closes the connection after a fatal error
		}
		if err != nil {
			return
		}

		op := w.received(client, w.names.messages(), ownChannel, m)
		if w.slow.Load() {
			ctxtime.Sleep(w.run, slowConsumerDelay)
		}

		op.Kind = history.Finish
		op.Error = ""
		op.Call = w.rec.Now()
		op.Return = 0
		if err = q.send(nsq.Finish(m.ID)); err != nil {
			op.Outcome, op.Error = history.Unknown, err.Error()
		}
		w.record(op)
		if err != nil {
			return
		}
	}
}

// received records the delivery of m and returns the recorded operation.
func (w *Workload) received(client int, topic, channel string, m *nsq.Message) history.Op {
	name, wrong := messageName(m.Body)
	op := history.Op{Kind: history.Receive, Client: client, Node: w.publishedTo(name), Call: w.rec.Now(), Outcome: history.Done,
		Topic: topic, Channel: channel, Message: name, Error: wrong}
	op.Return = op.Call
	w.record(op)
	return op
}

// publishedTo returns the nsqd to which the named message was published, or "".
func (w *Workload) publishedTo(name string) string {
	for _, n := range w.nsqds {
		for k := range publishers {
			prefix := n.Name + string(rune('a'+k)) + "-"
			if len(name) > len(prefix) && name[:len(prefix)] == prefix {
				return n.Name
			}
		}
	}
	return ""
}

// startGoNSQ consumes from all nsqds like an application, using go-nsq and its discovery, until stop is
// called. It returns after the first lookup. go-nsq does not report whether a FIN was written, so no
// Finish is recorded.
func (w *Workload) startGoNSQ(topic, channel string, pollInterval time.Duration) (stop func()) {
	config := nsq.NewConfig()
	config.Logger = nil
	config.UserAgent = "nsqdrill"
	config.MaxInFlight = maxInFlight
	config.LookupdPollInterval = pollInterval
	config.LookupdPollTimeout = w.limit(requestTimeout)
	config.DialTimeout = min(w.limit(dialTimeout), time.Minute) // the maximum of go-nsq
	interval := w.heartbeatInterval()
	config.HeartbeatInterval = interval
	config.ReadTimeout = interval * 3 / 2
	config.WriteTimeout = interval
	config.MsgTimeout = messageTimeout
	config.MaxAttempts = 0
	config.TlsConfig = w.consumerTLS()
	config.TlsV1 = config.TlsConfig != nil

	c, err := nsq.NewConsumer(topic, channel, config)
	if err != nil {
		panic(err) // the names and configuration are fixed and valid
	}
	found := discoveredNSQDs{reach: &w.reach}
	c.SetBehaviorDelegate(&found)
	c.SetLookupdHttpClient(w.untilEnd())
	client := w.rec.Client()
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		w.received(client, topic, channel, m)
		return nil
	}))

	for _, n := range w.nodes {
		if err := c.ConnectToNSQLookupd(n.HTTP); err != nil {
			panic(fmt.Sprintf("the HTTP address of %s: %v", n.Name, err)) // the address has already been used successfully
		}
	}

	return func() { stopGoNSQ(c, &found) }
}

// stopGoNSQ stops a consumer promptly. Stop alone blocks while an nsqd hangs.
func stopGoNSQ(c *nsq.Consumer, found *discoveredNSQDs) {
	// A connection established after this point must not deliver a message, because go-nsq
	// panics on a message after Stop.
	c.ChangeMaxInFlight(0)
	c.Stop()
	select {
	case <-c.StopChan:
	case <-time.After(stopTimeout):
		found.disconnect(c)
		<-c.StopChan
	}
	found.disconnect(c) // connections established in the meantime
}

// discoveredNSQDs records the nsqd addresses that a go-nsq consumer has discovered.
type discoveredNSQDs struct {
	reach *addressMap
	mu    sync.Mutex
	addrs map[string]bool
}

// Filter implements nsq.DiscoveryFilter.
func (d *discoveredNSQDs) Filter(addrs []string) []string {
	addrs = d.reach.at(addrs)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.addrs == nil {
		d.addrs = make(map[string]bool)
	}
	for _, addr := range addrs {
		d.addrs[addr] = true
	}
	return addrs
}

func (d *discoveredNSQDs) disconnect(c *nsq.Consumer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for addr := range d.addrs {
		c.DisconnectFromNSQD(addr) // fails only if it is not connected
	}
}

// untilEnd returns an HTTP client whose connections close when Run ends, for callers that send
// requests without a context.
func (w *Workload) untilEnd() *http.Client {
	dialer := net.Dialer{Timeout: w.limit(dialTimeout)}
	return &http.Client{Timeout: w.limit(requestTimeout), Transport: authorized{w.credentials(), &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   w.credentials().TLS.Clone(),
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return &closedAtEnd{conn, context.AfterFunc(w.run, func() { conn.Close() })}, nil
		},
	}}}
}

// credentials returns the clients' credentials for nsqlookupds.
func (w *Workload) credentials() credentials.Credentials { return w.nodes[0].Shown }

// consumerTLS returns the consumers' TLS configuration, or nil. There must be at least one nsqd.
func (w *Workload) consumerTLS() *tls.Config {
	return cmp.Or(w.nsqds[0].Shown.TLS, w.credentials().TLS)
}

// An authorized transport adds the token to each request.
type authorized struct {
	shown credentials.Credentials
	http.RoundTripper
}

func (a authorized) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	a.shown.Authorize(req)
	return a.RoundTripper.RoundTrip(req)
}

// A closedAtEnd is a connection that is closed when its context is done.
type closedAtEnd struct {
	net.Conn
	release func() bool
}

func (c *closedAtEnd) Close() error {
	c.release()
	return c.Conn.Close()
}
