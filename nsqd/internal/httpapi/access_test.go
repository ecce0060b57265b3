package httpapi

import (
	"regexp"
	"testing"

	"nsqraft/internal/server/access"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/nsqd/internal/testkit"
)

// documentedRoles follows the table of roles in docs/reference/access-control.md.
var documentedRoles = accesstest.Rules[access.Role]{
	{Role: access.Public, Pattern: `GET /(ping|livez|readyz)`},
	{Role: access.Publisher, Pattern: `POST /m?pub`},
	{Role: access.Operator, Pattern: `POST /(topic|channel)/.*`},
	{Role: access.Operator, Pattern: `POST /copies/(delete|empty)`},
	{Role: access.Operator, Pattern: `GET /(messages|dead-letters).*`},
	{Role: access.Operator, Pattern: `POST /messages/hurry`},
	{Role: access.Admin, Pattern: `GET /debug.*`},
	{Role: access.Viewer, Pattern: `GET .*`},
	{Role: access.Admin, Pattern: `.*`},
}

func TestEveryRouteHasARole(t *testing.T) {
	s, _ := testkit.OpenSecured(t, nil)
	accesstest.Walk(t, routeRoles, s.Routes(), documentedRoles)
}

// Each route is restricted where it is added, so a new one could omit the check.
func TestEveryMessageRouteRequiresTheCIDR(t *testing.T) {
	o := testkit.Options(t)
	o.AllowConfigFromCIDR = ""
	s := testkit.OpenServer(t, o)
	c := testkit.NewHTTPClient(t, s)

	refusal := regexp.MustCompile(`^403 {"message":"FORBIDDEN - the address [\d.]+ is not in nsqd's --allow-config-from-cidr"}`)
	restricted := regexp.MustCompile(` /(messages|dead-letters|copies/)`)
	for _, route := range s.Routes().Routes() {
		if !restricted.MatchString(route) {
			continue
		}
		if got := c.Call(route, nil); !refusal.MatchString(got) {
			t.Errorf("%s: got %s, want 403 with the address and the flag", route, got)
		}
	}
}
