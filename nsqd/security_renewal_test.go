package nsqd

import (
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/dial"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/lookup"
)

func TestRenewalIsRefusedOnlyIfReplicasWouldRejectIt(t *testing.T) {
	onlyForServers := func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }
	renamed := func(c *x509.Certificate) { c.DNSNames = []string{"other"} }
	for name, tt := range map[string]struct {
		copies int
		roles  bool
		change func(*x509.Certificate)
		want   string
	}{
		"it only serves":                {1, true, onlyForServers, "<nil>"},
		"it needs no role":              {1, true, renamed, "<nil>"},
		"replicas want no certificate":  {2, false, onlyForServers, "<nil>"},
		"replicas need the usage":       {2, true, onlyForServers, "clientAuth"},
		"replicas need the role":        {2, true, renamed, "give the certificate the role nsqd"},
		"the usage and the role remain": {2, true, func(*x509.Certificate) {}, "<nil>"},
	} {
		ca := nsqtest.NewAuthority(t)
		ca.Leaf("own", func(c *x509.Certificate) { c.DNSNames = []string{"queue"} })
		o := DefaultOptions()
		o.TLSCert, o.TLSKey, o.TLSRootCAFile, o.Copies = ca.File("own.pem"), ca.File("own.key"), ca.File("ca.pem"), tt.copies
		if tt.roles {
			o.AuthFile = ca.File("users.toml")
			if err := os.WriteFile(o.AuthFile, []byte("[users.queue]\nrole = \"nsqd\"\ncertificate = \"queue\"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		log := hclog.NewNullLogger()
		s, err := loadSecurity(o, log, new(reload.Status), lookup.New(lookup.Config{}, new(dial.Dialer), log))
		if err != nil {
			t.Fatal(err)
		}

		ca.Leaf("own", func(c *x509.Certificate) { c.DNSNames = []string{"queue"} }, tt.change)
		if err := s.certs.Reload(); !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%s: the reload returned %v, want %s", name, err, tt.want)
		}
	}
}
