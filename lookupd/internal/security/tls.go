package security

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"nsqraft/internal/server/clientwatch"
	"nsqraft/internal/server/tlsconfig"
)

// Certificates holds the server certificate for nsqds and HTTP clients, and the CAs that
// verify their certificates.
type Certificates struct {
	*tlsconfig.Reloader
	Clients *clientwatch.Recorder // of all listeners

	mu    sync.Mutex
	known map[*securedConn]clientwatch.Connection // open connections whose clients presented a certificate
}

// LoadCertificates reads the files. If ca is empty, clients are not asked for a certificate.
// For advertised, see tlsconfig.Options.
func LoadCertificates(cert, key, ca string, advertised ...string) (*Certificates, error) {
	files := tlsconfig.Options{
		Cert: cert, Key: key, CA: ca, MinVersion: tls.VersionTLS12, Advertised: advertised,
		PairError: "--tls-cert, --tls-key: %w", CAError: "--tls-root-ca-file: %w",
	}
	if ca != "" {
		files.ClientAuth = tls.VerifyClientCertIfGiven
	}
	reloader, err := tlsconfig.NewReloader(files)
	clients := clientwatch.New(func() *tlsconfig.Trust { return reloader.Current().Trust })
	return &Certificates{Reloader: reloader, Clients: clients, known: make(map[*securedConn]clientwatch.Connection)}, err
}

// CloseRevoked closes the connections whose client certificate has been revoked or whose CA is no
// longer trusted, and calls refused for each.
func (c *Certificates) CloseRevoked(refused func(net.Addr, error)) {
	trust := c.Current().Trust
	c.mu.Lock()
	open := slices.Collect(maps.Keys(c.known))
	c.mu.Unlock()
	for _, conn := range open {
		if err := trust.Recheck(conn.tls.Load().ConnectionState()); err != nil {
			refused(conn.RemoteAddr(), err)
			conn.Conn.Close() // close the raw connection, because another goroutine is using the TLS layer
		}
	}
}

// Listener wraps ln to serve TLS and, unless required is set, plaintext on the same port. refused,
// which may be nil, is called for each failed TLS handshake. Read returns the same error.
func (c *Certificates) Listener(ln net.Listener, required bool, refused func(net.Addr, error)) net.Listener {
	return &securedListener{ln, c, required, refused}
}

type securedListener struct {
	net.Listener
	certificates *Certificates
	required     bool
	refused      func(net.Addr, error)
}

func (l *securedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &securedConn{
		Conn:         conn,
		certificates: l.certificates,
		config:       l.certificates.Current().Server,
		required:     l.required,
		refused:      l.refused,
	}, nil
}

// RawConn returns conn without its TLS detection layer, if it has one.
func RawConn(conn net.Conn) net.Conn {
	if secured, ok := conn.(*securedConn); ok {
		return secured.Conn
	}
	return conn
}

// ForNSQDs wraps the handler of the TCP port, whose client certificates belong to nsqds.
func ForNSQDs(handle func(net.Conn)) func(net.Conn) {
	return func(conn net.Conn) {
		if secured, ok := conn.(*securedConn); ok {
			secured.fromNSQD = true
		}
		handle(conn)
	}
}

// errPlaintext rejects a plaintext connection when TLS is required.
var errPlaintext = errors.New("the client does not use TLS, but --tls-required is set")

// A securedConn detects TLS from the first byte that the client sends. The client sends first in
// both HTTP and NSQ's protocol.
type securedConn struct {
	net.Conn     // the raw connection
	certificates *Certificates
	config       *tls.Config
	required     bool
	refused      func(net.Addr, error)

	tls atomic.Pointer[tls.Conn] // nil for plaintext, and before the first byte

	closed bool // guarded by certificates.mu

	// Owned by the reading goroutine.
	fromNSQD bool
	begun    bool
	pending  []byte // the first byte of a plaintext connection, not yet returned by Read
}

func (c *securedConn) Read(p []byte) (int, error) {
	if !c.begun && len(p) > 0 {
		if err := c.begin(); err != nil {
			return 0, err
		}
	}
	if secure := c.tls.Load(); secure != nil {
		return secure.Read(p)
	}
	if len(c.pending) > 0 {
		n := copy(p, c.pending)
		c.pending = c.pending[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}

func (c *securedConn) begin() error {
	first := make([]byte, 1)
	if _, err := c.Conn.Read(first); err != nil {
		return err
	}

	switch {
	case first[0] == tlsconfig.HandshakeByte:
		secure := tls.Server(tlsconfig.Unread(c.Conn, first[0]), c.config)
		c.tls.Store(secure)
		if err := secure.Handshake(); err != nil {
			c.certificates.Clients.HandshakeFailed(c.RemoteAddr().String(), err)
			err = withCertificateName(err)
			if c.refused != nil {
				c.refused(c.RemoteAddr(), err)
			}
			return err
		}

		c.record(secure.ConnectionState())
		// A revocation since Accept has missed this client.
		if err := c.certificates.Current().Trust.Recheck(secure.ConnectionState()); err != nil {
			c.Conn.Close()
			return err
		}
	case c.required:
		return errPlaintext
	default:
		c.pending = first
	}

	c.begun = true
	return nil
}

// record adds c to the known connections if its client has presented a certificate.
func (c *securedConn) record(state tls.ConnectionState) {
	c.certificates.mu.Lock()
	defer c.certificates.mu.Unlock()
	if _, known := c.certificates.known[c]; known || c.closed || len(state.PeerCertificates) == 0 {
		return
	}
	record := c.certificates.Clients.Connected(c.RemoteAddr().String(), &state)
	if c.fromNSQD {
		record.FromNSQD()
	}
	c.certificates.known[c] = record
}

func (c *securedConn) Write(p []byte) (int, error) {
	if secure := c.tls.Load(); secure != nil {
		return secure.Write(p)
	}
	return c.Conn.Write(p)
}

func (c *securedConn) Close() error {
	c.certificates.mu.Lock()
	c.closed = true
	c.certificates.known[c].Close()
	delete(c.certificates.known, c)
	c.certificates.mu.Unlock()
	if secure := c.tls.Load(); secure != nil {
		return secure.Close()
	}
	return c.Conn.Close()
}

// withCertificateName adds the certificate's name to err if it is a verification error.
func withCertificateName(err error) error {
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(e.UnverifiedCertificates) > 0 {
		return fmt.Errorf("the certificate of %s: %w", tlsconfig.NameOf(e.UnverifiedCertificates[0]), err)
	}
	return err
}

// certificate returns the client's verified certificate, or nil.
func (c *securedConn) certificate() *x509.Certificate {
	secure := c.tls.Load()
	if secure == nil {
		return nil
	}
	state := secure.ConnectionState()
	return tlsconfig.Peer(&state)
}
