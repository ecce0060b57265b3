package replica

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"syscall"
)

// explainUnreachable explains to the operator why a request to a prospective peer failed. The text is
// stable for each cause, so that callers can suppress repetitions.
func explainUnreachable(err error) string {
	var dns *net.DNSError
	var untrusted *tls.CertificateVerificationError
	var expired x509.CertificateInvalidError
	var network *net.OpError
	switch {
	case errors.As(err, &dns) && (dns.IsTimeout || dns.IsTemporary):
		return "the DNS server did not answer the query for " + dns.Name
	case errors.As(err, &dns):
		return "the host name " + dns.Name + " does not resolve"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "nothing is listening at that address"
	case errors.As(err, &expired) && expired.Reason == x509.Expired:
		return "its certificate has expired, or is not valid yet"
	case errors.As(err, &untrusted):
		return "its certificate is not trusted: " + untrusted.Err.Error()
	case isAlert(err):
		errors.As(err, &network)
		return "it rejected this member's certificate (see its log for the reason): " + network.Err.Error()
	case errors.As(err, &network) && network.Op == "dial":
		return "cannot connect: " + network.Err.Error()
	case errors.As(err, new(*handshakeError)):
		return "the Raft handshake failed: check that the address has the member's --raft-address port, and that --raft-tls-cert is set on all members or on none"
	}
	return err.Error()
}

// isAlert reports whether err is a TLS alert sent by the peer.
func isAlert(err error) bool {
	var network *net.OpError
	return errors.As(err, &network) && network.Op == "remote error"
}
