package replica

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"syscall"
)

// whySilent says why a node that is to be in one cluster with this one gives no answer, from the
// error of asking it. The same cause gives the same words.
func whySilent(err error) string {
	var dns *net.DNSError
	var untrusted *tls.CertificateVerificationError
	var expired x509.CertificateInvalidError
	var network *net.OpError
	switch {
	case errors.As(err, &dns) && (dns.IsTimeout || dns.IsTemporary):
		return "the name server has not answered the lookup of " + dns.Name
	case errors.As(err, &dns):
		return "the name " + dns.Name + " is not known"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "nobody listens there"
	case errors.As(err, &expired) && expired.Reason == x509.Expired:
		return "its certificate has expired, or is not valid yet"
	case errors.As(err, &untrusted):
		return "its certificate is not trusted: " + untrusted.Err.Error()
	case isAlert(err):
		errors.As(err, &network)
		return "it does not trust the certificate of this member, and its log says why: " + network.Err.Error()
	case errors.As(err, &network) && network.Op == "dial":
		return "no connection: " + network.Err.Error()
	case errors.As(err, new(*greetingError)):
		return "who listens there does not greet as a member does: it has to be the port of --raft-address, and --raft-tls-cert is for all members or for none"
	}
	return err.Error()
}

// isAlert tells whether err is what the other side said, by way of TLS, before it ended a connection.
func isAlert(err error) bool {
	var network *net.OpError
	return errors.As(err, &network) && network.Op == "remote error"
}
