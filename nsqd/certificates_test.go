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

// load reads the certificate of a called "nsqd" for options that set may change.
func load(t testing.TB, a *nsqtest.Authority, set func(*Options)) *certificates {
	t.Helper()
	o := DefaultOptions()
	o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key")
	set(o)
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	c, err := loadCertificates(o)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// handshake returns the serial number of the certificate that the server shows, and
// the server's view of the handshake.
func handshake(server, client *tls.Config) (int64, error) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	done := make(chan error, 1)
	go func() {
		err := tls.Server(a, server).Handshake()
		a.Close() // so that a client that waits for more ends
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

func TestClientsMustMeetThePolicy(t *testing.T) {
	ours, theirs := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	ours.Leaf("nsqd")
	ours.Leaf("friend")
	theirs.Leaf("stranger")
	pool := x509.NewCertPool()
	pem, err := os.ReadFile(ours.File("ca.pem"))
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
		{"none asked for", "", options.TLS12, client(v13), true},
		{"too old", "", tls.VersionTLS13, client(v12), false},
		{"old enough", "", options.TLS12, client(v12), true},
		{"any", "require", options.TLS12, client(v13, theirs.Pair("stranger")), true},
		{"none but any needed", "require", options.TLS12, client(v12), false},
		{"ours", "require-verify", options.TLS12, client(v13, ours.Pair("friend")), true},
		{"another's", "require-verify", options.TLS12, client(v12, theirs.Pair("stranger")), false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := load(t, ours, func(o *Options) {
				o.TLSClientAuthPolicy, o.TLSMinVersion, o.TLSRootCAFile = tt.policy, tt.min, ours.File("ca.pem")
			})
			if _, err := handshake(c.server(), tt.client); (err == nil) != tt.ok {
				t.Errorf("got %v, want accepted %v", err, tt.ok)
			}
		})
	}
}

func TestReloadIsSeenByListenersAndKeepsTheOldWhenTheNewIsBad(t *testing.T) {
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
		t.Errorf("a bad certificate: got %v", err)
	}
	if got, err := handshake(server, client()); err != nil || got != before {
		t.Errorf("certificate %d, %v after a failed reload, want %d", got, err, before)
	}
	a.Leaf("nsqd")
	if err := c.Reload(); err != nil {
		t.Fatal(err)
	}
	if got, err := handshake(server, client()); err != nil || got == before {
		t.Errorf("certificate %d, %v after a reload, want another than %d", got, err, before)
	}
}

func TestWithoutCertificateThereIsNoServer(t *testing.T) {
	o := DefaultOptions()
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	c, err := loadCertificates(o)
	if err != nil {
		t.Fatal(err)
	}
	if c.server() != nil || c.client() == nil {
		t.Errorf("server %v, client %v, want only a client", c.server(), c.client())
	}
	o.TLSCert, o.TLSKey = filepath.Join(t.TempDir(), "x"), "y"
	if _, err := loadCertificates(o); err == nil || !strings.Contains(err.Error(), "failed to build TLS config - ") {
		t.Errorf("certificate that is not there: %v", err)
	}
}
