package clusterinfo

import (
	"bytes"
	"cmp"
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

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/access"
)

// Options configures a Client.
type Options struct {
	ConnectTimeout time.Duration // default 2 s
	RequestTimeout time.Duration // per request, including reading the response; default 5 s
	TLS            *tls.Config   // for https addresses and daemons that require TLS; nil: Go's defaults
	UserAgent      string
	Authorization  string   // Authorization header of every request; "": none
	LookupdToken   string   // bearer token, sent only to nsqlookupds; "": none
	NSQDToken      string   // bearer token, sent only to trusted nsqds that ask for credentials: see client_trust.go
	Hosts          []string // fallback hosts for daemons whose names do not resolve: see client_fallback.go
	UseOrigins     bool     // look for an nsqd with a loopback address where it registered from: see origin.go

	// Dial opens the connections; nil: TCP. Simulations set it.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// A Client sends HTTP requests to nsqlookupds and nsqds. It is safe for concurrent use.
//
// An address is host:port, or a URL whose scheme and path are preserved. If a daemon requires TLS and
// reports its HTTPS port (nsqd with --tls-required), the Client switches to that port. If a daemon's
// host name does not resolve, the Client looks for the daemon on Options.Hosts.
//
// Methods that query several daemons do so concurrently. If some fail, they return the other daemons'
// results with a *PartialError. If all fail, they return no result and a *DaemonError or *TotalError.
type Client struct {
	http        *http.Client
	connections *connections // transport of http
	opts        Options
	turns       chan struct{} // semaphore that limits concurrent reads of large responses; nil: no limit

	// unresponsiveAfter aborts a request if the daemon responds neither to it nor to /ping for this
	// long. If it is 0, only the request timeout applies.
	unresponsiveAfter time.Duration

	probed *origin // the nsqd that all requests lead to, in the Client of origin.probe; otherwise nil

	*discoveryCache // shared with Clients derived from this one
}

// discoveryCache caches what requests have revealed about daemons.
type discoveryCache struct {
	mu         sync.Mutex
	elsewhere  map[string]*url.URL  // by address: the URL to use for a daemon that requires TLS, or whose name does not resolve
	tokens     map[string]bool      // addresses known to be nsqlookupds
	secrecy    map[string]tlsPolicy // by host:port of nsqlookupds: see client_secure.go
	challenged map[string]bool      // by host:port: nsqds that have asked for credentials
	trusted    map[string]bool      // hosts of nsqlookupds, and of nsqds that are configured or authenticated
	origins    map[string]*origin   // by HTTP address; nil if several nsqds advertise it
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
	c := &Client{
		opts: opts,
		discoveryCache: &discoveryCache{
			elsewhere:  make(map[string]*url.URL),
			tokens:     make(map[string]bool),
			secrecy:    make(map[string]tlsPolicy),
			challenged: make(map[string]bool),
			trusted:    make(map[string]bool),
			origins:    make(map[string]*origin),
		},
		connections: t,
	}
	c.http = &http.Client{Transport: t, CheckRedirect: c.checkRedirect}
	return c
}

// A DaemonError is an error from one daemon.
type DaemonError struct {
	Address string // as passed by the caller
	Err     error
}

func (e *DaemonError) Error() string { return fmt.Sprintf("%s: %v", e.Address, e.Err) }
func (e *DaemonError) Unwrap() error { return e.Err }

// A StatusError is a response with a status other than 200.
type StatusError struct {
	Status int
	Text   string // the message in the body, such as TOPIC_NOT_FOUND; truncated if long

	header            http.Header
	certificateUnused bool // see CertificateUnused
}

// limitFlags explains the refusals of upstream nsqd and of nsqraft before 0.13.0, which do not report their limits.
var limitFlags = map[string]string{
	"MSG_TOO_BIG":   "the message exceeds nsqd's --max-msg-size",
	"INVALID_DEFER": "the delay exceeds nsqd's --max-defer-timeout, or --max-req-timeout if that is not set",
}

func (e *StatusError) Error() string {
	if reason := cmp.Or(e.header.Get(access.ReasonHeader), limitFlags[e.Text]); !strings.Contains(e.Text, reason) {
		return fmt.Sprintf("returned %d %s: %s", e.Status, e.Text, reason)
	}
	return fmt.Sprintf("returned %d %s", e.Status, e.Text)
}

// reason returns why the daemon's --allow-config-from-cidr has refused the request, or "" if it has not.
func (e *StatusError) reason() string { return hostRefusal(e.Status, e.header) }

// Is makes a 504 response match ErrUnknownOutcome. A daemon or a proxy returns 504 when a forwarded
// request timed out, so the request may still take effect.
func (e *StatusError) Is(target error) bool {
	return target == ErrUnknownOutcome && e.Status == http.StatusGatewayTimeout
}

// is reports whether e has the given status and text.
func (e *StatusError) is(status int, text string) bool { return e.Status == status && e.Text == text }

// A PartialError reports that some, but not all, of the queried daemons failed.
type PartialError struct {
	Errors []*DaemonError // at least one, sorted by address
	Asked  int            // number of daemons queried; greater than len(Errors)
}

func (e *PartialError) Error() string {
	return fmt.Sprintf("%d of %d requests failed: %v", len(e.Errors), e.Asked, e.Errors[0])
}

// Unwrap returns all errors.
func (e *PartialError) Unwrap() []error { return asErrors(e.Errors) }

// A TotalError reports that all of several queried daemons failed.
type TotalError struct {
	Errors []*DaemonError // at least two, sorted by address
}

func (e *TotalError) Error() string {
	return fmt.Sprintf("all %d requests failed: %v", len(e.Errors), e.Errors[0])
}

// Unwrap returns all errors.
func (e *TotalError) Unwrap() []error { return asErrors(e.Errors) }

func asErrors(errs []*DaemonError) []error {
	all := make([]error, len(errs))
	for i, err := range errs {
		all[i] = err
	}
	return all
}

// A WaitingError reports that an nsqlookupd serves no requests because it has not joined a cluster
// yet.
type WaitingError struct {
	NodeID string
	Why    string
}

func (e *WaitingError) Error() string {
	if e.Why == "" {
		return "it has not joined a cluster yet"
	}
	return "it has not joined a cluster yet: " + e.Why
}

// Tries reports whether the nsqlookupd is trying to join a known cluster, in which case Why is the
// obstacle.
func (e *WaitingError) Tries() bool {
	return e.Why != "" && !strings.HasPrefix(e.Why, cluster.WaitingPrefix)
}

// A NotReadyError reports that a cluster member is running and reports its status, but rejects lookups
// with 503.
type NotReadyError struct {
	Cluster *Cluster // the status that the member reports; never nil
	Err     error    // the error of the rejected lookup
}

func (e *NotReadyError) Error() string {
	return fmt.Sprintf("member %s is running, but rejects lookups: %v", e.Cluster.NodeID, e.Err)
}

// Unwrap returns the error of the rejected lookup.
func (e *NotReadyError) Unwrap() error { return e.Err }

// ErrRemoved reports that an nsqlookupd serves no requests because it was removed from its cluster.
var ErrRemoved = errors.New("it was removed from its cluster")

// ErrNotClustered is returned for an nsqlookupd without the /cluster endpoint, such as upstream NSQ's.
var ErrNotClustered = errors.New("this nsqlookupd is not part of a replicated cluster")

// ErrUnknownOutcome is wrapped by the error of an action whose request was sent but received no
// response, or a 504. The action may have taken effect, or may still do so. Any other error means that
// the action did not take effect.
var ErrUnknownOutcome = errors.New("unknown outcome (the action may still take effect)")

// A daemonResponse is one daemon's response, with its address.
type daemonResponse[T any] struct {
	address string
	value   T
}

// askAll calls ask concurrently, once for each distinct address. It returns the successful responses
// in address list order, and an error as documented on Client.
func askAll[T any](addresses []string, ask func(address string) (T, error)) ([]daemonResponse[T], error) {
	addresses = distinct(addresses)
	values := make([]T, len(addresses))
	errs := make([]error, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() { values[i], errs[i] = ask(address) })
	}
	wg.Wait()

	var answers []daemonResponse[T]
	var failed []*DaemonError
	for i, address := range addresses {
		if errs[i] != nil {
			failed = append(failed, &DaemonError{address, errs[i]})
			continue
		}
		answers = append(answers, daemonResponse[T]{address, values[i]})
	}
	return answers, failure(failed, len(addresses))
}

