package clusterinfo

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Options are those of a Client.
type Options struct {
	ConnectTimeout time.Duration // default 2 s
	RequestTimeout time.Duration // of one request, answer included; default 5 s
	TLS            *tls.Config   // for https addresses and daemons that demand TLS; nil: Go's defaults
	UserAgent      string
	Authorization  string   // header of every request; "": none
	LookupdToken   string   // shown to nsqlookupds, and to nobody else; "": none
	Hosts          []string // where daemons may be whose names are not known here: see outside.go
}

// A Client asks nsqlookupds and nsqds over HTTP. It is safe for concurrent use.
//
// An address is host:port, or a URL whose scheme and path are kept. A daemon that
// demands TLS and says at which port (nsqd with --tls-required) is asked there, and one
// whose name is not known here on one of Options.Hosts, if it is found there.
//
// A function that asks several daemons asks them at the same time. If some fail, it
// returns what the others said together with a *PartialError; if all fail, nothing
// and a *DaemonError or *TotalError.
type Client struct {
	http        *http.Client
	connections *connections // of http
	opts        Options
	turns       chan struct{} // holds a token for each long answer that is being read; nil: any number

	patience time.Duration // a daemon that is silent for longer, to /ping too, is not waited for; 0: each question has its time

	*found // shared by the Clients that are made of one
}

// found is what was learned of daemons while they were asked.
type found struct {
	mu        sync.Mutex
	elsewhere map[string]*url.URL // by address: where those are asked that demanded TLS, or whose names are not known here
	tokens    map[string]bool     // addresses of nsqlookupds
	secrecy   map[string]secrecy  // by host:port of nsqlookupds: see secure.go
}

// NewClient returns a Client.
func NewClient(opts Options) *Client {
	if opts.ConnectTimeout == 0 {
		opts.ConnectTimeout = 2 * time.Second
	}
	if opts.RequestTimeout == 0 {
		opts.RequestTimeout = 5 * time.Second
	}
	t := newConnections(opts)
	return &Client{
		opts:        opts,
		found:       &found{elsewhere: make(map[string]*url.URL), tokens: make(map[string]bool), secrecy: make(map[string]secrecy)},
		http:        &http.Client{Transport: t},
		connections: t,
	}
}

// A DaemonError is what went wrong with one daemon.
type DaemonError struct {
	Address string // as it was given
	Err     error
}

func (e *DaemonError) Error() string { return fmt.Sprintf("%s: %v", e.Address, e.Err) }
func (e *DaemonError) Unwrap() error { return e.Err }

// A StatusError is an answer that is not 200.
type StatusError struct {
	Status int
	Text   string // the message of the body, such as TOPIC_NOT_FOUND; cut short if long

	header http.Header
}

func (e *StatusError) Error() string { return fmt.Sprintf("returned %d %s", e.Status, e.Text) }

// Is says whether target is ErrUnknownOutcome and the answer that: 504 is of a daemon, or of
// a proxy before it, that has waited in vain for what it passed on.
func (e *StatusError) Is(target error) bool {
	return target == ErrUnknownOutcome && e.Status == http.StatusGatewayTimeout
}

// is says whether err is an answer of that status and text.
func (e *StatusError) is(status int, text string) bool { return e.Status == status && e.Text == text }

// A PartialError says which of the daemons asked gave no answer.
type PartialError struct {
	Errors []*DaemonError // at least one, sorted by address
	Asked  int            // daemons asked, more than there are Errors
}

func (e *PartialError) Error() string {
	return fmt.Sprintf("%d of %d requests failed: %v", len(e.Errors), e.Asked, e.Errors[0])
}

// Unwrap returns all errors.
func (e *PartialError) Unwrap() []error { return plain(e.Errors) }

// A TotalError says that none of several daemons gave an answer.
type TotalError struct {
	Errors []*DaemonError // two at least, sorted by address
}

func (e *TotalError) Error() string {
	return fmt.Sprintf("all %d requests failed: %v", len(e.Errors), e.Errors[0])
}

// Unwrap returns all errors.
func (e *TotalError) Unwrap() []error { return plain(e.Errors) }

func plain(errs []*DaemonError) []error {
	all := make([]error, len(errs))
	for i, err := range errs {
		all[i] = err
	}
	return all
}

// A WaitingError is why an nsqlookupd answers nothing that belongs to no cluster yet.
type WaitingError struct{ Why string }

func (e *WaitingError) Error() string {
	if e.Why == "" {
		return "it has not joined a cluster yet"
	}
	return "it has not joined a cluster yet: " + e.Why
}

// Tries reports whether it knows the cluster that it is to join, and Why says what is in its way.
func (e *WaitingError) Tries() bool { return e.Why != "" && !strings.HasPrefix(e.Why, "waiting ") }

// ErrRemoved is why an nsqlookupd answers nothing that was removed from its cluster.
var ErrRemoved = errors.New("it was removed from its cluster")

