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

// upgrade does the client's part of a TLS handshake on a connection whose IDENTIFY
// has agreed to it, and reads the answer that follows.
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

func TestNSQDTLS(t *testing.T) {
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
	everything := []string{"NOP\n", "SUB t c\n", "RDY 1\n", "FIN 0123456789abcdef\n", "REQ 0123456789abcdef 0\n", "TOUCH 0123456789abcdef\n", "CLS\n", harness.Pub("t", "x"), harness.MPub("t", "x"), dpub("t", "0", "x"), harness.Measured("AUTH", "x"), "END\n", "\n", harness.Measured("IDENTIFY", `{}`)}
	for _, s := range []story{
		{name: "offered", flags: flags(), steps: []step{
			send("a", 1, harness.Hello(does)), send("a", 1, harness.Pub("t", "one")),
			send("b", 1, harness.Hello(wants)), upgrade("b", plain), send("b", 1, "SUB t c\n"), send("b", 1, "RDY 1\n"), send("b", 1, "FIN <one>\n"+harness.Barrier),
			send("c", 1, harness.Hello(wants)), upgrade("c", &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}}), send("c", 1, harness.Pub("t", "two")), send("b", 1, ""),
			last("d", harness.Hello(wants)+"NOP\nNOP\nNOP\n"),
			fetch(allStats), fetch("/info"), fetch("/config/tls_required"), status("GET /ping"),
		}},
		{name: "required", flags: flags("--tls-required"), steps: append(append(refusals(harness.MagicV2, everything...), refusals(harness.Hello(does), everything...)...),
			send("t", 1, harness.Hello(wants)), upgrade("t", plain), send("t", 1, harness.Pub("t", "one")),
			call("GET", "/info", ""), call("POST", "/pub?topic=t", "x"), call("GET", "/nope", ""), call("DELETE", "/stats", ""),
		)},
		{name: "required but for HTTP", flags: flags("--tls-required=tcp-https"), steps: append(refusals(harness.Hello(does), everything...),
			fetch("/ping"), call("POST", "/pub?topic=t", "x"), fetch("/config/tls_required"),
		)},
		{name: "with a client's certificate", flags: flags("--tls-client-auth-policy=require-verify", "--tls-root-ca-file="+cert), steps: []step{
			send("a", 1, harness.Hello(wants)), upgrade("a", withCert), send("a", 1, harness.Pub("t", "x")),
			send("b", 1, harness.Hello(wants)), upgrade("b", plain),
			status("GET /info"), send("c", 1, harness.MagicV2+"NOP\n"),
		}},
		{name: "with any client's certificate", flags: flags("--tls-client-auth-policy=require", "--tls-required=tcp-https"), steps: []step{
			send("a", 1, harness.Hello(wants)), upgrade("a", withCert), send("a", 1, harness.Pub("t", "x")), fetch("/config/tls_client_auth_policy"), fetch(allStats),
		}},
	} {
		t.Run(s.name, func(t *testing.T) { compareNSQDs(t, s) })
	}
}

// An authServer answers nsqd's questions by the secret, and keeps them.
type authServer struct {
	*httptest.Server

	mu    sync.Mutex
	asked []string
}

// authAnswers are bodies by secret; any other secret is answered with 403.
var authAnswers = map[string]string{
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
		if answer, known := authAnswers[q.Get("secret")]; known {
			fmt.Fprint(w, answer)
			return
		}
		http.Error(w, `{"message":"NO"}`, http.StatusForbidden)
	}))
	t.Cleanup(a.Close)
	return a
}

// questions shows what has been asked since the last time.
func (a *authServer) questions(*harness.Subject) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	text := strings.Join(a.asked, "; ")
	a.asked = nil
	return "the auth server was asked: " + text
}

func TestNSQDAuth(t *testing.T) {
	t.Parallel()
	auth := startAuth(t)
	flags := []string{"--auth-http-address=" + strings.TrimPrefix(auth.URL, "http://")}
	with := func(secret string) string { return harness.Hello(`{}`) + harness.Measured("AUTH", secret) }
	for _, s := range []story{
		{name: "needed first", flags: flags, steps: append(refusals(harness.MagicV2, "SUB t c\n", harness.Pub("t", "x"), harness.MPub("t", "x"), dpub("t", "0", "x"), "NOP\nEND\n", "PUB t!\n", "MPUB t!\n", "SUB t!\n", "PUB t\n", "MPUB t\n", "FIN x\n", "CLS\n"),
			send("i", 1, harness.Hello(`{"feature_negotiation":true}`)), call("POST", "/pub?topic=t", "x"), fetch(allStats), auth.questions)},
		{name: "answers", flags: flags, steps: []step{
			send("a", 2, with("all")), send("a", 1, harness.Measured("AUTH", "all")), auth.questions,
			send("b", 2, with("nothing")), send("c", 2, with("null")), send("d", 2, with("no ttl")), send("e", 2, with("permission")), send("f", 2, with("topic")), send("g", 2, with("channel")),
			send("h", 2, with("text")), send("i", 2, with("who?")), send("j", 1, harness.MagicV2+harness.Measured("AUTH", "all")), send("k", 2, with("a&b=c d\x00")), auth.questions,
			last("l", harness.Hello(`{}`)+harness.Measured("AUTH x", "all")), last("m", harness.Hello(`{}`)+harness.WithSize("AUTH", 0, "")), last("n", harness.Hello(`{}`)+harness.WithSize("AUTH", -5, "")), last("o", harness.Hello(`{}`)+"AUTH\n\x00"), last("p", harness.Hello(`{}`)+harness.WithSize("AUTH", 9, "all")),
			fetch(allStats),
		}},
		{name: "what is allowed", flags: flags, steps: []step{
			send("a", 2, with("two")), send("a", 1, harness.Pub("u", "x")), send("a", 1, harness.MPub("u", "x")), send("a", 1, dpub("u", "0", "x")), send("a", 1, "SUB t c\n"), send("a", 1, harness.Pub("t", "x")),
			send("b", 2, with("two")), send("b", 1, "SUB t d\n"), send("c", 2, with("two")), send("c", 1, "SUB u c\n"), send("d", 2, with("two")), send("d", 1, harness.MPub("t", "x")), send("e", 2, with("two")), send("e", 1, dpub("t", "0", "x")),
			send("f", 2, with("unanchored")), send("f", 1, harness.Pub("xtx", "x")), send("f", 1, "SUB xtx xcx\n"),
			fetch(allStats), fetch("/stats?include_mem=false"), auth.questions,
		}},
		{name: "asked again when it has expired", flags: flags, steps: []step{
			send("a", 2, with("short")), send("a", 1, harness.Pub("t", "x")), send("a", 1, harness.Pub("t", "x")), auth.questions,
			quiet("a", 1200e6), send("a", 1, harness.Pub("t", "x")), send("a", 1, harness.Pub("t", "x")), auth.questions,
		}},
		{name: "nobody there", flags: []string{"--auth-http-address=127.0.0.1:1", "--auth-http-address=127.0.0.1:2"}, steps: []step{send("a", 2, with("all"))}},
		{name: "an address with a path", flags: []string{"--auth-http-address=" + auth.URL + "/some/path"}, steps: []step{send("a", 2, with("all")), auth.questions}},
	} {
		t.Run(s.name, func(t *testing.T) { compareNSQDs(t, s) })
	}
}
