package security_test

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/access"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/lookupd/internal/api"
	"nsqraft/lookupd/internal/metrics"
	"nsqraft/lookupd/internal/security"
)

// documentedRoles follows the table of roles in docs/reference/access-control.md.
var documentedRoles = accesstest.Rules[access.Role]{
	{Role: access.Public, Pattern: `GET /(ping|livez|readyz)`},
	{Role: access.Admin, Pattern: `\w+ /(cluster/|debug).*`},
	{Role: access.NSQD, Pattern: `POST /(replication|policy/idle)`},
	{Role: access.Viewer, Pattern: `GET .*`},
	{Role: access.Operator, Pattern: `.*`},
}

func TestEveryRouteHasARole(t *testing.T) {
	log := hclog.NewNullLogger()
	guard, err := access.NewGuard(access.GuardConfig{File: accesstest.UsersFile(t), Daemon: "nsqlookupd", Log: log})
	if err != nil {
		t.Fatal(err)
	}
	// Walk runs no handler, so the server needs no registry.
	server := api.NewServer(t.Context(), api.Config{Rules: security.NewRules(guard, false), Metrics: metrics.New(), Log: log})
	accesstest.Walk(t, security.RouteRoles, server.Router(), documentedRoles)
}

func TestEveryCommandHasARole(t *testing.T) {
	accesstest.Declared(t, security.CommandRoles, accesstest.Commands(t, "../session/commands.go", "exec"))
	for command, got := range security.CommandRoles {
		// A session checks only the role of IDENTIFY, so no command can require a higher one.
		want := access.NSQD
		if command == "PING" || command == "FALLBACK" {
			want = access.Public
		}
		if got != want {
			t.Errorf("%s requires %s, want %s", command, got, want)
		}
	}
}
