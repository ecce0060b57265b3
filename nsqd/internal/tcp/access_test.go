package tcp

import (
	"crypto/tls"
	"strings"
	"testing"

	"nsqraft/internal/server/access"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/nsqd/internal/testkit"
)

// documentedRoles requires no role for upstream's commands. All others replicate messages.
var documentedRoles = accesstest.Rules[access.Role]{
	{Role: access.Public, Pattern: `AUTH|CLS|DPUB|FIN|IDENTIFY|MPUB|NOP|PUB|RDY|REQ|SUB|TOUCH`},
	{Role: access.NSQD, Pattern: `.*`},
}

func TestEveryCommandHasARole(t *testing.T) {
	s, ca := testkit.OpenSecured(t, nil)
	accesstest.Declared(t, commandRoles, append(accesstest.Commands(t, "commands.go", "run"), "IDENTIFY"))
	for command, declared := range commandRoles {
		required := documentedRoles.Required(t, command)
		if declared != required {
			t.Errorf("%s requires %s, want %s", command, declared, required)
		}
		for role := access.Public; required != access.Public && role <= access.Member; role++ {
			got := testkit.Exchange(t, testkit.DialTLS(t, s, testkit.Presenting(ca, role.String())), command+"\n\x00\x00\x00\x00") // REPLICATE needs a body size
			if strings.HasPrefix(got, "E_UNAUTHORIZED") != (role < required) {
				t.Errorf("%s with role %s: got %q, want a refusal only below role %s", command, role, got, required)
			}
		}
	}
	publish := testkit.Pub("t", "roles do not restrict upstream's commands")
	if got := testkit.Exchange(t, testkit.DialTLS(t, s, testkit.Presenting(ca, "viewer")), publish); got != "OK" {
		t.Errorf("PUB with a certificate: got %q, want OK", got)
	}
	if got := testkit.Exchange(t, testkit.DialTLS(t, s, &tls.Config{InsecureSkipVerify: true}), publish); !strings.HasPrefix(got, "E_UNAUTHORIZED") {
		t.Errorf("PUB without a certificate: got %q, want a refusal, because the file rejects anonymous clients", got)
	}
}
