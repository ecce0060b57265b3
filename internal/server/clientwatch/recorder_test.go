package clientwatch

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math/big"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/seeded"
)

const day = 24 * time.Hour

// A port performs real handshakes for a Recorder.
type port struct {
	*Recorder
	t       *testing.T
	ca      *nsqtest.Authority
	configs *tlsconfig.Configs
	version uint16
}

func newPort(t *testing.T) *port {
	p := &port{t: t, ca: nsqtest.NewAuthority(t)}
	p.Recorder = New(func() *tlsconfig.Trust { return p.configs.Trust })
	p.ca.Leaf("server")
	p.reload(p.ca)
	return p
}

func (p *port) reload(trusted *nsqtest.Authority) {
	var err error
	p.configs, err = tlsconfig.Load(tlsconfig.Options{Cert: p.ca.File("server.pem"), Key: p.ca.File("server.key"), CA: trusted.File("ca.pem"), ClientAuth: tls.RequireAndVerifyClientCert})
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *port) connect(pair tls.Certificate) Connection {
	near, far := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		present := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		io.Copy(io.Discard, tls.Client(far, &tls.Config{InsecureSkipVerify: true, MaxVersion: p.version, GetClientCertificate: present}))
	}()
	server := tls.Server(near, p.configs.Server)
	near.SetDeadline(time.Now().Add(time.Millisecond)) // simulated time; a pipe blocks if both sides write
	err := server.Handshake()
	near.Close()
	<-done

	if err != nil {
		p.HandshakeFailed("host:1", err)
		return Connection{}
	}
	state := server.ConnectionState()
	return p.Connected("host:1", &state)
}

// issue returns a certificate for the name app.
func issue(ca *nsqtest.Authority, validFor time.Duration) tls.Certificate {
	ca.Leaf("app", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(validFor) })
	return ca.Pair("app")
}

func TestHandshakeFailuresHaveANameAndAReason(t *testing.T) {
	revoked := func(p *port, validFor time.Duration) tls.Certificate {
		pair := issue(p.ca, validFor)
		p.ca.Revoke("app")
		p.reload(p.ca)
		return pair
	}
	for _, tt := range []struct {
		name, want string // want has the name, the reason and whether the name is verified
		pair       func(*port) tls.Certificate
	}{
		{"valid", "", func(p *port) tls.Certificate { return issue(p.ca, day) }},
		{"expired", "app expired true", func(p *port) tls.Certificate { return issue(p.ca, -day) }},
		{"revoked", "app revoked true", func(p *port) tls.Certificate { return revoked(p, day) }},
		{"revoked and expired", "app revoked true", func(p *port) tls.Certificate { return revoked(p, -day) }},
		{"foreign", "app unknown_ca false", func(p *port) tls.Certificate { return issue(nsqtest.NewAuthority(p.t), day) }},
		{"foreign and expired, with a name in use", "app unknown_ca false", func(p *port) tls.Certificate {
			p.connect(issue(p.ca, day))
			return issue(nsqtest.NewAuthority(p.t), -day)
		}},
		{"none", " no_certificate false", func(*port) tls.Certificate { return tls.Certificate{} }},
		{"only for servers", "app invalid false", func(p *port) tls.Certificate {
			p.ca.Leaf("app", func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })
			return p.ca.Pair("app")
		}},
		{"followed by an unrelated revoked certificate", "server invalid false", func(p *port) tls.Certificate {
			pair := p.ca.Pair("server")
			pair.Certificate = append(pair.Certificate, revoked(p, day).Certificate...)
			return pair
		}},
		{"missed a CA rotation", "app ca_removed true", func(p *port) tls.Certificate {
			pair := issue(p.ca, day)
			p.connect(pair).Close()
			p.reload(nsqtest.NewAuthority(p.t))
			return pair
		}},
		{"not yet valid", "app not_yet_valid true", func(p *port) tls.Certificate {
			pair, ca := issue(p.ca, 2*day), p.ca.Pair("ca")
			pair.Leaf.NotBefore = time.Now().Add(day)
			der, err := x509.CreateCertificate(rand.Reader, pair.Leaf, ca.Leaf, pair.Leaf.PublicKey, ca.PrivateKey)
			if err != nil {
				p.t.Fatal(err)
			}
			return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: pair.PrivateKey}
		}},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			synctest.Test(t, func(t *testing.T) {
				p := newPort(t)
				p.version = version
				p.connect(tt.pair(p))

				var got string
				for _, r := range p.Report().Refused {
					got += fmt.Sprintf("%s %s %v", r.Name, r.Reason, r.Verified)
				}
				if got != tt.want {
					t.Errorf("%s, %s: recorded %q, want %q", tt.name, tls.VersionName(version), got, tt.want)
				}
			})
		}
	}
}

