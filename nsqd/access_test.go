package nsqd

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/testkit"
)

func TestCertificatesGiveRolesOverHTTPS(t *testing.T) {
	s, ca := testkit.OpenSecured(t, nil)
	for _, tt := range []struct{ certificate, request, want string }{
		{"viewer", "PUT /config/drain", "403 " + testkit.ErrorBody("FORBIDDEN: role admin is required, but viewer has role viewer")},
		{"viewer", "POST /pub?topic=t", "403 " + testkit.ErrorBody("FORBIDDEN: role publisher is required, but viewer has role viewer")},
		{"publisher", "POST /pub?topic=t", "200 OK"},
		{"publisher", "POST /topic/empty?topic=t", "403 " + testkit.ErrorBody("FORBIDDEN: role operator is required, but publisher has role publisher")},
		{"operator", "POST /topic/empty?topic=t", "200 "},
		{"public", "GET /stats", "403 " + testkit.ErrorBody("FORBIDDEN: no user in --auth-file matches the certificate of public")},
	} {
		if got := testkit.HTTPSClient(t, s, testkit.Presenting(ca, tt.certificate)).Call(tt.request, strings.NewReader("1")); got != tt.want {
			t.Errorf("%s with %s: %s, want %s", tt.request, tt.certificate, got, tt.want)
		}
	}
	if s.Draining() {
		t.Error("a viewer started a drain")
	}
}

func TestStatsAttributeADenialToTheRole(t *testing.T) {
	s, ca := testkit.OpenSecured(t, nil)
	conn := testkit.DialTLS(t, s, testkit.Presenting(ca, "viewer"))
	fmt.Fprint(conn, "LOAD\n")
	testkit.Eventually(t, "the denial is counted", func() bool { return s.Stats(StatsFilter{}).Refusals.Auths[progress.Unauthorized].ByRole })
}

func TestUnverifiedCertificatesGiveNoRole(t *testing.T) {
	s, ca := testkit.OpenSecured(t, func(o *Options) { o.TLSClientAuthPolicy = "require" })
	if got := testkit.HTTPSClient(t, s, testkit.Presenting(ca, "admin")).Call("GET /stats", nil); !strings.HasPrefix(got, "401 ") {
		t.Errorf("got %s, want 401", got)
	}
}

func TestProbesNeedNeitherTLSNorCredentials(t *testing.T) {
	s, _ := testkit.OpenSecured(t, func(o *Options) { o.TLSClientAuthPolicy = "require-verify" })
	for _, path := range []string{"/ping", "/livez", "/readyz", "/readyz?publish=true"} {
		if got := testkit.NewHTTPClient(t, s).Call("GET "+path, nil); got != "200 OK" {
			t.Errorf("%s: got %s, want 200 OK", path, got)
		}
	}
}

func TestPublishCheckAgreesWithPublishes(t *testing.T) {
	for name, tt := range map[string]struct {
		copies  int
		drain   bool
		accepts bool
	}{
		"no nsqlookupd is reachable":   {copies: 1, accepts: true},
		"draining":                     {copies: 1, drain: true},
		"a required replica is absent": {copies: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := testkit.Options(t)
			o.LookupdTCPAddresses, o.Copies, o.CopiesRequired = []string{nsqtest.FreeAddress(t)}, tt.copies, tt.copies
			s := testkit.OpenServer(t, o)
			if tt.drain {
				s.Drain()
			}
			c := testkit.NewHTTPClient(t, s)
			check, publish := c.Call("GET /readyz?publish=true", nil), c.Call("POST /pub?topic=t", strings.NewReader("x"))
			if strings.HasPrefix(check, "200") != tt.accepts || strings.HasPrefix(publish, "200") != tt.accepts {
				t.Errorf("the check returned %s, and a publish %s; want both to succeed: %t", check, publish, tt.accepts)
			}
			if got := c.Call("GET /readyz", nil) + "; " + c.Call("GET /readyz?publish=maybe", nil); !strings.HasPrefix(got, "503") || !strings.HasSuffix(got, "400 INVALID_ARG_PUBLISH") {
				t.Errorf("got %s, want 503 without a parameter and a refusal of the invalid one", got)
			}
		})
	}
}

