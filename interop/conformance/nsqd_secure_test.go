package conformance

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// upgrade performs the client's TLS handshake on a connection whose IDENTIFY has negotiated TLS,
// and reads the response that follows.
func upgrade(name string, config *tls.Config) step {
	return func(s *harness.Subject) string {
		s.T.Helper()
		conn := tls.Client(s.Conns[name], config)
		conn.SetDeadline(time.Now().Add(harness.ReplyTimeout))
		if err := conn.Handshake(); err != nil {
			s.HangUp(name)
			return name + " upgrades: no handshake"
		}
		conn.SetDeadline(time.Time{})
		s.Conns[name] = conn
		return name + " upgrades: " + send(name, 1, "")(s)
	}
}

func TestNSQDTLSMatchesUpstream(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	flags := func(more ...string) []string {
		return append([]string{"--tls-cert=" + cert, "--tls-key=" + key, "--https-address=127.0.0.1:0"}, more...)
	}
	plain := &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS13}
	withCert := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}}
	const wants, does = `{"feature_negotiation":true,"tls_v1":true}`, `{"feature_negotiation":true}`
	everything := []string{"NOP\n", "SUB t c\n", "RDY 1\n", "FIN 0123456789abcdef\n", "REQ 0123456789abcdef 0\n", "TOUCH 0123456789abcdef\n", "CLS\n", harness.Pub("t", "x"), harness.MPub("t", "x"), dpub("t", "0", "x"), harness.WithBody("AUTH", "x"), "END\n", "\n", harness.WithBody("IDENTIFY", `{}`)}
	for _, s := range []scenario{
		{name: "offered", flags: flags(), steps: []step{
			send("a", 1, harness.Hello(does)), send("a", 1, harness.Pub("t", "one")),
			send("b", 1, harness.Hello(wants)), upgrade("b", plain), send("b", 1, "SUB t c\n"), send("b", 1, "RDY 1\n"), send("b", 1, "FIN <one>\n"+harness.Barrier),
			send("c", 1, harness.Hello(wants)), upgrade("c", &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}}), send("c", 1, harness.Pub("t", "two")), send("b", 1, ""),
			last("d", harness.Hello(wants)+"NOP\nNOP\nNOP\n"),
			fetch(allStats), fetch("/info"), fetch("/config/tls_required"), status("GET /ping"),
		}},
		{name: "required", flags: flags("--tls-required"), steps: append(append(sendEach(harness.MagicV2, everything...), sendEach(harness.Hello(does), everything...)...),
			send("t", 1, harness.Hello(wants)), upgrade("t", plain), send("t", 1, harness.Pub("t", "one")),
			call("GET", "/info", ""), call("POST", "/pub?topic=t", "x"), call("GET", "/nope", ""), call("DELETE", "/stats", ""),
		)},
		{name: "required except for HTTP", flags: flags("--tls-required=tcp-https"), steps: append(sendEach(harness.Hello(does), everything...),
			fetch("/ping"), call("POST", "/pub?topic=t", "x"), fetch("/config/tls_required"),
		)},
		{name: "with a verified client certificate", flags: flags("--tls-client-auth-policy=require-verify", "--tls-root-ca-file="+cert), steps: []step{
			send("a", 1, harness.Hello(wants)), upgrade("a", withCert), send("a", 1, harness.Pub("t", "x")),
			send("b", 1, harness.Hello(wants)), upgrade("b", plain),
			status("GET /info"), send("c", 1, harness.MagicV2+"NOP\n"),
		}},
		{name: "with any client certificate", flags: flags("--tls-client-auth-policy=require", "--tls-required=tcp-https"), steps: []step{
			send("a", 1, harness.Hello(wants)), upgrade("a", withCert), send("a", 1, harness.Pub("t", "x")), fetch("/config/tls_client_auth_policy"), fetch(allStats),
		}},
	} {
		t.Run(s.name, func(t *testing.T) { compareNSQDs(t, s) })
	}
}

// An authServer responds to nsqd's requests according to the secret, and records the requests.
type authServer struct {
	*httptest.Server

	mu    sync.Mutex
	asked []string
}

// authResponses maps secrets to response bodies. Any other secret gets status 403.
var authResponses = map[string]string{
	"all":        `{"ttl":3600,"identity":"me","identity_url":"http://me.example","authorizations":[{"topic":".*","channels":[".*"],"permissions":["subscribe","publish"]}]}`,
	"two":        `{"ttl":3600,"identity":"","authorizations":[{"topic":"^t$","channels":["^c$"],"permissions":["subscribe"]},{"topic":"^u$","channels":[".*"],"permissions":["publish"]}]}`,
	"unanchored": `{"ttl":3600,"authorizations":[{"topic":"t","channels":["c"],"permissions":["subscribe","publish"]}]}`,
	"nothing":    `{"ttl":3600,"identity":"me","authorizations":[]}`,
	"null":       `null`,
	"no ttl":     `{"authorizations":[{"topic":".*","channels":[".*"],"permissions":["publish"]}]}`,
	"permission": `{"ttl":3600,"authorizations":[{"topic":".*","channels":[".*"],"permissions":["everything"]}]}`,
	"topic":      `{"ttl":3600,"authorizations":[{"topic":"(","channels":[".*"],"permissions":["publish"]}]}`,
	"channel":    `{"ttl":3600,"authorizations":[{"topic":".*","channels":["("],"permissions":["publish"]}]}`,
	"text":       `hello`,
	"short":      `{"ttl":1,"authorizations":[{"topic":".*","channels":[".*"],"permissions":["publish"]}]}`,
}

