package lookup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
)

const (
	// maxBatch bounds the topics of one request, to stay within wire.MaxSubscriptionRequest.
	maxBatch = 512
	// An nsqlookupd without subscriptions is asked about sweepSize topics, in rotation, every
	// sweepInterval. The rate is low because upstream nsqlookupd logs each request.
	sweepInterval = 15 * time.Second
	sweepSize     = 64
)

var errNoSubscriptions = errors.New("nsqlookupd does not offer subscriptions")

// subscribe receives topic settings and policies from the nsqlookupd until the link is removed. It begins after
// the first response to IDENTIFY, which has the HTTP address, and retries each failure with backoff.
func (l *link) subscribe() {
	var retry <-chan time.Time // nil before the first failure
	var lastWarning time.Time
	backoff := minBackoff
	for {
		select {
		case <-l.identified: // the link has connected, so the nsqlookupd is running
		case <-retry:
		case <-l.source.retry: // a new topic is waiting for its first answers, so the backoff is skipped
		case <-l.ctx.Done():
			return
		}

		begun := time.Now()
		err := l.receive() // streams or polls until there is an error
		if l.ctx.Err() != nil {
			return
		}

		l.client.topics.failed(l.source)  // new topics stop waiting for this nsqlookupd's answer
		l.standing.decide()               // other links stop waiting to learn whether this nsqlookupd makes their cluster untrusted
		l.client.policies.disconnected(l) // the policies that it has offered no longer count as confirmed by a quorum

		// Brief failures are normal while an nsqlookupd restarts. A warning is therefore logged only after the backoff
		// has reached its maximum, and at most once in each repeatInterval.
		level := hclog.Debug
		if backoff >= maxBackoff && time.Since(lastWarning) >= repeatInterval {
			level = hclog.Warn
			lastWarning = time.Now()
		}
		l.log.Log(level, "LOOKUPD("+l.addr+"): failed to receive channels and pauses from the registry, retrying", "err", err)

		backoff = min(2*backoff, maxBackoff)
		if forbidden(err) { // access was denied, and prompt retries would fill the nsqlookupd's log
			backoff = deniedBackoff
		} else if time.Since(begun) >= steadyTime { // the link worked for a while, so this is a new outage
			backoff = minBackoff
		}
		retry = time.After(backoff/2 + rand.N(backoff/2)) // the jitter keeps the nsqds from retrying all at once
	}
}

// forbidden reports whether the nsqlookupd rejected this nsqd's token or certificate.
func forbidden(err error) bool {
	e, ok := errors.AsType[*StatusError](err)
	deniedByStatus := ok && (e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden)
	return deniedByStatus || denied(err)
}

// receive streams if the nsqlookupd can, and polls otherwise, until there is an error.
func (l *link) receive() error {
	for {
		if l.httpAddress() == "" {
			return errors.New("nsqlookupd has not advertised an HTTP port")
		}
		l.client.topics.identified(l.source)
		if l.isNsqraft() {
			if err := l.stream(); !errors.Is(err, errNoSubscriptions) {
				return err
			}
		}
		if err := l.poll(); err != nil {
			return err
		}
	}
}

