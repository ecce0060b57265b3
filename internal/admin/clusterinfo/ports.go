package clusterinfo

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/access"
)

// ErrNoAccessReport is returned for a daemon without GET /access, such as those of upstream NSQ.
var ErrNoAccessReport = errors.New("this daemon does not report how its ports are protected")

// AccessReport returns how the daemon at address protects its ports. path is the daemon's route for that
// report.
func (c *Client) AccessReport(ctx context.Context, address, path string) (report access.Report, err error) {
	_, err = c.getJSON(ctx, address, path, nil, 0, &report)
	if e, ok := errors.AsType[*StatusError](err); ok && e.Status == http.StatusNotFound {
		err = ErrNoAccessReport
	}
	return report, err
}

// AdminFiles returns the files that the nsqadmin at address has not applied. It sends no token.
func (c *Client) AdminFiles(ctx context.Context, address string) ([]cluster.UnappliedFile, error) {
	var report access.Report
	_, err := c.WithoutTokens().getJSON(ctx, address, "/api/access", nil, 0, &report)
	return report.UnappliedFiles, err
}

// NSQDAccessReport is AccessReport for an nsqd. For one without the report, it derives the ports from the
// nsqd's options.
func (c *Client) NSQDAccessReport(ctx context.Context, nsqd string) (access.Report, error) {
	report, err := c.AccessReport(ctx, nsqd, "/access")
	if !errors.Is(err, ErrNoAccessReport) {
		return report, err
	}

	option := make(map[string]string)
	keys := []string{
		"tcp_address", "http_address", "https_address", "tls_cert", "tls_required", "tls_client_auth_policy", "auth_http_addresses",
	}
	for _, key := range keys {
		err := c.do(ctx, nsqd, &request{path: "/config/" + key, read: func(body io.Reader, _ http.Header) error {
			value, err := io.ReadAll(body)
			option[key] = strings.TrimSpace(string(value))
			return err
		}})
		if err != nil {
			return report, err
		}
	}

	servers := option["auth_http_addresses"]
	report.Ports = access.NSQDListeners{
		TCP: option["tcp_address"], HTTP: option["http_address"], HTTPS: option["https_address"],
		HasCertificate: option["tls_cert"] != "",
		TCPRequiresTLS: option["tls_required"] != "0", HTTPRequiresTLS: option["tls_required"] == "2",
		VerifiesClients: option["tls_client_auth_policy"] == "require-verify",
		HasAuthServer:   servers != "[]" && servers != "null",
	}.Ports(nil)
	return report, nil
}

// WithoutTokens returns a Client like c that sends no tokens.
func (c *Client) WithoutTokens() *Client {
	opts := c.opts
	opts.LookupdToken, opts.NSQDToken = "", ""
	return &Client{opts: opts, http: c.http, connections: c.connections, discoveryCache: c.discoveryCache}
}

// ConsumerTLS returns the TLS configuration for a TCP connection to the nsqd with that HTTP address.
// It returns nil unless the nsqd reports that it requires TLS or a client certificate there. The result
// must not be changed.
func (c *Client) ConsumerTLS(ctx context.Context, nsqd string) *tls.Config {
	report, _ := c.NSQDAccessReport(ctx, nsqd) // without a report, the connection shows whether plaintext works
	needsTLS := func(p access.Port) bool {
		return p.Name == "tcp" && (p.TLS == access.TLSRequired || p.TopicPermissions || p.Authentication == access.ByCA)
	}
	if !slices.ContainsFunc(report.Ports, needsTLS) {
		return nil
	}
	return cmp.Or(c.connections.current.Load().TLSClientConfig, new(tls.Config))
}