func startAuth(t testing.TB) *authServer {
	a := new(authServer)
	a.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		var params []string
		for _, name := range slices.Sorted(func(yield func(string) bool) {
			for name := range q {
				if !yield(name) {
					return
				}
			}
		}) {
			params = append(params, name+"="+strings.Join(q[name], ","))
		}
		a.mu.Lock()
		a.asked = append(a.asked, fmt.Sprintf("%s %s %s (Accept: %s)", r.Method, r.URL.Path, strings.Join(params, " "), r.Header.Get("Accept")))
		a.mu.Unlock()
		w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
		if response, known := authResponses[q.Get("secret")]; known {
			fmt.Fprint(w, response)
			return
		}
		http.Error(w, `{"message":"NO"}`, http.StatusForbidden)
	}))
	t.Cleanup(a.Close)
	return a
}

// requests is a step that returns the requests received since its last call.
func (a *authServer) requests(*harness.Subject) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	text := strings.Join(a.asked, "; ")
	a.asked = nil
	return "the auth server received: " + text
}

func TestNSQDAuthMatchesUpstream(t *testing.T) {
	t.Parallel()
	auth := startAuth(t)
	flags := []string{"--auth-http-address=" + strings.TrimPrefix(auth.URL, "http://")}
	with := func(secret string) string { return harness.Hello(`{}`) + harness.WithBody("AUTH", secret) }
	for _, s := range []scenario{
		{name: "commands before AUTH", flags: flags, steps: append(sendEach(harness.MagicV2, "SUB t c\n", harness.Pub("t", "x"), harness.MPub("t", "x"), dpub("t", "0", "x"), "NOP\nEND\n", "PUB t!\n", "MPUB t!\n", "SUB t!\n", "PUB t\n", "MPUB t\n", "FIN x\n", "CLS\n"),
			send("i", 1, harness.Hello(`{"feature_negotiation":true}`)), call("POST", "/pub?topic=t", "x"), fetch(allStats), auth.requests)},
		{name: "auth server responses", flags: flags, steps: []step{
			send("a", 2, with("all")), send("a", 1, harness.WithBody("AUTH", "all")), auth.requests,
			send("b", 2, with("nothing")), send("c", 2, with("null")), send("d", 2, with("no ttl")), send("e", 2, with("permission")), send("f", 2, with("topic")), send("g", 2, with("channel")),
			send("h", 2, with("text")), send("i", 2, with("who?")), send("j", 1, harness.MagicV2+harness.WithBody("AUTH", "all")), send("k", 2, with("a&b=c d\x00")), auth.requests,
			last("l", harness.Hello(`{}`)+harness.WithBody("AUTH x", "all")), last("m", harness.Hello(`{}`)+harness.WithSize("AUTH", 0, "")), last("n", harness.Hello(`{}`)+harness.WithSize("AUTH", -5, "")), last("o", harness.Hello(`{}`)+"AUTH\n\x00"), last("p", harness.Hello(`{}`)+harness.WithSize("AUTH", 9, "all")),
			fetch(allStats),
		}},
		{name: "permissions", flags: flags, steps: []step{
			send("a", 2, with("two")), send("a", 1, harness.Pub("u", "x")), send("a", 1, harness.MPub("u", "x")), send("a", 1, dpub("u", "0", "x")), send("a", 1, "SUB t c\n"), send("a", 1, harness.Pub("t", "x")),
			send("b", 2, with("two")), send("b", 1, "SUB t d\n"), send("c", 2, with("two")), send("c", 1, "SUB u c\n"), send("d", 2, with("two")), send("d", 1, harness.MPub("t", "x")), send("e", 2, with("two")), send("e", 1, dpub("t", "0", "x")),
			send("f", 2, with("unanchored")), send("f", 1, harness.Pub("xtx", "x")), send("f", 1, "SUB xtx xcx\n"),
			fetch(allStats), fetch("/stats?include_mem=false"), auth.requests,
		}},
		{name: "an expired authorization is requested again", flags: flags, steps: []step{
			send("a", 2, with("short")), send("a", 1, harness.Pub("t", "x")), send("a", 1, harness.Pub("t", "x")), auth.requests,
			quiet("a", 1200e6), send("a", 1, harness.Pub("t", "x")), send("a", 1, harness.Pub("t", "x")), auth.requests,
		}},
		{name: "unreachable auth servers", flags: []string{"--auth-http-address=127.0.0.1:1", "--auth-http-address=127.0.0.1:2"}, steps: []step{send("a", 2, with("all"))}},
		{name: "an address with a path", flags: []string{"--auth-http-address=" + auth.URL + "/some/path"}, steps: []step{send("a", 2, with("all")), auth.requests}},
	} {
		t.Run(s.name, func(t *testing.T) { compareNSQDs(t, s) })
	}
}
