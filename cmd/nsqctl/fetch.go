package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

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
	address = dc.client.Asked(address)
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(address, "/")+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "nsqctl/"+version.Version)
	start := time.Now()
	resp, err := dc.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	f := &fetched{status: resp.StatusCode, took: time.Since(start)}
	f.date, _ = http.ParseTime(resp.Header.Get("Date"))
	f.body, err = io.ReadAll(io.LimitReader(resp.Body, most+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the response: %w", err)
	case int64(len(f.body)) > most:
		f.body = f.body[:most]
		return f, errTruncated
	}
	return f, nil
}

// newHTTP returns the HTTP client for fetch. It does not follow redirects, because no daemon
// sends them.
func newHTTP(config *tls.Config) *http.Client {
	return &http.Client{
		Transport:     &http.Transport{TLSClientConfig: config.Clone(), MaxResponseHeaderBytes: 64 << 10, IdleConnTimeout: 10 * time.Second},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
