package nsqd

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/options"
)

// load loads a's certificate "nsqd". set may change the options first.
func load(t testing.TB, a *nsqtest.Authority, set func(*Options)) *certificates {
	t.Helper()
	o := DefaultOptions()
	o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key")
	set(o)
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	c, err := loadCertificates(o, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// handshake returns the serial number of the server's certificate. The server's error takes precedence over the
// client's.
func handshake(server, client *tls.Config) (int64, error) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	done := make(chan error, 1)
	go func() {
		err := tls.Server(a, server).Handshake()
		a.Close() // unblocks a client that is still reading
		done <- err
	}()
	conn := tls.Client(b, client)
	err := conn.Handshake()
	if err != nil {
		b.Close()
	}
	if serverErr := <-done; serverErr != nil {
		err = serverErr
	}
	if err != nil {
		return 0, err
	}
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.Int64(), nil
}

func TestTLSClientsMustMeetThePolicy(t *testing.T) {
	trusted, untrusted := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	trusted.Leaf("nsqd")
	trusted.Leaf("friend")
	untrusted.Leaf("stranger")
	pool := x509.NewCertPool()
	pem, err := os.ReadFile(trusted.File("ca.pem"))
	if err != nil || !pool.AppendCertsFromPEM(pem) {
		t.Fatal(err)
	}
	client := func(version uint16, pairs ...tls.Certificate) *tls.Config {
		return &tls.Config{ServerName: "nsqd", RootCAs: pool, MaxVersion: version, Certificates: pairs}
	}
	const v12, v13 = tls.VersionTLS12, tls.VersionTLS13
	tests := []struct {
		name   string
		policy string
		min    TLSVersion
		client *tls.Config
		ok     bool
	}{
		{"no certificate required", "", options.TLS12, client(v13), true},
		{"TLS version too old", "", tls.VersionTLS13, client(v12), false},
		{"minimum TLS version", "", options.TLS12, client(v12), true},
		{"any certificate", "require", options.TLS12, client(v13, untrusted.Pair("stranger")), true},
		{"missing certificate", "require", options.TLS12, client(v12), false},
		{"trusted CA", "require-verify", options.TLS12, client(v13, trusted.Pair("friend")), true},
		{"untrusted CA", "require-verify", options.TLS12, client(v12, untrusted.Pair("stranger")), false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := load(t, trusted, func(o *Options) {
				o.TLSClientAuthPolicy, o.TLSMinVersion, o.TLSRootCAFile = tt.policy, tt.min, trusted.File("ca.pem")
			})
			if _, err := handshake(c.server(), tt.client); (err == nil) != tt.ok {
				t.Errorf("got %v, want accepted %v", err, tt.ok)
			}
		})
	}
}

func TestReloadAppliesOnlyAValidCertificate(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	c := load(t, a, func(o *Options) { o.TLSRootCAFile = a.File("ca.pem") })
	server := c.server()
	client := func() *tls.Config {
		config := c.client().Clone()
		config.ServerName = "nsqd"
		return config
	}
	before, err := handshake(server, client())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(a.File("nsqd.pem"), []byte("not a certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Reload(); err == nil || !strings.Contains(err.Error(), "failed to build TLS config") {
		t.Errorf("reload of an invalid certificate returned %v, want a TLS configuration error", err)
	}
	if got, err := handshake(server, client()); err != nil || got != before {
		t.Errorf("certificate %d, %v after a failed reload, want %d", got, err, before)
	}
	a.Leaf("nsqd")
	if err := c.Reload(); err != nil {
		t.Fatal(err)
	}
	if got, err := handshake(server, client()); err != nil || got == before {
		t.Errorf("certificate %d, %v after a reload, want one other than %d", got, err, before)
	}
}

func TestServerTLSRequiresACertificate(t *testing.T) {
	o := DefaultOptions()
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	c, err := loadCertificates(o, nil)
	if err != nil {
		t.Fatal(err)
	}
	if c.server() != nil || c.client() == nil {
		t.Errorf("server %v, client %v, want only a client", c.server(), c.client())
	}
	o.TLSCert, o.TLSKey = filepath.Join(t.TempDir(), "x"), "y"
	if _, err := loadCertificates(o, nil); err == nil || !strings.Contains(err.Error(), "failed to build TLS config - ") {
		t.Errorf("a missing certificate returned %v, want a TLS configuration error", err)
	}
}
