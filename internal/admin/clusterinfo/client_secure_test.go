package clusterinfo

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A member's address has no scheme. Whether requests use TLS depends on how the member was discovered.
func TestMembersUseTLSAccordingToTheirDiscovery(t *testing.T) {
	for _, tt := range []struct {
		name                    string
		givenTLS, trust, member bool // the configured address uses TLS; a CA is configured; the member uses TLS
		want                    string
	}{
		{"all over TLS", true, true, true, "tls Bearer TOKEN"},
		{"discovered over TLS, member without TLS", true, true, false, ""},
		{"discovered without TLS, with a CA", false, true, true, "tls Bearer TOKEN"},
		{"discovered without TLS, with a CA, member without TLS", false, true, false, "plain Bearer TOKEN"},
		{"no TLS", false, false, false, "plain Bearer TOKEN"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			seen := ""
			roots := x509.NewCertPool()
			start := func(overTLS bool, h http.HandlerFunc) (host string) {
				srv := httptest.NewUnstartedServer(h)
				srv.Config.ErrorLog = log.New(io.Discard, "", 0)
				t.Cleanup(srv.Close)
				if !overTLS {
					srv.Start()
					return strings.TrimPrefix(srv.URL, "http://")
				}
				srv.StartTLS()
				roots.AddCert(srv.Certificate())
				return strings.TrimPrefix(srv.URL, "https://")
			}
			member := start(tt.member, func(w http.ResponseWriter, r *http.Request) {
				seen = "plain "
				if r.TLS != nil {
					seen = "tls "
				}
				seen += r.Header.Get("Authorization")
				fmt.Fprint(w, `{"topics":[]}`)
			})
			given := start(tt.givenTLS, func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprintf(w, `{"node_id":"a","members":[{"id":"b","http_address":%q}]}`, member)
			})
			if tt.givenTLS {
				given = "https://" + given
			}
			o := Options{ConnectTimeout: testTimeout, RequestTimeout: testTimeout, LookupdToken: "TOKEN"}
			if tt.trust {
				o.TLS = &tls.Config{RootCAs: roots}
			}
			c := NewClient(o)
			cluster, err := c.Cluster(t.Context(), given)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Topics(t.Context(), []string{cluster.Members[0].HTTPAddress}); (err == nil) != (tt.want != "") {
				t.Errorf("the request to the member returned %v, want success: %t", err, tt.want != "")
			}
			equal(t, "seen by the member", seen, tt.want)
		})
	}
}

// Once an nsqlookupd has required TLS, the token is never sent to it without TLS.
func TestTokenIsNotSentInPlaintextAfterTLS(t *testing.T) {
	secure := httptest.NewUnstartedServer(daemon{"/topics": `{"topics":[]}`})
	secure.Config.ErrorLog = log.New(t.Output(), "", 0)
	secure.StartTLS()
	defer secure.Close()
	var tokens []string
	plain := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tokens = append(tokens, r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"message": "TLS_REQUIRED", "https_port": %s}`, secure.URL[strings.LastIndex(secure.URL, ":")+1:])
	}))
	roots := x509.NewCertPool()
	roots.AddCert(secure.Certificate())
	c := NewClient(Options{ConnectTimeout: testTimeout, RequestTimeout: testTimeout, LookupdToken: "TOKEN", TLS: &tls.Config{RootCAs: roots}})
	if _, err := c.Topics(t.Context(), []string{plain}); err != nil {
		t.Fatal(err)
	}
	secure.Close()
	for range 2 { // the first request finds the connection closed
		c.Topics(t.Context(), []string{plain})
	}
	equal(t, "tokens sent without TLS", tokens, []string{"Bearer TOKEN", ""})
}
