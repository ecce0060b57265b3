package outage

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

const (
	plainConfig = "haproxy.cfg"
	tlsConfig   = "haproxy-tls.cfg"
	limit       = time.Minute
	adminToken  = "token-of-the-administrator"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// A proxy is HAProxy on loopback. Of its three servers, only queue1 runs.
type proxy struct {
	*harness.Process
	nsqd      *harness.NSQD
	tcp, http string
	config    *nsq.Config
}

// startProxy runs a shipped configuration with local addresses. With TLS, nsqd's certificate has
// the given name, and HAProxy's has the role viewer.
func startProxy(t *testing.T, file, name string) *proxy {
	harness.SkipAgainstUpstream(t)
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Skip(err)
	}
	t.Parallel()
	p := &proxy{tcp: harness.FreeAddr(t), http: harness.FreeAddr(t), config: nsq.NewConfig()}
	cert, key := harness.Certificate(t, name)
	https := harness.FreeAddr(t)
	var flags []string
	if file == tlsConfig {
		users := fmt.Sprintf("[users.proxy]\nrole = 'viewer'\ncertificate = %q\n[users.admin]\nrole = 'admin'\ntoken_sha256 = '%x'\n", name, sha256.Sum256([]byte(adminToken)))
		flags = []string{"--https-address=" + https, "--tls-cert=" + cert, "--tls-key=" + key, "--tls-root-ca-file=" + cert,
			"--tls-required=true", "--tls-client-auth-policy=require-verify", "--auth-file=" + harness.WriteFile(t, "users.toml", users)}
		for option, value := range map[string]string{"tls_v1": "true", "tls_root_ca_file": cert, "tls_cert": cert, "tls_key": key} {
			must(t, p.config.Set(option, value))
		}
	}
	p.nsqd = harness.StartNSQDWith(t, "ours", flags)

	edits := []string{"user haproxy", "", "group haproxy", "", proxyTCP, p.tcp, proxyHTTP, p.http,
		"/etc/haproxy/nsq-ca.pem", cert, "/etc/haproxy/nsq-client.pem", harness.WriteFile(t, "client.pem", read(t, cert)+read(t, key)),
		"port 4151", "port " + harness.PortOf(p.nsqd.HTTP), "port 4152", "port " + harness.PortOf(https),
		"default-server ssl", "default-server sni req.hdr(host),field(1,:) ssl", // the default since HAProxy 3.3
		"parse-resolv-conf", "nameserver unused " + harness.FreeAddr(t),
		"queue1.example.com:4150", p.nsqd.TCP, "queue1.example.com:4151", p.nsqd.HTTP, "queue1.example.com:4152", https}
	absent := harness.FreeAddr(t)
	for _, server := range []string{"queue2.example.com", "queue3.example.com"} {
		edits = append(edits, server+":4150", absent, server+":4151", absent, server+":4152", absent)
	}
	edited := strings.NewReplacer(edits...).Replace(read(t, proxyConfigs+file))
	p.Process = harness.NewProcess(t, "haproxy", "haproxy", "-dW", "-f", harness.WriteFile(t, file, edited)) // -dW: a warning is fatal
	p.MustStart()
	for _, server := range []string{"queue2", "queue3"} {
		for _, list := range []string{"nsqd-tcp/", "nsqd-http/"} {
			harness.Eventually(t, limit, "HAProxy removes "+list+server, p.Logs(list+server+" is DOWN", 0))
		}
	}
	return p
}

func forEachConfig(t *testing.T, test func(*testing.T, *proxy)) {
	t.Parallel()
	for _, file := range []string{plainConfig, tlsConfig} {
		t.Run(file, func(t *testing.T) { test(t, startProxy(t, file, "queue1")) })
	}
}

// expect sends a request such as "GET /ping", and fails unless the response has the status and text.
func (p *proxy) expect(request, token string, status int, text string) error {
	method, target, _ := strings.Cut(request, " ")
	r, err := http.NewRequest(method, "http://"+p.http+target, strings.NewReader("hello"))
	if err != nil {
		return err
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := harness.Client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != status || !strings.Contains(string(body), text) {
		return fmt.Errorf("%s: got %s %q, want %d with %q", request, response.Status, body, status, text)
	}
	return err
}

// connect returns a TCP connection that nsqd has answered. It has no heartbeats, so nsqd keeps it open.
func (p *proxy) connect(t *testing.T) net.Conn {
	conn, err := net.Dial("tcp", p.tcp)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(limit))
	conn.Write(nsq.MagicV2)
	identify := nsq.Command{Name: []byte("IDENTIFY"), Body: []byte(`{"heartbeat_interval":-1}`)}
	identify.WriteTo(conn)
	_, err = nsq.ReadResponse(conn)
	must(t, err)
	return conn
}

