package api

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/httpapi"
)

// maxGraphite limits the size, in bytes, of Graphite's response to a rate query.
const maxGraphite = 1 << 20

// GraphiteConfig configures the Graphite routes.
type GraphiteConfig struct {
	URL            string // a valid http or https URL, or ""
	Proxy          bool   // serve /render; requires URL
	StatsdInterval time.Duration
	ConnectTimeout time.Duration
	RequestTimeout time.Duration
	UserHeader     string // the header with the user name, which is not forwarded
}

// graphite holds the handlers that query or proxy Graphite.
type graphite struct {
	base       string // the base path without a trailing slash
	cfg        GraphiteConfig
	writeError func(http.ResponseWriter, *http.Request, error)
	log        hclog.Logger
}

// routes adds upstream nsqadmin's Graphite routes.
func (g *graphite) routes(rt *httpapi.Router) {
	transport := &http.Transport{
		DialContext:           (&net.Dialer{Timeout: g.cfg.ConnectTimeout}).DialContext,
		ResponseHeaderTimeout: g.cfg.RequestTimeout,
		IdleConnTimeout:       time.Minute,
	}
	client := &http.Client{Transport: transport, Timeout: g.cfg.RequestTimeout}
	rt.V1("GET", g.base+"/api/graphite", func(r *http.Request) (any, error) { return g.rate(r, client) })
	if !g.cfg.Proxy {
		return
	}
	target, err := url.Parse(g.cfg.URL)
	if err != nil {
		return // unreachable: the URL was validated
	}
	rt.Handle("GET", g.base+"/render", g.renderProxy(target, transport))
}

// renderProxy proxies /render to Graphite, and replaces the user's credentials with those in
// the Graphite URL.
func (g *graphite) renderProxy(target *url.URL, transport http.RoundTripper) http.Handler {
	return &httputil.ReverseProxy{
		Transport: transport,
		ErrorLog:  nil,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL = target.JoinPath("render")
			p.Out.URL.User = nil
			p.Out.URL.RawQuery = p.In.URL.RawQuery
			p.Out.Host = target.Host

			for _, name := range []string{"Authorization", "Cookie", g.cfg.UserHeader} {
				p.Out.Header.Del(name)
			}
			if target.User != nil {
				password, _ := target.User.Password()
				p.Out.SetBasicAuth(target.User.Username(), password)
			}
		},

		ModifyResponse: func(resp *http.Response) error {
			// The response has nsqadmin's origin, so restrict it to being displayed as an
			// image.
			resp.Header.Set("Content-Security-Policy", "default-src 'none'; sandbox")
			resp.Header.Del("Set-Cookie")
			return nil
		},

		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			g.log.Warn("Graphite request failed", "err", err)
			g.writeError(w, r, httpapi.NewError(http.StatusBadGateway, "UPSTREAM_ERROR: "+err.Error()))
		},
	}
}

// rate responds with a rate from Graphite in messages/s, or "N/A" if Graphite has no
// value.
func (g *graphite) rate(r *http.Request, client *http.Client) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	if params.Get("metric") != "rate" {
		return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_METRIC")
	}
	if !params.Has("target") {
		return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_TARGET")
	}
	value, err := g.value(r, client, params.Get("target"))
	if err != nil {
		return nil, fmt.Errorf("query Graphite: %w", err) // 500, as in upstream
	}
	rate := "N/A"
	if value != nil && *value >= 0 {
		rate = fmt.Sprintf("%.2f", *value/g.cfg.StatsdInterval.Seconds())
	}
	return struct {
		Rate string `json:"rate"`
	}{rate}, nil
}

// value returns the value of target in the last complete statsd interval, or nil if
// Graphite has none.
func (g *graphite) value(r *http.Request, client *http.Client, target string) (*float64, error) {
	u, err := url.Parse(g.cfg.URL)
	if err != nil {
		return nil, err
	}

	interval := int(g.cfg.StatsdInterval.Seconds())
	u = u.JoinPath("render")
	u.RawQuery = url.Values{
		"from":   {fmt.Sprintf("-%dsec", 2*interval)},
		"until":  {fmt.Sprintf("-%dsec", interval)},
		"format": {"json"},
		"target": {target},
	}.Encode()

	req, err := http.NewRequestWithContext(r.Context(), http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("unexpected status %s", resp.Status)
	}

	var series []struct {
		Points [][]*float64 `json:"datapoints"`
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxGraphite)).Decode(&series); err != nil {
		return nil, err
	}
	if len(series) == 0 || len(series[0].Points) == 0 || len(series[0].Points[0]) == 0 {
		return nil, nil
	}
	return series[0].Points[0][0], nil
}
