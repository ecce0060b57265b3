package nsqadmin_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestServerCertificateIsReloaded(t *testing.T) {
	t.Parallel()
	a := nsqtest.NewAuthority(t) // the CA's certificate has serial number 1
	a.Leaf("nsqadmin")
	in := testkit.Start(t, func(o *nsqadmin.Options) {
		o.NSQDHTTPAddresses, o.TLSCert, o.TLSKey = []string{"127.0.0.1:1"}, a.File("nsqadmin.pem"), a.File("nsqadmin.key")
	})
	serial := func() int64 {
		t.Helper()
		transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true}
		defer transport.CloseIdleConnections()
		resp, err := (&http.Client{Transport: transport}).Get("https://" + in.HTTPAddr().String() + "/ping")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.ProtoMajor != 2 {
			t.Errorf("protocol is %s, want HTTP/2", resp.Proto)
		}
		return resp.TLS.PeerCertificates[0].SerialNumber.Int64()
	}
	if got := serial(); got != 2 {
		t.Errorf("certificate %d, want 2", got)
	}
	a.Leaf("nsqadmin")
	if err := in.Reload(); err != nil {
		t.Fatal(err)
	}
	if got := serial(); got != 3 {
		t.Errorf("certificate %d after a reload, want 3", got)
	}
	a.Leaf("nsqadmin", func(c *x509.Certificate) { c.IPAddresses = nil })
	if err := in.Reload(); !strings.Contains(fmt.Sprint(err), "does not include 127.0.0.1") {
		t.Errorf("reload of a certificate without the listen address: %v", err)
	}
	if err := os.Remove(a.File("nsqadmin.key")); err != nil {
		t.Fatal(err)
	}
	if err := in.Reload(); err == nil {
		t.Error("Reload succeeded although the key is missing")
	}
	if got := serial(); got != 3 {
		t.Errorf("certificate %d after a failed reload, want 3", got)
	}
}

// The gauge reports the earliest expiry of the certificates in use.
func TestCertificateExpiryIsInMetrics(t *testing.T) {
	t.Parallel()
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqadmin")
	a.Leaf("operator", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Hour) })
	in := testkit.Start(t, func(o *nsqadmin.Options) {
		o.NSQDHTTPAddresses, o.ClientTLSCert, o.ClientTLSKey = []string{"127.0.0.1:1"}, a.File("operator.pem"), a.File("operator.key")
	})
	want := fmt.Sprintf("\nnsqadmin_certificate_expiry_timestamp_seconds %v\n", float64(a.Pair("operator").Leaf.NotAfter.Unix()))
	if got := in.Do("GET", "/metrics", "").Body; !strings.Contains(got, want) {
		t.Errorf("no %q in /metrics", want)
	}
}

// After a reload, nsqadmin presents its new client certificate and trusts a new CA.
func TestClientCertificateAndCAAreReloaded(t *testing.T) {
	t.Parallel()
	a := nsqtest.NewAuthority(t)
	a.Leaf("queue")
	a.Leaf("operator")
	seen := make(chan int64, 1000)
	queue := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if certificates := r.TLS.PeerCertificates; len(certificates) > 0 {
			select {
			case seen <- certificates[0].SerialNumber.Int64():
			default:
			}
		}
		w.Header().Set("Connection", "close")
		http.NotFound(w, r)
	}))
	var has atomic.Pointer[tls.Config]
	has.Store(&tls.Config{Certificates: []tls.Certificate{a.Pair("queue")}, ClientAuth: tls.RequireAnyClientCert})
	queue.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return has.Load(), nil }}
	queue.Config.ErrorLog = log.New(t.Output(), "", 0)
	queue.StartTLS()
	defer queue.Close()
	trusted := filepath.Join(t.TempDir(), "ca.pem")
	trust := func(authorities ...*nsqtest.Authority) {
		var text []byte
		for _, a := range authorities {
			b, err := os.ReadFile(a.File("ca.pem"))
			if err != nil {
				t.Fatal(err)
			}
			text = append(text, b...)
		}
		if err := os.WriteFile(trusted, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	trust(a)
	in := testkit.Start(t, func(o *nsqadmin.Options) {
		o.NSQDHTTPAddresses, o.PollInterval = []string{queue.URL}, 100*time.Millisecond
		o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSRootCAFile = a.File("operator.pem"), a.File("operator.key"), trusted
	})
	await := func(want int64) {
		t.Helper()
		for deadline := time.After(nsqtest.Timeout); ; {
			select {
			case got := <-seen:
				if got == want {
					return
				}
			case <-deadline:
				t.Fatalf("the daemon did not receive certificate %d", want)
			}
		}
	}
	await(3)
	a.Leaf("operator")
	if err := in.Reload(); err != nil {
		t.Fatal(err)
	}
	await(4)

	next := nsqtest.NewAuthority(t)
	next.Leaf("queue")
	trust(a, next)
	a.Leaf("operator")
	if err := in.Reload(); err != nil {
		t.Fatal(err)
	}
	has.Store(&tls.Config{Certificates: []tls.Certificate{next.Pair("queue")}, ClientAuth: tls.RequireAnyClientCert})
	await(5)
	trust()
	if err := in.Reload(); err == nil {
		t.Error("Reload accepted an empty CA file")
	}
	for len(seen) > 0 {
		<-seen
	}
	await(5) // the previous CAs are still trusted
}

func TestProbesNeedNoTLSAndFilesAreReloaded(t *testing.T) {
	t.Parallel()
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("admin")
	file := testkit.UsersFile(t, `anonymous = "viewer"`)
	in := testkit.Start(t, func(o *nsqadmin.Options) {
		o.NSQDHTTPAddresses, o.AuthFile, o.TLSCert, o.TLSKey = []string{nsqtest.FreeAddress(t)}, file, ca.File("admin.pem"), ca.File("admin.key")
	})
	for path, want := range map[string]int{"/ping": 200, "/livez": 200, "/api/topics": 400, "/static/app.css": 400} {
		if got := in.Do("GET", path, "", testkit.WithToken("token")); got.Status != want {
			t.Errorf("%s in plaintext: status %d, want %d", path, got.Status, want)
		}
	}
	ca.Leaf("admin")
	if err := os.WriteFile(file, []byte("[users]"), 0o600); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the reload", func() bool {
		_, err := in.Authenticator().Identify(&http.Request{})
		return err != nil && in.Certificate().Equal(ca.Pair("admin").Leaf)
	})
}
