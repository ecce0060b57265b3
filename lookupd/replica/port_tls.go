package replica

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
func (p *port) acceptKind(conn *portConn) (byte, error) {
	first, err := readByte(conn)
	if err != nil || p.tls == nil || p.allowPlaintext && first != tlsconfig.HandshakeByte {
		return first, err
	}
	server, client := p.tls()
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
func (p *port) dialTLS(conn *portConn, addr string) error {
	_, client := p.tls()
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
// certificates for RecheckPeers.
func (p *port) secure(conn *portConn, own *tls.Config, layer *tls.Conn) error {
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
	return p.recheck(&state) // a reload during the handshake has missed this connection
}

// recheck returns an error if the current configuration rejects the peer of a TLS connection.
func (p *port) recheck(state *tls.ConnectionState) error {
	if server, _ := p.tls(); server.VerifyConnection != nil {
		return server.VerifyConnection(*state)
	}
	return nil
}

// lacksTLS reports whether err is how a member without TLS responds to a TLS handshake: it closes
// the connection.
func lacksTLS(err error) bool {
	return errors.As(err, new(*handshakeError)) &&
		(errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE))
}

// RecheckPeers closes the connections with other members that the VerifyConnection function of
// Environment.TLS now rejects, and those that present a previous certificate of this member. Call
// it after certificates, revocations or roles have changed.
func (m *Member) RecheckPeers() { m.port.closeRejected() }

func (p *port) closeRejected() {
	p.mu.Lock()
	conns := maps.Clone(p.conns)
	p.mu.Unlock()
	for raw, session := range conns {
		if session == nil {
			continue
		}
		if err := p.recheck(&session.state); err != nil {
			p.log.Warn("closing a connection on the raft port", "remote", raw.RemoteAddr(), "err", err)
			raw.Close()
		} else if _, current := p.tls(); tlsconfig.Renewed(session.own, current) {
			// Otherwise, revoking the new certificate would not disconnect this member.
			p.log.Info("reconnecting on the raft port with the new certificate", "remote", raw.RemoteAddr())
			raw.Close()
		}
	}
}
