package nsqd

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/access"
	"nsqraft/internal/nsqtest"
	"nsqraft/internal/nsqtest/accesstest"
)

// openSecured starts an nsqd with accesstest's users, and returns it with the CA of their
// certificates.
func openSecured(t *testing.T, change func(*Options)) (*Server, *nsqtest.Authority) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("server")
	for role := access.Public; role <= access.Member; role++ {
		ca.Leaf(role.String())
	}
	o := testOptions(t)
	o.TLSCert, o.TLSKey, o.TLSRootCAFile, o.AuthFile = ca.File("server.pem"), ca.File("server.key"), ca.File("ca.pem"), accesstest.UsersFile(t)
	if change != nil {
		change(o)
	}
	return openServer(t, o), ca
}

func presenting(ca *nsqtest.Authority, name string) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{ca.Pair(name)}}
}

func httpsClient(t *testing.T, s *Server, config *tls.Config) *httpClient {
	c := &httpClient{t, "https://" + s.HTTPSAddr().String(), &http.Client{Transport: &http.Transport{TLSClientConfig: config}}}
	t.Cleanup(c.CloseIdleConnections)
	return c
}

// dialTLS returns a TCP client that has negotiated TLS.
func dialTLS(t *testing.T, s *Server, config *tls.Config) *tls.Conn {
	t.Helper()
	raw, err := net.Dial("tcp", s.TCPAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close() })
	raw.SetDeadline(time.Now().Add(30 * time.Second))
	exchange(t, raw, "  V2"+identify(`"feature_negotiation":true,"tls_v1":true`))
	conn := tls.Client(raw, config)
	if got := exchange(t, conn, "NOP\n"); got != "OK" {
		t.Fatalf("after the handshake: %q", got)
	}
	return conn
}

// exchange sends text and returns the payload of the next frame.
func exchange(t *testing.T, conn net.Conn, text string) string {
	t.Helper()
	io.WriteString(conn, text)
	var header [8]byte
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	payload := make([]byte, int(header[2])<<8+int(header[3])-4)
	if _, err := io.ReadFull(conn, payload); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return string(payload)
}

func TestEveryRouteAndCommandHasARole(t *testing.T) {
	s, ca := openSecured(t, nil)
	accesstest.Walk(t, routeRoles, apiOf(t, s).routes())
	accesstest.Declared(t, commandRoles, append(accesstest.Commands(t, "commands.go", "run"), "IDENTIFY"))
	for command, required := range commandRoles {
		for role := access.Public; required != access.Public && role <= access.Member; role++ {
			got := exchange(t, dialTLS(t, s, presenting(ca, role.String())), command+"\n\x00\x00\x00\x00") // REPLICATE needs a body size
			if strings.HasPrefix(got, "E_UNAUTHORIZED") != (role < required) {
				t.Errorf("%s with %s: %q", command, role, got)
			}
		}
	}
	dial(t, s, pub("t", "roles do not restrict upstream's commands")).want("OK")
}

func TestCertificatesGiveRolesOverHTTPS(t *testing.T) {
	s, ca := openSecured(t, nil)
	for _, tt := range []struct{ certificate, request, want string }{
		{"viewer", "PUT /config/drain", "403 " + message("FORBIDDEN: role admin is required, but viewer has role viewer")},
		{"viewer", "POST /pub?topic=t", "403 " + message("FORBIDDEN: role publisher is required, but viewer has role viewer")},
		{"publisher", "POST /pub?topic=t", "200 OK"},
		{"publisher", "POST /topic/empty?topic=t", "403 " + message("FORBIDDEN: role operator is required, but publisher has role publisher")},
		{"operator", "POST /topic/empty?topic=t", "200 "},
		{"public", "GET /stats", "403 " + message("FORBIDDEN: no user in --auth-file matches the certificate of public")},
	} {
		if got := httpsClient(t, s, presenting(ca, tt.certificate)).ask(tt.request, strings.NewReader("1")); got != tt.want {
			t.Errorf("%s with %s: %s, want %s", tt.request, tt.certificate, got, tt.want)
		}
	}
	if s.Draining() {
		t.Error("a viewer has started a drain")
	}
}

func TestUnverifiedCertificatesGiveNoRole(t *testing.T) {
	s, ca := openSecured(t, func(o *Options) { o.TLSClientAuthPolicy = "require" })
	if got := httpsClient(t, s, presenting(ca, "admin")).ask("GET /stats", nil); !strings.HasPrefix(got, "401 ") {
		t.Errorf("got %s", got)
	}
}

