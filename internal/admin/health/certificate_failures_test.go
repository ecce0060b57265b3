package health

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/tlsconfig"
)

func TestCertificateFailuresHaveTheirOwnAdvice(t *testing.T) {
	const certificateRequired = 116
	for _, tt := range []struct {
		err     error
		why, do string
	}{
		{&tlsconfig.RevokedError{Name: "queue2"}, "queue2 was revoked", "install a new certificate"},
		{&tls.CertificateVerificationError{Err: x509.CertificateInvalidError{Reason: x509.Expired}}, "has expired", "renew"},
		{&net.OpError{Op: "remote error", Err: tls.AlertError(certificateRequired)}, "requires a client certificate", "--tls-cert"},
		{&clusterinfo.StatusError{Status: 403, Text: "FORBIDDEN: the token is unknown"}, "it is running", "--auth-file"},
	} {
		if why, do := explainFailure(fmt.Errorf("get: %w", tt.err), "Start it."); !strings.Contains(why, tt.why) || !strings.Contains(do, tt.do) {
			t.Errorf("%v: reason %q and advice %q, want %q and %q", tt.err, why, do, tt.why, tt.do)
		}
	}
}