// upgrade opens a subscription connection. starting reports that the member is not ready, and
// answers from its stored state for as long as the connection lasts.
func (l *link) upgrade(timeout time.Duration) (conn io.ReadWriteCloser, starting bool, err error) {
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel() // does not affect an upgraded connection
	req := l.newRequest(ctx, http.MethodGet, wire.SubscriptionPath, nil)
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", wire.SubscriptionProtocol)
	resp, err := l.do(l.client.HTTP.Transport.RoundTrip, req, http.StatusSwitchingProtocols)
	if e, ok := errors.AsType[*StatusError](err); ok && e.Status != http.StatusServiceUnavailable {
		return nil, false, errNoSubscriptions // as through a proxy that refuses upgrades
	}
	if err != nil {
		return nil, false, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if !ok {
		resp.Body.Close()
		return nil, false, errNoSubscriptions
	}
	return conn, resp.Header.Get("X-Nsq-Starting") == "true", nil
}

// stream follows all topics over one connection, and returns why that ended.
func (l *link) stream() error {
	timeout := max(l.client.config.RequestTimeout, answerTimeout)
	conn, starting, err := l.upgrade(timeout)
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(l.ctx)
	s := &stream{
		link: l, topics: l.client.topics, source: l.source,
		out: json.NewEncoder(conn), events: make(chan wire.SubscriptionEvent), timeout: timeout,
	}
	s.overdue = time.AfterFunc(timeout, func() { end(fmt.Errorf("no response within %v", timeout)) })
	defer s.overdue.Stop()
	var others sync.WaitGroup
	others.Go(func() {
		<-ctx.Done()
		conn.Close()
	})
	others.Go(func() { end(s.read(ctx, conn)) })
	s.topics.streaming(s.source, starting)
	end(s.run(ctx))
	others.Wait()
	return context.Cause(ctx)
}

// A stream is one subscription connection. It has at most one request in flight.
type stream struct {
	link    *link
	topics  *topics
	source  *source
	out     *json.Encoder
	events  chan wire.SubscriptionEvent
	timeout time.Duration
	overdue *time.Timer // ends the connection; runs while a request is in flight

	offered bool // the nsqlookupd has sent policies
}

// handle passes on an event. q is the question that it answers, or zero.
func (s *stream) handle(e wire.SubscriptionEvent, q question) {
	client := s.link.client
	restated := client.trust.hear(s.link, statement{e.Cluster, e.Protection})
	if e.Policies != nil {
		s.offered = true
		client.policies.received(s.link, e.Policies, e.Consistent)
	}
	if restated { // after the policies, because the link's previous ones may be outdated
		client.reconsiderTrust()
	}
	s.link.forward(e, q)
}

// read passes the events of the connection to s.events, until it fails or ctx ends.
func (s *stream) read(ctx context.Context, r io.Reader) error {
	return wire.ReadJSONLines(r, wire.MaxSubscriptionEvent, func(e wire.SubscriptionEvent) error {
		if e.Error != "" {
			return fmt.Errorf("nsqlookupd ended the subscription: %.200s", e.Error)
		}
		select {
		case s.events <- e:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// run handles pushed events, and sends a request whenever topics are queued or a heartbeat is due. It returns
// the error that ends the stream.
func (s *stream) run(ctx context.Context) error {
	heartbeat := time.NewTicker(wire.SubscriptionHeartbeat)
	defer heartbeat.Stop()
	err := s.exchange(ctx)
	for err == nil {
		select {
		case e := <-s.events:
			s.handle(e, question{})
		case <-s.source.wake:
			err = s.exchange(ctx)
		case <-heartbeat.C:
			s.topics.reconfirm(s.source)
			err = s.exchange(ctx)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// exchange sends one request, and handles events until the nsqlookupd acknowledges it. The request has the queued
// questions about topics, and the deleted topics that the stream must no longer follow. A request without topics is a
// heartbeat. If the nsqlookupd does not respond in time, s.overdue ends ctx.
func (s *stream) exchange(ctx context.Context) error {
	questions, removed := s.topics.take(s.source, maxBatch)
	// The first request subscribes to the policies for the rest of the connection. Its response sets s.offered, so later
	// requests do not ask again. An nsqd without a policy store does not use policies.
	needsPolicies := !s.offered && s.link.client.policies.store != nil
	request := wire.SubscriptionRequest{Remove: removed, Policies: needsPolicies}
	asked := make(map[string]question) // by topic
	for _, q := range questions {
		request.Add = append(request.Add, q.sub.name)
		asked[q.sub.name] = q
	}

	s.overdue.Reset(s.timeout)
	defer s.overdue.Stop()
	if err := s.out.Encode(request); err != nil {
		return err
	}

	for {
		select {
		case e := <-s.events:
			// Only a requested event about a topic answers a question. For any other event, q stays zero. In
			// particular, a pushed change can arrive between the answers, and may be older than the request.
			var q question
			if e.Requested && e.Topic != nil {
				q = asked[e.Topic.Name]
				// The timeout applies to each answer, so that a large request does not fail while it makes
				// progress.
				s.overdue.Reset(s.timeout)
			}
			s.handle(e, q)
			if e.Ack { // the acknowledgement follows the last answer
				return nil
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// poll asks GET /channels about each new topic, and about the others in rotation. It returns
// nil after a reconnect, because the nsqlookupd may have been upgraded.
func (l *link) poll() error {
	sweep := time.NewTicker(sweepInterval)
	defer sweep.Stop()
	l.pollPolicies()

	for {
		questions, _ := l.client.topics.take(l.source, maxQueries)
		errs := make([]error, len(questions))
		var queries sync.WaitGroup
		for i, q := range questions {
			queries.Go(func() { errs[i] = l.query(q) })
		}
		queries.Wait()
		if err := cmp.Or(errs...); err != nil {
			return err
		}

		select {
		case <-l.source.wake:
		case <-sweep.C:
			l.pollPolicies()
			l.client.topics.sweep(l.source)
		case <-l.identified:
			return nil
		case <-l.ctx.Done():
			return l.ctx.Err()
		}
	}
}

// pollPolicies asks GET /policies, which works through a proxy that refuses subscriptions. After a
// failure, the next sweep asks again.
func (l *link) pollPolicies() {
	if l.client.policies.store == nil {
		return
	}
	offered := new(wire.Policies)
	var protection wire.Protection
	if l.isNsqraft() {
		var err error
		protection, err = l.askSettings("/policies", url.Values{"consistent": {"true"}}, offered)
		if err != nil {
			l.log.Debug("LOOKUPD("+l.addr+"): failed to query the queue policies", "err", err)
			return
		}
	}
	restated := l.client.trust.hear(l, statement{offered.Cluster, protection})
	l.client.policies.received(l, offered, true)
	if restated {
		l.client.reconsiderTrust()
	}
}

// askSettings decodes the response to a GET request into v, and returns the protection that it states.
func (l *link) askSettings(path string, query url.Values, v any) (wire.Protection, error) {
	header, err := l.askWithHeader(http.MethodGet, path, query, v)
	return wire.Protection(header.Get(wire.ProtectionHeader)), err
}

// query asks about one topic.
func (l *link) query(q question) error {
	params := url.Values{"topic": {q.sub.name}}
	if l.isNsqraft() && !q.first {
		// This answer has no cluster ID by which a lagging member could be recognized.
		params.Set("consistent", "true")
	}

	var known cluster.Channels
	protection, err := l.askSettings("/channels", params, &known)
	if err != nil {
		if e, ok := errors.AsType[*StatusError](err); ok && e.Status == http.StatusServiceUnavailable && !q.first {
			return nil // no quorum; the rotation returns to this topic
		}
		l.client.topics.askAgain(l.source, q)
		return err
	}

	settings := &wire.TopicSettings{Name: q.sub.name, Paused: known.Paused}
	slices.Sort(known.PausedChannels)
	for _, name := range known.Channels {
		_, paused := slices.BinarySearch(known.PausedChannels, name)
		settings.Channels = append(settings.Channels, wire.ChannelSettings{Name: name, Paused: paused})
	}

	l.client.trust.weaken(l, protection)
	l.forward(wire.SubscriptionEvent{Topic: settings}, q)
	return nil
}