// failure returns the error documented on Client for the failed daemons out of a total of asked. It
// returns nil if failed is empty, and sorts failed in place.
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

// distinct returns names without duplicates, in their original order.
func distinct(names []string) []string {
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

// A request is one HTTP request to a daemon.
type request struct {
	method  string // "": GET
	path    string
	query   url.Values
	body    []byte
	again   bool          // idempotent: may be retried although it is not a GET
	limit   int64         // maximum response size in bytes; 0: answerLimit
	timeout time.Duration // including reading the response; 0: Options.RequestTimeout
	read    func(io.Reader, http.Header) error
	token   bool           // the target is an nsqlookupd, so LookupdToken is sent
	onHost  atomic.Bool    // the last attempt reached the daemon at one of this host's own addresses
	aliased atomic.Bool    // the last attempt reached the daemon on loopback, under another name
	host    string         // the Host header; "": that of the URL
	sent    atomic.Bool    // the request, or an earlier attempt of it, may have reached the daemon
	cost    *time.Duration // if not nil, accumulates the time spent in read, excluding network waits
}

// do sends q to the daemon at address and passes the body of a 200 response to q.read. If q.read is
// nil, the body is discarded.
func (c *Client) do(ctx context.Context, address string, q *request) error {
	if q.timeout == 0 {
		q.timeout = c.opts.RequestTimeout
	}
	q.token = c.isLookupd(address, q.path) && c.opts.LookupdToken != ""

	asked, cancel := context.WithCancelCause(context.WithValue(ctx, originKey{}, c.originOf(address)))
	defer cancel(nil)
	t := &decodePermit{ctx: asked, turns: c.turns, deadline: time.Now().Add(q.timeout)}
	t.timer = time.AfterFunc(q.timeout, func() { cancel(context.DeadlineExceeded) })
	defer t.end()

	if c.unresponsiveAfter > 0 {
		defer time.AfterFunc(c.unresponsiveAfter/4, func() {
			if !c.alive(asked, address) {
				cancel(errUnresponsive)
			}
		}).Stop()
	}

	err := c.exchange(asked, address, q, t)
	if err != nil && ctx.Err() == nil {
		switch context.Cause(asked) {
		case context.DeadlineExceeded: //nolint:errorlint // both causes are set by this function
			err = fmt.Errorf("no response within %v: %w", q.timeout, context.DeadlineExceeded)
		case errUnresponsive:
			err = fmt.Errorf("no response within %v, not even to /ping: %w", c.unresponsiveAfter, context.DeadlineExceeded)
		}
	}
	return q.outcome(err)
}

// isLookupd reports whether address is an nsqlookupd: path, or the path of an earlier request, exists
// only on nsqlookupd. LookupdToken must never be sent to an nsqd, because anyone may register one.
func (c *Client) isLookupd(address, path string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if !c.tokens[address] && slices.Contains([]string{"cluster", "nodes", "topics", "channels", "lookup", "journal", "notices"}, first) {
		c.tokens[address] = true
		c.trustLocked(address)
	}
	return c.tokens[address]
}

var errUnresponsive = errors.New("silent")

// alive reports whether the daemon responds to /ping within the rest of unresponsiveAfter. A daemon that is
// sending a large response over a slow link still does.
func (c *Client) alive(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, c.unresponsiveAfter-c.unresponsiveAfter/4)
	defer cancel()
	base, _, err := c.base(address)
	if err != nil {
		return false
	}
	resp, err := c.send(ctx, base, &request{path: "/ping"})
	if err != nil {
		return false
	}
	resp.Body.Close()
	return true
}

