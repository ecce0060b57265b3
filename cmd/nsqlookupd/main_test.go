package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/lookupd"
)

func noEnv(string) (string, bool) { return "", false }

func TestExitCodes(t *testing.T) {
	config := filepath.Join(t.TempDir(), "bad.cfg")
	if err := os.WriteFile(config, []byte(`log_level = "zz"`), 0o600); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		args []string
		code int
		out  string // part of the output
	}{
		{[]string{"--version"}, 0, "nsqlookupd v" + lookupd.Version + " (built w/go"},
		{[]string{"-version"}, 0, "nsqlookupd v"},
		{[]string{"-h"}, 0, "--initial-cluster"},
		{[]string{"--no-such-flag"}, 2, "no-such-flag"},
		{[]string{"--log-level=zz"}, 2, "zz"},
		{[]string{"--config=" + config}, 1, "zz"},
		{[]string{"--config=/does/not/exist"}, 1, "/does/not/exist"},
		{[]string{"--log-format=xml"}, 1, "xml"},
		{[]string{"--session-grace=1s"}, 1, "--session-grace"},
		{[]string{"--join=a:1"}, 1, "--data-path"},
		{[]string{"--revert-data-path=/does/not/exist"}, 1, "/does/not/exist"},
		{[]string{"--tcp-address=192.0.2.1:1"}, 1, "failed to instantiate nsqlookupd"},
	}
	for _, tt := range tests {
		var out bytes.Buffer
		if code := program.Run(tt.args, noEnv, &out, &out); code != tt.code || !strings.Contains(out.String(), tt.out) {
			t.Errorf("%v: exit code %d, want %d, with %q in:\n%s", tt.args, code, tt.code, tt.out, out.String())
		}
	}
}

func TestCheckHealth(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/livez" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer srv.Close()
	for url, want := range map[string]int{srv.URL + "/livez": 0, srv.URL + "/readyz": 1, "http://127.0.0.1:1/": 1, "::": 1} {
		var out bytes.Buffer
		if got := program.Run([]string{"--check-health=" + url}, noEnv, &out, &out); got != want {
			t.Errorf("%s: exit code %d, want %d: %s", url, got, want, out.String())
		}
	}
}
