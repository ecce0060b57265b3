package tcp

import (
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
	testkit.Dial(t, s, testkit.Pub("t", "roles do not restrict upstream's commands")).Want("OK")
}
