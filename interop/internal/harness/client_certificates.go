package harness

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
)

// A ClientFixture is an nsqlookupd and an nsqd that verify client certificates. Both serve viewers without TLS.
type ClientFixture struct {
	Lookupd *Subject
	NSQD    *NSQD

	t     testing.TB
	dir   string // of the CA
	https string // of the nsqd
}

// StartClientFixture starts the daemons. The named users may publish. So may lost, but its certificate is revoked.
func StartClientFixture(t testing.TB, publishers ...string) *ClientFixture {
	t.Helper()
	f := &ClientFixture{t: t, dir: t.TempDir(), https: FreeAddr(t)}
	if err := os.WriteFile(f.file("users.toml"), []byte("anonymous = \"viewer\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f.runTLS("init")
	f.runTLS("issue", "host", "127.0.0.1", "--role=nsqd")
	for _, name := range append(publishers, "lost") {
		f.runTLS("issue", name, "--role=publisher")
	}
	f.runTLS("revoke", f.file("lost.pem"))

	secure := []string{"--tls-cert=" + f.file("host.pem"), "--tls-key=" + f.file("host.key"), "--tls-root-ca-file=" + f.file("ca.pem"), "--auth-file=" + f.file("users.toml")}
	f.Lookupd = StartSubject(t, "ours", append(secure, Reachable)...)
	f.NSQD = StartNSQDWith(t, "ours", append(secure, "--https-address="+f.https, "--lookupd-tls"), f.Lookupd.TCP)
	return f
}

func (f *ClientFixture) file(name string) string { return filepath.Join(f.dir, name) }

// runTLS runs a subcommand of nsqctl tls on the daemons' files.
func (f *ClientFixture) runTLS(args ...string) {
	f.t.Helper()
	if code, _, stderr := NSQCtl(f.t, nil, append([]string{"tls"}, append(args, "--dir="+f.dir)...)...); code != 0 {
		f.t.Fatalf("nsqctl tls %v: %s", args, stderr)
	}
}

// Pair returns a certificate that nsqctl has issued.
func (f *ClientFixture) Pair(name string) tls.Certificate {
	f.t.Helper()
	pair, err := tls.LoadX509KeyPair(f.file(name+".pem"), f.file(name+".key"))
	if err != nil {
		f.t.Fatal(err)
	}
	return pair
}

// Sign returns a certificate for name that expires in the given number of days, which may be negative.
// Only the issuer "ca" is trusted.
func (f *ClientFixture) Sign(issuer, name string, days int) tls.Certificate {
	f.t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		f.t.Fatal(err)
	}
	signer, end := f.Pair(issuer), time.Now().AddDate(0, 0, days)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Unix(0, 0), NotAfter: end}
	der, err := x509.CreateCertificate(rand.Reader, template, signer.Leaf, public, signer.PrivateKey)
	if err != nil {
		f.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
}

// Publish sends the nsqd a message on a new connection, and reports whether it was accepted.
func (f *ClientFixture) Publish(pair tls.Certificate) bool {
	return postWith(pair, f.https+"/pub?topic=t")
}

// EnforceTopics turns the topic permissions on. The nsqd applies them within seconds.
func (f *ClientFixture) EnforceTopics() {
	f.t.Helper()
	users, err := os.ReadFile(f.file("users.toml"))
	if err == nil {
		err = os.WriteFile(f.file("users.toml"), append([]byte("enforce_topic_permissions = true\n"), users...), 0o600)
	}
	if err != nil {
		f.t.Fatal(err)
	}
}

// ExportAllMetrics causes each kind of refusal, so that both daemons export all metrics about clients.
// A subscription is refused only after EnforceTopics.
func (f *ClientFixture) ExportAllMetrics() {
	for _, pair := range []tls.Certificate{f.Sign("ca", "app", -1), f.Sign("ca", "roleless", 1), f.Pair("lost")} {
		f.Publish(pair)
		postWith(pair, f.Lookupd.HTTP+"/ping")
	}

	config := nsq.NewConfig()
	config.TlsV1 = true
	config.TlsConfig = &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{f.Sign("ca", "roleless", 1)}}
	consumer, err := nsq.NewConsumer("t", "c", config)
	if err != nil {
		f.t.Fatal(err)
	}
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { return nil }))
	defer consumer.Stop()
	if err := consumer.ConnectToNSQD(f.NSQD.TCP); err != nil {
		f.t.Fatal(err)
	}
}

func postWith(pair tls.Certificate, target string) (accepted bool) {
	present := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, GetClientCertificate: present}}
	client := &http.Client{Transport: transport, Timeout: ReadyTimeout}
	resp, err := client.Post("https://"+target, "text/plain", strings.NewReader("x"))
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}
