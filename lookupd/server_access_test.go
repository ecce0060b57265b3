package lookupd

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/testkit"
)

// A secured is a standalone nsqlookupd with certificates and roles.
type secured struct {
	t   *testing.T
	net *loopback
	ca  *nsqtest.Authority
	srv *Server
	log *nsqtest.Output
}

func startSecured(t *testing.T, change func(*Options)) *secured {
	s := &secured{t: t, net: newLoopback(), ca: nsqtest.NewAuthority(t), log: new(nsqtest.Output)}
	for _, name := range []string{"lookup1", "queue1", "nobody", "boss"} {
		s.ca.Leaf(name)
	}
	token := func(name string) string {
		return fmt.Sprintf("token_sha256 = \"%x\"\n", sha256.Sum256([]byte(name+"-token")))
	}
	file := filepath.Join(t.TempDir(), "users.toml")
	text := "anonymous = \"viewer\"\n[users.queue1]\nrole = \"nsqd\"\ncertificate = \"queue1\"\n" + token("queue1") +
		"[users.editor]\nrole = \"operator\"\n" + token("editor") + "[users.boss]\nrole = \"admin\"\ncertificate = \"boss\"\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	o := DefaultOptions()
	o.TCPAddress, o.HTTPAddress, o.BroadcastAddress = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1"
	o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSCA, o.AuthFile = s.ca.File("lookup1.pem"), s.ca.File("lookup1.key"), s.ca.File("ca.pem"), file
	if change != nil {
		change(o)
	}
	s.srv = s.net.open(t, o, s.log)
	return s
}

// config returns the TLS configuration of a client with the named certificate, or without one for "".
func (s *secured) config(name string) *tls.Config {
	roots := x509.NewCertPool()
	pem, err := os.ReadFile(s.ca.File("ca.pem"))
	if err != nil || !roots.AppendCertsFromPEM(pem) {
		s.t.Fatal(err)
	}
	config := &tls.Config{RootCAs: roots, ServerName: "lookup1"}
	if name != "" {
		config.Certificates = []tls.Certificate{s.ca.Pair(name)}
	}
	return config
}

// request sends "METHOD PATH" with the certificate and token, which may be empty. It uses TLS unless
// plain is set.
func (s *secured) request(request, certificate, token string, plain bool) (status int, body string, err error) {
	method, path, _ := strings.Cut(request, " ")
	transport := s.net.transport(s.config(certificate))
	scheme := "https"
	if plain {
		scheme = "http"
	}
	req, err := http.NewRequest(method, scheme+"://"+s.srv.HTTPAddr().String()+path, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text), err
}

func TestHTTPRoutesRequireTheirRoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, nil)
		for _, tt := range []struct {
			request, certificate, token string
			status                      int
			text                        string // part of the error message
		}{
			{"GET /ping", "", "", 200, ""},
			{"GET /topics", "", "", 200, ""},
			{"POST /topic/create?topic=t", "", "", 401, "UNAUTHORIZED: role operator is required, but an anonymous client has role viewer"},
			{"POST /topic/create?topic=t", "", "wrong", 403, "FORBIDDEN: the token is unknown"},
			{"GET /topics", "", "wrong", 200, ""}, // go-nsq sends the secret for nsqd's auth server
			{"GET /debug", "boss", "wrong", 200, ""},
			{"GET /debug", "nobody", "", 403, "FORBIDDEN: no user in --auth-file matches the certificate of nobody"},
			{"POST /topic/create?topic=t", "queue1", "", 403, "FORBIDDEN: role operator is required, but queue1 has role nsqd"},
			{"POST /topic/create?topic=t", "", "editor-token", 200, ""},
			{"POST /cluster/snapshot", "", "editor-token", 403, "FORBIDDEN: role admin is required, but editor has role operator"},
			{"GET /debug/pprof/heap", "", "", 401, "role admin is required"},
			{"GET /debug", "boss", "", 200, ""},
			{"GET /topics", "nobody", "", 200, ""}, // a certificate of no user counts as anonymous
		} {
			for _, plain := range []bool{false, true} {
				if plain && tt.certificate != "" {
					continue
				}
				status, body, err := s.request(tt.request, tt.certificate, tt.token, plain)
				if err != nil || status != tt.status || !strings.Contains(body, tt.text) {
					t.Errorf("%s by %q %q, plain %v: %d %s, %v; want %d %s", tt.request, tt.certificate, tt.token, plain, status, body, err, tt.status, tt.text)
				}
			}
		}
		if log := s.log.String(); !strings.Contains(log, `access denied: method=POST path=/cluster/snapshot remote=127.0.0.1:`) || !strings.Contains(log, "editor has role operator") {
			t.Errorf("the log lacks the denied request and its user:\n%s", log)
		}
	})
}