// ErrNotClustered is returned for an nsqlookupd that has no /cluster: stock's, or one
// older than ours.
var ErrNotClustered = errors.New("this nsqlookupd is not part of a replicated cluster")

// ErrUnknownOutcome is in the chain of the error of an action whose request was sent and
// not answered, or answered 504: it may have been done, and may still be. Any other
// error of an action means that it was not done.
var ErrUnknownOutcome = errors.New("unknown outcome (the action may still take effect)")

// A said is what one daemon answered.
type said[T any] struct {
	address string
	value   T
}

// askAll asks every address, each once, and returns the answers in the order of the
// addresses, with the error that the Client promises.
func askAll[T any](addresses []string, ask func(address string) (T, error)) ([]said[T], error) {
	addresses = once(addresses)
	values := make([]T, len(addresses))
	errs := make([]error, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() { values[i], errs[i] = ask(address) })
	}
	wg.Wait()

	var answers []said[T]
	var failed []*DaemonError
	for i, address := range addresses {
		if errs[i] != nil {
			failed = append(failed, &DaemonError{address, errs[i]})
			continue
		}
		answers = append(answers, said[T]{address, values[i]})
	}
	return answers, failure(failed, len(addresses))
}

// failure returns the error that the Client promises when failed of the daemons asked
// gave no answer; nil if there are none.
func failure(failed []*DaemonError, asked int) error {
	slices.SortFunc(failed, func(a, b *DaemonError) int { return strings.Compare(a.Address, b.Address) })
	switch {
	case len(failed) == 0:
		return nil
	case len(failed) < asked:
		return &PartialError{failed, asked}
	case len(failed) == 1:
		return failed[0]
	}
	return &TotalError{failed}
}

// once returns names without repetitions, in their order.
func once(names []string) []string {
	var all []string
	seen := make(map[string]bool, len(names))
	for _, name := range names {
		if !seen[name] {
			seen[name] = true
			all = append(all, name)
		}
	}
	return all
}

// A question is one request to a daemon.
type question struct {
	method  string // "": GET
	path    string
	query   url.Values
	body    []byte
	again   bool          // may be sent twice, though it is no GET
	limit   int64         // of the answer; 0: answerLimit
	timeout time.Duration // answer included; 0: the Client's
	read    func(io.Reader, http.Header) error
	token   bool           // it is for an nsqlookupd, which gets the LookupdToken
	sent    atomic.Bool    // the request, or one before it that is sent again, may have reached the daemon
	cost    *time.Duration // the time that read took is added here, without that of the network; may be nil
}

// do asks and lets q.read have the body of a 200. A nil q.read drops it.
func (c *Client) do(ctx context.Context, address string, q *question) error {
	if q.timeout == 0 {
		q.timeout = c.opts.RequestTimeout
	}
	q.token = c.isLookupd(address, q.path) && c.opts.LookupdToken != ""
	asked, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := &turn{ctx: asked, turns: c.turns, deadline: time.Now().Add(q.timeout)}
	t.timer = time.AfterFunc(q.timeout, func() { cancel(context.DeadlineExceeded) })
	defer t.end()
	if c.patience > 0 {
		defer time.AfterFunc(c.patience/4, func() {
			if !c.alive(asked, address) {
				cancel(errSilent)
			}
		}).Stop()
	}
	err := c.ask(asked, address, q, t)
	if err != nil && ctx.Err() == nil {
		switch context.Cause(asked) {
		case context.DeadlineExceeded:
			err = fmt.Errorf("no response within %v: %w", q.timeout, context.DeadlineExceeded)
		case errSilent:
			err = fmt.Errorf("no response within %v, not even to /ping: %w", c.patience, context.DeadlineExceeded)
		}
	}
	return q.outcome(err)
}

// isLookupd reports whether address is that of an nsqlookupd: it is asked for what only those
// know, or was. An nsqd, which anybody may register, must not get the token.
func (c *Client) isLookupd(address, path string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if slices.Contains([]string{"cluster", "nodes", "topics", "channels", "lookup", "journal", "notices"}, first) {
		c.tokens[address] = true
	}
	return c.tokens[address]
}

var errSilent = errors.New("silent")

// alive reports whether the daemon answers anything within what is left of the patience: one
// that has much to tell, over a thin link, does.
func (c *Client) alive(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, c.patience-c.patience/4)
	defer cancel()
	base, _, err := c.base(address)
	if err != nil {
		return false
	}
	resp, err := c.send(ctx, base, &question{path: "/ping"})
	if err != nil {
		return false
	}
	resp.Body.Close()
	return true
}