// outcome wraps err with ErrUnknownOutcome if r is a mutation that may have taken effect.
func (r *request) outcome(err error) error {
	if err == nil || r.method == "" || !r.sent.Load() {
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

func (c *Client) exchange(ctx context.Context, address string, q *request, t *decodePermit) error {
	base, known, err := c.base(address)
	if err != nil {
		return err
	}

	resp, err := c.send(ctx, base, q) //nolint:bodyclose // it is closed below, and sent again only after an error
	if c.lacksTLS(address, err) {
		if base, known, err = c.base(address); err != nil {
			return err
		}
		resp, err = c.send(ctx, base, q) //nolint:bodyclose // it is closed below, and sent again only after an error
	}
	if errors.As(err, new(*net.DNSError)) {
		if at := c.findOnHosts(ctx, address, base); at != nil {
			c.setAlternativeURL(address, at)
			base, known = at, true
			resp, err = c.send(ctx, base, q)
		}
	}
	if err != nil {
		if known { // the original address may work now, or TLS may no longer be required
			c.setAlternativeURL(address, nil)
		}
		return err
	}

	defer resp.Body.Close()
	if resp.StatusCode == http.StatusForbidden && base.Scheme == "http" && !deniesAddress(resp) {
		secure, refusal := demandsTLS(base, resp)
		if secure == nil {
			return refusal
		}
		if resp, err = c.send(ctx, secure, q); err != nil {
			return err
		}
		defer resp.Body.Close()
		c.setAlternativeURL(address, secure)
		c.requireTLS(address)
		base = secure
	}

	if resp, err = c.retryDenied(ctx, address, base, q, resp); err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		e := refused(resp)
		e.certificateUnused = e.Status == http.StatusUnauthorized && resp.TLS == nil && c.hasCertificate()
		if c.challenges(address, resp) && !c.trusts(resp.Request.URL, originIn(ctx)) {
			e.Text += tokenWithheld
		}
		if stranger, ok := ctx.Value(strangerKey{}).(stranger); ok && e.reason() != "" {
			e.header.Set(access.ReasonHeader, stranger.denial.Error()) // the daemon names only the forwarding header
		}
		return e
	}
	return q.readResponse(resp, t)
}

func (c *Client) send(ctx context.Context, base *url.URL, q *request) (*http.Response, error) {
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
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(got httptrace.GotConnInfo) {
			q.onHost.Store(withinHost(got.Conn))
			q.aliased.Store(access.IPOf(got.Conn.RemoteAddr().String()).IsLoopback() && !Loopback(base.Hostname()))
		},
		WroteHeaders: func() { q.sent.Store(true) },
	})
	req, err := http.NewRequestWithContext(ctx, method, to.String(), bytes.NewReader(q.body))
	if err != nil {
		return nil, err
	}

	req.Host = cmp.Or(q.host, req.Host)
	if stranger, ok := ctx.Value(strangerKey{}).(stranger); ok {
		req.Header.Set("X-Forwarded-For", stranger.ip.String())
	}
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	if value := c.authorization(base, originIn(ctx), q.token); value != "" {
		req.Header.Set("Authorization", value)
	}
	if q.again {
		// A nil value is not sent. The key lets net/http retry on a new connection if an idle
		// connection turns out to be closed.
		req.Header["Idempotency-Key"] = nil
	}
	if c.opts.UserAgent != "" {
		req.Header.Set("User-Agent", c.opts.UserAgent)
	}

	resp, err := c.http.Do(req)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // omit the URL; callers add the address
	}
	return resp, err
}

