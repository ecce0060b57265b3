package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

// An action that reached no nsqd is reported as saved in the registry.
func TestRegistryOnlyResultsAreMarked(t *testing.T) {
	noted := []clusterinfo.Result{{Address: "a:4161", Kind: "nsqlookupd"}}
	for action, want := range map[string]string{"pause": "saved in the registry: no nsqd has it", "unpause": "saved in the registry: no nsqd has it", "create": "done on 1 daemon"} {
		if got := resultColumns[3].Cell(newActionResult(action, "t", "", noted)).Text; !strings.HasPrefix(got, want) {
			t.Errorf("%s: shows %q, want %q", action, got, want)
		}
	}
}

func TestUnknownOutcomesAreNotReportedAsFailures(t *testing.T) {
	done := clusterinfo.Result{Address: "a:4151", Kind: "nsqd"}
	failed := clusterinfo.Result{Address: "b:4151", Kind: "nsqd", Err: errors.New("answers 400 INVALID")}
	unknown := clusterinfo.Result{Address: "c:4151", Kind: "nsqd", Err: fmt.Errorf("%w: no answer within 5s", clusterinfo.ErrUnknownOutcome)}
	for _, tt := range []struct {
		results []clusterinfo.Result
		code    int
		cell    string
		message string
	}{
		{[]clusterinfo.Result{done}, exitOK, "done on 1 daemon", ""},
		{[]clusterinfo.Result{failed}, exitFailed, "FAILED on 1 of 1 daemon", "all requests failed"},
		{[]clusterinfo.Result{unknown}, exitFailed, "UNKNOWN on 1 of 1 daemon", "the outcome of 1 of 1 requests is unknown: they may still take effect"},
		{[]clusterinfo.Result{done, unknown}, exitPartial, "UNKNOWN on 1 of 2 daemons", "the outcome of 1 of 2 requests is unknown"},
		{[]clusterinfo.Result{done, failed, unknown}, exitPartial, "FAILED on 1, UNKNOWN on 1 of 3 daemons", "the outcome of 1 of 3 requests is unknown"},
	} {
		var out strings.Builder
		con := &console{output: "json", stdout: &out, stderr: io.Discard, env: noEnvironment}
		d := newActionResult("empty_channel", "t", "c", tt.results)
		err := con.showResults([]actionResult{d})
		code, message := exitOK, ""
		if f, ok := errors.AsType[*failure](err); ok {
			code, message = f.code, f.Error()
		}
		if code != tt.code || !strings.Contains(message, tt.message) || (message == "") != (tt.message == "") {
			t.Errorf("%v: exits with %d %q, want %d %q", tt.results, code, message, tt.code, tt.message)
		}
		if got := resultColumns[3].Cell(d).Text; got != tt.cell {
			t.Errorf("%v: shows %q, want %q", tt.results, got, tt.cell)
		}
		if d.Unknown > 0 && !strings.Contains(out.String(), `"outcome": "unknown"`) {
			t.Errorf("%v: prints %s, want an unknown outcome", tt.results, out.String())
		}
	}
}