func TestRevocationClosesOpenConnections(t *testing.T) {
	t.Parallel()
	s, ca := testkit.OpenSecured(t, func(o *Options) { o.ClientTimeout = time.Hour })
	lost, kept := testkit.DialTLS(t, s, testkit.Presenting(ca, "admin")), testkit.DialTLS(t, s, testkit.Presenting(ca, "viewer"))
	https, err := tls.Dial("tcp", s.HTTPSAddr().String(), testkit.Presenting(ca, "admin"))
	if err != nil {
		t.Fatal(err)
	}
	defer https.Close()
	https.SetDeadline(time.Now().Add(time.Minute)) // less than the timeout of an idle connection
	fmt.Fprint(https, "GET /info HTTP/1.1\r\nHost: nsqd\r\n\r\n")
	if _, err := https.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	ca.Revoke("admin") // takes effect without Reload
	for name, conn := range map[string]net.Conn{"TCP": lost, "HTTPS": https} {
		if _, err := io.ReadAll(conn); os.IsTimeout(err) {
			t.Errorf("the %s connection stays open", name)
		}
	}
	if got := testkit.Exchange(t, kept, testkit.Pub("t", "x")); got != "OK" {
		t.Errorf("another client got %q, want OK", got)
	}
}

func TestRevocationClosesConnectionsToNSQLookupds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := nsqtest.NewAuthority(t)
		for _, name := range []string{"nsqd", "revoked", "kept"} {
			ca.Leaf(name)
		}
		// Two are revoked, because the renewal of connections also closes one registration at once.
		addresses := []string{"revoked:4160", "revoked:4260", "kept:4160"}
		l := testkit.NewLab(t, func(o *Options) {
			o.TLSCert, o.TLSKey, o.TLSRootCAFile = ca.File("nsqd.pem"), ca.File("nsqd.key"), ca.File("ca.pem")
			o.LookupdTLS, o.LookupdTCPAddresses = true, addresses
		})
		listeners := make(map[string]net.Listener)
		for _, address := range addresses {
			listener, err := l.Network.Listen(address)
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			listeners[address] = listener
		}
		conns := make(map[string]net.Conn)
		for address, listener := range listeners {
			raw, err := listener.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer raw.Close()
			name, _, _ := strings.Cut(address, ":")
			conns[address] = tls.Server(raw, testkit.Presenting(ca, name))
			if _, err := conns[address].Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
		}

		ca.Revoke("revoked")
		if err := l.Reload(); err != nil {
			t.Fatal(err)
		}
		for address, conn := range conns {
			conn.SetDeadline(time.Now().Add(time.Millisecond)) // the reload itself must close it, not a timer
			if _, err := io.ReadAll(conn); os.IsTimeout(err) != (address == "kept:4160") {
				t.Errorf("reading from the connection to %s: %v; only the revoked ones must close", address, err)
			}
		}
	})
}

func TestCheckPeerUsesTheCurrentCAFile(t *testing.T) {
	for name, change := range map[string]func(*nsqtest.Authority) error{
		"was revoked": func(ca *nsqtest.Authority) error { ca.Revoke("server"); return nil },
		"unknown authority": func(ca *nsqtest.Authority) error {
			return os.Rename(nsqtest.NewAuthority(t).File("ca.pem"), ca.File("ca.pem"))
		},
	} {
		s, ca := testkit.OpenSecured(t, nil)
		config := s.API.(*Server).certs.lookupd()
		config.ServerName = "server"
		state := testkit.DialTLS(t, s, config).ConnectionState()
		if err := s.API.(*Server).certs.watchPeer(state)(); err != nil {
			t.Fatal(err)
		}
		if err := change(ca); err != nil {
			t.Fatal(err)
		}
		if err := s.Reload(); err != nil {
			t.Fatal(err)
		}
		if err := s.API.(*Server).certs.watchPeer(state)(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("got %v, want %q", err, name)
		}
	}
}
