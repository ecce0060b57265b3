package access_test

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"nsqraft/internal/server/access"
)

func TestRenamedCertificateNeedsItsRoleInEitherOrder(t *testing.T) {
	user := func(name string, role access.Role) string {
		return fmt.Sprintf("[users.%s]\nrole = %q\ncertificate = %[1]q\n", name, role)
	}
	before, after := &x509.Certificate{DNSNames: []string{"old"}}, &x509.Certificate{DNSNames: []string{"new"}}
	for _, role := range []access.Role{access.NSQD, access.Member} {
		old, both := user("old", role), user("old", role)+user("new", role)
		for name, tt := range map[string]struct {
			loaded, file string
			refused      bool
		}{
			"no role":             {old, old, true},
			"a lower role":        {old, old + user("new", access.Viewer), true},
			"a damaged file":      {old, "[", true},
			"an empty file":       {old, "", true},
			"the role came first": {both, both, false},
			"both change at once": {old, user("new", role), false},
			"neither has a role":  {user("other", role), user("other", role), false},
		} {
			file := filepath.Join(t.TempDir(), "users.toml")
			write := func(text string) {
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			write(tt.loaded)
			g, err := access.NewGuard(access.GuardConfig{File: file})
			if err != nil {
				t.Fatal(err)
			}
			write(tt.file)
			if err := g.CheckRenewal(before, after, role); (err != nil) != tt.refused {
				t.Errorf("%s, %s: got %v, want a refusal: %t", role, name, err, tt.refused)
			}
		}
	}
}
