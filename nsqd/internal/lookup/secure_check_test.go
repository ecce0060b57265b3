package lookup

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/testing/nsqtest"
)

// A renewalSite has a Client whose links have identified members, but are not running.
type renewalSite struct {
	*Client
	t        *testing.T
	ca       *nsqtest.Authority
	requests atomic.Int32
	stopping atomic.Bool // the members respond with 503
	renamed  atomic.Bool // the members accept every certificate
}

// newRenewalSite starts a member for each element of roles, which lists the certificates with the role
// nsqd. The member "open" requests no certificate, and the member "frozen" never responds.
func newRenewalSite(t *testing.T, ca *nsqtest.Authority, roles ...string) *renewalSite {
	network := nsqtest.NewNetwork()
	s := &renewalSite{t: t, ca: ca}
	s.Client, _ = newTestLinks(t, network, new(fakeNSQD))
	s.config.TLS = func() *tls.Config { return s.load("old").Client }
	var servers sync.WaitGroup
	t.Cleanup(servers.Wait)
	for i, names := range roles {
		host := string(rune('a' + i))
		l := newLink(s.Client, host+":4160")
		l.peer = peerInfo{HTTPPort: 4161, Version: "1.3.0+raft"}
		s.links = append(s.links, l)

		config := s.load("lookupd").Server
		if names == "open" {
			config.ClientAuth = tls.NoClientCert
		}
		server := &http.Server{ErrorLog: log.New(io.Discard, "", 0), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.requests.Add(1)
			switch {
			case names == "frozen":
				<-r.Context().Done()
			case s.stopping.Load():
				w.WriteHeader(http.StatusServiceUnavailable)
			case s.renamed.Load(), names == "open" || slices.Contains(strings.Fields(names), r.TLS.PeerCertificates[0].Subject.CommonName):
				w.WriteHeader(http.StatusBadRequest)
			default:
				http.Error(w, `{"message":"FORBIDDEN: no user matches"}`, http.StatusForbidden)
			}
		})}
		ln := listenAs(t, network, host+":4161").ln
		servers.Go(func() { server.Serve(tls.NewListener(ln, config)) })
		t.Cleanup(func() { server.Close() })
	}
	return s
}

func (s *renewalSite) load(name string) *tlsconfig.Configs {
	configs, err := tlsconfig.Load(tlsconfig.RaftOptions(s.ca.File(name+".pem"), s.ca.File(name+".key"), s.ca.File("ca.pem")))
	if err != nil {
		s.t.Fatal(err)
	}
	return configs
}

func newRenewalAuthority(t *testing.T) *nsqtest.Authority {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("lookupd", func(c *x509.Certificate) { c.DNSNames = []string{"a", "b"} })
	ca.Leaf("old")
	ca.Leaf("new")
	ca.Leaf("server", func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })
	ca.Leaf("expired", func(c *x509.Certificate) { c.NotAfter = time.Unix(1, 0) })
	return ca
}

func TestRenewalIsRefusedOnlyIfItLosesMembers(t *testing.T) {
	ca := newRenewalAuthority(t)
	for name, tt := range map[string]struct {
		before, after string
		roles         []string
		want          string
	}{
		"both have the role":          {"old", "new", []string{"old new"}, "<nil>"},
		"no role":                     {"old", "new", []string{"old"}, "nsqlookupd a:4160 denies access: no user matches; give"},
		"one member lacks the role":   {"old", "new", []string{"old new", "old"}, "nsqlookupd b:4160 denies access"},
		"one member has renamed it":   {"old", "new", []string{"old", "new"}, "<nil>"},
		"neither has the role":        {"old", "new", []string{""}, "<nil>"},
		"no role after the expiry":    {"expired", "new", []string{"expired"}, "denies access"},
		"not for clients":             {"old", "server", []string{"old server"}, "nsqlookupd a:4160 does not trust it"},
		"no certificate is requested": {"old", "server", []string{"open"}, "<nil>"},
		"no member responds":          {"old", "new", []string{"frozen"}, "<nil>"},
		"only one member responds":    {"old", "new", []string{"frozen", "old"}, "nsqlookupd b:4160 denies access"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRenewalSite(t, ca, tt.roles...)
				begun := time.Now()
				if err := s.CheckRenewal(s.load(tt.before), s.load(tt.after)); !strings.Contains(fmt.Sprint(err), tt.want) {
					t.Errorf("got %v, want %s", err, tt.want)
				}
				if elapsed := time.Since(begun); elapsed > callTimeout {
					t.Errorf("the check took %v", elapsed)
				}
			})
		})
	}
}

func TestRefusedRenewalIsCheckedAgainAfterADelayOrAChange(t *testing.T) {
	ca := newRenewalAuthority(t)
	synctest.Test(t, func(t *testing.T) {
		s := newRenewalSite(t, ca, "old")
		wantRequests := func(when string, want int32) {
			t.Helper()
			err := s.CheckRenewal(s.load("old"), s.load("new"))
			if got := s.requests.Swap(0); err == nil || got != want {
				t.Errorf("%s: %d requests and the error %v, want %d and a refusal", when, got, err, want)
			}
		}
		wantRequests("at first", 2)
		wantRequests("at once", 0)
		time.Sleep(deniedBackoff)
		wantRequests("after the delay", 2)
		s.links[0].live = true
		wantRequests("after a link has changed", 2)
	})
}

func TestRefusedRenewalStaysRefusedWhileNoMemberAnswers(t *testing.T) {
	ca := newRenewalAuthority(t)
	synctest.Test(t, func(t *testing.T) {
		s := newRenewalSite(t, ca, "old")
		want := func(when string, refused bool) {
			t.Helper()
			time.Sleep(deniedBackoff)
			if err := s.CheckRenewal(s.load("old"), s.load("new")); (err != nil) != refused {
				t.Errorf("%s: got %v, want a refusal: %v", when, err, refused)
			}
		}
		want("at first", true)
		s.stopping.Store(true)
		want("while the member is down", true)

		s.stopping.Store(false)
		s.renamed.Store(true)
		want("after the role has arrived", false)
		s.stopping.Store(true)
		want("while the member is down again", false)
	})
}
