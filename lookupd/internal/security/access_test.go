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

func TestEveryRouteHasARole(t *testing.T) {
	log := hclog.NewNullLogger()
	guard, err := access.NewGuard(access.GuardConfig{File: accesstest.UsersFile(t), Daemon: "nsqlookupd", Log: log})
	if err != nil {
		t.Fatal(err)
	}
	// Walk runs no handler, so the server needs no registry.
	server := api.NewServer(t.Context(), api.Config{Rules: security.NewRules(guard, false), Metrics: metrics.New(), Log: log})
	accesstest.Walk(t, security.RouteRoles, server.Router())
}

func TestEveryCommandHasARole(t *testing.T) {
	accesstest.Declared(t, security.CommandRoles, accesstest.Commands(t, "../session/commands.go", "exec"))
	checked := security.CommandRoles.Required("IDENTIFY")
	for command, required := range security.CommandRoles {
		if required != access.Public && required != checked {
			t.Errorf("%s requires %s, but sessions check only %s, the role of IDENTIFY", command, required, checked)
		}
	}
}