// register connects as an nsqd and returns the response to its IDENTIFY.
func (s *secured) register(config *tls.Config, token string) (string, error) {
	conn, err := s.net.dial(s.t.Context(), s.srv.TCPAddr().String())
	if err != nil {
		s.t.Fatal(err)
	}
	if config != nil {
		conn = tls.Client(conn, config)
	}
	defer conn.Close()
	body := fmt.Sprintf(`{"broadcast_address":"queue1","tcp_port":4150,"http_port":4151,"version":"1","auth_token":%q}`, token)
	if _, err := io.WriteString(conn, "  V1"+testkit.Identify(body)); err != nil {
		return "", err
	}
	answer := make([]byte, 4<<10)
	n, err := conn.Read(answer)
	return string(answer[min(4, n):n]), err
}

func TestNSQDAuthenticatesWithATokenOrCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, nil)
		for _, tt := range []struct {
			config *tls.Config // nil: plaintext
			token  string
			want   string
		}{
			{nil, "queue1-token", `{"broadcast_address"`},
			{s.config("queue1"), "", `{"broadcast_address"`},
			{s.config(""), "queue1-token", `{"broadcast_address"`},
			{nil, "", "E_UNAUTHORIZED role nsqd is required, but an anonymous client has role viewer"},
			{nil, "queue2-token", "E_UNAUTHORIZED the token is unknown"},
			{s.config("nobody"), "", "E_UNAUTHORIZED no user in --auth-file matches the certificate of nobody"},
		} {
			if got, err := s.register(tt.config, tt.token); err != nil || !strings.HasPrefix(got, tt.want) {
				t.Errorf("%q, %v; want %q", got, err, tt.want)
			}
		}
	})
}

// awaitLog waits until the log contains text exactly the given number of times. The client may see an
// error before the server logs it.
func (s *secured) awaitLog(text string, times int) {
	s.t.Helper()
	for end := time.Now().Add(10 * time.Second); strings.Count(s.log.String(), text) != times; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("the log does not contain %q %d times:\n%s", text, times, s.log)
		}
	}
}

// A client with an untrusted certificate is rejected even where no certificate is required.
func TestUntrustedCertificatesAreRejectedAndLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, func(o *Options) { o.AuthFile = "" })
		s.ca.Leaf("old", func(c *x509.Certificate) { c.NotAfter = time.Unix(1, 0) })
		s.ca.Leaf("lost")
		s.ca.Revoke("lost")
		if err := s.srv.Reload(); err != nil {
			t.Fatal(err)
		}
		stranger := s.config("")
		other := nsqtest.NewAuthority(t)
		other.Leaf("stranger")
		stranger.Certificates = []tls.Certificate{other.Pair("stranger")}
		for why, config := range map[string]*tls.Config{
			"the certificate of lost was revoked":  s.config("lost"),
			"certificate has expired":              s.config("old"),
			"certificate signed by unknown author": stranger,
		} {
			if got, err := s.register(config, ""); err == nil {
				t.Errorf("%s: IDENTIFY returned %q, want a TLS error", why, got)
			}
			resp, err := s.net.transport(config).RoundTrip(httptest.NewRequest("GET", "https://"+s.srv.HTTPAddr().String()+"/topics", nil))
			if err == nil {
				resp.Body.Close()
				t.Errorf("%s: GET /topics returned %d, want a TLS error", why, resp.StatusCode)
			}
			s.awaitLog(why, 2) // once for each port
		}
		if _, body, err := s.request("GET /nodes", "", "", false); err != nil || !strings.Contains(body, `"producers":[]`) {
			t.Errorf("/nodes returned %s, %v; want no producers", body, err)
		}
	})
}

