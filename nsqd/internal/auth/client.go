// Package auth queries the HTTP servers that authorize nsqd's TCP clients (--auth-http-address),
// and evaluates their responses. The protocol is that of upstream nsqd.
package auth

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/cli/mask"
	netdial "nsqraft/internal/server/dial"
)

// Config describes the auth servers.
type Config struct {
	Addresses      []string           // each a URL, or <host>:<port> for http://<host>:<port>/auth
	Post           bool               // send a JSON body with POST instead of a query with GET
	ConnectTimeout time.Duration      // 0 means none
	RequestTimeout time.Duration      // per server; 0 means none
	TLS            func() *tls.Config // called for each HTTPS connection
}

// A Client queries the auth servers. It is safe for concurrent use.
type Client struct {
	// HTTP sends the requests. Its Transport may be replaced before the first query.
	HTTP *http.Client

	dialer netdial.Dialer
	urls   []string
	post   bool
}

// A Request describes the TCP client that asks for authorization.
type Request struct {
	RemoteIP   string
	TLS        bool
	Secret     string
	CommonName string // of the client's certificate; "" if it presented none
}

// maxResponse is the maximum size of an auth server's response, in bytes.
const maxResponse = 1 << 20

// New returns a Client, which the caller must close.
func New(config Config) *Client {
	c := &Client{post: config.Post}
	for _, address := range config.Addresses {
		if !strings.Contains(address, "://") {
			address = "http://" + address + "/auth"
		}
		c.urls = append(c.urls, address)
	}

	bounded := func(ctx context.Context) (context.Context, context.CancelFunc) {
		if config.ConnectTimeout <= 0 {
			return context.WithCancel(ctx)
		}
		return context.WithTimeout(ctx, config.ConnectTimeout)
	}
	c.HTTP = &http.Client{
		Timeout: config.RequestTimeout,
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				ctx, cancel := bounded(ctx)
				defer cancel()
				return c.dialer.DialContext(ctx, network, address)
			},
			DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				ctx, cancel := bounded(ctx)
				defer cancel()
				return c.dialer.DialTLS(ctx, address, config.TLS())
			},
		},
	}
	return c
}

// Enabled reports whether an auth server is configured. Without one, every client may do everything.
func (c *Client) Enabled() bool { return len(c.urls) > 0 }

// Close closes the idle connections. It does nothing on a nil Client.
func (c *Client) Close() {
	if c != nil {
		c.HTTP.CloseIdleConnections()
		c.dialer.Close()
	}
}

// Query asks the auth servers in turn, starting at a random one, and returns the first valid
// response. The Client must be enabled.
func (c *Client) Query(ctx context.Context, r Request) (*State, error) {
	query := url.Values{
		"remote_ip":   {r.RemoteIP},
		"tls":         {strconv.FormatBool(r.TLS)},
		"secret":      {r.Secret},
		"common_name": {r.CommonName},
	}
	var errs []error
	first := rand.IntN(len(c.urls))
	for i := range c.urls {
		address := c.urls[(first+i)%len(c.urls)]
		state, err := c.queryOne(ctx, address, query)
		if err == nil {
			state.Secret = r.Secret
			return state, nil
		}
		errs = append(errs, fmt.Errorf("auth server %s: %w", mask.Text(address), err))
	}
	return nil, errors.Join(errs...)
}

func (c *Client) queryOne(ctx context.Context, address string, query url.Values) (*State, error) {
	request, err := c.request(ctx, address, query)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/vnd.nsq; version=1.0")

	response, err := c.HTTP.Do(request)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // drop the URL, which contains the client's secret
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponse+1))
	switch {
	case err != nil:
		return nil, err
	case len(body) > maxResponse:
		return nil, fmt.Errorf("the response is longer than %d bytes", maxResponse)
	case response.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("got response %s %q", response.Status, body[:min(len(body), 200)])
	}
	return parse(body, time.Now())
}

func (c *Client) request(ctx context.Context, address string, query url.Values) (*http.Request, error) {
	if c.post {
		body, err := json.Marshal(query)
		if err != nil {
			return nil, err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
		if err == nil {
			request.Header.Set("Content-Type", "application/json")
		}
		return request, err
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	merged := u.Query()
	for key, values := range query {
		merged[key] = values
	}
	u.RawQuery = merged.Encode()
	return http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
}