func wantClosed(t *testing.T, conn net.Conn) {
	t.Helper()
	if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("HAProxy kept the connection open")
	}
}

func TestHAProxyForwardsOnlyPublishes(t *testing.T) {
	forEachConfig(t, func(t *testing.T, p *proxy) {
		producer, err := nsq.NewProducer(p.tcp, p.config)
		must(t, err)
		defer producer.Stop()
		producer.SetLogger(nil, nsq.LogLevelError)
		must(t, producer.Publish("orders", []byte("hello")))
		for _, request := range []string{"POST /pub?topic=orders", "POST /mpub?topic=orders&defer=10", "GET /ping"} {
			must(t, p.expect(request, adminToken, http.StatusOK, "OK"))
		}
		for _, request := range []string{
			"POST /topic/delete?topic=orders", "POST /topic/empty?topic=orders&x=/pub", "PUT /config/log_level", "PUT /config/drain",
			"GET /messages?topic=orders", "GET /stats", "GET /debug/pprof/", "GET /copies", "GET /pub?topic=orders",
			"POST /pub/../topic/delete?topic=orders", "GET /ping/%2e%2e/stats",
		} {
			must(t, p.expect(request, adminToken, http.StatusForbidden, "this proxy forwards only"))
		}
	})
}

func TestHAProxyClosesConnectionsToAFrozenNSQD(t *testing.T) {
	forEachConfig(t, func(t *testing.T, p *proxy) {
		conn := p.connect(t)
		publish := func() error { return p.expect("POST /pub?topic=orders", adminToken, http.StatusOK, "OK") }
		must(t, publish())
		p.nsqd.Halt()
		if err := publish(); err == nil || os.IsTimeout(err) {
			t.Errorf("an HTTP publish returned %v; want it to be aborted", err)
		}
		wantClosed(t, conn)
		p.nsqd.MustSignal(syscall.SIGCONT)
		harness.Eventually(t, limit, "HAProxy uses the nsqd again", publish)
	})
}

func TestHAProxyRemovesADrainingNSQD(t *testing.T) {
	p := startProxy(t, plainConfig, "queue1")
	consumer, err := harness.DialV2(p.nsqd.TCP)
	must(t, err)
	defer consumer.Close()
	must(t, consumer.Do("SUB orders billing\n"))
	p.nsqd.Publish("orders", "keeps the drain from ending")
	conn := p.connect(t)
	harness.MustSend(t, "PUT", p.nsqd.HTTP, "/config/drain", "true")
	wantClosed(t, conn)
	harness.Eventually(t, limit, "the readiness check fails", p.Logs("code: 503", 0))
	must(t, p.nsqd.Alive())
}

func TestHAProxyWithAViewerCertificateRequiresAToken(t *testing.T) {
	p := startProxy(t, tlsConfig, "queue1")
	must(t, p.expect("POST /pub?topic=orders", "", http.StatusForbidden, "publisher"))
}

func TestHAProxyRejectsTheCertificateOfAnotherHost(t *testing.T) {
	p := startProxy(t, tlsConfig, "other.example.com")
	must(t, p.expect("POST /pub?topic=orders", adminToken, http.StatusServiceUnavailable, ""))
}

func TestHAProxyConfigurationsDifferOnlyInTLS(t *testing.T) {
	onlyTLS := regexp.MustCompile(`(?m)^ *#.*\n|^.*\bssl\b.*\n| verifyhost \w+| sni str\(\w+\)`)
	shared := func(file string) string {
		return strings.ReplaceAll(onlyTLS.ReplaceAllString(read(t, proxyConfigs+file), ""), ":4152", ":4151")
	}
	if shared(plainConfig) != shared(tlsConfig) {
		t.Errorf("%s and %s have different settings; change both", plainConfig, tlsConfig)
	}
}
