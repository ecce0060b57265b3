package lookup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/api/wire"
)

// callTimeout bounds one attempt of Call, so that a hung nsqlookupd leaves time for the next.
const callTimeout = 2 * time.Second

// hedgeDelay is how long a GET waits for one nsqlookupd before it also asks the next. A lost host often takes
// a member and a replica with it, and publishers then wait for these requests.
const hedgeDelay = 300 * time.Millisecond

// urgentHedgeDelay is hedgeDelay for an urgent write. A member with a hung disk may answer reads, so only
// the write reveals it. A leader with such a disk is replaced in about this time.
const urgentHedgeDelay = 800 * time.Millisecond

// A Request is an HTTP request that any nsqlookupd can answer. It must be safe to repeat.
type Request struct {
	Method, Path string
	Query        url.Values
	Body         []byte // JSON; may be nil
	Urgent       bool   // publishers may wait for this write, and two attempts may overlap
}

// ErrUnreachable is returned by Call while no nsqlookupd has answered IDENTIFY.
var ErrUnreachable = errors.New("no nsqlookupd is reachable")

// Call sends the request to one nsqlookupd after another, beginning with the last one that answered, and decodes the
// JSON response into v. It tries the next nsqlookupd after a network error, a server error or an unknown path. If an
// nsqlookupd refuses the request, the error is a *StatusError.
//
// With Config.Guarded, Call skips each nsqlookupd whose cluster lets anyone register as an nsqd, because such a client
// could become a replica and receive this nsqd's messages. If no nsqlookupd remains, the error is an *UntrustedError.
func (c *Client) Call(ctx context.Context, r Request, v any) error {
	if c.config.Guarded {
		// One unprotected member makes its whole cluster untrusted, so wait for the new links to state their protection.
		c.trust.await(ctx)
	}

	links, result := c.callOrder() // result is the error to return if no attempt succeeds
	for a := range attempts(ctx, links, r) {
		err := a.decode(v)
		status, hasStatus := errors.AsType[*StatusError](err)
		unknownPath := hasStatus && status.UnknownPath()
		// A status below 500 is the registry's verdict on the request, so it is as final as a success. An unknown path
		// is not, because another nsqlookupd may run a version that has the route.
		refused := hasStatus && status.Status < http.StatusInternalServerError && !unknownPath
		if err == nil || refused {
			c.answered.Store(a.link)
			return err
		}

		c.rotatePast(a.link, links)
		// The latest error becomes the result. An unknown path says the least, so it replaces only ErrUnreachable.
		if !unknownPath || errors.Is(result, ErrUnreachable) {
			result = err
		}
	}
	return result
}

// callOrder returns the links that Call tries, in order. It omits the nsqlookupds that have no known HTTP address or are
// not trusted. failure is never nil: it is the first *UntrustedError of an omitted link, or else ErrUnreachable.
func (c *Client) callOrder() (links []*link, failure error) {
	// The list begins at c.answered, so that a failed nsqlookupd does not delay every call. c.answered is the link that
	// answered last, or the link that rotatePast has chosen. If that link is nil or was removed, the order is unchanged.
	links = slices.Clone(c.list())
	if i := slices.Index(links, c.answered.Load()); i > 0 {
		links = slices.Concat(links[i:], links[:i])
	}

	failure = ErrUnreachable
	links = slices.DeleteFunc(links, func(l *link) bool {
		if l.httpAddress() == "" {
			return true
		}
		err := c.trust.check(l, wire.Protection.CoversReplication)
		if err != nil && errors.Is(failure, ErrUnreachable) {
			failure = err
		}
		return err != nil
	})
	return links, failure
}

// rotatePast makes the next Call begin at the link that follows failed. links is the result of callOrder, and contains
// failed.
//
// If c.answered is another of these links, it stays, because a concurrent Call may have stored it. If c.answered is nil
// or not among these links, a Call cannot begin there and might begin at failed again, so c.answered is replaced.
func (c *Client) rotatePast(failed *link, links []*link) {
	if first := c.answered.Load(); first == failed || !slices.Contains(links, first) {
		c.answered.Store(links[(slices.Index(links, failed)+1)%len(links)])
	}
}

// An attempt is the outcome of a request to one nsqlookupd.
type attempt struct {
	link *link
	body []byte
	err  error
}

func (a attempt) decode(v any) error {
	if a.err != nil {
		return a.err
	}
	if err := json.Unmarshal(a.body, v); err != nil {
		return fmt.Errorf("decode the response of nsqlookupd at %s: %w", a.link.httpAddress(), err)
	}
	return nil
}

// attempts sends the request to the links in order, and yields the outcomes as they arrive. It moves on
// after each outcome, and for a GET or an urgent write also after a delay.
func attempts(ctx context.Context, links []*link, r Request) iter.Seq[attempt] {
	return func(yield func(attempt) bool) {
		var calls sync.WaitGroup
		defer calls.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		// There is room for every outcome, so that the calls can end after the consumer has stopped.
		outcomes := make(chan attempt, len(links))
		for begun, ended := 0, 0; ended < len(links); {
			var hedge <-chan time.Time
			if begun < len(links) {
				l := links[begun]
				begun++
				calls.Go(func() {
					body, err := l.call(ctx, r)
					outcomes <- attempt{l, body, err}
				})
				if r.Method == http.MethodGet {
					hedge = time.After(hedgeDelay)
				} else if r.Urgent {
					hedge = time.After(urgentHedgeDelay)
				}
			}

			select {
			case <-hedge:
			case a := <-outcomes:
				ended++
				if !yield(a) {
					return
				}
			}
		}
	}
}

func (l *link) call(ctx context.Context, r Request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	req := l.newRequest(ctx, r.Method, r.Path, r.Query)
	if r.Body != nil {
		req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(r.Body)), int64(len(r.Body))
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := l.do(l.client.HTTP.Do, req, http.StatusOK)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, MaxAnswerBody))
	if err != nil {
		return nil, fmt.Errorf("read the response of nsqlookupd at %s: %w", req.URL.Host, err)
	}
	return body, nil
}

// Code returns the error code of the response, such as "NOT_FOUND", or "" if it has none.
func (e *StatusError) Code() string {
	_, message, _ := strings.Cut(e.Text, `{"message":"`) // the body may be truncated
	if end := strings.IndexAny(message, `:"`); end >= 0 {
		return message[:end]
	}
	return ""
}

// UnknownPath reports whether the nsqlookupd does not serve the path, or not before the other
// members are upgraded.
func (e *StatusError) UnknownPath() bool {
	return e.Status == http.StatusNotImplemented || (e.Status == http.StatusNotFound && e.Code() == "NOT_FOUND")
}
