package peernet

import (
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"syscall"

	"nsqraft/internal/server/tlsconfig"
)

// A tlsSession describes the handshake of a connection.
type tlsSession struct {
	state tls.ConnectionState
	own   *tls.Config // the client configuration at that time, which has this member's certificate
}

// acceptKind performs the TLS handshake of an accepted connection, if there is one, and returns
// the connection type.
func (p *Port) acceptKind(conn *portConn) (byte, error) {
	first, err := readByte(conn)
	if err != nil || p.config.TLS == nil {
		return first, err
	}
	// No connection type equals the first byte of a TLS handshake, so that byte identifies a member without TLS.
	if p.config.AllowPlaintext && first != tlsconfig.HandshakeByte {
		return first, nil
	}
	server, client := p.config.TLS()
	if err := p.secure(conn, client, tls.Server(tlsconfig.Unread(conn.Conn, first), typedRejections(server))); err != nil {
		return 0, err
	}
	return readByte(conn)
}

func readByte(r io.Reader) (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(r, b[:])
	return b[0], err
}

// dialTLS performs the TLS handshake of a connection to addr.
func (p *Port) dialTLS(conn *portConn, addr string) error {
	_, client := p.config.TLS()
	client = typedRejections(client)
	client.ServerName, _, _ = net.SplitHostPort(addr)
	return p.secure(conn, client, tls.Client(conn.Conn, client))
}

// typedRejections returns a copy of config whose VerifyConnection fails with the same error type as
// the verification of the chain. Both are then logged and explained alike.
func typedRejections(config *tls.Config) *tls.Config {
	verify := config.VerifyConnection
	config = config.Clone()
	if verify != nil {
		config.VerifyConnection = func(state tls.ConnectionState) error {
			if err := verify(state); err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
			}
			return nil
		}
	}
	return config
}

// secure makes layer the TLS layer of conn, performs its handshake and records both
// certificates for Recheck.
func (p *Port) secure(conn *portConn, own *tls.Config, layer *tls.Conn) error {
	conn.Conn = layer
	if err := layer.Handshake(); err != nil {
		return err
	}
	state := layer.ConnectionState()
	p.mu.Lock()
	if _, live := p.conns[conn.raw]; live {
		p.conns[conn.raw] = &tlsSession{state, own}
	}
	p.mu.Unlock()
	return p.verify(&state) // a reload during the handshake has missed this connection
}

// verify returns an error if the current configuration rejects the peer of a TLS connection.
func (p *Port) verify(state *tls.ConnectionState) error {
	if server, _ := p.config.TLS(); server.VerifyConnection != nil {
		return server.VerifyConnection(*state)
	}
	return nil
}

// lacksTLS reports whether err is how a member without TLS responds to a TLS handshake: it closes
// the connection.
func lacksTLS(err error) bool {
	if !errors.As(err, new(*handshakeError)) {
		return false
	}
	closed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe)
	reset := errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	return closed || reset
}

// Recheck closes the connections that the VerifyConnection function of Config.TLS now rejects, and
// those that present a previous certificate of this member.
func (p *Port) Recheck() {
	p.mu.Lock()
	conns := maps.Clone(p.conns)
	p.mu.Unlock()
	for raw, session := range conns {
		if session == nil {
			continue
		}
		if err := p.verify(&session.state); err != nil {
			p.config.Log.Warn("closing a connection on the raft port", "remote", raw.RemoteAddr(), "err", err)
			raw.Close()
		} else if _, current := p.config.TLS(); tlsconfig.Renewed(session.own, current) {
			// Otherwise, revoking the new certificate would not disconnect this member.
			p.config.Log.Info("reconnecting on the raft port with the new certificate", "remote", raw.RemoteAddr())
			raw.Close()
		}
	}
}
