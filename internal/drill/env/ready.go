package env

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"nsqraft/internal/admin/httpclient"
)

const (
	readyPause = 20 * time.Millisecond
	askWithin  = 2 * time.Second
)

// Started waits until every nsqlookupd of e is ready and a voter, and every nsqd answers
// /ping. If a process exits or ctx is done first, the error names the process and the problem.
func Started(ctx context.Context, e Env) error {
	for {
		err := ready(ctx, e)
		if err == nil {
			return nil
		}
		if x, ok := firstEnded(e); ok {
			return fmt.Errorf("%s exited (%s); its log ends with:\n%s", x.Name, x.How, strings.TrimSpace(x.LogEnd))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not ready: %w", err)
		case <-time.After(readyPause):
		}
	}
}

// firstEnded returns the first unexpected process exit, if e tracks exits and there is one.
func firstEnded(e Env) (x Exit, ok bool) {
	p, knows := e.(interface{ Ended() []Exit })
	if !knows {
		return Exit{}, false
	}
	all := p.Ended()
	if len(all) == 0 {
		return Exit{}, false
	}
	return all[0], true
}

func ready(ctx context.Context, e Env) error {
	for _, n := range e.Nodes() {
		status, err := statusOf(ctx, n, "/readyz", n.Limit(askWithin))
		if err == nil && status == http.StatusNotFound { // upstream NSQ has no /readyz
			status, err = statusOf(ctx, n, "/ping", n.Limit(askWithin))
		}
		if err != nil || status != http.StatusOK {
			return unready(n, status, err)
		}

		// A member that lost its disk is ready before it is a voter. No other member may be
		// taken down until it is one.
		var self struct {
			Role string `json:"role"`
		}
		if _, err := askJSON(ctx, n, "/cluster", &self); err != nil || self.Role == "nonvoter" {
			return errors.Join(err, fmt.Errorf("%s is not a voter yet", n.Name))
		}
	}

	for _, n := range e.NSQDs() {
		if status, err := statusOf(ctx, n, "/ping", n.Limit(askWithin)); err != nil || status != http.StatusOK {
			return unready(n, status, err)
		}
	}
	return nil
}

func unready(n Node, status int, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", n.Name, err)
	}
	return fmt.Errorf("%s returned status %d", n.Name, status)
}

// ask sends a request over a new connection and reads the first MiB of the body. dial is the connect timeout.
func ask(ctx context.Context, dial time.Duration, method string, n Node, target string) (httpclient.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, n.URL()+target, nil)
	if err != nil {
		return httpclient.Response{}, err
	}
	n.Shown.Authorize(req)
	alone := &http.Transport{
		DialContext:       (&net.Dialer{Timeout: n.Limit(dial)}).DialContext,
		TLSClientConfig:   n.Shown.TLS.Clone(),
		DisableKeepAlives: true,
	}
	defer alone.CloseIdleConnections() // ends a dial that has outlived the request
	resp, err := httpclient.Fetch(alone.RoundTrip, req, 1<<20)
	if resp == nil {
		return httpclient.Response{}, err
	}
	return *resp, err
}

// statusOf sends a GET request with timeout d and returns the response status.
func statusOf(ctx context.Context, n Node, target string, d time.Duration) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	a, err := ask(ctx, unreachableAfter, http.MethodGet, n, target)
	return a.Status, err
}

// send sends a request and returns an error unless the status is 200.
func send(ctx context.Context, method string, n Node, target string) error {
	a, err := ask(ctx, askWithin, method, n, target)
	if err == nil && a.Status != http.StatusOK {
		err = fmt.Errorf("%s %s: status %d: %s", method, target, a.Status, a.Body[:min(len(a.Body), 500)])
	}
	return err
}

// askJSON sends a GET request and decodes the response if its status is 200. Of the other
// statuses, only 401 and 403 are errors.
func askJSON(ctx context.Context, n Node, target string, into any) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, n.Limit(askWithin))
	defer cancel()
	a, err := ask(ctx, askWithin, http.MethodGet, n, target)
	switch {
	case err != nil:
	case a.Status == http.StatusOK:
		err = json.Unmarshal(a.Body, into)
	case a.Status == http.StatusUnauthorized, a.Status == http.StatusForbidden:
		err = fmt.Errorf("status %d: %s", a.Status, a.Body[:min(len(a.Body), 500)])
	}
	return a.Status, err
}