// authorization returns the Authorization header for the daemon at base, or "" if there is none.
// o is that daemon's origin, or nil. lookupdToken tells whether it is entitled to LookupdToken.
func (c *Client) authorization(base *url.URL, o *origin, lookupdToken bool) string {
	switch {
	case lookupdToken && (base.Scheme == "https" || c.tlsPolicyOf(base) == 0):
		return "Bearer " + c.opts.LookupdToken
	case c.wantsNSQDToken(base) && c.trusts(base, o):
		return "Bearer " + c.opts.NSQDToken
	}
	return c.opts.Authorization
}

// Authorization returns the Authorization header for a request to Asked(address), or "" if there is
// none. It relies on what earlier requests have revealed about that daemon.
func (c *Client) Authorization(address string) string {
	base, _, err := c.base(address)
	if err != nil {
		return ""
	}
	if asked, err := parseAddress(c.Asked(address)); err != nil || asked.Scheme != base.Scheme {
		return c.opts.Authorization // a token that is meant for TLS must not be sent without it
	}
	return c.authorization(base, c.originOf(address), c.isLookupd(address, "") && c.opts.LookupdToken != "")
}

// base returns the base URL of the daemon at address. known is true if the URL is a cached
// alternative, not derived from address.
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
	if s := c.tlsPolicyOf(base); s == preferred || s == demanded {
		base.Scheme = "https"
	}
	return base, false, nil
}

// maxAlternativeURLs limits the cache of alternative URLs. Beyond it, a daemon's URL is rediscovered on each
// request.
const maxAlternativeURLs = 10_000

// setAlternativeURL caches base as the URL of the daemon at address. A nil base removes the entry.
func (c *Client) setAlternativeURL(address string, base *url.URL) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if base == nil {
		delete(c.elsewhere, address)
	} else if len(c.elsewhere) < maxAlternativeURLs {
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
	port, _ := strconv.Atoi(base.Port()) // url.Parse has validated the port
	switch {
	case port != 0:
		return port
	case base.Scheme == "https":
		return 443
	}
	return 80
}

// demandsTLS interprets a 403 response from base. If the daemon requires TLS, it returns the HTTPS URL
// to use. Otherwise it returns nil and a *StatusError.
func demandsTLS(base *url.URL, resp *http.Response) (*url.URL, error) {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, errorLimit))
	var answer struct {
		Port int `json:"https_port"`
	}
	if json.Unmarshal(body, &answer) != nil || answer.Port < 1 || answer.Port > 65535 {
		return nil, &StatusError{Status: resp.StatusCode, Text: message(body), header: resp.Header}
	}
	secure := *base
	secure.Scheme = "https"
	secure.Host = net.JoinHostPort(base.Hostname(), strconv.Itoa(answer.Port))
	return &secure, nil
}

func refused(resp *http.Response) *StatusError {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, errorLimit))
	return &StatusError{Status: resp.StatusCode, Text: message(body), header: resp.Header}
}

// Cause returns the text of err without the address of a DaemonError, for messages that already
// include the address.
func Cause(err error) string {
	if e, ok := errors.AsType[*DaemonError](err); ok {
		err = e.Err
	}
	return err.Error()
}
