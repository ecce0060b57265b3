package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"nsqraft/internal/admin/httpclient"
	"nsqraft/internal/version"
)

// errTruncated reports that a response exceeded the size limit.
var errTruncated = errors.New("response truncated")

// A fetched is a daemon's response to a GET request.
type fetched struct {
	status int
	body   []byte
	date   time.Time // from the Date header; zero if absent
	took   time.Duration
}

// fetch sends a GET request for a path that package clusterinfo does not cover. If the body
// exceeds most bytes, it returns the truncated response and errTruncated.
func (dc *daemonClient) fetch(ctx context.Context, address, path string, most int64) (*fetched, error) {
	client := http.Client{Transport: dc.client.Transport(address), CheckRedirect: httpclient.NoRedirect} // no daemon redirects
	authorization := dc.client.Authorization(address)
	address = dc.client.Asked(address)
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(address, "/")+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "nsqctl/"+version.Version)
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}

	resp, err := httpclient.Fetch(client.Do, req, most)
	switch {
	case resp == nil:
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("read the response: %w", err)
	}

	f := &fetched{status: resp.Status, body: resp.Body, took: resp.Latency}
	f.date, _ = http.ParseTime(resp.Header.Get("Date"))
	if resp.Truncated {
		return f, errTruncated
	}
	return f, nil
}
