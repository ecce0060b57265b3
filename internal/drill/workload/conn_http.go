package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"nsqraft/internal/admin/httpclient"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

const (
	dialTimeout    = time.Second
	requestTimeout = 2 * time.Second
	// maxBody is the maximum response size in bytes. It fits thousands of producers, or an
	// nsqd's statistics.
	maxBody = 4 << 20
	// maxListing is the maximum size in bytes of a response that lists all topics or policies of a cluster.
	maxListing = 256 << 20
)

// errNotFound is returned by getJSON for the status 404.
var errNotFound = errors.New("status 404")

// An api is an HTTP client for one daemon.
type api struct {
	node   env.Node
	client *http.Client
}

func newAPI(n env.Node) *api {
	return &api{node: n, client: &http.Client{
		Transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: n.Limit(dialTimeout)}).DialContext,
			TLSClientConfig:     n.Shown.TLS.Clone(),
			MaxIdleConnsPerHost: 16,
			IdleConnTimeout:     10 * time.Second,
			DisableCompression:  true,
		},
		// Do not follow redirects: the response must come from this daemon.
		CheckRedirect: httpclient.NoRedirect,
	}}
}

func (a *api) close() { a.client.CloseIdleConnections() }

// do sends a request for a path such as "/lookup?topic=a", with requestTimeout as the timeout.
func (a *api) do(ctx context.Context, method, path, body string) (*httpclient.Response, error) {
	return a.doUpTo(ctx, method, path, body, maxBody)
}

// getJSON decodes the response to a GET request, of up to limit bytes. Any status but 200 is an error.
func (a *api) getJSON(ctx context.Context, path string, limit int64, into any) error {
	r, err := a.doUpTo(ctx, http.MethodGet, path, "", limit)
	switch {
	case err != nil:
		return err
	case r.Status == http.StatusNotFound:
		return errNotFound
	case r.Status != http.StatusOK:
		return fmt.Errorf("status %d: %.200s", r.Status, r.Body)
	}
	return json.Unmarshal(r.Body, into)
}

// doUpTo is like do, for a response of up to limit bytes.
func (a *api) doUpTo(ctx context.Context, method, path, body string, limit int64) (*httpclient.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, a.node.Limit(requestTimeout))
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, a.node.URL()+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	a.node.Shown.Authorize(req)
	r, err := httpclient.Fetch(a.client.Do, req, limit)
	if r == nil {
		if e, ok := errors.AsType[*url.Error](err); ok {
			err = e.Err // without the method and the URL, which the caller knows
		}
		return nil, err
	}
	if err == nil && r.Truncated {
		err = fmt.Errorf("the response exceeds %d bytes", limit)
	}
	return r, err
}

// setOutcome sets op's status and outcome from the results of api.do. Statuses 200 and 404
// (nothing to do) are Done. Status 503, other 4xx statuses and a failed connection attempt are
// Refused. Everything else is Unknown: the operation may have taken effect, or may still.
func setOutcome(op *history.Op, r *httpclient.Response, err error) {
	if r != nil {
		op.Status = r.Status
	}
	switch {
	case err != nil:
		op.Outcome, op.Error = history.Unknown, err.Error()
		if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
			op.Outcome = history.Refused
		}
		return
	case r.Status == http.StatusOK, r.Status == http.StatusNotFound:
		op.Outcome = history.Done
		return
	case r.Status == http.StatusServiceUnavailable, r.Status/100 == 4:
		op.Outcome = history.Refused
	default:
		op.Outcome = history.Unknown
	}
	op.Error = strings.TrimSpace(string(r.Body[:min(len(r.Body), 200)]))
}
