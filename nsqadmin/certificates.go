package nsqadmin

import (
	"crypto/tls"
	"net"
	"os"
	"strings"
	"sync/atomic"

	"nsqraft/internal/server/tlsconfig"
)

// A certificate is a TLS certificate that nsqadmin presents to its clients or to daemons. It
// may be reloaded at any time, which affects only new connections.
type certificate struct {
	*tlsconfig.Reloader
	requested atomic.Bool // a daemon has received it as a client certificate
}

// loadCertificate reads a certificate and its key. flags is the prefix of the flag names in errors.
// ca, which may be empty, names a file with its issuers, whose expiry is then monitored too.
// For advertised, see tlsconfig.Options.
func loadCertificate(flags, cert, key, ca string, advertised ...string) (_ *certificate, err error) {
	c := new(certificate)
	c.Reloader, err = tlsconfig.NewReloader(tlsconfig.Options{
		Cert: cert, Key: key, CA: ca, Advertised: advertised, CheckRenewal: c.checkRenewal,
		PairError: "load --" + flags + "tls-cert and --" + flags + "tls-key: %w", CAError: "load --" + flags + "tls-root-ca-file: %w",
	})
	return c, err
}

// checkRenewal refuses a certificate that is no longer valid for clients, if nsqadmin uses it as one.
func (c *certificate) checkRenewal(before, after *tlsconfig.Configs) error {
	if !c.requested.Load() {
		return nil
	}
	return tlsconfig.CheckClientUsage(before, after)
}

// advertisedHost returns the host of a listen address. For all interfaces, it returns the host name, which
// the other daemons advertise by default.
func advertisedHost(address string) string {
	host, _, _ := net.SplitHostPort(address) // Listen reports an invalid address
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _ = os.Hostname() // without one, a reload requires no name
	}
	return host
}

// pair returns the most recently loaded certificate with its issuers, for inspection.
func (c *certificate) pair() *tls.Certificate { return &c.Current().Certificates[0] }

// presented returns the most recently loaded certificate as it is sent to peers.
func (c *certificate) presented() *tls.Certificate { return &c.Current().Client.Certificates[0] }

// config returns the TLS configuration for a listener. It always uses the latest certificate.
func (c *certificate) config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.presented(), nil
		},
	}
}

// clientCertificate implements tls.Config.GetClientCertificate. It presents no certificate to a
// server that would not accept this one.
func (c *certificate) clientCertificate(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if pair := c.presented(); asked.SupportsCertificate(pair) == nil {
		c.requested.Store(true)
		return pair, nil
	}
	return new(tls.Certificate), nil
}

// loadDaemonCAs reads the CA file that verifies the daemons. If file is empty, the system's CAs apply.
func loadDaemonCAs(file string) (*tlsconfig.Reloader, error) {
	// The error has upstream's text.
	return tlsconfig.NewReloader(tlsconfig.Options{
		CA:      file,
		CAError: "failed to read TLS root CA file " + strings.ReplaceAll(file, "%", "%%") + " - %w",
	})
}

// clientTLS returns the TLS configuration for connections to daemons, with the most recently loaded CAs.
func (s *Server) clientTLS() *tls.Config {
	s.daemonCAs.Warn(s.log.Warn, "--http-client-tls-root-ca-file", false)
	config := s.daemonCAs.Current().Anonymous.Clone()
	config.InsecureSkipVerify = s.opts.TLSInsecureSkipVerify
	if s.clientCert != nil {
		config.GetClientCertificate = s.clientCert.clientCertificate
	}
	return config
}