func TestProbesNeedNeitherTLSNorCredentials(t *testing.T) {
	s, _ := openSecured(t, func(o *Options) { o.TLSClientAuthPolicy = "require-verify" })
	for _, path := range []string{"/ping", "/livez", "/readyz", "/readyz?publish=true"} {
		if got := newHTTPClient(t, s).ask("GET "+path, nil); got != "200 OK" {
			t.Errorf("%s: %s", path, got)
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
			o := testOptions(t)
			o.LookupdTCPAddresses, o.Copies, o.CopiesRequired = []string{nsqtest.FreeAddress(t)}, tt.copies, tt.copies
			s := openServer(t, o)
			if tt.drain {
				s.Drain()
			}
			c := newHTTPClient(t, s)
			check, publish := c.ask("GET /readyz?publish=true", nil), c.ask("POST /pub?topic=t", strings.NewReader("x"))
			if strings.HasPrefix(check, "200") != tt.accepts || strings.HasPrefix(publish, "200") != tt.accepts {
				t.Errorf("the check returns %s, and a publish %s", check, publish)
			}
			if got := c.ask("GET /readyz", nil) + "; " + c.ask("GET /readyz?publish=maybe", nil); !strings.HasPrefix(got, "503") || !strings.HasSuffix(got, "400 INVALID_ARG_PUBLISH") {
				t.Errorf("got %s", got)
			}
		})
	}
}

func TestRevocationClosesOpenConnections(t *testing.T) {
	t.Parallel()
	s, ca := openSecured(t, nil)
	lost, kept := dialTLS(t, s, presenting(ca, "admin")), dialTLS(t, s, presenting(ca, "viewer"))
	https, err := tls.Dial("tcp", s.HTTPSAddr().String(), presenting(ca, "admin"))
	if err != nil {
		t.Fatal(err)
	}
	defer https.Close()
	https.SetDeadline(time.Now().Add(30 * time.Second))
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
	if got := exchange(t, kept, pub("t", "x")); got != "OK" {
		t.Errorf("another client: %q", got)
	}
}

func TestRevocationClosesConnectionsToNSQLookupds(t *testing.T) {
	t.Parallel()
	listeners := make(map[string]*net.TCPListener)
	s, ca := openSecured(t, func(o *Options) {
		o.LookupdTLS = true
		for _, name := range []string{"admin", "member"} {
			l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close() })
			listeners[name], o.LookupdTCPAddresses = l, append(o.LookupdTCPAddresses, l.Addr().String())
		}
	})
	conns := make(map[string]net.Conn)
	for name, l := range listeners {
		l.SetDeadline(time.Now().Add(30 * time.Second))
		for conns[name] == nil { // nsqd abandons a connection whose handshake is late
			raw, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer raw.Close()
			conn := tls.Server(raw, presenting(ca, name))
			if _, err := conn.Read(make([]byte, 1)); err == nil {
				conns[name] = conn
			}
		}
	}
	ca.Revoke("admin")
	if err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	for name, conn := range conns {
		conn.SetDeadline(time.Now().Add(time.Second)) // less than nsqd waits for a response
		if _, err := io.ReadAll(conn); os.IsTimeout(err) != (name == "member") {
			t.Errorf("reading from the connection to %s: %v; only the revoked one must close", name, err)
		}
	}
}

func TestCheckPeerUsesTheCurrentCAFile(t *testing.T) {
	for name, change := range map[string]func(*nsqtest.Authority) error{
		"was revoked": func(ca *nsqtest.Authority) error { ca.Revoke("server"); return nil },
		"unknown authority": func(ca *nsqtest.Authority) error {
			return os.Rename(nsqtest.NewAuthority(t).File("ca.pem"), ca.File("ca.pem"))
		},
	} {
		s, ca := openSecured(t, nil)
		config := s.certs.lookupd()
		config.ServerName = "server"
		state := dialTLS(t, s, config).ConnectionState()
		if err := s.certs.watchPeer(state)(); err != nil {
			t.Fatal(err)
		}
		if err := change(ca); err != nil {
			t.Fatal(err)
		}
		if err := s.Reload(); err != nil {
			t.Fatal(err)
		}
		if err := s.certs.watchPeer(state)(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("got %v, want %q", err, name)
		}
	}
}
