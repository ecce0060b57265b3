package clusterinfo

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

// routed returns a Client that connects to the servers in network, and refuses other connections.
func routed(o Options, network map[string]string) *Client {
	o.ConnectTimeout, o.RequestTimeout, o.UseOrigins = testTimeout, testTimeout, true
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if network[address] == "" {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		return new(net.Dialer).DialContext(ctx, "tcp", network[address])
	}
	return NewClient(o)
}

// demandingToken returns an nsqd that denies requests without a token, and sets received after one with a token.
func demandingToken(received *atomic.Bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		received.Store(true)
		loopbackNSQD("1.3.0", "a", 4151).ServeHTTP(w, r)
	})
}

func TestNSQDTokenIsNotSentToAnNSQDThatAnyoneCouldHaveRegistered(t *testing.T) {
	const (
		open    = `{"name":"tcp","authentication":"none"},{"name":"raft","authentication":"roles"}`
		secured = `{"name":"tcp","authentication":"roles"}`
	)
	anonymous := func(role string) string { return `{"name":"tcp","authentication":"roles","anonymous":"` + role + `"}` }
	for _, tt := range []struct {
		name, ports, advertised, from, configured string
		sent                                      bool
	}{
		{"upstream nsqlookupd", "", "queue", "192.0.2.1", "", false},
		{"an unauthenticated registry", open, "queue", "192.0.2.1", "", false},
		{"anonymous clients may register", anonymous("nsqd"), "queue", "192.0.2.1", "", false},
		{"anonymous clients have an unknown role", anonymous("future"), "queue", "192.0.2.1", "", false},
		{"another host is configured", open, "queue", "192.0.2.1", "other:4151", false},
		{"a remote nsqd advertises loopback", open, "localhost", "192.0.2.1", "localhost:4151", false},

		{"a secured registry", secured, "queue", "192.0.2.1", "", true},
		{"anonymous clients may only read", anonymous("viewer"), "queue", "192.0.2.1", "", true},
		{"a secured registry lists loopback", secured, "localhost", "192.0.2.1", "", true},
		{"the host is configured", open, "queue", "192.0.2.1", "queue", true},
		{"the host of an nsqlookupd", open, "lookup", "192.0.2.1", "", true},
		{"this host", open, "localhost", "127.0.0.1", "", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			lookupd := daemon{"/nodes": fmt.Sprintf(
				`{"producers":[{"broadcast_address":%q,"hostname":"a","remote_address":"%s:50000","tcp_port":4150,"http_port":4151}]}`,
				tt.advertised, tt.from)}
			if tt.ports != "" {
				lookupd["/access"] = `{"ports":[` + tt.ports + `]}`
			}
			var received atomic.Bool
			address, listens := tt.advertised+":4151", tt.advertised+":4151"
			if tt.advertised == "localhost" && tt.from != "127.0.0.1" {
				listens = tt.from + ":4151"
			}
			c := routed(Options{NSQDToken: "secret"},
				map[string]string{"lookup:4161": serve(t, lookupd), listens: serve(t, demandingToken(&received))})
			c.TrustNSQDs(tt.configured)
			if _, err := c.Producers(t.Context(), []string{"lookup:4161"}); err != nil {
				t.Fatal(err)
			}

			_, err := c.Version(t.Context(), address)
			equal(t, "the token was sent", received.Load(), tt.sent)
			equal(t, "Authorization returns the token", c.Authorization(address) != "", tt.sent)
			if explained := err != nil && strings.Contains(err.Error(), "--nsqd-token was not sent"); explained == tt.sent {
				t.Errorf("got the error %v", err)
			}
		})
	}
}

func TestNSQDTokenIsSentToAVerifiedCertificate(t *testing.T) {
	for _, verified := range []bool{true, false} {
		var received atomic.Bool
		nsqd := httptest.NewTLSServer(demandingToken(&received))
		t.Cleanup(nsqd.Close)
		config := &tls.Config{RootCAs: x509.NewCertPool(), InsecureSkipVerify: !verified}
		config.RootCAs.AddCert(nsqd.Certificate())
		c := routed(Options{NSQDToken: "secret", TLS: config}, map[string]string{
			"example.com:4152": nsqd.Listener.Addr().String(), "example.com:4151": serve(t, demandingToken(&received)),
		})

		if _, err := c.Version(t.Context(), "example.com:4151"); err == nil || received.Load() {
			t.Errorf("the token was sent without TLS; error: %v", err)
		}
		if _, err := c.Version(t.Context(), "https://example.com:4152"); (err == nil) != verified || received.Load() != verified {
			t.Errorf("verified: %t; the token was sent: %t; error: %v", verified, received.Load(), err)
		}
	}
}

// nsqadmin would otherwise send any request for a stranger, from an address that the daemons admit.
func TestOnlyTrustedNSQDsCanRedirectARequest(t *testing.T) {
	for _, configured := range []bool{false, true} {
		var reached atomic.Bool
		c := routed(Options{}, map[string]string{
			"queue:4151":     serve(t, http.RedirectHandler("http://127.0.0.1:4161/cluster/remove?node=n1", http.StatusTemporaryRedirect)),
			"127.0.0.1:4161": serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { reached.Store(true) })),
		})
		if configured {
			c.TrustNSQDs("queue:4151")
		}
		results := c.CreateTopic(t.Context(), Targets{NSQDs: []string{"queue:4151"}}, "t")
		if reached.Load() != configured || (results[0].Err == nil) != configured {
			t.Errorf("configured: %t; the redirect was followed: %t; error: %v", configured, reached.Load(), results[0].Err)
		}
	}
}