func TestRefusalsAreSteadyAndEndAfterTheRepair(t *testing.T) {
	for _, tt := range []struct{ interval, endsAfter time.Duration }{
		{250 * time.Millisecond, 31 * time.Second}, // HAProxy's checks
		{15 * time.Second, time.Minute},
		{time.Minute, 90 * time.Second}, // a consumer
	} {
		synctest.Test(t, func(t *testing.T) {
			r := New(nil)
			for attempt := 1; attempt <= 20; attempt++ {
				r.Refuse(Refusal{Name: "app", Verified: true, Reason: cluster.CertificateExpired})
				time.Sleep(tt.interval)
				if got := r.Report().Refused[0]; got.Ongoing != (attempt >= 3) {
					t.Fatalf("every %v, after attempt %d: %+v", tt.interval, attempt, got)
				}
			}

			time.Sleep(tt.endsAfter - tt.interval)
			if got := r.Report().Refused[0]; got.Ongoing || got.Count != 20 {
				t.Errorf("every %v, after the repair: %+v", tt.interval, got)
			}
			time.Sleep(retention)
			if got := r.Report(); got != nil {
				t.Errorf("after the retention: %+v", got)
			}
		})
	}
}

func TestRandomNamesAreBoundedAndKeepOngoingRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, random := New(nil), seeded.Rand(t, 1, 0)
		flood := func(n int, verified bool) {
			for range n {
				time.Sleep(time.Microsecond)
				name := seeded.Bytes(random, 10+random.IntN(1000))
				r.Refuse(Refusal{Name: string(name), Verified: verified, Reason: cluster.PublishDenied})
			}
		}
		attempts := func() (n uint64) {
			for _, c := range r.Report().Refused {
				if c.Name == "app" && c.Verified {
					n += c.Count
				}
			}
			return n
		}

		app := Refusal{Name: "app", Verified: true, Reason: cluster.PublishDenied}
		r.Refuse(app)
		r.Refuse(Refusal{Name: "app", Reason: cluster.PublishDenied})
		flood(10*maxVerified, false)
		if got := attempts(); got != 1 {
			t.Errorf("%d attempts of app after those of strangers, want 1", got)
		}

		r.Refuse(app)
		r.Refuse(app)
		flood(2*maxVerified, true)
		all := r.Report().Refused
		if attempts() != 3 || len(all) != maxVerified+maxUnverified {
			t.Errorf("%d attempts of app in %d records", attempts(), len(all))
		}
		for _, c := range all {
			if len(c.Name) > maxText || strings.ContainsAny(c.Name, "\n\x1b\ufffd") {
				t.Fatalf("recorded the name %q", c.Name)
			}
		}

		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(r.Collector("nsqd"))
		families, err := registry.Gather()
		if err != nil || len(families) != 2 || len(families[1].Metric) != maxVerified {
			t.Errorf("want one series for each verified name; %d metrics, error %v", len(families), err)
		}
	})
}

func TestExpiryFollowsTheCertificatesInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPort(t)
		old, renewed := issue(p.ca, 3*day), issue(p.ca, 365*day)
		soon, late := old.Leaf.NotAfter.Unix(), renewed.Leaf.NotAfter.Unix()
		expect := func(when string, inUse, newest int64) {
			t.Helper()
			var want []cluster.ClientCertificate
			if newest != 0 {
				want = append(want, cluster.ClientCertificate{Name: "app", InUse: inUse, Newest: newest, Address: "host:1"})
			}
			if got := p.reportCertificates(); !slices.Equal(got, want) {
				t.Errorf("%s: %+v, want %+v", when, got, want)
			}
		}

		p.connect(old).Close()
		expect("between two health checks", soon, soon)
		time.Sleep(day)
		expect("between two runs of a daily job", 0, soon)
		time.Sleep(time.Hour)
		expect("after the client's retirement", 0, 0)

		first, second := p.connect(old), p.connect(renewed)
		time.Sleep(time.Hour)
		expect("after the renewal of one of two instances", soon, late)
		first.Close()
		time.Sleep(minQuiet)
		expect("after the renewal of both", late, late)

		first = p.connect(old)
		time.Sleep(3 * day)
		expect("connected beyond the expiry", soon, late)
		first.Close()
		second.Close()
		p.ca.Revoke("app")
		p.reload(p.ca)
		expect("expired or revoked", 0, 0)

		p.connect(issue(p.ca, day)).FromNSQD()
		expect("an nsqd", 0, 0)
	})
}

func TestFullCertificateTableKeepsTheEarliestExpiries(t *testing.T) {
	r := New(nil)
	for _, i := range seeded.Rand(t, 1, 1).Perm(2 * maxCertificates) {
		c := &x509.Certificate{Raw: fmt.Append(nil, i), SerialNumber: big.NewInt(int64(i)), NotAfter: time.Unix(int64(i+1), 0)}
		r.Connected("host:1", &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{c}}})
	}
	all := r.Report().Certificates
	if len(all) != maxCertificates || slices.ContainsFunc(all, func(c cluster.ClientCertificate) bool { return c.InUse > maxCertificates }) {
		t.Errorf("the %d records are not the %d that expire first", len(all), maxCertificates)
	}
}