func TestReloadClosesConnectionsThatAreNoLongerAuthorized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, nil)
		session := func(name string) net.Conn {
			conn, err := s.net.dialTLS(s.srv.TCPAddr(), s.config(name))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
			io.WriteString(conn, "  V1"+testkit.Identify(`{"broadcast_address":"queue1","tcp_port":4150,"http_port":4151,"version":"1"}`))
			if _, err := conn.Read(make([]byte, 4<<10)); err != nil {
				t.Fatal(err)
			}
			return conn
		}
		wantClosed := func(conn net.Conn, why string) {
			t.Helper()
			if err := s.srv.Reload(); err != nil {
				t.Fatal(err)
			}
			conn.SetReadDeadline(time.Now().Add(10 * time.Second))
			if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the connection is open, want it closed with %q", why)
			}
			s.awaitLog(why, 1)
		}
		transport := s.net.transport(s.config("boss"))
		transport.DisableKeepAlives = false
		client := &http.Client{Transport: transport}
		defer client.CloseIdleConnections()
		post := func() error {
			resp, err := client.Post("https://"+s.srv.HTTPAddr().String()+"/topic/create?topic=t", "", nil)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			_, err = io.ReadAll(resp.Body) // so that the connection is reused
			return err
		}
		if err := post(); err != nil {
			t.Fatal(err)
		}
		conn := session("queue1")
		s.ca.Revoke("boss")
		if err := s.srv.Reload(); err != nil {
			t.Fatal(err)
		}
		if err := post(); err == nil {
			t.Error("a request with a revoked certificate succeeded, want an error")
		}
		if err := os.WriteFile(s.srv.opts.AuthFile, []byte("anonymous = \"viewer\"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		wantClosed(conn, "an nsqd that is no longer authorized to register")
	})
}

func TestCertificateExpiryIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, nil)
		expires := s.ca.Pair("ca").Leaf.NotAfter.Unix() // issued first, so it is the first to expire
		for request, want := range map[string]string{
			"GET /metrics": fmt.Sprintf("\nnsqlookupd_certificate_expiry_timestamp_seconds %v\n", float64(expires)),
			"GET /cluster": fmt.Sprintf(`"certificate_expires":%d`, expires),
		} {
			if status, body, err := s.request(request, "", "", false); err != nil || status != 200 || !strings.Contains(body, want) {
				t.Errorf("%s: %d %s, %v; want %s", request, status, body, err, want)
			}
		}
	})
}

func TestAlternativePathSpellingsDoNotBypassRoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, nil)
		for _, path := range []string{"/CLUSTER/snapshot", "//cluster/snapshot", "/./cluster/snapshot", "/x/../cluster/snapshot", "/cluster//snapshot", "/%63luster/snapshot", "/cluster%2Fsnapshot", "/cluster/snapshot/"} {
			if status, body, err := s.request("POST "+path, "", "editor-token", false); err != nil || status == 200 {
				t.Errorf("%s: %d %s, %v; want an error status", path, status, body, err)
			}
		}
		for _, path := range []string{"//debug", "/DEBUG", "/%64ebug", "/debug/", "//debug/pprof/heap"} {
			if status, _, err := s.request("GET "+path, "", "editor-token", false); err != nil || status == 200 {
				t.Errorf("%s: %d, %v; want an error status", path, status, err)
			}
		}
	})
}

func TestAdminRoutesMoveToTheAdvertisedOperatorAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, func(o *Options) { o.AuthFile, o.OperatorHTTPAddress = "", "127.0.0.1:0" })
		at := s.srv.operatorHTTP.Addr().String()
		for _, request := range []string{"GET /debug", "POST /cluster/remove?node=n9", "GET /debug/pprof/heap", "GET /cluster/backup"} {
			if status, body, err := s.request(request, "", "", true); err != nil || status != 403 || !strings.Contains(body, "OPERATORS_ELSEWHERE: admin endpoints are served only at "+at+`"`) {
				t.Errorf("%s: %d %s, %v; want 403 with the operator address", request, status, body, err)
			}
		}
		if _, body, err := s.request("GET /cluster", "", "", true); err != nil || !strings.Contains(body, `"http_address":"`+at+`"`) {
			t.Errorf("/cluster returned %s, %v; want the address %s", body, err, at)
		}
		resp, err := s.net.get("http://" + at + "/debug")
		if err != nil || resp.StatusCode != 200 {
			t.Fatalf("at the operator address: %v, %v; want 200", resp, err)
		}
		resp.Body.Close()
	})
}

