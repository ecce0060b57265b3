package lookup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/api/wire"
)

// callTimeout bounds one attempt of Call, so that a hung nsqlookupd leaves time for the next.
const callTimeout = 2 * time.Second

// A Request is an HTTP request that any nsqlookupd can answer. It must be safe to repeat.
type Request struct {
	Method, Path string
	Query        url.Values
	Body         []byte // JSON; may be nil
}

// ErrUnreachable is returned by Call while no nsqlookupd has answered IDENTIFY.
var ErrUnreachable = errors.New("no nsqlookupd is reachable")

// Call sends the request to one nsqlookupd after another, beginning with the last one that
// answered, and decodes the JSON response into v. It moves on after a network error, a server
// error or an unknown path. If an nsqlookupd refuses the request, the error is a *StatusError.
//
// With Config.Guarded, Call skips the nsqlookupds with which anyone can register as a replica. If
// there are no others, the error is an *UntrustedError.
func (l *Client) Call(ctx context.Context, r Request, v any) error {
	if l.config.Guarded {
		l.trust.await(ctx)
	}
	links := slices.Clone(l.list())
	if i := slices.Index(links, l.answered.Load()); i > 0 {
		links = slices.Concat(links[i:], links[:i])
	}
	result := ErrUnreachable
	for i, k := range links {
		if k.httpAddress() == "" {
			continue
		}
		if err := l.trust.check(k, wire.Protection.CoversReplication); err != nil {
			if errors.Is(result, ErrUnreachable) {
				result = err
			}
			continue
		}
		err := k.call(ctx, r, v)
		refused, ok := errors.AsType[*StatusError](err)
		if err == nil || (ok && refused.Status < http.StatusInternalServerError && !refused.UnknownPath()) {
			l.answered.Store(k)
			return err
		}
		l.answered.Store(links[(i+1)%len(links)])
		if !ok || !refused.UnknownPath() || errors.Is(result, ErrUnreachable) {
			result = err
		}
	}
	return result
}

func (k *link) call(ctx context.Context, r Request, v any) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	defer context.AfterFunc(k.ctx, cancel)()
	req := k.newRequest(ctx, r.Method, r.Path, r.Query)
	if r.Body != nil {
		req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(r.Body)), int64(len(r.Body))
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := k.do(k.client.HTTP.Do, req, http.StatusOK)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, MaxAnswerBody)).Decode(v); err != nil {
		return fmt.Errorf("decode the response of nsqlookupd at %s: %w", req.URL.Host, err)
	}
	return nil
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
