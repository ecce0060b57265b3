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

// A member is told of by host:port alone. How it is asked follows from how it was found.
func TestMembersAreAskedAsTheyWereFound(t *testing.T) {
	for _, tt := range []struct {
		name                    string
		givenTLS, trust, member bool // over TLS: the given one, the member; an authority is configured
		want                    string
	}{
		{"all over TLS", true, true, true, "tls Bearer TOKEN"},
		{"found over TLS, speaks none", true, true, false, ""},
		{"found in plain, with an authority", false, true, true, "tls Bearer TOKEN"},
		{"found in plain, with an authority, speaks no TLS", false, true, false, "plain Bearer TOKEN"},
		{"all in plain", false, false, false, "plain Bearer TOKEN"},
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
			o := Options{ConnectTimeout: patience, RequestTimeout: patience, LookupdToken: "TOKEN"}
			if tt.trust {
				o.TLS = &tls.Config{RootCAs: roots}
			}
			c := NewClient(o)
			cluster, err := c.Cluster(t.Context(), given)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Topics(t.Context(), []string{cluster.Members[0].HTTPAddress}); (err == nil) != (tt.want != "") {
				t.Errorf("asking the member: %v", err)
			}
			equal(t, "seen by the member", seen, tt.want)
		})
	}
}

// An nsqlookupd that wanted TLS once does not get the token without it, whatever it wants now.
func TestTokenIsNotSentInPlainAfterTLS(t *testing.T) {
	secure := httptest.NewTLSServer(daemon{"/topics": `{"topics":[]}`})
	defer secure.Close()
	var shown []string
	plain := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		shown = append(shown, r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"message": "TLS_REQUIRED", "https_port": %s}`, secure.URL[strings.LastIndex(secure.URL, ":")+1:])
	}))
	roots := x509.NewCertPool()
	roots.AddCert(secure.Certificate())
	c := NewClient(Options{ConnectTimeout: patience, RequestTimeout: patience, LookupdToken: "TOKEN", TLS: &tls.Config{RootCAs: roots}})
	if _, err := c.Topics(t.Context(), []string{plain}); err != nil {
		t.Fatal(err)
	}
	secure.Close()
	for range 2 { // the first finds the connection gone
		c.Topics(t.Context(), []string{plain})
	}
	equal(t, "shown in plain", shown, []string{"Bearer TOKEN", ""})
}
