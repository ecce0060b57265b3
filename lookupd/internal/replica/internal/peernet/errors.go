package peernet

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"syscall"
)

// ErrVacated is the result of dialling a vacated address. Callers should not log it, because Raft
// sends vote requests and heartbeats there several times a second.
var ErrVacated = errors.New("the member lost its data, and its new instance is not a voter yet")

var errQuarantined = errors.New("the new address of this member has not been accepted yet")

// ErrRefused means that the peer rejected the handshake: it belongs to another cluster, is
// another instance, is in quarantine, or does not know the dialler as a member.
var ErrRefused = errors.New("refused")

// A handshakeError is a failed handshake with the process at addr.
type handshakeError struct {
	addr string
	err  error
}

func (e *handshakeError) Error() string { return "handshake with " + e.addr + ": " + e.err.Error() }
func (e *handshakeError) Unwrap() error { return e.err }

// Explain tells the operator why a request to a prospective peer failed. The text is
// stable for each cause, so that callers can suppress repetitions.
func Explain(err error) string {
	var dns *net.DNSError
	var untrusted *tls.CertificateVerificationError
	var expired x509.CertificateInvalidError
	var network *net.OpError
	// The specific causes come first, because the general ones wrap them: a failed dial wraps a DNS error or
	// ECONNREFUSED, a failed verification wraps an expiry, and a handshakeError wraps every TLS error.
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
		// The peer has sent a TLS alert. The text assumes the usual cause, and ends with the actual alert.
		errors.As(err, &network) // succeeds, because isAlert has found that type
		return "it rejected this member's certificate (see its log for the reason): " + network.Err.Error()
	case errors.As(err, &network) && network.Op == "dial":
		return "cannot connect: " + network.Err.Error()
	case errors.As(err, new(*handshakeError)):
		// The connection was accepted, but the handshake failed in any other way, including a timeout. The text names
		// the usual causes: the process speaks another protocol, or only one side uses TLS.
		return "the Raft handshake failed: check that the address has the member's --raft-address port, " +
			"and that --raft-tls-cert is set on all members or on none"
	}
	return err.Error()
}

// isAlert reports whether err is a TLS alert sent by the peer.
func isAlert(err error) bool {
	var network *net.OpError
	return errors.As(err, &network) && network.Op == "remote error"
}
