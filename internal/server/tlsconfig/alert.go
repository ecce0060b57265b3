package tlsconfig

import (
	"errors"
	"net"
	"strings"
)

// RejectedByPeer reports whether err is a TLS alert with which the peer rejects this side's
// certificate, or requires one.
func RejectedByPeer(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate") // crypto/tls exports no type for it
}
