package httpapi

import (
	"testing"

	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/nsqd/internal/testkit"
)

func TestEveryRouteHasARole(t *testing.T) {
	s, _ := testkit.OpenSecured(t, nil)
	accesstest.Walk(t, routeRoles, testkit.Routes(t, s))
}