// outcome returns err with ErrUnknownOutcome before it if q changes something and may
// have done so.
func (q *question) outcome(err error) error {
	if err == nil || q.method == "" || !q.sent.Load() {
		return err
	}
	if _, answered := errors.AsType[*StatusError](err); answered {
		return err
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
}

func (c *Client) ask(ctx context.Context, address string, q *question, t *turn) error {
	base, known, err := c.base(address)
	if err != nil {
		return err
	}
	resp, err := c.send(ctx, base, q)
	if c.speaksPlain(address, err) {
		if base, known, err = c.base(address); err != nil {
			return err
		}
		resp, err = c.send(ctx, base, q)
	}
	if errors.As(err, new(*net.DNSError)) {
		if at := c.outside(ctx, address, base); at != nil {
			c.setElsewhere(address, at)
			base, known = at, true
			resp, err = c.send(ctx, base, q)
		}
	}
	if err != nil {
		if known { // it may be at its address now, or not demand TLS any more
			c.setElsewhere(address, nil)
		}
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusForbidden && base.Scheme == "http" {
		secure, refusal := demandsTLS(base, resp)
		if secure == nil {
			return refusal
		}
		if resp, err = c.send(ctx, secure, q); err != nil {
			return err
		}
		defer resp.Body.Close()
		c.setElsewhere(address, secure)
		c.guard(address)
	}
	if resp.StatusCode != http.StatusOK {
		return refused(resp)
	}
	return q.take(resp, t)
}

func (c *Client) send(ctx context.Context, base *url.URL, q *question) (*http.Response, error) {
	to := *base
	to.Path += q.path
	params := to.Query()
	for key, values := range q.query {
		params[key] = values
	}
	to.RawQuery = params.Encode()
	method := q.method
	if method == "" {
		method = http.MethodGet
	}
	q.sent.Store(false)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { q.sent.Store(true) }})
	req, err := http.NewRequestWithContext(ctx, method, to.String(), bytes.NewReader(q.body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	if c.opts.Authorization != "" {
		req.Header.Set("Authorization", c.opts.Authorization)
	}
	if q.token && (base.Scheme == "https" || c.secrecyOf(base) == 0) {
		req.Header.Set("Authorization", "Bearer "+c.opts.LookupdToken)
	}
	if q.again {
		// An empty value is not sent. It lets net/http try again on a connection of
		// its own when one it kept turns out to be closed.
		req.Header["Idempotency-Key"] = nil
	}
	if c.opts.UserAgent != "" {
		req.Header.Set("User-Agent", c.opts.UserAgent)
	}
	resp, err := c.http.Do(req)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // whose address is said already
	}
	return resp, err
}

// base returns the URL to which the paths of the daemon at address are added; known
// says that it is one that was found earlier, and not address itself.
func (c *Client) base(address string) (base *url.URL, known bool, err error) {
	c.mu.Lock()
	base = c.elsewhere[address]
	c.mu.Unlock()
	if base != nil {
		return base, true, nil
	}
	if base, err = parseAddress(address); err != nil {
		return nil, false, err
	}
	if s := c.secrecyOf(base); s == preferred || s == demanded {
		base.Scheme = "https"
	}
	return base, false, nil
}

// maxElsewhere bounds what a Client keeps of daemons that are asked elsewhere than at
// their address; the others are found again each time.
const maxElsewhere = 10_000

// setElsewhere keeps where the daemon at address is asked, nil for address itself.
func (c *Client) setElsewhere(address string, base *url.URL) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if base == nil {
		delete(c.elsewhere, address)
	} else if len(c.elsewhere) < maxElsewhere {
		c.elsewhere[address] = base
	}
}

func parseAddress(address string) (*url.URL, error) {
	given := address
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	base, err := url.Parse(address)
	switch {
	case err != nil || base.Hostname() == "":
		return nil, fmt.Errorf("address %q is neither host:port nor a URL", given)
	case base.Scheme != "http" && base.Scheme != "https":
		return nil, fmt.Errorf("address %q: the scheme must be http or https", given)
	}
	base.Path, base.RawPath = strings.TrimRight(base.Path, "/"), ""
	return base, nil
}

func portOf(base *url.URL) int {
	port, _ := strconv.Atoi(base.Port()) // which url.Parse has checked
	switch {
	case port != 0:
		return port
	case base.Scheme == "https":
		return 443
	}
	return 80
}

// demandsTLS returns where a daemon that answered 403 at base wants to be asked, nil
// and the refusal if that is not why it did.
func demandsTLS(base *url.URL, resp *http.Response) (*url.URL, error) {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, errorLimit))
	var answer struct {
		Port int `json:"https_port"`
	}
	if json.Unmarshal(body, &answer) != nil || answer.Port < 1 || answer.Port > 65535 {
		return nil, &StatusError{resp.StatusCode, message(body), resp.Header}
	}
	secure := *base
	secure.Scheme = "https"
	secure.Host = net.JoinHostPort(base.Hostname(), strconv.Itoa(answer.Port))
	return &secure, nil
}

func refused(resp *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, errorLimit))
	return &StatusError{resp.StatusCode, message(body), resp.Header}
}
