package main

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

func TestRedriveHintNamesAMissingRole(t *testing.T) {
	denied := &clusterinfo.StatusError{Status: http.StatusForbidden, Text: "FORBIDDEN: role admin is required"}
	con := &console{stdout: io.Discard, stderr: io.Discard, output: "table", env: noEnvironment}
	plan := new(redrivePlan)
	plan.results = append(plan.results, redriveResult{err: denied})
	if f, ok := errors.AsType[*failure](con.showRedrive(plan)); !ok || !strings.Contains(f.hint, "role admin") {
		t.Errorf("the failure is %+v, want a hint that names the role", f)
	}
}