func TestLookupsWithoutTheRequiredTLSAreRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, func(o *Options) { o.TLSRequired = true })
		// nsqctl and nsqadmin begin with /cluster and /topics, and then continue over TLS.
		for _, path := range []string{"/cluster", "/topics", "/nodes", "/lookup?topic=orders", "/lookup?topic=orders"} {
			if status, _, err := s.request("GET "+path, "", "", true); err != nil || status != 403 {
				t.Fatalf("%s over plain HTTP: %d, %v; want 403", path, status, err)
			}
		}

		for path, wants := range map[string][]string{
			"/cluster": {`"verified":false,"reason":"tls_required","ongoing":true,"count":3,`, `"last_topic":"orders"`},
			"/metrics": {`nsqlookupd_client_refusals_total{reason="tls_required"} 3`},
		} {
			_, body, err := s.request("GET "+path, "", "", false)
			for _, want := range wants {
				if err != nil || !strings.Contains(body, want) {
					t.Errorf("%s lacks %s: %v\n%s", path, want, err, body)
				}
			}
		}
	})
}

func TestTLSRequiredRejectsPlaintextExceptProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, func(o *Options) { o.TLSRequired, o.AuthFile = true, "" })
		want := fmt.Sprintf(`{"message": "TLS_REQUIRED", "https_port": %d}`, portOf(s.srv.HTTPAddr()))
		if status, body, err := s.request("GET /topics", "", "", true); err != nil || status != 403 || body != want {
			t.Errorf("plaintext request: %d %s, %v; want 403 %s", status, body, err, want)
		}
		if status, _, err := s.request("GET /livez", "", "", true); err != nil || status != 200 {
			t.Errorf("plaintext probe: %d, %v; want 200", status, err)
		}
		if status, _, err := s.request("GET /topics", "", "", false); err != nil || status != 200 {
			t.Errorf("TLS request: %d, %v; want 200", status, err)
		}
		if _, err := s.register(nil, ""); !errors.Is(err, io.EOF) && err == nil {
			t.Error("a plaintext IDENTIFY succeeded, want an error")
		}
		if answer, err := s.register(s.config(""), ""); err != nil || !strings.Contains(answer, "broadcast_address") {
			t.Errorf("IDENTIFY over TLS: %q, %v; want the IDENTIFY response", answer, err)
		}
		other := nsqtest.NewAuthority(t)
		other.Leaf("queue1")
		config := s.config("")
		config.Certificates = []tls.Certificate{other.Pair("queue1")}
		if answer, err := s.register(config, ""); err == nil {
			t.Errorf("IDENTIFY with a certificate of another CA returned %q, want a TLS error", answer)
		}
	})
}

// A certificate that peers will reject still loads without an error.
func TestUnusableServerCertificateLogsAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, func(o *Options) { o.BroadcastAddress = "localhost" }) // in no certificate, so that no reload loses it
		const warning = "peers that verify this certificate will reject the connection"
		if log := s.log.String(); strings.Contains(log, warning) {
			t.Errorf("the log warns about a valid certificate: %s", log)
		}
		for why, change := range map[string]func(*x509.Certificate){
			"the certificate expired on":        func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) },
			"the certificate has no host names": func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = nil, nil },
		} {
			s.ca.Leaf("lookup1", change)
			if err := s.srv.Reload(); err != nil {
				t.Fatal(err)
			}
			if log := s.log.String(); !strings.Contains(log, fmt.Sprintf("%s: file=%s reason=\"%s", warning, s.ca.File("lookup1.pem"), why)) {
				t.Errorf("the log lacks the warning %q: %s", why, log)
			}
		}
	})
}
