package tlsconfig

import (
	"crypto/x509"
	"net"
	"testing"
	"time"
)

func TestUnusableCertificatesAreExplained(t *testing.T) {
	begin, end := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	const nameless = "the certificate has no host names or IP addresses (subjectAltName); the common name is ignored"
	for _, tt := range []struct {
		name   string
		names  []string
		ips    []net.IP
		serves bool
		now    time.Time
		want   string
	}{
		{"valid", []string{"a"}, nil, true, begin, ""},
		{"valid for an IP address", nil, []net.IP{{10, 0, 0, 1}}, true, end, ""},
		{"expired", []string{"a"}, nil, true, end.Add(time.Second), "the certificate expired on 2027-01-01 00:00:00 UTC"},
		{"not yet valid", []string{"a"}, nil, false, begin.Add(-time.Second), "the certificate is not valid before 2026-01-01 00:00:00 UTC; check the system clock"},
		{"nameless server", nil, nil, true, begin, nameless},
		{"nameless client", nil, nil, false, begin, ""},
	} {
		c := &x509.Certificate{DNSNames: tt.names, IPAddresses: tt.ips, NotBefore: begin, NotAfter: end}
		if got := unfit(c, tt.serves, tt.now); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
