package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/forward"
	"nsqraft/internal/cli/mask"
)

// maxAnswer is the maximum number of bytes that are read to classify or skip a refusal.
const maxAnswer = 64 << 10

// client returns the http.Client that all requests share. Its limits are those of upstream NSQ, including
// net/http's default of two idle connections per host: each can occupy a worker of the server.
func (o *options) client() *http.Client {
	return &http.Client{
		Timeout:       o.requestTimeout,
		CheckRedirect: redirect,
		Transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: o.connectTimeout, KeepAlive: 30 * time.Second}).DialContext,
			MaxIdleConns:        100,
			IdleConnTimeout:     90 * time.Second,
			TLSHandshakeTimeout: 10 * time.Second,
		},
	}
}

// errQueueFull is wrapped by the error for an nsqd's response 429 QUEUE_FULL.
var errQueueFull = errors.New("queue is full")

// A sender is the nsq.Handler that sends messages to the HTTP servers.
type sender struct {
	// Read-only.
	opts        *options
	pool        *forward.Pool
	client      *http.Client
	log         *log.Logger
	full        *forward.Waiter
	maxAttempts uint16          // 0: no limit
	requests    context.Context // aborts all requests
	slots       chan struct{}   // has one element for each message that is being sent

	waiting   sync.WaitGroup // calls of repeat
	exhausted exhaustedSet
}

// A delivery is a message in flight.
type delivery struct {
	message  *nsq.Message
	accepted int // destinations that have the message, if it goes to all of them
}

// HandleMessage sends m. If the destination is a full nsqd, repeat takes over, because go-nsq answers no
// heartbeats while all handlers are blocked.
func (s *sender) HandleMessage(m *nsq.Message) error {
	if failure := s.exhausted.take(m); failure != nil && m.Attempts > s.maxAttempts {
		s.logDrop(m, s.maxAttempts, failure)
		return nil
	}
	if s.opts.sample < 1 && rand.Float64() >= s.opts.sample {
		return nil
	}

	d := &delivery{message: m}
	switch err := s.deliver(d); {
	case errors.Is(err, errQueueFull):
		m.DisableAutoResponse()
		s.waiting.Go(func() { s.repeat(d, err) })
		return nil
	case err == nil || s.maxAttempts == 0 || m.Attempts < s.maxAttempts || s.requests.Err() != nil:
		return err
	case m.Attempts == s.maxAttempts:
		// As in go-nsq, the last failure also requeues the message, so that nsqd can make it a dead letter.
		s.exhausted.add(m, err)
		return err
	default:
		s.logDrop(m, m.Attempts, err)
		return nil
	}
}

func (s *sender) logDrop(m *nsq.Message, attempts uint16, failure error) {
	s.log.Printf("ERROR: dropping message %s after %d attempts: %v", m.ID, attempts, failure)
}

// repeat sends d again while the destination is full, and then finishes or requeues it.
func (s *sender) repeat(d *delivery, err error) {
	for since := time.Now(); errors.Is(err, errQueueFull); err = s.deliver(d) {
		if !s.full.Pause(d.message, since, err) {
			return
		}
	}
	if err != nil {
		s.log.Printf("ERROR: message %s: %v", d.message.ID, err)
		d.message.Requeue(-1)
		return
	}
	d.message.Finish()
}

// deliver sends d to one destination, or to all that lack it if the mode requires that.
func (s *sender) deliver(d *delivery) (err error) {
	s.slots <- struct{}{}
	defer func() { <-s.slots }()
	if s.opts.toAll {
		d.accepted, err = s.pool.Each(d.accepted, func(address string) error { return s.send(address, d.message.Body) })
		return err
	}
	attempt := s.pool.Next()
	err = s.send(attempt.Address, d.message.Body)
	attempt.Done(err)
	return err
}

// send sends message to address and follows redirects. A GET must return 200, and a POST any
// 2xx status.
func (s *sender) send(address string, message []byte) error {
	method, target, body := http.MethodPost, address, io.Reader(bytes.NewReader(message))
	if len(s.opts.get) > 0 {
		method, target, body = http.MethodGet, fill(address, url.QueryEscape(string(message))), nil
	}
	req, err := http.NewRequestWithContext(s.requests, method, target, body)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, mask.Text(address), cause(err))
	}
	req.Header = s.opts.header.Clone()
	if host := req.Header.Get("Host"); host != "" {
		req.Host = host // net/http ignores the header field
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, mask.Text(address), cause(err))
	}
	defer resp.Body.Close()
	if isQueueFull(resp) {
		return fmt.Errorf("%s %s: %w", method, mask.Text(address), errQueueFull)
	}
	// A server may abort its work if the connection closes before the end of the response.
	io.Copy(io.Discard, resp.Body) // only the status matters, so ignore a truncated body
	if resp.StatusCode == http.StatusOK || (method == http.MethodPost && resp.StatusCode/100 == 2) {
		return nil
	}
	return fmt.Errorf("%s %s: server returned %s", method, mask.Text(address), resp.Status)
}

// isQueueFull reports whether the response is nsqd's refusal at a size limit. It consumes the body of a 429.
// Any other server's 429 is a failed attempt, as in upstream NSQ.
func isQueueFull(resp *http.Response) bool {
	if resp.StatusCode != http.StatusTooManyRequests {
		return false
	}
	var answer struct{ Message string }
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	return err == nil && json.Unmarshal(body, &answer) == nil && answer.Message == "QUEUE_FULL"
}

// fill replaces %s in a GET address with message. As in upstream NSQ, which uses the address
// as a format string, %% is a percent sign. Any other percent sign is literal.
func fill(address, message string) string {
	return strings.NewReplacer("%%", "%", "%s", message).Replace(address)
}

// cause strips the URL from err, because a GET URL contains the whole message.
func cause(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}
